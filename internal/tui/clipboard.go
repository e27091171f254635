package tui

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	tea "charm.land/bubbletea/v2"

	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// clipboardTimeout limits the run time of the clipboard command, which may wait for a display.
const clipboardTimeout = 2 * time.Second

// clipboard is the command that writes to the desktop clipboard. If it is empty, only the terminal's clipboard is used.
type clipboard []string

// copyText writes text to the terminal's clipboard with OSC 52, which works over SSH and, with set-clipboard on, in
// tmux. Not all terminals support OSC 52, so it also runs the desktop clipboard command, if any. preview is the text as
// displayed in the notice.
func (c clipboard) copyText(label, text, preview string) (notice noticeMsg, cmd tea.Cmd) {
	copyViaTerminal := func() tea.Msg { return copyMsg(text) }
	if len(c) == 0 {
		return noticeMsg{"Copied " + label + " to the terminal clipboard (OSC 52): " + preview, ui.Passing}, copyViaTerminal
	}
	name := filepath.Base(c[0])
	return noticeMsg{"Copying " + label + " via " + name + " and OSC 52…", ui.Info}, tea.Batch(copyViaTerminal, func() tea.Msg {
		if err := runWithStdin(c, text); err != nil {
			return noticeMsg{"Copied " + label + " to the terminal clipboard only (OSC 52): " + name + ": " + err.Error(), ui.Warning}
		}
		return noticeMsg{"Copied " + label + " via " + name + " and OSC 52: " + preview, ui.Passing}
	})
}

// runWithStdin runs command with text as its standard input.
func runWithStdin(command []string, text string) error {
	ctx, stop := context.WithTimeout(context.Background(), clipboardTimeout)
	defer stop()
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Stdin = strings.NewReader(text)
	// Clipboard tools stay in the background to serve the text, so do not wait for them. Discard their output: a pipe
	// would have to be read until they exit.
	cmd.WaitDelay = clipboardTimeout
	err := cmd.Run()
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return fmt.Errorf("timed out after %s", clipboardTimeout)
	}
	return err
}
