package model

import (
	"context"
	"net/url"

	"github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/ordered"
	"github.com/ctl-sh/ctl/internal/tui/poll"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// sessions is the section for sessions, which the change stream does not contain.
type sessions struct {
	part
	rows  ordered.List[source.Session]
	shown string // path of the rows
}

func newSessions(m *Model) section {
	s := &sessions{part: part{Model: m}}
	s.rows.Key = func(r *source.Session) string { return r.Node + "\x00" + r.ID }
	return s
}

func (s *sessions) want(in source.Interest) {
	path := api.SessionsPath(in)
	if path != "" && path != s.shown {
		s.shown = path
		s.rows.Reset()
		s.forget()
	}
	s.setVisible(path != "")
}

func (s *sessions) readers(a *poll.Agent, in source.Interest) []reader {
	path := api.SessionsPath(in)
	if path == "" {
		return nil
	}
	return []reader{{path, func(ctx context.Context) {
		poll.Watch(ctx, a, path, url.Values{"locks": {""}}, poll.MinWatchInterval, notes(&s.part), func(all []*api.Session, stale bool) {
			if s.shown != path {
				return
			}
			s.ready(stale)
			rows := make([]*source.Session, 0, len(all))
			for _, j := range all {
				rows = append(rows, j.ToRow())
			}
			s.rows.Replace(rows, nil)
		})
	}}}
}

func (s *sessions) build(st, _ *source.State) {
	st.Sessions = source.Sessions{Status: s.status, Rows: s.rows.View()}
}

func (s *sessions) finish(st *source.State) { st.Sessions = source.Sessions{} }
