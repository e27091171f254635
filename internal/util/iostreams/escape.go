package iostreams

import (
	"strconv"
	"unicode"
	"unicode/utf8"
)

// controlSet is the set of control characters that appendEscaped keeps.
type controlSet uint8

const (
	// allowLines keeps tabs and line endings: LF and CR LF.
	allowLines controlSet = 1 << iota
	// allowStyles keeps SGR sequences (ECMA-48, 8.3.117), which change only the appearance of the text after them.
	allowStyles
)

// EscapeLine returns s as one line without control characters, for a table cell or a list row. Text that is only
// written to a [Writer] does not need it.
func EscapeLine(s string) string { return escapeControls(s, 0) }

// EscapeStyledLine is like EscapeLine but keeps ctl's own color sequences.
func EscapeStyledLine(s string) string { return escapeControls(s, allowStyles) }

func escapeControls(s string, keep controlSet) string {
	if safePrefixLen(s, keep) == len(s) {
		return s
	}
	return string(appendEscaped(nil, s, keep))
}

// appendEscaped appends s, with everything that could control a terminal written as in a Go string: C0, DEL, C1,
// invalid UTF-8, and the characters that override the direction of text. Every escape sequence begins with one of
// them, so the rest of it is harmless, whenever it is written.
func appendEscaped(b []byte, s string, keep controlSet) []byte {
	for {
		n := safePrefixLen(s, keep)
		b, s = append(b, s[:n]...), s[n:]
		if s == "" {
			return b
		}
		_, size := utf8.DecodeRuneInString(s)
		quoted := strconv.Quote(s[:size])
		b, s = append(b, quoted[1:len(quoted)-1]...), s[size:]
	}
}

// safePrefixLen returns the number of bytes at the start of s that need no escaping.
func safePrefixLen(s string, keep controlSet) int {
	for i := 0; i < len(s); {
		c, size := s[i], 0
		switch {
		case c >= ' ' && c < 0x7f:
			size = 1
		case c >= utf8.RuneSelf:
			if r, n := utf8.DecodeRuneInString(s[i:]); n > 1 && !unicode.IsControl(r) && !isBidiControl(r) {
				size = n
			}
		case keep&allowLines != 0 && (c == '\n' || c == '\t' || c == '\r' && i+1 < len(s) && s[i+1] == '\n'):
			size = 1
		case keep&allowStyles != 0:
			size = sgrLength(s[i:])
		}
		if size == 0 {
			return i
		}
		i += size
	}
	return len(s)
}

// isBidiControl reports whether r can reorder the text after it, so that one name looks like another.
func isBidiControl(r rune) bool { return r >= 0x202a && r <= 0x202e || r >= 0x2066 && r <= 0x2069 }

// sgrLength returns the length of the SGR sequence at the start of s, or 0 if there is none.
func sgrLength(s string) int {
	if len(s) < 3 || s[:2] != "\x1b[" {
		return 0
	}
	for i := 2; i < len(s); i++ {
		switch c := s[i]; {
		case c == 'm':
			return i + 1
		case c != ';' && (c < '0' || c > '9'):
			return 0
		}
	}
	return 0
}

// trailingPartialRuneLen returns the length of the incomplete UTF-8 sequence at the end of s, or 0.
func trailingPartialRuneLen(s string) int {
	for n := 1; n < utf8.UTFMax && n <= len(s); n++ {
		if tail := s[len(s)-n:]; utf8.RuneStart(tail[0]) {
			if utf8.FullRuneInString(tail) {
				return 0
			}
			return n
		}
	}
	return 0
}
