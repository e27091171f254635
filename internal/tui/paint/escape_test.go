package paint

import (
	"strings"
	"testing"
)

func TestFramesCannotControlTheTerminal(t *testing.T) {
	const hostile = "\a\x1b]52;c;eA==\a\u009b2J\r"
	var out strings.Builder
	p := New(&out)
	p.Enter()
	p.Show(&Frame{Width: 80, Height: 1, Line: -1, Title: hostile, Lines: []string{"\x1b[31m" + hostile + "\x1b[m"}})
	p.Flush()
	got := out.String()
	if strings.Contains(got, "\x1b]52") || strings.ContainsAny(got, "\u009b\r") || !strings.Contains(got, "\x1b[31m") {
		t.Errorf("the terminal got %q, want the color and none of the control characters of %q", got, hostile)
	}
}
