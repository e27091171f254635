package ui

import (
	"slices"
	"strings"
)

// Node is one line of a tree.
type Node struct {
	ID     string
	Label  string
	Branch bool   // it has children, which may not be loaded yet
	Cells  []Cell // cells of the columns beside the label
}

// Branch is the content of a node.
type Branch struct {
	Nodes []Node
	// Note is a line that replaces or follows the nodes: they are being loaded, there are none, or
	// an error.
	Note  string
	Level Level
}

// Tree shows nested nodes. The children of a node are shown and loaded when it is opened. The tree
// stores only the visible lines.
//
// The selection behaves as in a Table, except that closing a branch selects the branch if the
// selected node is inside.
type Tree struct {
	children func(id string) Branch
	titles   []string
	open     map[string]bool
	flat     []treeLine
	filter   Filter
	cur      cursor
	parent   string // parent of the selected node
	marks    map[string]bool
}

type treeLine struct {
	Node
	depth  int
	parent string
	note   bool
	level  Level
}

// NewTree returns an empty tree. titles are the headers of the columns beside the labels.
func NewTree(titles ...string) *Tree {
	return &Tree{titles: titles, open: map[string]bool{}, marks: map[string]bool{}}
}

// Set replaces the nodes: children returns the content of a node, or of the root for "". It is only
// called for open nodes.
func (t *Tree) Set(children func(id string) Branch) {
	t.children = children
	t.rebuildLines()
}

func (t *Tree) rebuildLines() {
	if t.children == nil {
		return
	}
	t.flat = t.flat[:0]
	t.appendBranch("", 0)
	if !t.filter.IsEmpty() {
		t.applyFilter()
	}
	if t.cur.id == "" && len(t.flat) > 0 && t.flat[0].note {
		return // there is no node to select yet
	}
	t.cur.relocateSelection(len(t.flat), t.idAt, t.nodeExists)
	t.saveSelectedParent()
}

// moveSelectionOffNote moves the selection from a note to the next node in the direction of movement, or back to the
// previous selection if there is none. That node may not be visible while its parent is loading.
func (t *Tree) moveSelectionOffNote(before cursor) {
	step := 1
	if t.cur.line < before.line {
		step = -1
	}
	for i := t.cur.line; i >= 0 && i < len(t.flat); i += step {
		if !t.flat[i].note {
			if i != t.cur.line {
				t.cur.selectLine(i, len(t.flat), t.idAt)
			}
			return
		}
	}
	t.cur = before
}

func (t *Tree) appendBranch(id string, depth int) {
	b := t.children(id)
	for _, n := range b.Nodes {
		t.flat = append(t.flat, treeLine{Node: n, depth: depth, parent: id})
		if n.Branch && t.open[n.ID] {
			t.appendBranch(n.ID, depth+1)
		}
	}
	if b.Note != "" {
		t.flat = append(t.flat, treeLine{Node: Node{ID: id + "\x00note", Label: b.Note}, depth: depth, parent: id, note: true, level: b.Level})
	}
}

// applyFilter removes lines that do not match and contain no matching line.
func (t *Tree) applyFilter() {
	keep := make([]bool, len(t.flat))
	want := -1 // preceding lines with a lower depth contain a match
	for i := len(t.flat) - 1; i >= 0; i-- {
		l := &t.flat[i]
		match := l.note || t.filter.Match(1+len(l.Cells), t.columnTitle, func(c int) string {
			if c == 0 {
				return l.ID
			}
			return l.Cells[c-1].Text
		})
		if match && !l.note || l.depth < want {
			keep[i] = true
			want = l.depth
		}
	}
	kept := t.flat[:0]
	for i, l := range t.flat {
		if keep[i] {
			kept = append(kept, l)
		}
	}
	t.flat = kept
}

func (t *Tree) columnTitle(i int) string {
	if i == 0 {
		return "key"
	}
	return t.titles[i-1]
}

// nodeExists reports whether the selected node still exists in its parent, open or not.
func (t *Tree) nodeExists(id string) bool {
	b := t.children(t.parent)
	return b.Note != "" && len(b.Nodes) == 0 ||
		slices.ContainsFunc(b.Nodes, func(n Node) bool { return n.ID == id })
}

