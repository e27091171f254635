package tui

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	tea "charm.land/bubbletea/v2"

	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// editor edits values in steps: it writes a draft, runs the configured editor, and reads the file
// again. The text is always on disk, so it is not lost if a step fails.
type editor struct {
	command  string // command line
	draftDir string
	// unsavedDraft is the draft that is being written to the cluster, or "".
	unsavedDraft string
}

// Messages that report the completion of each step.
type (
	draftWrittenMsg struct {
		edit *page.Edit
		file string
		err  error
	}
	editorExitedMsg struct {
		edit *page.Edit
		file string
		err  error
	}
	draftReadMsg struct {
		edit *page.Edit
		file string
		text []byte
		err  error
	}
)

// writeDraftCmd starts editing a value by writing its draft.
func (e *editor) writeDraftCmd(v *page.Edit) tea.Cmd {
	dir := e.draftDir
	return func() tea.Msg {
		file, err := writeDraft(dir, v)
		return draftWrittenMsg{v, file, err}
	}
}

// writeDraft writes the text to a file that only the operator can read.
func writeDraft(dir string, edit *page.Edit) (string, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", fmt.Errorf("cannot create the drafts directory: %w", err)
	}
	name := strings.Map(func(r rune) rune {
		if r == '/' || r == '*' || r < ' ' || r == os.PathSeparator {
			return '_'
		}
		return r
	}, edit.Name)
	ext := filepath.Ext(name)
	base := strings.TrimSuffix(name, ext)
	if len(base) > 60 {
		base = base[len(base)-60:]
	}
	if len(ext) > 10 {
		ext = ""
	}
	// CreateTemp sets mode 0600.
	f, err := os.CreateTemp(dir, base+"-*"+ext)
	if err != nil {
		return "", fmt.Errorf("cannot write the draft: %w", err)
	}
	_, err = f.Write(edit.Text)
	if err := errors.Join(err, f.Close()); err != nil {
		return "", fmt.Errorf("cannot write the draft: %w", err)
	}
	return f.Name(), nil
}

// advanceEdit runs the step that comes after msg.
func (e *editor) advanceEdit(msg tea.Msg) (page.Effect, tea.Cmd) {
	switch msg := msg.(type) {
	case draftWrittenMsg:
		if msg.err != nil {
			return page.Effect{Message: msg.err.Error(), Level: ui.Critical}, nil
		}
		cmd := editorCommand(e.command, msg.file)
		return page.Effect{}, func() tea.Msg {
			return execMsg{cmd, func(err error) tea.Msg { return editorExitedMsg{msg.edit, msg.file, err} }}
		}
	case editorExitedMsg:
		if msg.err != nil {
			return page.Effect{Message: "Editor " + e.command + " failed: " + msg.err.Error() + "; check $EDITOR. Your draft is saved in " + msg.file, Level: ui.Critical}, nil
		}
		return page.Effect{}, func() tea.Msg {
			text, err := os.ReadFile(msg.file)
			return draftReadMsg{msg.edit, msg.file, text, err}
		}
	case draftReadMsg:
		return e.saveEditedText(msg)
	}
	return page.Effect{}, nil
}

// editorCommand returns the command that opens a file in the editor. It runs through a shell because the setting may
// contain flags.
func editorCommand(command, file string) *exec.Cmd {
	return exec.Command("sh", "-c", command+` "$1"`, "sh", file)
}

// saveEditedText saves the edited text if it has changed.
func (e *editor) saveEditedText(msg draftReadMsg) (page.Effect, tea.Cmd) {
	if msg.err != nil {
		return page.Effect{Message: "Could not read the draft: " + msg.err.Error(), Level: ui.Critical}, nil
	}
	text := msg.text
	// Editors append a trailing newline. Remove it if the value had none.
	if !bytes.HasSuffix(msg.edit.Text, []byte("\n")) {
		text = bytes.TrimSuffix(text, []byte("\n"))
	}
	if bytes.Equal(text, msg.edit.Text) {
		return page.Effect{Message: "No changes to save.", Level: ui.Info}, removeDraftCmd(msg.file)
	}
	e.unsavedDraft = msg.file
	return msg.edit.Saved(text), nil
}

// removeDraftIfSaved removes a draft after its text was written to the cluster, unless the write failed with saveErr.
func (e *editor) removeDraftIfSaved(draft string, saveErr error) tea.Cmd {
	if draft == "" {
		return nil
	}
	if e.unsavedDraft == draft {
		e.unsavedDraft = ""
	}
	if saveErr != nil {
		return nil
	}
	return removeDraftCmd(draft)
}

func removeDraftCmd(file string) tea.Cmd {
	return func() tea.Msg {
		if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return noticeMsg{"Could not delete the draft " + file + ": " + err.Error(), ui.Warning}
		}
		return nil
	}
}
