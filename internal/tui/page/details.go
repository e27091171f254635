package page

import (
	"math"
	"strings"

	"github.com/ctl-sh/ctl/internal/tui/format"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// DetailsSize is the size of the pane with the details of the selected row. It is the same on all
// pages.
type DetailsSize uint8

// The sizes, in the order of the key that changes them.
const (
	SomeDetails DetailsSize = iota // the smaller part of the page
	AllDetails                     // the larger part
	NoDetails
)

// Next returns the size after s.
func (s DetailsSize) Next() DetailsSize { return (s + 1) % (NoDetails + 1) }

// Details collects the lines about the selected row.
type Details struct {
	env   *Env
	width int
	title string
	lines []string
}

// NewDetails returns details without a title, for lines of at most width cells.
func NewDetails(env *Env, width int) *Details { return &Details{env: env, width: width} }

// Lines returns the lines that were added.
func (d *Details) Lines() []string { return d.lines }

// Title sets the name of the object.
func (d *Details) Title(name string) { d.title = ui.Sanitize(name) }

// Text adds a text, which is wrapped.
func (d *Details) Text(l ui.Level, text string) {
	for _, line := range ui.Wrap(text, d.width) {
		d.lines = append(d.lines, d.style(l).Render(line))
	}
}

// State adds a text after the symbol of its level.
func (d *Details) State(l ui.Level, text string) {
	sign := d.env.Theme.Glyph(l) + " "
	for _, line := range ui.Wrap(text, max(1, d.width-2)) {
		d.lines = append(d.lines, d.style(l).Render(sign+line))
		sign = "  "
	}
}

// Facts adds pairs of labels and values. Those with an empty value are omitted; long values are wrapped.
func (d *Details) Facts(pairs ...string) {
	th, short := d.env.Theme, 0 // index of the first pair that has not been added
	for i := 0; i+1 < len(pairs); i += 2 {
		label, value := pairs[i], pairs[i+1]
		if ui.Width(label)+1+ui.Width(value) <= d.width {
			continue
		}
		d.lines = append(d.lines, format.Facts(th, d.width, pairs[short:i]...)...)
		short = i + 2
		for k, line := range ui.Wrap(label+" "+value, d.width) {
			if rest, ok := strings.CutPrefix(line, label+" "); ok && k == 0 {
				line = th.Faint.Render(label) + " " + th.Text.Render(rest)
			} else {
				line = th.Text.Render(line)
			}
			d.lines = append(d.lines, line)
		}
	}
	d.lines = append(d.lines, format.Facts(th, d.width, pairs[short:]...)...)
}

// Notes adds notes.
func (d *Details) Notes(notes []Note) {
	for _, n := range notes {
		d.Text(n.Level, n.Text)
	}
}

func (d *Details) style(l ui.Level) ui.Style {
	if l == ui.None {
		return d.env.Theme.Text
	}
	return d.env.Theme.Level(l)
}

// Split is a list with the details of its selected row: below the list or, on a wide screen, beside it.
type Split struct {
	// Rows is the number of lines that the whole list needs.
	Rows int
	// Beside is the minimum width for details beside the list; zero means 160, and Below never.
	Beside int
	// List draws the list at the upper left corner.
	List func(width, height int) []string
	// Details describes the selected row. It is only called if the details are visible.
	Details func(*Details)
}

// Below is the value of Split.Beside for lists with long lines.
const Below = math.MaxInt

const (
	defaultBeside = 160
	// LeastSplit is the minimum height for details, and leastDetails their own minimum height.
	LeastSplit, leastDetails = 12, 6
	// leastList is the minimum height of the list beside large details.
	leastList = 5
)

// View returns at most height lines of at most width cells.
func (s Split) View(env *Env, width, height int) []string {
	beside := s.Beside
	if beside == 0 {
		beside = defaultBeside
	}
	switch {
	case env.Details == NoDetails || height < LeastSplit:
		return s.List(width, height)
	case width >= beside:
		return s.columns(env, width, height)
	}
	// The position of the details depends on the number of rows, not on the selected one.
	upper := height - max(leastDetails, height/3)
	if env.Details == AllDetails {
		upper = max(leastList, height/5)
	}
	upper = min(upper, s.Rows+1)
	lines := ui.FitLineCount(s.List(width, upper), upper)
	d := &Details{env: env, width: width}
	s.Details(d)
	th := env.Theme
	title := ui.Truncate(d.title, max(0, width-8), th.Glyphs.Ellipsis)
	rule := strings.Repeat(th.Glyphs.Horizontal, max(0, width-ui.Width(title)-4))
	lines = append(lines, th.Border.Render(strings.Repeat(th.Glyphs.Horizontal, 2))+" "+th.Title.Render(title)+" "+th.Border.Render(rule))
	return append(lines, d.fit(height-upper-1)...)
}

// columns draws the details beside the list.
func (s Split) columns(env *Env, width, height int) []string {
	left := width * 3 / 5
	if env.Details == AllDetails {
		left = width / 3
	}
	th := env.Theme
	list := ui.FitLineCount(s.List(left, height), height)
	d := &Details{env: env, width: width - left - 3}
	s.Details(d)
	right := ui.FitLineCount(append([]string{th.Title.Render(ui.Truncate(d.title, d.width, th.Glyphs.Ellipsis))}, d.fit(height-1)...), height)
	lines := make([]string, height)
	for i := range lines {
		lines[i] = list[i] + ui.Spaces(left-ui.Width(list[i])) + " " + th.Border.Render(th.Glyphs.Vertical) + " " + right[i]
	}
	return lines
}

// fit returns at most height lines. If there are more, the last one reports their number.
func (d *Details) fit(height int) []string {
	if len(d.lines) <= height || height <= 0 {
		return format.Trim(d.lines, height)
	}
	more := d.env.Theme.Glyphs.Ellipsis + " " + format.Plural(len(d.lines)-height+1, "more line")
	if key := d.env.Keys.Key(ui.Details); key != "" && d.env.Details == SomeDetails {
		more += ": " + key + " enlarges this part"
	}
	return append(d.lines[:height-1:height-1], d.env.Theme.Faint.Render(ui.Truncate(more, d.width, "")))
}
