package ui

// cursor tracks the selected object, by ID, in a list that changes. Lines are zero-based.
//
// An empty id means that nothing is selected. If the object is not in the list, because it was deleted or a filter
// hides it, nothing is selected either, but the next movement starts from its last line.
type cursor struct {
	id      string
	line    int  // line of the object, or its last line
	shown   bool // the object is in the list
	deleted bool // the object was in the list and is no longer in the data
	moved   bool // the operator has selected a line; before, the first line is selected automatically
	top     int  // first visible line
	size    int  // number of visible lines when last drawn
	width   int  // number of columns when last drawn
}

// resize sets the size of the list's visible part.
func (c *cursor) resize(width, height, numLines int) {
	c.width = width
	if c.size == 0 {
		c.top = 0 // before the first render, the number of lines above the selection was unknown
	}
	if c.size != height {
		c.size = height
		c.clampAndScrollIntoView(numLines)
	}
}

// lineAtPoint returns the line at a position in the last render, where y is 1 for the first visible line. ok is false
// outside the lines.
func (c *cursor) lineAtPoint(x, y, numLines int) (line int, ok bool) {
	line = c.top + y - 1
	return line, x < c.width && y >= 1 && y <= c.size && line < numLines
}

// relocateSelection updates the cursor for a list of numLines lines with the given IDs. exists reports whether the
// selected object is in the data, even if hidden. If possible, the object stays on the same screen line, unless the
// first line is visible, in which case that stays visible.
func (c *cursor) relocateSelection(numLines int, id func(i int) string, exists func(id string) bool) {
	if c.id == "" && !c.moved && numLines > 0 {
		c.id, c.line, c.shown = id(0), 0, true
	}
	line := c.line - c.top
	c.shown = false
	if c.id != "" {
		if c.line < numLines && id(c.line) == c.id {
			c.shown = true
		} else if i := findLineByID(numLines, id, c.id, c.line); i >= 0 {
			c.line, c.shown = i, true
			if c.top > 0 {
				c.top = i - line
			} // otherwise the first rows stay visible: new failures appear there
		}
		c.deleted = !c.shown && !exists(c.id)
	}
	c.clampAndScrollIntoView(numLines)
}

// findLineByID searches outward from near, because most changes move objects by only a few lines.
func findLineByID(numLines int, idAt func(i int) string, want string, near int) int {
	near = min(near, numLines-1)
	for d := range numLines {
		if hi := near + d; hi < numLines && idAt(hi) == want {
			return hi
		}
		if lo := near - d; lo >= 0 && idAt(lo) == want {
			return lo
		}
	}
	return -1
}

func (c *cursor) clampAndScrollIntoView(numLines int) {
	c.line = max(0, min(c.line, numLines-1))
	size := max(1, c.size)
	if c.line < c.top {
		c.top = c.line
	}
	if c.line >= c.top+size {
		c.top = c.line - size + 1
	}
	c.top = max(0, min(c.top, numLines-size))
}

// moveBy selects the line delta lines below, or above. If no object is selected, the first movement only selects the
// current line, so that the operator sees the selection before acting on it.
func (c *cursor) moveBy(delta, numLines int, idAt func(i int) string) {
	if numLines == 0 {
		return
	}
	to := c.line
	if c.shown {
		to += delta
	}
	c.selectLine(to, numLines, idAt)
}

// selectLine selects line i, or the nearest one.
func (c *cursor) selectLine(i, numLines int, idAt func(i int) string) {
	if numLines == 0 {
		return
	}
	c.moved, c.deleted, c.shown = true, false, true
	c.line = max(0, min(i, numLines-1))
	c.id = idAt(c.line)
	c.clampAndScrollIntoView(numLines)
}

// handleMovement executes a movement action. It returns false for other actions.
func (c *cursor) handleMovement(a Action, numLines int, idAt func(i int) string) bool {
	page := max(1, c.size-1)
	switch a {
	case Up:
		c.moveBy(-1, numLines, idAt)
	case Down:
		c.moveBy(1, numLines, idAt)
	case PageUp:
		c.moveBy(-page, numLines, idAt)
	case PageDown:
		c.moveBy(page, numLines, idAt)
	case Home:
		c.selectLine(0, numLines, idAt)
	case End:
		c.selectLine(numLines-1, numLines, idAt)
	default:
		return false
	}
	return true
}

// scrollBy moves the visible part by delta lines. The selection only moves if it would become invisible.
func (c *cursor) scrollBy(delta, numLines int, idAt func(i int) string) {
	top := max(0, min(c.top+delta, numLines-max(1, c.size)))
	if !c.shown {
		c.top = top
		return
	}
	at := max(top, min(c.line, top+max(1, c.size)-1))
	c.top = top
	if at != c.line {
		c.selectLine(at, numLines, idAt)
	}
}
