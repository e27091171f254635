// Package iostreams provides a command's standard streams along with the terminal's properties: whether the output is a
// terminal, its width, and whether to use color. It also writes the output formats: tables, JSON and YAML.
//
// It does not handle prompts and does not depend on commands. Rules: results are written to Out and everything else to
// Err; output does not depend on whether a stream is a terminal, except for color, the StatusLine and the escaping of
// control characters (see [Writer]); the first write error is stored, so that a command with incomplete output does not
// report success.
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

// Streams holds the standard streams of one command invocation.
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
	// Lines is the height of Out's terminal; zero if it is unknown.
	Lines int
	// ErrColumns returns the width of Err's terminal, which may change; nil means Columns.
	ErrColumns func() int
	// LookupEnv reads the environment variables for color and width. Nil means that none is set.
	LookupEnv func(name string) (string, bool)
}

// System returns the streams of this process.
func System() *Streams {
	s := newStreams(os.Stdin, os.Stdout, os.Stderr)
	s.LookupEnv = os.LookupEnv
	_, s.InTerminal = terminalWidth(os.Stdin.Fd())
	s.Columns, s.OutTerminal = terminalWidth(os.Stdout.Fd())
	s.Lines = terminalHeight(os.Stdout.Fd())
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

// NewForTest returns streams in memory that are not terminals: standard input contains in, and the two
// buffers receive the output.
func NewForTest(in string) (s *Streams, out, errOut *bytes.Buffer) {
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
	return s.resolveWidth(terminal)
}

// Height returns the number of lines of Out's terminal: LINES if it is a positive number, else the terminal's height,
// or zero if it is unknown.
func (s *Streams) Height() int {
	if n, err := strconv.Atoi(s.getenv("LINES")); err == nil && n > 0 {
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
	return s.resolveWidth(terminal)
}

func (s *Streams) resolveWidth(terminalColumns int) int {
	n, err := strconv.Atoi(s.getenv("COLUMNS"))
	if err != nil {
		n = 0
	}
	return cmp.Or(max(n, 0), max(terminalColumns, 0), DefaultWidth)
}

// ColorErr reports whether to use color on Err.
func (s *Streams) ColorErr() bool { return s.colorEnabled(s.ErrTerminal) }

// ColorOut reports whether to use color on Out.
func (s *Streams) ColorOut() bool { return s.colorEnabled(s.OutTerminal) }

// colorEnabled reports whether to use color: ColorMode has precedence, then the common variables NO_COLOR (any
// non-empty value disables it), CLICOLOR_FORCE (any value but 0 enables it, also in a pipe) and CLICOLOR=0; otherwise
// color is used on terminals that support it.
func (s *Streams) colorEnabled(isTerminal bool) bool {
	switch s.ColorMode {
	case "always":
		return true
	case "never":
		return false
	}
	if s.getenv("NO_COLOR") != "" {
		return false
	}
	if force := s.getenv("CLICOLOR_FORCE"); force != "" && force != "0" {
		return true
	}
	return isTerminal && s.getenv("CLICOLOR") != "0" && s.getenv("TERM") != "dumb"
}

func (s *Streams) getenv(name string) string {
	if s.LookupEnv == nil {
		return ""
	}
	v, _ := s.LookupEnv(name)
	return v
}
