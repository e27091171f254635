// Package iostreams provides the standard streams of a command, with the properties of the
// terminal: whether a person reads the output, its width, and whether to use colour. It also writes
// the formats of listings: tables, JSON and YAML.
//
// It is not for prompts and does not depend on commands. Rules: results are written to Out and
// everything else to Err; output does not depend on whether a stream is a terminal, except for
// colour, the StatusLine and the escaping of control characters (see [Writer]); the first failed
// write is stored, so that a command with incomplete output does not report success.
package iostreams

import (
	"bytes"
	"cmp"
	"io"
	"os"
	"strconv"
)

// DefaultWidth is the width if it cannot be determined.
const DefaultWidth = 80

// Streams are the standard streams of one run of a command.
type Streams struct {
	In  io.Reader
	Out *Writer // results only
	Err *Writer // errors, hints and progress

	// The following fields describe the terminals. System sets them; a test sets those that it
	// needs.

	InTerminal  bool
	OutTerminal bool
	ErrTerminal bool
	// ColorMode is "always" or "never" if the operator chose one; otherwise the terminal and the
	// environment determine it.
	ColorMode string
	// Columns is the width of the terminal; zero means DefaultWidth.
	Columns int
	// Lines is the height of the terminal of Out; zero if it is unknown.
	Lines int
	// ErrColumns returns the width of the terminal of Err, which may change; nil means Columns.
	ErrColumns func() int
	// LookupEnv reads the variables for colour and width. Nil means that none is set.
	LookupEnv func(name string) (string, bool)
}

// System returns the streams of this process.
func System() *Streams {
	s := newStreams(os.Stdin, os.Stdout, os.Stderr)
	s.LookupEnv = os.LookupEnv
	_, s.InTerminal = terminalWidth(os.Stdin.Fd())
	s.Columns, s.OutTerminal = terminalWidth(os.Stdout.Fd())
	s.Lines = terminalLines(os.Stdout.Fd())
	_, s.ErrTerminal = terminalWidth(os.Stderr.Fd())
	s.ErrColumns = func() int {
		columns, _ := terminalWidth(os.Stderr.Fd())
		return columns
	}
	return s
}

// IsTerminal reports whether a file is a terminal.
func IsTerminal(file *os.File) bool {
	_, terminal := terminalWidth(file.Fd())
	return terminal
}

// Test returns streams in memory that are not terminals: standard input contains in, and the two
// buffers receive the output.
func Test(in string) (s *Streams, out, errOut *bytes.Buffer) {
	out, errOut = &bytes.Buffer{}, &bytes.Buffer{}
	return newStreams(bytes.NewBufferString(in), out, errOut), out, errOut
}

func newStreams(in io.Reader, out, errOut io.Writer) *Streams {
	s := &Streams{In: in, Out: NewWriter(out), Err: NewWriter(errOut)}
	s.Out.terminal, s.Err.terminal = &s.OutTerminal, &s.ErrTerminal
	return s
}

// Width returns the maximum number of columns of a line on Out: COLUMNS if it is a positive number,
// else the width of the terminal, else DefaultWidth.
func (s *Streams) Width() int {
	terminal := 0
	if s.OutTerminal {
		terminal = s.Columns
	}
	return s.width(terminal)
}

// Height returns the number of lines of the terminal of Out: LINES if it is a positive number, else
// that of the terminal, or zero if it is unknown.
func (s *Streams) Height() int {
	if n, err := strconv.Atoi(s.env("LINES")); err == nil && n > 0 {
		return n
	}
	return s.Lines
}

// errWidth is Width for Err.
func (s *Streams) errWidth() int {
	terminal := s.Columns
	if s.ErrColumns != nil {
		terminal = s.ErrColumns()
	}
	return s.width(terminal)
}

func (s *Streams) width(terminal int) int {
	n, err := strconv.Atoi(s.env("COLUMNS"))
	if err != nil {
		n = 0
	}
	return cmp.Or(max(n, 0), max(terminal, 0), DefaultWidth)
}

// ColorErr reports whether to use colour on Err.
func (s *Streams) ColorErr() bool { return s.color(s.ErrTerminal) }

// ColorOut reports whether to use colour on Out.
func (s *Streams) ColorOut() bool { return s.color(s.OutTerminal) }

// color reports whether to use colour: ColorMode has precedence, then the common variables NO_COLOR
// (any value but the empty one disables it), CLICOLOR_FORCE (any value but 0 enables it, also in a
// pipe) and CLICOLOR=0; otherwise colour is used on terminals that support it.
func (s *Streams) color(terminal bool) bool {
	switch s.ColorMode {
	case "always":
		return true
	case "never":
		return false
	}
	if s.env("NO_COLOR") != "" {
		return false
	}
	if force := s.env("CLICOLOR_FORCE"); force != "" && force != "0" {
		return true
	}
	return terminal && s.env("CLICOLOR") != "0" && s.env("TERM") != "dumb"
}

func (s *Streams) env(name string) string {
	if s.LookupEnv == nil {
		return ""
	}
	v, _ := s.LookupEnv(name)
	return v
}
