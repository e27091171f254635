package ui

import (
	"slices"
	"strconv"
	"strings"
)

// Item is a line of a Picker.
type Item struct {
	// ID identifies the item while the list changes.
	ID string
	// Label is shown before the name: the kind of an object, or the keys of an action.
	Label string
	// Name is the name, and Level its state if Glyph is set.
	Name  string
	Level Level
	Glyph bool
	// Note is an explanation.
	Note string
	// Insert is the text that tab inserts, or "". If Incomplete is set, enter inserts it too.
	Insert     string
	Incomplete bool
}

// Picker is a dialog that narrows a list of items as the operator types. The result contains the typed text and the
// selected item's ID.
type Picker struct {
	Heading string
	// Find returns the items for a text, the best first.
	Find func(text string) []*Item
	// EmptyText is the line that is shown if there are no items.
	EmptyText string
	// AllowFreeText means that enter also accepts a text without an item.
	AllowFreeText bool
	// CloseKeys are additional keys that close the dialog.
	CloseKeys []string
	// Status is shown beside the typed text, and Footer below the items.
	Status, Footer string

	input Input
	table *Table[Item]
	moved bool // the operator has selected an item since the last change of the text
}

// NewPicker returns p with its items for a text.
func NewPicker(p Picker, text string) *Picker {
	p.input.Set(text)
	p.rebuildTable()
	return &p
}

// Text returns the typed text.
func (p *Picker) Text() string { return p.input.Text() }

// Refresh replaces the items, because the data has changed. An item that the operator has selected
// remains selected.
func (p *Picker) Refresh() {
	p.table.Set(p.Find(p.Text()))
	if !p.moved {
		p.table.Do(Home)
	}
}

// rebuildTable shows the items for the changed text in a new table, so that the columns fit them.
func (p *Picker) rebuildTable() {
	p.moved = false
	p.table = NewTable(func(i *Item) string { return i.ID },
		Column[Item]{Max: 14, Cell: func(i *Item) Cell { return Cell{Text: i.Label, Level: Info} }},
		Column[Item]{Max: 60, Elastic: true, MinWidth: 28, Cell: func(i *Item) Cell { return Cell{Text: i.Name, Level: i.Level, Glyph: i.Glyph} }},
		Column[Item]{Max: 60, Elastic: true, Drop: 1, Cell: func(i *Item) Cell { return Cell{Text: i.Note, Level: Faint} }},
	)
	p.Refresh()
}

// Title implements Dialog.
func (p *Picker) Title() string { return p.Heading }

// HandleKey implements Dialog.
func (p *Picker) HandleKey(key, text string) (DialogResult, bool) {
	if slices.Contains(p.CloseKeys, key) {
		return DialogResult{}, true
	}
	item, selected := p.table.Selected()
	before := p.Text()
	switch key {
	case "esc", "ctrl+c":
		return DialogResult{}, true
	case "up", "ctrl+p", "ctrl+k":
		p.moveSelection(Up)
	case "down", "ctrl+n", "ctrl+j":
		p.moveSelection(Down)
	case "pgup":
		p.moveSelection(PageUp)
	case "pgdown":
		p.moveSelection(PageDown)
	case "tab":
		if selected && item.Insert != "" {
			p.input.Set(item.Insert)
		}
	case "enter":
		switch {
		case selected && item.Incomplete:
			p.input.Set(item.Insert)
		case selected:
			return DialogResult{OK: true, Text: before, ID: item.ID}, true
		case p.AllowFreeText:
			return DialogResult{OK: true, Text: before}, true
		}
	default:
		p.input.HandleKey(key, text)
	}
	if p.Text() != before {
		p.rebuildTable()
	}
	return DialogResult{}, false
}

func (p *Picker) moveSelection(a Action) {
	p.moved = true
	p.table.Do(a)
}

// Scroll moves the visible part by d lines.
func (p *Picker) Scroll(d int) { p.table.Scroll(d) }

// Click selects the item at column x of line y of the View. It returns true if it was already
// selected.
func (p *Picker) Click(x, y int) (wasSelected bool) {
	if y < 1 {
		return false // the typed text
	}
	p.moved = true
	return p.table.Click(x, y)
}

// Paste implements Paster.
func (p *Picker) Paste(text string) {
	p.input.Insert(text)
	p.rebuildTable()
}

const (
	maxItems         = 18 // maximum number of items that are visible at once
	minRowsForFooter = 8
)

// View implements Dialog. Its size does not depend on the number of items, so that the dialog does
// not move while the operator types.
func (p *Picker) View(th *Theme, width, height int) (lines []string, x, y int) {
	rows := max(0, min(height-1, maxItems))
	showFooter := p.Footer != "" && rows >= minRowsForFooter
	if showFooter {
		rows--
	}
	status := p.Status
	if n := p.table.Len(); status == "" && n > rows {
		status = strconv.Itoa(p.table.Position()) + " of " + strconv.Itoa(n)
	}
	status = Truncate(status, width/2, th.Glyphs.Ellipsis)
	available := width - 2 - Width(status)
	text, at := p.input.View(max(2, available-1))
	lines = []string{"> " + text + Spaces(available-Width(text)) + th.Faint.Render(status)}
	switch {
	case p.table.Len() > 0:
		lines = append(lines, p.table.View(th, width, rows+1)[1:]...) // without titles
	case p.EmptyText != "":
		for _, l := range Wrap(p.EmptyText, width-2) {
			lines = append(lines, th.Faint.Render("  "+l))
		}
	}
	lines = FitLineCount(lines, rows+1)
	if showFooter {
		lines = append(lines, th.Faint.Render(Truncate("  "+p.Footer, width, th.Glyphs.Ellipsis)))
	}
	return lines, at + 2, 0
}

// PlainLines implements Dialog.
func (p *Picker) PlainLines() []string {
	out := []string{p.Heading}
	for _, i := range p.table.rows {
		out = append(out, "  "+strings.TrimSpace(i.Label+" "+i.Name+" "+i.Note))
	}
	return out
}
