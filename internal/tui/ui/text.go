package ui

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"charm.land/lipgloss/v2"
	"github.com/charmbracelet/x/ansi"
)

// isPrintableASCII reports whether s consists of printable ASCII characters, so that each byte is one cell and nothing
// needs sanitizing.
func isPrintableASCII(s string) bool {
	for i := range len(s) {
		if c := s[i]; c < 0x20 || c > 0x7e {
			return false
		}
	}
	return true
}

// Width returns the number of cells of s, which may contain styles.
func Width(s string) int {
	if w, ok := fastPathWidth(s); ok {
		return w
	}
	return ansi.StringWidth(s)
}

// fastPathWidth returns the number of cells in s if it consists of ASCII characters, color sequences and the
// dashboard's symbols. Almost all lines do, and their width is needed for each frame.
func fastPathWidth(s string) (w int, ok bool) {
	for i := 0; i < len(s); {
		switch c := s[i]; {
		case c >= 0x20 && c <= 0x7e:
			w++
			i++
		case c == 0x1b:
			i++
			if i == len(s) || s[i] != '[' {
				return 0, false
			}
			for i++; i < len(s) && (s[i] >= '0' && s[i] <= '9' || s[i] == ';'); i++ {
			}
			if i == len(s) || s[i] != 'm' {
				return 0, false
			}
			i++
		case c == 0xe2:
			r, size := utf8.DecodeRuneInString(s[i:])
			if !isSingleCellSymbol(r) {
				return 0, false
			}
			w++
			i += size
		default:
			return 0, false
		}
	}
	return w, true
}

// isSingleCellSymbol reports whether r is one of the symbols that always take one cell: punctuation, arrows, lines,
// blocks and check marks.
func isSingleCellSymbol(r rune) bool {
	return r >= 0x2010 && r <= 0x2027 || r >= 0x2039 && r <= 0x203a || r >= 0x2190 && r <= 0x21ff ||
		r >= 0x2500 && r <= 0x25fc || r >= 0x2713 && r <= 0x2718
}

// Sanitize replaces everything that could control the terminal: control characters, escape sequences, bidirectional
// text controls and invalid bytes. Line breaks and tabs become spaces.
func Sanitize(s string) string {
	if isPrintableASCII(s) {
		return s
	}
	return strings.Map(func(r rune) rune {
		switch {
		case r == '\n' || r == '\t' || r == '\r':
			return ' '
		case r == utf8.RuneError || unicode.IsControl(r) || isBidiControl(r):
			return '\uFFFD'
		}
		return r
	}, s)
}

// isBidiControl reports whether r changes the direction of text, which can make a name look like another.
func isBidiControl(r rune) bool {
	return r >= 0x202a && r <= 0x202e || r >= 0x2066 && r <= 0x2069 || r == 0x200e || r == 0x200f
}

// Truncate returns the first n cells of s; if s is longer, the last one is an ellipsis. s must not
// contain styles.
func Truncate(s string, n int, ellipsis string) string {
	if n <= 0 {
		return ""
	}
	if isPrintableASCII(s) {
		if len(s) <= n {
			return s
		}
		w := Width(ellipsis)
		if w >= n {
			return s[:n]
		}
		return s[:n-w] + ellipsis
	}
	if ansi.StringWidth(s) <= n {
		return s
	}
	if Width(ellipsis) >= n {
		ellipsis = ""
	}
	return ansi.Truncate(s, n, ellipsis)
}

const spaceRun = "                                                                                                                                "

// Spaces returns n spaces, or none if n is negative.
func Spaces(n int) string {
	if n <= 0 {
		return ""
	}
	if n <= len(spaceRun) {
		return spaceRun[:n]
	}
	return strings.Repeat(" ", n)
}

// writePadded writes s in exactly width cells: truncated, or padded on the right or, if alignRight is set, on the left.
func writePadded(b *strings.Builder, s string, width int, alignRight bool, ellipsis string) {
	w := Width(s)
	if w > width {
		s = Truncate(s, width, ellipsis)
		w = Width(s)
	}
	if alignRight {
		b.WriteString(Spaces(width - w))
	}
	b.WriteString(s)
	if !alignRight {
		b.WriteString(Spaces(width - w))
	}
}

// Pad returns s in exactly n cells, cut with an ellipsis or padded.
func Pad(s string, n int, ellipsis string) string {
	var b strings.Builder
	writePadded(&b, s, n, false, ellipsis)
	return b.String()
}

// Wrap breaks s into lines of at most n cells, if possible between words. Line breaks are kept, tabs become four
// spaces, and all other text is sanitized.
func Wrap(s string, n int) []string {
	if n <= 0 {
		return nil
	}
	var out []string
	for line := range strings.SplitSeq(strings.TrimRight(s, "\r\n"), "\n") {
		line = Sanitize(strings.ReplaceAll(strings.TrimRight(line, "\r"), "\t", "    "))
		for Width(line) > n {
			head := Truncate(line, n, "")
			if head == "" {
				// A character wider than the line.
				return append(out, Truncate(line, n, ""))
			}
			rest := line[len(head):]
			if i := strings.LastIndexByte(head, ' '); i > 0 && rest[0] != ' ' {
				head, rest = head[:i], line[i:]
			}
			out = append(out, strings.TrimRight(head, " "))
			line = strings.TrimLeft(rest, " ")
		}
		out = append(out, line)
	}
	return out
}

// SplitLines splits s at line breaks. Text is sanitized; tabs become four spaces. An empty s has no lines.
func SplitLines(s string) []string {
	s = strings.TrimRight(s, "\r\n")
	if s == "" {
		return nil
	}
	lines := strings.Split(s, "\n")
	for i, l := range lines {
		lines[i] = Sanitize(strings.ReplaceAll(strings.TrimRight(l, "\r"), "\t", "    "))
	}
	return lines
}

// FitLineCount returns exactly n lines: it removes lines or adds empty ones.
func FitLineCount(lines []string, n int) []string {
	if n < 0 {
		n = 0
	}
	for len(lines) < n {
		lines = append(lines, "")
	}
	return lines[:n]
}

// Overlay draws top over base, with its upper left corner at column x of line y. Both may contain styles.
func Overlay(base, top []string, x, y int) []string {
	screen := lipgloss.NewCompositor(
		lipgloss.NewLayer(strings.Join(base, "\n")),
		lipgloss.NewLayer(strings.Join(top, "\n")).X(x).Y(y).Z(1),
	)
	return FitLineCount(strings.Split(screen.Render(), "\n"), len(base))
}
