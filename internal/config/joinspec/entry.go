package joinspec

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Entry is a retry_join entry with a provider. [Parse] has validated it, and it is immutable.
type Entry struct {
	arguments []argument
}

type argument struct{ name, value string }

// IsProviderEntry reports whether a retry_join entry names a provider, even if it is malformed.
func IsProviderEntry(text string) bool {
	return strings.Contains(strings.Join(strings.Fields(text), ""), "provider=")
}

// Parse parses an entry: name=value pairs separated by white space. A name or value with white
// space must be in double quotes, where \" and \\ are a quote and a backslash, or in single quotes.
//
// It fails if the entry can never work. The error contains the correction, and no value of a
// secret.
func Parse(text string) (Entry, error) {
	arguments, err := splitArguments(text)
	if err != nil {
		return Entry{}, err
	}
	e := Entry{arguments}
	for i, a := range arguments {
		if slices.ContainsFunc(arguments[:i], func(b argument) bool { return b.name == a.name }) {
			return Entry{}, fmt.Errorf("duplicate argument %s; if it is part of a value, quote the value", a.name)
		}
	}
	if err := e.validate(); err != nil {
		return Entry{}, err
	}
	return e, nil
}

func splitArguments(text string) ([]argument, error) {
	var list []argument
	for rest := strings.TrimSpace(text); rest != ""; rest = strings.TrimSpace(rest) {
		name, after, err := cutWord(rest, true)
		if err != nil {
			return nil, fmt.Errorf("argument %d: %w", len(list)+1, err)
		}
		after, ok := strings.CutPrefix(strings.TrimSpace(after), "=")
		if !ok || name == "" {
			return nil, fmt.Errorf("argument %d is not in name=value format; quote values that contain whitespace", len(list)+1)
		}
		value, after, err := cutValue(after)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		list, rest = append(list, argument{name, value}), after
	}
	return list, nil
}

// cutValue cuts the value from the text after "=". If white space follows the "=", and the next word
// contains an "=" itself, that word is the next argument and the value is empty.
func cutValue(text string) (found, rest string, err error) {
	trimmed := strings.TrimSpace(text)
	found, rest, err = cutWord(trimmed, false)
	if err == nil && trimmed != text && strings.HasPrefix(trimmed, found) && strings.Contains(found, "=") {
		return "", trimmed, nil
	}
	return found, rest, err
}

var errQuote = errors.New("unterminated quote, or missing space after a closing quote")

// cutWord cuts the first word from text. A name also ends at "=".
func cutWord(text string, isName bool) (found, rest string, err error) {
	if text == "" || text[0] != '"' && text[0] != '\'' {
		end := strings.IndexAny(text, " \t\r\n")
		if equals := strings.Index(text, "="); isName && equals >= 0 && (end < 0 || equals < end) {
			end = equals
		}
		if end < 0 {
			end = len(text)
		}
		return text[:end], text[end:], nil
	}
	var b strings.Builder
	for i := 1; i < len(text); i++ {
		switch {
		case text[i] == text[0]:
			if rest = text[i+1:]; rest != "" && !strings.ContainsAny(rest[:1], " \t\r\n=") {
				return "", "", errQuote
			}
			return b.String(), rest, nil
		case text[0] == '"' && text[i] == '\\' && i+1 < len(text) && (text[i+1] == '"' || text[i+1] == '\\'):
			i++
		}
		b.WriteByte(text[i])
	}
	return "", "", errQuote
}

// Provider returns the name of the provider.
func (e Entry) Provider() string { return e.Get("provider") }

// Get returns the value of an argument, or "" if the entry does not have it.
func (e Entry) Get(name string) string {
	for _, a := range e.arguments {
		if a.name == name {
			return a.value
		}
	}
	return ""
}

// String formats the entry for logs and reports, without arguments that may be secret. For a command, it includes only
// the executable.
func (e Entry) String() string {
	var parts []string
	for _, a := range e.arguments {
		switch {
		case a.name == "command":
			a.value = e.Command()[0] + " …"
		case a.name != "provider" && !slices.Contains(providers[e.Provider()].public, a.name):
			continue
		}
		if strings.ContainsAny(a.value, " \t\r\n\"'\\") || a.value == "" {
			a.value = strconv.Quote(a.value)
		}
		parts = append(parts, a.name+"="+a.value)
	}
	return strings.Join(parts, " ")
}

// Command returns an exec entry's executable and arguments. They are separated by white space, except within quotes.
// The result is empty if a quote is not closed.
func (e Entry) Command() []string {
	var (
		words  []string
		b      strings.Builder
		quote  rune
		inside bool
	)
	for _, c := range e.Get("command") + " " {
		switch {
		case c == quote:
			quote = 0
		case quote == 0 && (c == '"' || c == '\''):
			quote, inside = c, true
		case quote == 0 && strings.ContainsRune(" \t\r\n", c):
			if inside {
				words = append(words, b.String())
			}
			b.Reset()
			inside = false
		default:
			b.WriteRune(c)
			inside = true
		}
	}
	if quote != 0 || len(words) == 0 || words[0] == "" {
		return nil
	}
	return words
}
