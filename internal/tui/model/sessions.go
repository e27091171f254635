package model

import (
	"context"
	"net/url"

	"github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/ordered"
	"github.com/ctl-sh/ctl/internal/tui/poll"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// sessionsSection is the section for sessions, which the change stream does not contain.
type sessionsSection struct {
	sectionBase
	rows ordered.List[source.Session]
	path string // API path that the rows came from
}

func newSessionsSection(m *Model) section {
	s := &sessionsSection{sectionBase: sectionBase{Model: m}}
	s.rows.Key = func(r *source.Session) string { return r.Node + "\x00" + r.ID }
	return s
}

func (s *sessionsSection) applyInterest(in source.Interest) {
	path := api.SessionsPath(in)
	if path != "" && path != s.path {
		s.path = path
		s.rows.Reset()
		s.resetLoadStatus()
	}
	s.setVisible(path != "")
}

func (s *sessionsSection) readLoops(a *poll.Agent, in source.Interest) []readLoop {
	path := api.SessionsPath(in)
	if path == "" {
		return nil
	}
	return []readLoop{{path, func(ctx context.Context) {
		poll.Watch(ctx, a, path, url.Values{"locks": {""}}, poll.MinWatchInterval, failSectionsFunc(&s.sectionBase), func(all []*api.Session, stale bool) {
			if s.path != path {
				return
			}
			s.markReady(stale)
			rows := make([]*source.Session, 0, len(all))
			for _, j := range all {
				rows = append(rows, j.ToRow())
			}
			s.rows.Replace(rows, nil)
		})
	}}}
}

func (s *sessionsSection) buildState(st, _ *source.State) {
	st.Sessions = source.Sessions{Status: s.status, Rows: s.rows.View()}
}

func (s *sessionsSection) finishHistoricalState(st *source.State) { st.Sessions = source.Sessions{} }
