package iostreams

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"
)

var hostileTexts = []struct{ name, text, want string }{
	{"text is unchanged", "a\tü € 🙂 \\ \" \ufffd\n", "a\tü € 🙂 \\ \" \ufffd\n"},
	{"OSC sets the clipboard", "\x1b]52;c;ZXZpbA==\a", `\x1b]52;c;ZXZpbA==\a`},
	{"CSI erases lines", "\x1b[2A\x1b[J", `\x1b[2A\x1b[J`},
	{"DCS", "\x1bP$q\x1b\\", `\x1bP$q\x1b\`},
	{"SGR conceals", "\x1b[8mhidden", `\x1b[8mhidden`},
	{"SGR that this program uses", "\x1b[32mpassing\x1b[0m", `\x1b[32mpassing\x1b[0m`},
	{"carriage return overwrites", "critical\rpassing", `critical\rpassing`},
	{"other C0 and DEL", "\x00\b\v\f\x0e\x7f", `\x00\b\v\f\x0e\x7f`},
	{"C1 as UTF-8", "\u009b2J\u009d0;x\u009c", `\u009b2J\u009d0;x\u009c`},
	{"C1 as bytes", "\x9b2J", `\x9b2J`},
	{"overlong ESC", "\xc0\x9b[2J", `\xc0\x9b[2J`},
	{"ESC within a character", "\xe2\x1b[2J", `\xe2\x1b[2J`},
	{"direction of text", "a\u202eb\u2066", `a\u202eb\u2066`},
	{"incomplete character at the end", "a\xe2\x82", `a\xe2\x82`},
}

func TestTerminalGetsNoControlCharacters(t *testing.T) {
	for _, c := range hostileTexts {
		t.Run(c.name, func(t *testing.T) {
			for split := range len(c.text) + 1 {
				s, out, errOut := NewForTest("")
				s.OutTerminal, s.ErrTerminal = true, true
				for _, w := range []*Writer{s.Out, s.Err} {
					for _, part := range []string{c.text[:split], c.text[split:]} {
						if n, err := io.WriteString(w, part); n != len(part) || err != nil {
							t.Fatalf("Write(%q) = %d, %v, want %d", part, n, err, len(part))
						}
					}
					w.Flush()
				}
				if out.String() != c.want || errOut.String() != c.want {
					t.Errorf("%q split at %d: got %q and %q, want %q", c.text, split, out, errOut, c.want)
				}
			}
		})
	}
}

func TestPipeGetsExactBytes(t *testing.T) {
	for _, c := range hostileTexts {
		s, out, _ := NewForTest("")
		s.ErrTerminal = true
		fmt.Fprint(s.Out, c.text)
		if out.String() != c.text {
			t.Errorf("got %q, want %q", out, c.text)
		}
	}
}

func TestOwnSequencesReachTheTerminal(t *testing.T) {
	for _, c := range []struct {
		name  string
		write func(*Streams)
		want  string
	}{
		{"CR LF ends a line", func(s *Streams) { fmt.Fprint(s.Out, "a\r\n") }, "a\r\n"},
		{"colored text", func(s *Streams) { s.Out.WriteColored(Bad, "a\x1b[8m\nb") }, "\x1b[31ma\\x1b[8m\nb\x1b[0m"},
		{"styles only", func(s *Streams) { _ = WriteStyled(s.Out, []byte("\x1b[1;31ma\x1b[2J\x1b[>4;2m")) },
			"\x1b[1;31ma\\x1b[2J\\x1b[>4;2m"},
		{"a table within a buffered text", func(s *Streams) {
			b, table := NewBuffer(s.Out), &Table{Color: true}
			fmt.Fprint(b, "\x1b[8m\n")
			table.AddCells([]Cell{{"\x1b[8m", Good}})
			_ = table.Write(b)
		}, "\\x1b[8m\n\x1b[32m\\x1b[8m\x1b[0m\n"},
		{"clearing the screen", func(s *Streams) { s.Out.ClearScreen() }, "\x1b[H\x1b[2J\x1b[3J"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s, out, _ := NewForTest("")
			s.OutTerminal = true
			c.write(s)
			if out.String() != c.want {
				t.Errorf("got %q, want %q", out, c.want)
			}
		})
	}
}

func FuzzTerminalWriter(f *testing.F) {
	for _, c := range hostileTexts {
		f.Add(c.text, c.text)
	}
	f.Fuzz(func(t *testing.T, first, second string) {
		s, out, _ := NewForTest("")
		s.OutTerminal = true
		fmt.Fprint(s.Out, first)
		fmt.Fprint(s.Out, second)
		s.Out.Flush()
		got := strings.NewReplacer("\r\n", "", "\n", "", "\t", "").Replace(out.String())
		if !utf8.ValidString(got) || strings.ContainsFunc(got, unicode.IsControl) {
			t.Errorf("writing %q and %q: the terminal got %q", first, second, out)
		}
	})
}
