package cli

import (
	"cmp"
	"fmt"
	"io"

	"github.com/ctl-sh/ctl/internal/util/iostreams"
)

// tableChunk is the number of rows used to determine column widths. Longer tables are written in
// chunks, so that memory use does not grow with their length.
const tableChunk = 10_000

// Sink writes rows as they arrive, in constant memory. It buffers only the first rows of a table,
// and all rows for a template and for --jq without -o jsonl. Close must be called after the last
// row; without it the output is incomplete.
type Sink[T any] struct {
	out      *Output
	v        View[T]
	format   outputFormat
	w        *iostreams.Buffer
	n        int // rows so far
	table    *iostreams.Table
	buffered []any // for a template, and for --jq
}

// NewSink returns a Sink for the output format of o.
func NewSink[T any](o *Output, v View[T]) *Sink[T] {
	s := &Sink[T]{out: o, v: v, format: o.effectiveFormat(), w: iostreams.NewBuffer(o.f.Streams.Out)}
	if v.Document && s.format == formatPretty {
		s.format = formatJSON
	}
	return s
}

// Add writes one row.
func (s *Sink[T]) Add(row T) error {
	switch {
	case s.format.isStructured():
		if s.v.JSON != nil {
			return s.addStructuredRow(s.v.JSON(row))
		}
		return s.addStructuredRow(row)
	case s.format == formatName:
		name := s.v.Name
		if name == nil {
			name = s.v.Columns[0].Value
		}
		return s.writeNameLine(name(row))
	case s.format == formatPretty && s.v.Line != nil:
		s.v.Line(s.w, s.n, row)
		s.n++
		return nil
	}
	cells := make([]iostreams.Cell, 0, len(s.v.Columns))
	for _, c := range s.v.Columns {
		if c.Wide && s.format != formatWide {
			continue
		}
		cell := iostreams.Cell{Text: c.Value(row)}
		if c.Tone != nil {
			cell.Tone = c.Tone(row)
		}
		cells = append(cells, cell)
	}
	return s.addTableRow(cells)
}

// Show writes rows as declared by v, in the format given by the flag. As JSON they are an array,
// never null.
func Show[T any](o *Output, v View[T], rows []T) error {
	s := NewSink(o, v)
	for _, r := range rows {
		if err := s.Add(r); err != nil {
			return err
		}
	}
	return s.Close()
}

// ShowDocument writes a result that has more data than its rows. document is its JSON, as in the
// HTTP API; text writes its pretty format, and may be nil if that is the table. The formats table,
// name and jsonl use only rows.
func ShowDocument[T any](o *Output, v View[T], document any, rows []T, text func(io.Writer) error) error {
	if done, err := o.tryWriteDocument(v.Indent, document, text); done {
		return err
	}
	return Show(o, v, rows)
}

// tryWriteDocument writes the formats that do not use rows, and reports whether the output format is one of
// them.
func (o *Output) tryWriteDocument(indent string, document any, writePretty func(io.Writer) error) (handled bool, err error) {
	out := o.f.Streams.Out
	switch f := o.effectiveFormat(); {
	case f == formatJSON:
		return true, iostreams.WriteJSON(out, document, indentOrDefault(indent))
	case f == formatYAML:
		return true, iostreams.WriteYAML(out, document)
	case f == formatTemplate:
		return true, executeTemplate(out, o.template, document)
	case f == formatJQ:
		b := iostreams.NewBuffer(out)
		err := o.writeThroughJQ(b, document, indentOrDefault(indent))
		return true, cmp.Or(err, b.Flush())
	case f == formatPretty && writePretty != nil:
		b := iostreams.NewBuffer(out)
		if err := writePretty(b); err != nil {
			return true, err
		}
		return true, b.Flush()
	}
	return false, nil
}

// WriteTable writes rows to w as a table, whatever the output format of o. It is for texts that
// contain a table. It does not flush w.
func WriteTable[T any](w io.Writer, o *Output, v View[T], rows []T) error {
	s := NewSink(o, v)
	s.format, s.w = formatTable, iostreams.NewBuffer(w)
	for _, r := range rows {
		if err := s.Add(r); err != nil {
			return err
		}
	}
	return s.Close()
}

func indentOrDefault(s string) string {
	switch s {
	case "":
		return "    "
	case NoIndent:
		return ""
	}
	return s
}

// isStructured reports whether format f writes each row as JSON.
func (f outputFormat) isStructured() bool {
	return f == formatJSON || f == formatYAML || f == formatJSONL || f == formatTemplate || f == formatJQ
}