func (t *Tree) saveSelectedParent() {
	if t.cur.shown && t.cur.line < len(t.flat) {
		t.parent = t.flat[t.cur.line].parent
	}
}

func (t *Tree) idAt(i int) string { return t.flat[i].ID }

// Len returns the number of visible lines.
func (t *Tree) Len() int { return len(t.flat) }

// Selected returns the selected node. It returns false for a note.
func (t *Tree) Selected() (n Node, ok bool) {
	if !t.cur.shown || len(t.flat) == 0 || t.flat[t.cur.line].note {
		return Node{}, false
	}
	return t.flat[t.cur.line].Node, true
}

// DeletedSelection returns the id of the selected node if it no longer exists, or "".
func (t *Tree) DeletedSelection() string {
	if t.cur.deleted {
		return t.cur.id
	}
	return ""
}

// Select selects a node and opens the given branches, which should contain it.
func (t *Tree) Select(id string, branches ...string) {
	for _, b := range branches {
		t.open[b] = true
	}
	t.parent = ""
	if len(branches) > 0 {
		t.parent = branches[len(branches)-1]
	}
	t.cur.id, t.cur.moved, t.cur.deleted, t.cur.shown = id, true, false, false
	t.rebuildLines()
}

// EnsureSelection selects the first line if no visible one is selected.
func (t *Tree) EnsureSelection() {
	if !t.cur.shown {
		t.cur.selectLine(0, len(t.flat), t.idAt)
		t.saveSelectedParent()
	}
}

// OpenBranches returns the open branches, whose nodes must be loaded, without the root, in any order.
func (t *Tree) OpenBranches() []string {
	out := make([]string, 0, len(t.open))
	for id := range t.open {
		out = append(out, id)
	}
	return out
}

// SetFilter hides lines whose id does not match, except those that contain a match.
func (t *Tree) SetFilter(text string) {
	t.filter = ParseFilter(text)
	t.rebuildLines()
}

// Filter returns the text of the filter.
func (t *Tree) Filter() string { return t.filter.String() }

// Toggle opens or closes the branch.
func (t *Tree) Toggle(id string) {
	if t.open[id] {
		t.collapseBranch(id)
		return
	}
	t.open[id] = true
	t.rebuildLines()
}

func (t *Tree) collapseBranch(id string) {
	for i := range t.flat {
		if t.flat[i].ID == id && t.isInsideBranch(t.cur.line, i) {
			t.cur.selectLine(i, len(t.flat), t.idAt)
		}
	}
	delete(t.open, id)
	t.rebuildLines()
}

// isInsideBranch reports whether line lineIndex is inside the branch on branchLine.
func (t *Tree) isInsideBranch(lineIndex, branchLine int) bool {
	if lineIndex <= branchLine || lineIndex >= len(t.flat) {
		return false
	}
	for k := branchLine + 1; k <= lineIndex; k++ {
		if t.flat[k].depth <= t.flat[branchLine].depth {
			return false
		}
	}
	return true
}

// Do executes an action. It returns false if trees do not support it. Right opens a branch, then
// moves into it; Left closes it, or moves to its parent.
func (t *Tree) Do(a Action) bool {
	before := t.cur
	defer func() {
		if len(t.flat) > 0 {
			t.moveSelectionOffNote(before)
		}
		t.saveSelectedParent()
	}()
	if t.cur.handleMovement(a, len(t.flat), t.idAt) {
		return true
	}
	n, ok := t.Selected()
	switch a {
	case Right:
		switch {
		case ok && n.Branch && !t.open[n.ID]:
			t.Toggle(n.ID)
		case ok && n.Branch:
			t.cur.moveBy(1, len(t.flat), t.idAt)
		}
	case Left:
		if ok && n.Branch && t.open[n.ID] {
			t.collapseBranch(n.ID)
			break
		}
		for i := t.cur.line - 1; t.cur.shown && i >= 0; i-- {
			if t.flat[i].depth < t.flat[t.cur.line].depth {
				t.cur.selectLine(i, len(t.flat), t.idAt)
				break
			}
		}
	case Mark:
		if ok {
			if t.marks[n.ID] {
				delete(t.marks, n.ID)
			} else {
				t.marks[n.ID] = true
			}
			t.cur.moveBy(1, len(t.flat), t.idAt)
		}
	default:
		return false
	}
	return true
}

