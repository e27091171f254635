package ui

import (
	"strings"
	"unicode"

	"charm.land/bubbles/v2/textinput"
	tea "charm.land/bubbletea/v2"
	"github.com/charmbracelet/x/ansi"

	"github.com/ctl-sh/ctl/internal/tui/initguard"
)

func init() { initguard.RestorePath() }

// Input is a single-line text input with a history. Key names are Bubble Tea's.
type Input struct {
	// Complete returns the completions of a text.
	Complete func(text string) []string
	// History holds previous lines, oldest first.
	History []string
	// Hidden shows an asterisk for each character, for secrets.
	Hidden bool

	field           *textinput.Model // nil until it is first used
	historyPos      int              // position in the history, counted from its end; zero for the line itself
	draft           string
	completions     []string
	completionIndex int
}

// ensureTextField returns the field that holds the text and the cursor.
func (in *Input) ensureTextField() *textinput.Model {
	if in.field == nil {
		f := textinput.New()
		f.Prompt = ""
		f.SetVirtualCursor(false)
		f.Focus()
		in.field = &f
	}
	if in.Hidden {
		in.field.EchoMode = textinput.EchoPassword
	}
	return in.field
}

func (in *Input) updateField(msg tea.Msg) {
	f := in.ensureTextField()
	*f, _ = f.Update(msg) // its commands only blink the cursor and read the clipboard
	in.completions = nil
}

// Set replaces the text and moves the cursor to its end.
func (in *Input) Set(text string) {
	in.ensureTextField().Reset()
	in.Insert(text)
}

// Text returns the text.
func (in *Input) Text() string { return in.ensureTextField().Value() }

// Insert inserts text at the cursor. Line breaks become spaces, and other control characters are dropped.
func (in *Input) Insert(text string) { in.updateField(tea.PasteMsg{Content: Sanitize(text)}) }

// HandleKey processes a key press, given by its name and its text. It returns false for keys that it does not handle.
func (in *Input) HandleKey(key, text string) bool {
	if key != "tab" {
		defer func() { in.completions = nil }()
	}
	switch key {
	case "left", "ctrl+b", "right", "ctrl+f", "home", "ctrl+a", "end", "ctrl+e",
		"backspace", "ctrl+h", "delete", "ctrl+u", "ctrl+k", "ctrl+w", "alt+backspace":
		in.updateField(tea.KeyPressMsg{Text: key}) // the field matches its bindings against the text
	case "up":
		in.moveInHistory(1)
	case "down":
		in.moveInHistory(-1)
	case "tab":
		in.applyNextCompletion()
	default:
		if text == "" || strings.ContainsFunc(text, unicode.IsControl) {
			return false
		}
		in.Insert(text)
	}
	return true
}

// moveInHistory replaces the text with an older or newer line from the history.
func (in *Input) moveInHistory(stepsBack int) {
	pos := max(0, min(in.historyPos+stepsBack, len(in.History)))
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

// applyNextCompletion replaces the text with its next completion.
func (in *Input) applyNextCompletion() {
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
	f := in.ensureTextField()
	f.SetWidth(width - 1)     // the cursor needs a cell after the text
	f.SetCursor(f.Position()) // scrolls to the cursor
	return Truncate(strings.TrimRight(ansi.Strip(f.View()), " "), width, ""), f.Cursor().X
}
