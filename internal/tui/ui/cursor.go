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

// resize sets the size of the visible part in a list of n lines.
func (c *cursor) resize(width, size, n int) {
	c.width = width
	if c.size == 0 {
		c.top = 0 // before the first render, the number of lines above the selection was unknown
	}
	if c.size != size {
		c.size = size
		c.clampToList(n)
	}
}

// lineAtPoint returns the line at a position in the last render of an n-line list, where y is 1 for the first visible
// line. ok is false outside the lines.
func (c *cursor) lineAtPoint(x, y, n int) (line int, ok bool) {
	line = c.top + y - 1
	return line, x < c.width && y >= 1 && y <= c.size && line < n
}

// trackSelection updates the cursor for a list of n lines with the given IDs. exists reports whether the selected
// object is in the data, even if hidden. If possible, the object stays on the same screen line, unless the first line
// is visible, in which case that stays visible.
func (c *cursor) trackSelection(n int, id func(i int) string, exists func(id string) bool) {
	if c.id == "" && !c.moved && n > 0 {
		c.id, c.line, c.shown = id(0), 0, true
	}
	line := c.line - c.top
	c.shown = false
	if c.id != "" {
		if c.line < n && id(c.line) == c.id {
			c.shown = true
		} else if i := findLineByID(n, id, c.id, c.line); i >= 0 {
			c.line, c.shown = i, true
			if c.top > 0 {
				c.top = i - line
			} // otherwise the first rows stay visible: new failures appear there
		}
		c.deleted = !c.shown && !exists(c.id)
	}
	c.clampToList(n)
}

// findLineByID searches outward from near, because most changes move objects by only a few lines.
func findLineByID(n int, id func(i int) string, want string, near int) int {
	near = min(near, n-1)
	for d := range n {
		if hi := near + d; hi < n && id(hi) == want {
			return hi
		}
		if lo := near - d; lo >= 0 && id(lo) == want {
			return lo
		}
	}
	return -1
}

func (c *cursor) clampToList(n int) {
	c.line = max(0, min(c.line, n-1))
	size := max(1, c.size)
	if c.line < c.top {
		c.top = c.line
	}
	if c.line >= c.top+size {
		c.top = c.line - size + 1
	}
	c.top = max(0, min(c.top, n-size))
}

// moveBy selects the line d lines below, or above. If no object is selected, the first movement only
// selects the current line, so that the operator sees the selection before acting on it.
func (c *cursor) moveBy(d, n int, id func(i int) string) {
	if n == 0 {
		return
	}
	to := c.line
	if c.shown {
		to += d
	}
	c.selectLine(to, n, id)
}

// selectLine selects line i, or the nearest one.
func (c *cursor) selectLine(i, n int, id func(i int) string) {
	if n == 0 {
		return
	}
	c.moved, c.deleted, c.shown = true, false, true
	c.line = max(0, min(i, n-1))
	c.id = id(c.line)
	c.clampToList(n)
}

// handleMovement executes a movement action. It returns false for other actions.
func (c *cursor) handleMovement(a Action, n int, id func(i int) string) bool {
	page := max(1, c.size-1)
	switch a {
	case Up:
		c.moveBy(-1, n, id)
	case Down:
		c.moveBy(1, n, id)
	case PageUp:
		c.moveBy(-page, n, id)
	case PageDown:
		c.moveBy(page, n, id)
	case Home:
		c.selectLine(0, n, id)
	case End:
		c.selectLine(n-1, n, id)
	default:
		return false
	}
	return true
}

// scrollBy moves the visible part by d lines. The selection only moves if it would become invisible.
func (c *cursor) scrollBy(d, n int, id func(i int) string) {
	top := max(0, min(c.top+d, n-max(1, c.size)))
	if !c.shown {
		c.top = top
		return
	}
	at := max(top, min(c.line, top+max(1, c.size)-1))
	c.top = top
	if at != c.line {
		c.selectLine(at, n, id)
	}
}