// Marked returns the visible marked nodes.
func (t *Tree) Marked() []Node {
	var out []Node
	for _, l := range t.flat {
		if t.marks[l.ID] {
			out = append(out, l.Node)
		}
	}
	return out
}

// HasMarks reports whether anything is marked.
func (t *Tree) HasMarks() bool { return len(t.marks) > 0 }

// ClearMarks removes all marks.
func (t *Tree) ClearMarks() { t.marks = map[string]bool{} }

// Scroll moves the visible part by d lines.
func (t *Tree) Scroll(d int) {
	t.cur.scrollBy(d, len(t.flat), t.idAt)
	t.saveSelectedParent()
}

// Click selects the node on line y of View's result. It returns true if the node was already
// selected.
func (t *Tree) Click(x, y int) (wasSelected bool) {
	i, ok := t.cur.lineAtPoint(x, y, len(t.flat))
	if !ok || t.flat[i].note {
		return false
	}
	wasSelected = t.cur.shown && t.cur.line == i
	t.cur.selectLine(i, len(t.flat), t.idAt)
	t.saveSelectedParent()
	return wasSelected
}

// Position returns the one-based number of the selected line, or zero.
func (t *Tree) Position() int {
	if !t.cur.shown {
		return 0
	}
	return t.cur.line + 1
}

const cellWidth = 10 // width of the columns beside the labels

// View draws the header and as many lines as fit into height lines of width cells. On a narrow
// screen it omits the columns beside the labels.
func (t *Tree) View(th *Theme, width, height int) []string {
	rows := max(0, height-1)
	t.cur.resize(width, rows, len(t.flat))
	columns := len(t.titles)
	for columns > 0 && width-columns*(cellWidth+gap) < 30 {
		columns--
	}
	label := max(1, width-gutter-columns*(cellWidth+gap))
	var head, b strings.Builder
	head.WriteString("  ")
	writePadded(&head, "Key", label, false, "")
	for _, title := range t.titles[:columns] {
		head.WriteString(Spaces(gap))
		writePadded(&head, title, cellWidth, true, "")
	}
	out := []string{th.Header.Render(strings.TrimRight(Truncate(head.String(), width, ""), " "))}
	for i := t.cur.top; i < min(t.cur.top+rows, len(t.flat)); i++ {
		b.Reset()
		t.renderLine(&b, th, i, label, columns)
		out = append(out, b.String())
	}
	return out
}

func (t *Tree) renderLine(b *strings.Builder, th *Theme, i, labelWidth, numColumns int) {
	l := &t.flat[i]
	marked, selected := t.marks[l.ID], t.cur.shown && t.cur.line == i
	base := th.Cell(None, marked, selected)
	b.WriteString(base.Render(rowGutter(th, marked, selected)))
	sign := "  "
	if l.Branch {
		sign = th.Glyphs.Closed + " "
		if t.open[l.ID] {
			sign = th.Glyphs.Open + " "
		}
	}
	text := Spaces(2*l.depth) + sign + Sanitize(l.Label)
	style := base
	if l.note {
		style = th.Cell(l.level, marked, selected)
	}
	b.WriteString(style.Render(Pad(text, labelWidth, th.Glyphs.Ellipsis)))
	for c := range numColumns {
		var cell Cell
		if c < len(l.Cells) {
			cell = l.Cells[c]
		}
		b.WriteString(base.Render(Spaces(gap)))
		var s strings.Builder
		writePadded(&s, Sanitize(cell.Text), cellWidth, true, th.Glyphs.Ellipsis)
		b.WriteString(th.Cell(cell.Level, marked, selected).Render(s.String()))
	}
}
