package model

import (
	"context"
	"net/url"

	"github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/ordered"
	"github.com/ctl-sh/ctl/internal/tui/poll"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/undolog"
)

// instances is the section for the instances of the visible service.
type instances struct {
	part
	service string
	rows    ordered.List[source.Instance]
	another *undolog.Kind // changes of the visible service
}

func newInstances(m *Model) section {
	s := &instances{part: part{Model: m, confirmed: true}}
	s.rows.Key = instanceKey
	s.recorded = &undolog.Section{
		Status: func(st *source.State) *source.Status { return &st.Service.Status },
		Empty:  func(st *source.State) { st.Service.Rows = nil },
	}
	rows := undolog.Record(&m.undoLog, m.now, &s.rows, undolog.Rows[source.Instance]{In: func(st *source.State) *[]*source.Instance { return &st.Service.Rows }, Same: sameInstance})
	s.another = m.undoLog.Kind(func(u *undolog.Undo, c *undolog.Change) {
		if old, ok := c.Old.(*source.ServiceDetail); ok {
			u.State.Service.Name, u.State.Service.Rows = old.Name, old.Rows
			u.Replaced(rows)
		}
	})
	s.another.Navigation = true
	m.instances = s
	return s
}

func instanceKey(r *source.Instance) string { return r.Node + "\x00" + r.ID }

func (s *instances) want(in source.Interest) {
	if in.Service != s.service {
		s.record()
		s.service = in.Service
		s.rows.Reset()
		s.forget()
	}
	s.setVisible(in.Service != "")
}

// record records which service was visible, with its data.
func (s *instances) record() {
	was := &source.ServiceDetail{Name: s.service, Rows: s.rows.View()}
	n := 0
	for _, r := range was.Rows {
		n += source.SizeOf(r)
	}
	s.Model.undoLog.Add(undolog.Change{At: s.now(), Kind: s.another, Old: was}, n)
}

func (s *instances) topics(in source.Interest) []Topic {
	if in.Service == "" {
		return nil
	}
	name := in.Service
	return []Topic{{"service:" + name, func() Receiver {
		return &listReceiver[source.Instance]{read: api.DecodeInstance, key: instanceKey,
			all:     func(rows []*source.Instance) { s.set(name, rows, false) },
			one:     func(r *source.Instance) { s.put(name, r) },
			removed: func(key string) { s.remove(name, key) }}
	}, s.fail}}
}

func (s *instances) readers(a *poll.Agent, in source.Interest) []reader {
	if in.Service == "" || a.Streaming {
		return nil
	}
	return []reader{{"service/" + in.Service, func(ctx context.Context) {
		poll.Watch(ctx, a, "/v1/health/service/"+url.PathEscape(in.Service), nil, poll.MinWatchInterval, notes(&s.part), func(all []*api.Instance, stale bool) {
			rows := make([]*source.Instance, 0, len(all))
			for _, j := range all {
				rows = append(rows, j.ToRow())
			}
			s.set(in.Service, rows, stale)
		})
	}}}
}

func (s *instances) build(st, _ *source.State) {
	st.Service = source.ServiceDetail{Status: s.status, Name: s.service, Rows: s.rows.View()}
}

func (s *instances) finish(*source.State) {}

func (s *instances) set(name string, rows []*source.Instance, stale bool) {
	if s.service != name {
		return
	}
	s.ready(stale)
	for _, i := range rows {
		s.observeAll(i.Checks, false)
	}
	s.rows.Replace(rows, nil)
	s.forgetHistories()
}

func (s *instances) put(name string, r *source.Instance) {
	if s.service != name {
		return
	}
	s.observeAll(r.Checks, false)
	s.rows.Put(r)
	s.touch()
}

func (s *instances) remove(name, key string) {
	if s.service == name && s.rows.Remove(key) != nil {
		s.touch()
	}
}
