package tui

import (
	"context"
	"slices"
	"sync"
	"time"

	tea "charm.land/bubbletea/v2"

	"github.com/ctl-sh/ctl/internal/tui/command"
	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/pages/contexts"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// Maximum duration of a survey of a context, and the pause before the next one.
const (
	surveyTime  = 3 * time.Second
	surveyPause = 10 * time.Second
)

// surveys reads the state of all contexts repeatedly while a page shows them.
type surveys struct {
	commands *command.Group // surveys end with the dashboard, like configured commands
	round    *round         // nil while no page shows them
}

// round is the period during which a page shows the contexts.
type round struct {
	ctx    context.Context
	stop   context.CancelFunc
	survey func(ctx context.Context, name string) *source.Survey
}

// surveyedMsg is the result of a survey of a context.
type surveyedMsg struct {
	of     *round
	name   string
	survey *source.Survey
}

// surveyed reports whether a page shows the states of the contexts, and these can be read.
func (c *Config) surveyed(p page.Page) bool {
	_, shows := p.(contexts.Surveyor)
	return shows && c.Survey != nil
}

// follow starts the surveys when a page that shows them is opened, and ends them when it is closed.
func (s *surveys) follow(p page.Page, c *Config) tea.Cmd {
	switch {
	case !c.surveyed(p):
		s.end()
		return nil
	case s.round != nil:
		return nil
	}
	ctx, stop := context.WithCancel(context.Background())
	s.round = &round{ctx, stop, c.Survey}
	var cmds []tea.Cmd
	for i := range c.Contexts {
		cmds = append(cmds, s.survey(c.Contexts[i].Name, 0))
	}
	return tea.Batch(cmds...)
}

// end ends the surveys. They restart if a page still shows the contexts.
func (s *surveys) end() {
	if s.round != nil {
		s.round.stop()
		s.round = nil
	}
}

// survey reads the state of a context after a pause.
func (s *surveys) survey(name string, pause time.Duration) tea.Cmd {
	r, commands := s.round, s.commands
	return func() tea.Msg {
		ctx, end, ok := commands.Begin()
		if !ok {
			return nil
		}
		defer end()
		ctx, stop := context.WithCancel(ctx)
		defer stop()
		defer context.AfterFunc(r.ctx, stop)()
		if pause > 0 && !backoff.Sleep(ctx, pause) {
			return nil
		}
		ctx, stopLook := context.WithTimeout(ctx, surveyTime)
		defer stopLook()
		return surveyedMsg{r, name, r.survey(ctx, name)}
	}
}

// surveyAll reads the states of all contexts once, concurrently, and returns the contexts with
// their states.
func surveyAll(ctx context.Context, c *Config) []page.Context {
	ctx, stop := context.WithTimeout(ctx, surveyTime)
	defer stop()
	all := slices.Clone(c.Contexts)
	var wg sync.WaitGroup
	for i := range all {
		wg.Go(func() { all[i].Survey = c.Survey(ctx, all[i].Name) })
	}
	wg.Wait()
	return all
}

// surveyed shows the state of a context and schedules its next survey.
func (m *Model) surveyed(msg surveyedMsg) tea.Cmd {
	if msg.of != m.surveys.round {
		return nil // no page shows it any more
	}
	m.c.Contexts = slices.Clone(m.c.Contexts) // pages may still use the old slice
	for i := range m.c.Contexts {
		if m.c.Contexts[i].Name == msg.name {
			m.c.Contexts[i].Survey = msg.survey
		}
	}
	m.refresh()
	return m.surveys.survey(msg.name, surveyPause)
}

// surveyOnce waits for a survey of all contexts, if the page shows them.
func (m *Model) surveyOnce(ctx context.Context) {
	if m.c.surveyed(m.history.current.page) {
		m.c.Contexts = surveyAll(ctx, &m.c)
		m.refresh()
	}
}
