package iostreams

import (
	"bytes"
	"errors"
	"strings"
	"testing"
)

func fakeEnv(pairs ...string) func(string) (string, bool) {
	return func(name string) (string, bool) {
		for i := 0; i < len(pairs); i += 2 {
			if pairs[i] == name {
				return pairs[i+1], true
			}
		}
		return "", false
	}
}

func TestColor(t *testing.T) {
	for _, c := range []struct {
		name     string
		terminal bool
		env      []string
		want     bool
	}{
		{"terminal", true, nil, true},
		{"pipe", false, nil, false},
		{"NO_COLOR disables colour", true, []string{"NO_COLOR", "1"}, false},
		{"empty NO_COLOR has no effect", true, []string{"NO_COLOR", ""}, true},
		{"NO_COLOR has precedence over CLICOLOR_FORCE", true, []string{"NO_COLOR", "1", "CLICOLOR_FORCE", "1"}, false},
		{"CLICOLOR_FORCE in a pipe", false, []string{"CLICOLOR_FORCE", "1"}, true},
		{"CLICOLOR_FORCE=0 has no effect", false, []string{"CLICOLOR_FORCE", "0"}, false},
		{"CLICOLOR=0 disables colour", true, []string{"CLICOLOR", "0"}, false},
		{"dumb terminal", true, []string{"TERM", "dumb"}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := &Streams{OutTerminal: c.terminal, ErrTerminal: c.terminal, LookupEnv: fakeEnv(c.env...)}
			if got := s.ColorOut(); got != c.want {
				t.Errorf("ColorOut = %v, want %v", got, c.want)
			}
			if got := s.ColorErr(); got != c.want {
				t.Errorf("ColorErr = %v, want %v", got, c.want)
			}
		})
	}
}

func TestWidth(t *testing.T) {
	for _, c := range []struct {
		name string
		s    Streams
		want int
	}{
		{"pipe", Streams{Columns: 200}, DefaultWidth},
		{"terminal", Streams{OutTerminal: true, Columns: 200}, 200},
		{"terminal with an unknown width", Streams{OutTerminal: true}, DefaultWidth},
		{"COLUMNS has precedence", Streams{OutTerminal: true, Columns: 200, LookupEnv: fakeEnv("COLUMNS", "66")}, 66},
		{"COLUMNS is not a number", Streams{LookupEnv: fakeEnv("COLUMNS", "wide")}, DefaultWidth},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := c.s.Width(); got != c.want {
				t.Errorf("Width = %d, want %d", got, c.want)
			}
		})
	}
}

func TestTable(t *testing.T) {
	for _, c := range []struct {
		name string
		rows [][]string
		want string
	}{
		{"nothing", nil, ""},
		{"columns padded with two spaces, last one not", [][]string{{"Node", "DC"}, {"server-1", "dc1"}}, "Node      DC\nserver-1  dc1\n"},
		{"width counts characters", [][]string{{"é", "x"}, {"ab", "y"}}, "é   x\nab  y\n"},
		{"no trailing spaces", [][]string{{"a", "b"}, {"c", ""}}, "a  b\nc\n"},
		{"rows of different length", [][]string{{"a"}, {"bb", "c"}}, "a\nbb  c\n"},
		{"control characters are escaped", [][]string{{"a\nb", "\x1b[31m"}}, "a\\nb  \\x1b[31m\n"},
	} {
		t.Run(c.name, func(t *testing.T) {
			tab := &Table{}
			for _, r := range c.rows {
				tab.AddRow(r...)
			}
			var b bytes.Buffer
			if err := tab.Write(&b); err != nil {
				t.Fatal(err)
			}
			if got := b.String(); got != c.want {
				t.Errorf("got\n%q, want\n%q", got, c.want)
			}
		})
	}
}

func TestTableFits(t *testing.T) {
	long := strings.Repeat("é", 30)
	for _, c := range []struct {
		name       string
		width, fit int
		want       string
	}{
		{"a pipe", 0, 1, "ab  " + long + "  z\n"},
		{"room for all", 37, 1, "ab  " + long + "  z\n"},
		{"one character less", 36, 1, "ab  " + long[:2*26] + "...  z\n"},
		{"narrower than the other columns need", 4, 1, "ab  " + long[:2*13] + "...  z\n"},
		{"no column is shortened", 20, -1, "ab  " + long + "  z\n"},
	} {
		t.Run(c.name, func(t *testing.T) {
			tab := &Table{Width: c.width, Fit: c.fit}
			tab.AddRow("ab", long, "z")
			tab.AddRow("c") // rows may be shorter
			var b bytes.Buffer
			if err := tab.Write(&b); err != nil {
				t.Fatal(err)
			}
			if got, want := b.String(), c.want+"c\n"; got != want {
				t.Errorf("width %d: got\n%swant\n%s", c.width, got, want)
			}
		})
	}
}

func TestWriteJSON(t *testing.T) {
	var b bytes.Buffer
	if err := WriteJSON(&b, map[string]string{"a": "<b>"}, "  "); err != nil {
		t.Fatal(err)
	}
	if got, want := b.String(), "{\n  \"a\": \"<b>\"\n}\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if err := WriteJSON(&b, func() {}, ""); err == nil || !strings.Contains(err.Error(), "encode output") {
		t.Errorf("a function was encoded: %v", err)
	}
}

type failingWriter struct{ left int }

var errFull = errors.New("disk full")

func (f *failingWriter) Write(p []byte) (int, error) {
	if f.left == 0 {
		return 0, errFull
	}
	f.left--
	return len(p), nil
}

func TestWriterRemembersTheFirstError(t *testing.T) {
	sink := &failingWriter{left: 1}
	w := NewWriter(sink)
	if _, err := w.Write([]byte("a")); err != nil || w.Err() != nil {
		t.Fatalf("first write: %v, %v", err, w.Err())
	}
	if _, err := w.Write([]byte("b")); !errors.Is(err, errFull) {
		t.Fatalf("second write: %v", err)
	}
	sink.left = 10
	if _, err := w.Write([]byte("c")); !errors.Is(err, errFull) || !errors.Is(w.Err(), errFull) {
		t.Errorf("a write after the error: %v, %v", err, w.Err())
	}
	if sink.left != 10 {
		t.Error("a write after the error reached the sink")
	}
}

func TestInMemoryStreams(t *testing.T) {
	s, out, errOut := NewForTest("input")
	s.Out.Write([]byte("result"))
	s.Err.Write([]byte("problem"))
	in := make([]byte, 5)
	if _, err := s.In.Read(in); err != nil || string(in) != "input" {
		t.Errorf("read %q, %v", in, err)
	}
	if out.String() != "result" || errOut.String() != "problem" {
		t.Errorf("streams hold %q and %q", out, errOut)
	}
	if s.ColorOut() || s.Width() != DefaultWidth {
		t.Error("streams in memory are reported as a terminal")
	}
}
