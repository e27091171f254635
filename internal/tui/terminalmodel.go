package tui

import (
	"os/exec"
	"runtime/debug"

	tea "charm.land/bubbletea/v2"
)

// Messages with which the model controls the terminal. Unlike those of Bubble Tea, they can be observed without one.
type (
	copyMsg string
	execMsg struct {
		cmd  *exec.Cmd
		then func(error) tea.Msg
	}
)

// terminalModel wraps the Model for the event loop. It passes requests for the terminal to Bubble Tea and reports
// panics.
type terminalModel struct {
	m      *Model
	panics *PanicCollector
}

// Init implements tea.Model.
func (p *terminalModel) Init() (cmd tea.Cmd) {
	defer p.quitOnPanic(&cmd)
	return tea.Batch(p.withRecover(p.m.Init()), tea.RequestBackgroundColor)
}

// Update implements tea.Model.
func (p *terminalModel) Update(msg tea.Msg) (model tea.Model, cmd tea.Cmd) {
	model = p // also after a panic
	defer p.quitOnPanic(&cmd)
	switch msg := msg.(type) {
	case copyMsg:
		return p, tea.SetClipboard(string(msg))
	case execMsg:
		if err := msg.cmd.Err; err != nil {
			// The executable was not found. Bubble Tea 2.1 can stop drawing for good if it takes the terminal back
			// immediately after releasing it, because the old renderer goroutine stops the new one's ticker.
			return p, func() tea.Msg { return msg.then(err) }
		}
		return p, tea.ExecProcess(msg.cmd, msg.then)
	}
	_, cmd = p.m.Update(msg)
	return p, p.withRecover(cmd)
}

// View implements tea.Model.
func (p *terminalModel) View() tea.View {
	defer p.quitOnPanic(nil)
	return p.m.View()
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

// quitOnPanic recovers and reports a panic in the model and quits the dashboard.
func (p *terminalModel) quitOnPanic(cmd *tea.Cmd) {
	if r := recover(); r != nil {
		p.panics.Report(r, debug.Stack())
		if cmd != nil {
			*cmd = tea.Quit
		}
	}
}
