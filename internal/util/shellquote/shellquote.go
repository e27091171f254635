// Package shellquote formats command lines that users paste into a shell.
package shellquote

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// FormatCommand returns a `ctl` command line with names as its last arguments. It inserts "--" if a name begins with
// "-" and would otherwise be parsed as a flag.
func FormatCommand(command string, names ...string) string {
	words := []string{"ctl", command}
	if slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, "-") }) {
		words = append(words, "--")
	}
	for _, name := range names {
		words = append(words, Quote(name))
	}
	return strings.Join(words, " ")
}

// Quote quotes s for a shell if necessary. Control characters are escaped, because a terminal interprets them while the
// command is pasted, quoted or not; newlines and tabs are kept as part of the value.
func Quote(s string) string {
	plain := s != "" && !strings.ContainsFunc(s, func(r rune) bool {
		return !(r < utf8.RuneSelf && (unicode.IsLetter(r) || unicode.IsDigit(r)) || strings.ContainsRune("-_./:,@%+=", r))
	})
	if plain {
		return s
	}
	if strings.ContainsFunc(s, func(r rune) bool { return unicode.IsControl(r) && r != '\n' && r != '\t' }) {
		var b strings.Builder
		for _, r := range s {
			switch {
			case unicode.IsControl(r) && r < utf8.RuneSelf:
				fmt.Fprintf(&b, `\x%02x`, r)
			case unicode.IsControl(r):
				fmt.Fprintf(&b, `\u%04x`, r)
			case r == '\'' || r == '\\':
				b.WriteByte('\\')
				fallthrough
			default:
				b.WriteRune(r)
			}
		}
		return "$'" + b.String() + "'"
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}
