package ui

import "strings"

// Viewer shows text: the output of a check, an object as JSON, a description.
type Viewer struct {
	text      string
	lines     []string // lines of text that match the filter
	wrapWidth int      // width at which the lines are wrapped, or zero
	wrap      bool
	filter    Filter
	top       int
	left      int
	size      int
}

// NewViewer returns a viewer of text, which it sanitizes. With wrap, long lines are wrapped; otherwise they can be
// scrolled horizontally.
func NewViewer(text string, wrap bool) *Viewer { return &Viewer{text: text, wrap: wrap, wrapWidth: -1} }

// SetText replaces the text and keeps the position.
func (v *Viewer) SetText(text string) {
	if text != v.text {
		v.text, v.wrapWidth = text, -1
	}
}

// Text returns the whole text.
func (v *Viewer) Text() string { return v.text }

// SetFilter hides lines that do not match.
func (v *Viewer) SetFilter(text string) {
	v.filter, v.wrapWidth = ParseFilter(text), -1
	v.top = 0
}

// Filter returns the text of the filter.
func (v *Viewer) Filter() string { return v.filter.String() }

func (v *Viewer) reflowLines(width int) {
	if v.wrapWidth == width || v.wrapWidth >= 0 && !v.wrap {
		return
	}
	v.wrapWidth = width
	if v.wrap {
		v.lines = Wrap(v.text, width)
	} else {
		v.lines = SplitLines(v.text)
	}
	if v.filter.IsEmpty() {
		return
	}
	var match []string
	for _, l := range v.lines {
		if v.filter.Match(1, func(int) string { return "" }, func(int) string { return l }) {
			match = append(match, l)
		}
	}
	v.lines = match
}

// Do executes an action. It returns false if viewers do not support it.
func (v *Viewer) Do(a Action) bool {
	switch a {
	case Up:
		v.top--
	case Down:
		v.top++
	case PageUp:
		v.top -= max(1, v.size-1)
	case PageDown:
		v.top += max(1, v.size-1)
	case Home:
		v.top, v.left = 0, 0
	case End:
		v.top = len(v.lines)
	case Left:
		v.left = max(0, v.left-8)
	case Right:
		if !v.wrap {
			v.left += 8
		}
	default:
		return false
	}
	v.clampScroll()
	return true
}

// Scroll scrolls by d lines.
func (v *Viewer) Scroll(d int) {
	v.top += d
	v.clampScroll()
}

func (v *Viewer) clampScroll() { v.top = max(0, min(v.top, len(v.lines)-max(1, v.size))) }

// View draws height lines of at most width cells.
func (v *Viewer) View(th *Theme, width, height int) []string {
	v.reflowLines(width)
	v.size = height
	v.clampScroll()
	out := make([]string, 0, height)
	for _, l := range v.lines[v.top:min(v.top+height, len(v.lines))] {
		if v.left > 0 {
			l = dropCells(l, v.left)
		}
		out = append(out, th.Text.Render(Truncate(l, width, "")))
	}
	return out
}

// dropCells removes the first n cells of s.
func dropCells(s string, n int) string {
	if isPrintableASCII(s) {
		return s[min(n, len(s)):]
	}
	var b strings.Builder
	w := 0
	for _, c := range splitGraphemes(s) {
		if w >= n {
			b.WriteString(c)
		}
		w += Width(c)
	}
	return b.String()
}
