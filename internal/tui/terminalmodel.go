package tui

import (
	"io"
	"os/exec"
	"runtime/debug"

	tea "charm.land/bubbletea/v2"
	"github.com/charmbracelet/x/ansi"

	"github.com/ctl-sh/ctl/internal/tui/paint"
)

// Messages with which the model controls the terminal.
type (
	redrawMsg  struct{}
	suspendMsg struct{}
	copyMsg    string
	execMsg    struct {
		cmd *exec.Cmd
		// stderr, if not nil, also receives the command's standard error.
		stderr io.Writer
		then   func(error) tea.Msg
	}
)

// terminalModel wraps the Model for the event loop. It controls the terminal and sends frames to the painter or, if
// there is none, to Bubble Tea.
type terminalModel struct {
	m       *Model
	display *display // nil if Bubble Tea renders
	panics  *PanicCollector
	redraws int // number of full redraws
}

// Init implements tea.Model.
func (p *terminalModel) Init() (cmd tea.Cmd) {
	defer p.recoverAndQuit(&cmd)
	cmd = p.withRecover(p.m.Init())
	if p.display == nil {
		return tea.Batch(cmd, tea.RequestBackgroundColor)
	}
	return cmd
}

// Update implements tea.Model.
func (p *terminalModel) Update(msg tea.Msg) (model tea.Model, cmd tea.Cmd) {
	model = p // also after a panic
	defer p.recoverAndQuit(&cmd)
	switch msg := msg.(type) {
	case redrawMsg:
		if p.display == nil {
			return p, tea.ClearScreen
		}
		p.redraws++
		p.m.dirty = true
		return p, nil
	case suspendMsg:
		return p, p.suspend
	case copyMsg:
		if p.display == nil {
			return p, tea.SetClipboard(string(msg))
		}
		p.display.sequence(ansi.SetSystemClipboard(string(msg)))
		return p, nil
	case execMsg:
		return p, tea.Exec(&terminalCommand{Cmd: msg.cmd, display: p.display, stderr: msg.stderr}, func(err error) tea.Msg { return msg.then(err) })
	case tea.ResumeMsg:
		if p.display != nil {
			p.display.take()
		}
	case tea.ModeReportMsg:
		p.enableSupportedMode(msg)
	}
	_, cmd = p.m.Update(msg)
	return p, p.withRecover(cmd)
}

// View implements tea.Model. Bubble Tea calls it after every message.
func (p *terminalModel) View() (v tea.View) {
	defer p.recoverAndQuit(nil)
	if p.display == nil {
		return p.m.View()
	}
	if p.m.dirty {
		p.display.painter.Show(p.buildFrame())
	}
	return v
}

// enableSupportedMode enables a mode that the terminal reports as supported.
func (p *terminalModel) enableSupportedMode(msg tea.ModeReportMsg) {
	switch {
	case p.display == nil:
	case msg.Mode == ansi.ModeSynchronizedOutput && msg.Value == ansi.ModeReset:
		p.display.painter.Synchronize()
	case msg.Mode == ansi.ModeUnicodeCore && msg.Value == ansi.ModeReset:
		// This package measures the width of text in the same way.
		p.display.painter.Graphemes()
	}
}

// suspend restores the terminal and stops the process until it is resumed.
func (p *terminalModel) suspend() tea.Msg {
	if p.display != nil {
		p.display.release()
	}
	return tea.SuspendMsg{}
}

// withRecover wraps cmd to recover and report its panics, so that the terminal can be restored.
func (p *terminalModel) withRecover(cmd tea.Cmd) tea.Cmd {
	if cmd == nil {
		return nil
	}
	return func() (msg tea.Msg) {
		defer func() {
			if r := recover(); r != nil {
				p.panics.Report(r, debug.Stack())
				msg = tea.QuitMsg{}
			}
		}()
		msg = cmd()
		if all, ok := msg.(tea.BatchMsg); ok {
			for i := range all {
				all[i] = p.withRecover(all[i])
			}
		}
		return msg
	}
}

// recoverAndQuit recovers and reports a panic in the model and quits the dashboard.
func (p *terminalModel) recoverAndQuit(cmd *tea.Cmd) {
	if r := recover(); r != nil {
		p.panics.Report(r, debug.Stack())
		if cmd != nil {
			*cmd = tea.Quit
		}
	}
}

// terminalCommand is a command that uses the terminal while it runs.
type terminalCommand struct {
	*exec.Cmd
	display *display
	stderr  io.Writer
}

// SetStdin implements tea.ExecCommand.
func (o *terminalCommand) SetStdin(r io.Reader) { o.Stdin = r }

// SetStdout implements tea.ExecCommand.
func (o *terminalCommand) SetStdout(w io.Writer) {
	if o.display != nil {
		w = o.display.t.Out
	}
	o.Stdout = w
}

// SetStderr implements tea.ExecCommand.
func (o *terminalCommand) SetStderr(w io.Writer) {
	if o.stderr != nil {
		w = io.MultiWriter(w, o.stderr)
	}
	o.Stderr = w
}

// Run implements tea.ExecCommand.
func (o *terminalCommand) Run() error {
	if o.display != nil {
		o.display.release()
		defer o.display.take()
	}
	return o.Cmd.Run()
}

// buildFrame returns the content of the screen.
func (p *terminalModel) buildFrame() *paint.Frame {
	v, lines := p.m.drawScreen()
	f := &paint.Frame{Width: p.m.width, Height: p.m.height, Lines: lines, Line: -1, Title: v.WindowTitle, Mouse: p.m.mouse.enabled, Redraw: p.redraws}
	if v.Cursor != nil {
		f.Column, f.Line = v.Cursor.X, v.Cursor.Y
	}
	return f
}
