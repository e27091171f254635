package tui

import (
	"strings"
	"time"

	tea "charm.land/bubbletea/v2"

	"github.com/ctl-sh/ctl/internal/tui/command"
	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/ui"
	proc "github.com/ctl-sh/ctl/internal/util/subprocess"
)

// commands are the configured commands that are running, and the output of the last one.
type commands struct {
	command.Group
	output *visit // nil if there is none
	// confirmed starts a command after its question was answered; run takes it from here.
	confirmed tea.Cmd
}

// ranMsg reports that a command has ended.
type ranMsg struct {
	*command.Prepared
	at     *visit
	output string
	err    error
	took   time.Duration
}

// maxErrors is the maximum size of the error output that is kept of a command that uses the
// terminal.
const maxErrors = 64 << 10

// start returns a tea.Cmd that runs a configured command for the page at.
func (c *commands) start(p *command.Prepared, at *visit, now func() time.Time) tea.Cmd {
	began := now()
	if p.Terminal {
		errs := proc.NewTailBuffer(maxErrors)
		return func() tea.Msg {
			return editMsg{p.Program(), errs, func(err error) tea.Msg {
				return ranMsg{p, at, errs.String(), err, now().Sub(began)}
			}}
		}
	}
	return func() tea.Msg {
		ctx, end, ok := c.Begin()
		if !ok {
			return nil
		}
		defer end()
		output, err := p.Run(ctx)
		return ranMsg{p, at, output, err, now().Sub(began)}
	}
}

// prepare finds a configured command by name and fills in its template.
func (m *Model) prepare(name string) (*command.Prepared, error) {
	env := m.env()
	at := command.Target{ReadOnly: env.ReadOnly, Values: env.Common(m.c.Session.Context), Environ: m.c.Session.environ(m.cluster.state.Connection.Address)}
	if p, ok := m.history.current.page.(page.Chooser); ok {
		at.Object, at.Chosen = p.Object()
	}
	return command.Prepare(m.c.Commands, name, at)
}

// runCommand runs a configured command, after its question if it has one.
func (m *Model) runCommand(name string) tea.Cmd {
	p, err := m.prepare(name)
	if err != nil {
		text := err.Error()
		m.notify(ui.Warning, strings.ToUpper(text[:1])+text[1:]+".")
		return nil
	}
	start := func() tea.Cmd {
		m.command = p.Line()
		if !p.Terminal {
			m.notify(ui.Info, "Running "+p.Name+"…")
		}
		return m.commands.start(p, m.history.current, m.c.Now)
	}
	q := p.Question(m.cluster.name(), m.c.Session.Require)
	if q == nil {
		return start()
	}
	return m.run(page.Effect{Ask: q, Then: func(a ui.Answer) page.Effect {
		if !a.OK {
			return page.Effect{Message: "Nothing was done.", Level: ui.Info}
		}
		return page.Effect{Run: func() { m.commands.confirmed = start() }}
	}})
}

// ran shows the result and the output of a command.
func (m *Model) ran(msg ranMsg) {
	m.notice = "" // removes "Running …"
	level, verb := ui.Passing, " is done: "
	if msg.err != nil {
		level, verb = ui.Critical, " failed: "
	}
	ended := command.Ended(msg.err, msg.took)
	text := msg.Name + verb + ended
	if msg.Terminal && (msg.err == nil || strings.TrimSpace(msg.output) == "") {
		m.notify(level, text)
		return
	}
	body := "$ " + msg.Line() + "\n" + ended + "\n\n" + msg.output
	m.commands.output = &visit{page: page.NewOutput(msg.Name, body), from: msg.at}
	if m.history.current != msg.at || m.busy() {
		m.notify(level, text+"; :output shows its output")
		return
	}
	m.visit(m.commands.output)
	if msg.err != nil {
		m.notify(level, text)
	}
}