// addStructuredRow writes one row in a format that encodes JSON.
func (s *Sink[T]) addStructuredRow(v any) error {
	defer func() { s.n++ }()
	switch {
	case s.format == formatJSON:
		return s.writeJSONArrayElement(v)
	case s.format == formatYAML:
		return iostreams.WriteYAML(s.w, []any{v})
	case s.format == formatTemplate || s.format == formatJQ:
		s.buffered = append(s.buffered, v)
		return nil
	case s.out.filter.Enabled():
		return s.flushOnError(s.out.writeThroughJQ(s.w, v, ""))
	}
	b, err := iostreams.MarshalJSON(v, "", "")
	if err != nil {
		return fmt.Errorf("encode output: %w", err)
	}
	_, err = s.w.Write(append(b, '\n'))
	return err
}

func (s *Sink[T]) writeJSONArrayElement(v any) error {
	indent := indentOrDefault(s.v.Indent)
	b, err := iostreams.MarshalJSON(v, indent, indent)
	if err != nil {
		return fmt.Errorf("encode output: %w", err)
	}
	if s.n == 0 {
		s.w.WriteString("[\n")
	} else {
		s.w.WriteString(",\n")
	}
	s.w.WriteString(indent)
	_, err = s.w.Write(b)
	return err
}

func (s *Sink[T]) writeNameLine(name string) error {
	s.n++
	_, err := fmt.Fprintln(s.w, name)
	return err
}

// addTableRow adds a row to the table, which keeps the slice cells.
func (s *Sink[T]) addTableRow(cells []iostreams.Cell) error {
	s.n++
	if s.table == nil {
		s.startTable()
	}
	s.table.AddCells(cells)
	if s.table.Len() >= tableChunk {
		return s.table.Write(s.w)
	}
	return nil
}

func (s *Sink[T]) startTable() {
	streams := s.out.f.Streams
	s.table = &iostreams.Table{Color: streams.ColorOut()}
	if streams.OutTerminal && s.format != formatWide {
		s.table.Width, s.table.Fit = streams.Width(), s.truncatableColumnIndex()
	}
	if s.format == formatPretty && s.v.NoHeader {
		return
	}
	var names []string
	for _, c := range s.v.Columns {
		if !c.Wide || s.format == formatWide {
			names = append(names, c.Name)
		}
	}
	s.table.AddRow(names...)
}

// truncatableColumnIndex returns the index of the column that is shortened on a terminal, or -1 if there is none.
func (s *Sink[T]) truncatableColumnIndex() int {
	shown := 0
	for _, c := range s.v.Columns {
		if c.Fit {
			return shown
		}
		if !c.Wide {
			shown++
		}
	}
	return -1
}

// Flush writes buffered output, for results that arrive slowly.
func (s *Sink[T]) Flush() error { return s.w.Flush() }

// Close writes buffered rows and completes the output.
func (s *Sink[T]) Close() error {
	var err error
	switch {
	case s.format == formatJSON && s.n == 0:
		s.w.WriteString("[]\n")
	case s.format == formatJSON:
		s.w.WriteString("\n]\n")
	case s.format == formatYAML && s.n == 0:
		s.w.WriteString("[]\n")
	case s.format == formatTemplate:
		err = executeTemplate(s.w, s.out.template, nonNil(s.buffered))
	case s.format == formatJQ:
		err = s.flushOnError(s.out.writeThroughJQ(s.w, nonNil(s.buffered), indentOrDefault(s.v.Indent)))
	case s.n == 0 && (s.format == formatTable || s.format == formatWide):
		s.startTable() // an empty table still shows its header
		err = s.table.Write(s.w)
	case s.table != nil:
		err = s.table.Write(s.w)
	case s.format == formatPretty && s.n == 0 && s.v.EmptyOnStderr:
		fmt.Fprintln(s.out.f.Streams.Err, s.v.Empty)
	case s.format == formatPretty && s.n == 0 && s.v.Empty != "":
		fmt.Fprintln(s.w, s.v.Empty)
	}
	if err != nil {
		return err
	}
	return s.w.Flush()
}

// flushOnError returns err, first flushing the preceding results if it is not nil: a --jq expression may fail at a
// later row.
func (s *Sink[T]) flushOnError(err error) error {
	if err != nil {
		return cmp.Or(s.w.Flush(), err)
	}
	return nil
}

// nonNil returns an empty slice for nil, so that JSON shows [] instead of null.
func nonNil(list []any) []any {
	if list == nil {
		return []any{}
	}
	return list
}
