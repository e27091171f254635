package ui

import (
	"strings"
	"unicode"

	"github.com/charmbracelet/x/ansi"
)

// Input is a single-line text input with a history. Key names are Bubble Tea's.
type Input struct {
	// Complete returns the completions of a text.
	Complete func(text string) []string
	// History holds previous lines, oldest first.
	History []string
	// Hidden shows an asterisk for each character, for secrets.
	Hidden bool

	text            []string // grapheme clusters
	pos             int      // cursor, in clusters
	historyPos      int      // position in the history, counted from its end; zero for the line itself
	draft           string
	completions     []string
	completionIndex int
}

// Set replaces the text and moves the cursor to its end.
func (in *Input) Set(text string) {
	in.text = splitGraphemes(Sanitize(text))
	in.pos = len(in.text)
	in.completions = nil
}

// Text returns the text.
func (in *Input) Text() string { return strings.Join(in.text, "") }

// Insert inserts text at the cursor. Line breaks become spaces.
func (in *Input) Insert(text string) {
	c := splitGraphemes(Sanitize(text))
	in.text = append(in.text[:in.pos:in.pos], append(c, in.text[in.pos:]...)...)
	in.pos += len(c)
	in.completions = nil
}

func splitGraphemes(s string) []string {
	var out []string
	for s != "" {
		c, _ := ansi.FirstGraphemeCluster(s, ansi.GraphemeWidth)
		if c == "" {
			break
		}
		out, s = append(out, c), s[len(c):]
	}
	return out
}

// HandleKey processes a key press, given by its name and its text. It returns false for keys that it does not handle.
func (in *Input) HandleKey(key, text string) bool {
	if key != "tab" {
		defer func() { in.completions = nil }()
	}
	switch key {
	case "left", "ctrl+b":
		in.pos = max(0, in.pos-1)
	case "right", "ctrl+f":
		in.pos = min(len(in.text), in.pos+1)
	case "home", "ctrl+a":
		in.pos = 0
	case "end", "ctrl+e":
		in.pos = len(in.text)
	case "backspace", "ctrl+h":
		in.deleteRange(in.pos-1, in.pos)
	case "delete":
		in.deleteRange(in.pos, in.pos+1)
	case "ctrl+u":
		in.deleteRange(0, in.pos)
	case "ctrl+k":
		in.deleteRange(in.pos, len(in.text))
	case "ctrl+w", "alt+backspace":
		in.deleteRange(in.wordStart(), in.pos)
	case "up":
		in.moveInHistory(1)
	case "down":
		in.moveInHistory(-1)
	case "tab":
		in.nextCompletion()
	default:
		if text == "" || strings.ContainsFunc(text, unicode.IsControl) {
			return false
		}
		in.Insert(text)
	}
	return true
}

func (in *Input) deleteRange(from, to int) {
	from, to = max(0, from), min(to, len(in.text))
	if from >= to {
		return
	}
	in.text = append(in.text[:from:from], in.text[to:]...)
	in.pos = from
}

func (in *Input) wordStart() int {
	i := in.pos
	for i > 0 && in.text[i-1] == " " {
		i--
	}
	for i > 0 && in.text[i-1] != " " {
		i--
	}
	return i
}

// moveInHistory replaces the text with an older or newer line from the history.
func (in *Input) moveInHistory(d int) {
	pos := max(0, min(in.historyPos+d, len(in.History)))
	if pos == in.historyPos {
		return
	}
	if in.historyPos == 0 {
		in.draft = in.Text()
	}
	in.historyPos = pos
	if pos == 0 {
		in.Set(in.draft)
		return
	}
	in.Set(in.History[len(in.History)-pos])
}

// nextCompletion replaces the text with its next completion.
func (in *Input) nextCompletion() {
	if in.Complete == nil {
		return
	}
	if in.completions == nil {
		completions := in.Complete(in.Text())
		if len(completions) == 0 {
			return
		}
		in.Set(completions[0])
		in.completions, in.completionIndex = completions, 0
		return
	}
	completions, next := in.completions, (in.completionIndex+1)%len(in.completions)
	in.Set(completions[next])
	in.completions, in.completionIndex = completions, next
}

// View returns the part of the text around the cursor that fits into width cells, and the cursor's
// column.
func (in *Input) View(width int) (text string, cursor int) {
	if width <= 1 {
		return "", 0
	}
	if in.Hidden {
		first := max(0, in.pos-width+1)
		return strings.Repeat("*", min(width, len(in.text)-first)), in.pos - first
	}
	before := Width(strings.Join(in.text[:in.pos], ""))
	start := 0
	for start < in.pos && before >= width {
		before -= Width(in.text[start])
		start++
	}
	return Truncate(strings.Join(in.text[start:], ""), width, ""), before
}
