package tui

import (
	"io"
	"os"
	"strings"
	"time"

	tea "charm.land/bubbletea/v2"

	"github.com/ctl-sh/ctl/internal/tui/command"
	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/ui"
	proc "github.com/ctl-sh/ctl/internal/util/subprocess"
)

// commandRunner tracks the running custom commands and the output of the last one.
type commandRunner struct {
	command.Group
	lastOutput *pageVisit // nil if there is none
	// confirmed starts a command that the operator has confirmed; applyEffect picks it up.
	confirmed tea.Cmd
}

// commandDoneMsg reports that a command has exited.
type commandDoneMsg struct {
	*command.Prepared
	origin  *pageVisit
	output  string
	err     error
	elapsed time.Duration
}

// maxStderrBytes limits the stderr that is kept from a command that uses the terminal.
const maxStderrBytes = 64 << 10

// runCustomCommandCmd returns a tea.Cmd that runs a custom command on behalf of the page origin.
func (c *commandRunner) runCustomCommandCmd(p *command.Prepared, origin *pageVisit, now func() time.Time) tea.Cmd {
	startedAt := now()
	if p.Terminal {
		errs := proc.NewTailBuffer(maxStderrBytes)
		return func() tea.Msg {
			cmd := p.ExecCmd()
			cmd.Stderr = io.MultiWriter(os.Stderr, errs)
			return execMsg{cmd, func(err error) tea.Msg {
				return commandDoneMsg{p, origin, errs.String(), err, now().Sub(startedAt)}
			}}
		}
	}
	return func() tea.Msg {
		ctx, done, ok := c.Add()
		if !ok {
			return nil
		}
		defer done()
		output, err := p.Run(ctx)
		return commandDoneMsg{p, origin, output, err, now().Sub(startedAt)}
	}
}

// prepareCustomCommand looks up a custom command by name and expands its templates.
func (m *Model) prepareCustomCommand(name string) (*command.Prepared, error) {
	env := m.pageEnv()
	target := command.Target{ReadOnlyReason: env.ReadOnlyReason, CommonFields: env.CommonFields(m.c.Session.Context), Environ: m.c.Session.commandEnviron(m.cluster.state.Connection.Address)}
	if p, ok := m.history.current.page.(page.ObjectSelector); ok {
		target.Object, target.HasSelection = p.SelectedObject()
	}
	return command.Prepare(m.c.Commands, name, target)
}

// confirmAndRunCommand runs a custom command, after confirmation if it requires one.
func (m *Model) confirmAndRunCommand(name string) tea.Cmd {
	p, err := m.prepareCustomCommand(name)
	if err != nil {
		text := err.Error()
		m.setNotice(ui.Warning, strings.ToUpper(text[:1])+text[1:]+".")
		return nil
	}
	start := func() tea.Cmd {
		m.lastCommand = p.CommandLine()
		if !p.Terminal {
			m.setNotice(ui.Info, "Running "+p.Name+"…")
		}
		return m.commands.runCustomCommandCmd(p, m.history.current, m.c.Now)
	}
	q := p.ConfirmDialog(m.cluster.displayName(), m.c.Session.ConfirmText)
	if q == nil {
		return start()
	}
	return m.applyEffect(page.Effect{Dialog: q, Then: func(a ui.DialogResult) page.Effect {
		if !a.OK {
			return page.Effect{Message: "Canceled.", Level: ui.Info}
		}
		return page.Effect{Run: func() { m.commands.confirmed = start() }}
	}})
}

// handleCommandDone shows a command's result and output.
func (m *Model) handleCommandDone(msg commandDoneMsg) {
	m.notice = "" // removes "Running …"
	level, verb := ui.Passing, " finished: "
	if msg.err != nil {
		level, verb = ui.Critical, " failed: "
	}
	exitStatus := command.DescribeExit(msg.err, msg.elapsed)
	text := msg.Name + verb + exitStatus
	if msg.Terminal && (msg.err == nil || strings.TrimSpace(msg.output) == "") {
		m.setNotice(level, text)
		return
	}
	body := "$ " + msg.CommandLine() + "\n" + exitStatus + "\n\n" + msg.output
	m.commands.lastOutput = &pageVisit{page: page.NewOutput(msg.Name, body), parent: msg.origin}
	if m.history.current != msg.origin || m.isInputCaptured() {
		m.setNotice(level, text+"; type :output to see the output")
		return
	}
	m.showVisit(m.commands.lastOutput)
	if msg.err != nil {
		m.setNotice(level, text)
	}
}
