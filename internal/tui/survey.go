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

// The timeout for surveying a context, and the delay before its next survey.
const (
	surveyTimeout  = 3 * time.Second
	surveyInterval = 10 * time.Second
)

// contextSurveyor polls the state of all contexts while a page shows them.
type contextSurveyor struct {
	commands *command.Group // surveys stop with the dashboard, like custom commands
	round    *surveyRound   // nil while no page shows them
}

// surveyRound is the period during which a page shows the contexts.
type surveyRound struct {
	ctx    context.Context
	stop   context.CancelFunc
	survey func(ctx context.Context, name string) *source.Overview
}

// surveyResultMsg is the result of surveying a context.
type surveyResultMsg struct {
	round  *surveyRound
	name   string
	survey *source.Overview
}

// needsSurveys reports whether p shows the states of the contexts and these can be read.
func (c *Config) needsSurveys(p page.Page) bool {
	_, shows := p.(contexts.Surveyor)
	return shows && c.Survey != nil
}

// startOrStopForPage starts the surveys when a page that shows them is opened, and stops them when it is closed.
func (s *contextSurveyor) startOrStopForPage(p page.Page, c *Config) tea.Cmd {
	switch {
	case !c.needsSurveys(p):
		s.stop()
		return nil
	case s.round != nil:
		return nil
	}
	ctx, stop := context.WithCancel(context.Background())
	s.round = &surveyRound{ctx, stop, c.Survey}
	var cmds []tea.Cmd
	for i := range c.Contexts {
		cmds = append(cmds, s.scheduleSurvey(c.Contexts[i].Name, 0))
	}
	return tea.Batch(cmds...)
}

// stop cancels the surveys. They restart if a page still shows the contexts.
func (s *contextSurveyor) stop() {
	if s.round != nil {
		s.round.stop()
		s.round = nil
	}
}

// scheduleSurvey returns a command that reads a context's state after delay.
func (s *contextSurveyor) scheduleSurvey(name string, delay time.Duration) tea.Cmd {
	r, commands := s.round, s.commands
	return func() tea.Msg {
		ctx, done, ok := commands.Add()
		if !ok {
			return nil
		}
		defer done()
		ctx, stop := context.WithCancel(ctx)
		defer stop()
		defer context.AfterFunc(r.ctx, stop)()
		if delay > 0 && !backoff.Sleep(ctx, delay) {
			return nil
		}
		ctx, stopSurvey := context.WithTimeout(ctx, surveyTimeout)
		defer stopSurvey()
		return surveyResultMsg{r, name, r.survey(ctx, name)}
	}
}

// surveyAllContexts reads the states of all contexts once, concurrently, and returns the contexts with
// their states.
func surveyAllContexts(ctx context.Context, c *Config) []page.Context {
	ctx, stop := context.WithTimeout(ctx, surveyTimeout)
	defer stop()
	all := slices.Clone(c.Contexts)
	var wg sync.WaitGroup
	for i := range all {
		wg.Go(func() { all[i].Survey = c.Survey(ctx, all[i].Name) })
	}
	wg.Wait()
	return all
}

// handleSurveyResult shows the state of a context and schedules its next survey.
func (m *Model) handleSurveyResult(msg surveyResultMsg) tea.Cmd {
	if msg.round != m.surveys.round {
		return nil // no page shows it anymore
	}
	m.c.Contexts = slices.Clone(m.c.Contexts) // pages may still use the old slice
	for i := range m.c.Contexts {
		if m.c.Contexts[i].Name == msg.name {
			m.c.Contexts[i].Survey = msg.survey
		}
	}
	m.refreshPage()
	return m.surveys.scheduleSurvey(msg.name, surveyInterval)
}

// surveyContextsIfShown waits for a survey of all contexts, if the page shows them.
func (m *Model) surveyContextsIfShown(ctx context.Context) {
	if m.c.needsSurveys(m.history.current.page) {
		m.c.Contexts = surveyAllContexts(ctx, &m.c)
		m.refreshPage()
	}
}
