package iostreams

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"
)

// Tone is the meaning of a cell, which may be shown as a color. The cell's text must express it, too.
type Tone uint8

// Cell tones. Plain, the zero value, has no color.
const (
	Plain Tone = iota
	Good       // healthy
	Warn       // needs attention
	Bad        // failed
	Faint      // less important
)

// ansiCodes contains escape sequences from the 16 colors that every terminal supports.
var ansiCodes = [...]string{Plain: "", Good: "\x1b[32m", Warn: "\x1b[33m", Bad: "\x1b[31m", Faint: "\x1b[2m"}

func colorize(tone Tone, text string) string {
	if tone == Plain || text == "" {
		return text
	}
	return ansiCodes[tone] + text + "\x1b[0m"
}

// Cell is one field of a table.
type Cell struct {
	Text string
	Tone Tone
}

// Table formats text in columns. Each column is as wide as its widest cell, with two spaces between columns, no
// borders, and no padding in the last column. Source: the output of Consul's CLI.
type Table struct {
	// Color enables colors for tones.
	Color bool
	// Width is the terminal width. Cells in column Fit are truncated so that rows fit into it; 0 disables truncation.
	Width, Fit int

	rows   [][]Cell
	widths []int
}

// AddRow adds a row. Rows may differ in length. Control characters are escaped, so that a name cannot
// break the table or change its colors.
func (t *Table) AddRow(texts ...string) {
	cells := make([]Cell, len(texts))
	for i, text := range texts {
		cells[i].Text = text
	}
	t.AddCells(cells)
}

// AddCells adds a row. The table keeps and modifies the slice.
func (t *Table) AddCells(cells []Cell) {
	for i := range cells {
		cells[i].Text = EscapeLine(cells[i].Text)
	}
	t.rows = append(t.rows, cells)
}

// Len returns the number of rows that were not written yet, including the header.
func (t *Table) Len() int { return len(t.rows) }

// Write writes the rows that were added since the last Write, one per line, without trailing spaces. Columns keep at
// least their previous width, so that a long table can be written in chunks. Without rows it writes nothing.
func (t *Table) Write(w io.Writer) error {
	for _, row := range t.rows {
		for i, c := range row {
			if i == len(t.widths) {
				t.widths = append(t.widths, 0)
			}
			t.widths[i] = max(t.widths[i], utf8.RuneCountInString(c.Text))
		}
	}
	t.truncateFitColumn()
	var b bytes.Buffer
	for _, row := range t.rows {
		t.writeRow(&b, row)
	}
	t.rows = t.rows[:0]
	if b.Len() == 0 {
		return nil
	}
	return WriteStyled(w, b.Bytes())
}

// minFitWidth is the length that cells keep on terminals that are too narrow.
const minFitWidth = 16

// truncateFitColumn truncates the cells in column Fit so that rows fit into Width.
func (t *Table) truncateFitColumn() {
	if t.Width == 0 || t.Fit < 0 || t.Fit >= len(t.widths) {
		return
	}
	space := t.Width
	for i, width := range t.widths {
		if i != t.Fit {
			space -= width + 2
		}
	}
	space = max(space, minFitWidth)
	if t.widths[t.Fit] <= space {
		return
	}
	t.widths[t.Fit] = space
	for _, row := range t.rows {
		if t.Fit >= len(row) {
			continue
		}
		if text := []rune(row[t.Fit].Text); len(text) > space {
			row[t.Fit].Text = string(text[:space-3]) + "..."
		}
	}
}

func (t *Table) writeRow(b *bytes.Buffer, row []Cell) {
	last := len(row) - 1
	for last >= 0 && strings.TrimRight(row[last].Text, " ") == "" {
		last--
	}
	for i, c := range row[:last+1] {
		text, padding := c.Text, t.widths[i]-utf8.RuneCountInString(c.Text)+2
		if i == last {
			text, padding = strings.TrimRight(text, " "), 0
		}
		if t.Color {
			text = colorize(c.Tone, text)
		}
		b.WriteString(text)
		for range padding {
			b.WriteByte(' ')
		}
	}
	b.WriteByte('\n')
}

// MarshalJSON encodes v like encoding/json, but does not escape >, < and &, which is only necessary for
// JSON in HTML. If indent is empty, the result is one line.
func MarshalJSON(v any, prefix, indent string) ([]byte, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	e.SetIndent(prefix, indent)
	if err := e.Encode(v); err != nil {
		return nil, err
	}
	return bytes.TrimSuffix(b.Bytes(), []byte("\n")), nil
}

// WriteJSON writes v as JSON with a newline at the end. A nil slice is written as null; pass an
// empty one for a result without rows.
func WriteJSON(w io.Writer, v any, indent string) error {
	b, err := MarshalJSON(v, "", indent)
	if err != nil {
		return fmt.Errorf("encode output: %w", err)
	}
	_, err = w.Write(append(b, '\n'))
	return err
}
