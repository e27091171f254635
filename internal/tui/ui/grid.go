package ui

// Grid is the main widget of a screen: a Table, a Tree or a Viewer.
type Grid interface {
	// Do executes an action. It returns false if the widget does not support it.
	Do(Action) bool
	// SetFilter hides lines that do not match; Filter returns its text.
	SetFilter(text string)
	Filter() string
	// EnsureSelection selects the first line if no visible one is selected.
	EnsureSelection()
	// DeletedSelection returns the name of the selected object if it no longer exists, or "".
	DeletedSelection() string
	// Click processes a click in column x of line y. It returns true if that line was already selected, which opens it.
	// Scroll processes a mouse wheel event.
	Click(x, y int) (wasSelected bool)
	Scroll(d int)
	// Position returns the one-based number of the selected line, or zero. Len returns the number of shown lines and
	// Total the number of all lines.
	Position() int
	Len() int
	Total() int
}

// EnsureSelection implements Grid; a text has no selection.
func (v *Viewer) EnsureSelection() {}

// DeletedSelection implements Grid.
func (v *Viewer) DeletedSelection() string { return "" }

// Click implements Grid.
func (v *Viewer) Click(int, int) bool { return false }

// Position implements Grid: the last line that is shown.
func (v *Viewer) Position() int { return min(v.viewport.YOffset()+v.viewport.Height(), len(v.lines)) }

// Len implements Grid.
func (v *Viewer) Len() int { return len(v.lines) }

// Total implements Grid.
func (v *Viewer) Total() int { return len(v.lines) }

// Total implements Grid: a tree knows only what it shows.
func (t *Tree) Total() int { return len(t.flat) }
