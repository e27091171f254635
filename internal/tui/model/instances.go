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

// instancesSection holds the visible service's instances.
type instancesSection struct {
	sectionBase
	service          string
	rows             ordered.List[source.Instance]
	selectionChanges *undolog.Kind // switches to another service
}

func newInstancesSection(m *Model) section {
	s := &instancesSection{sectionBase: sectionBase{Model: m, leaderConfirmed: true}}
	s.rows.Key = instanceKey
	s.recorded = &undolog.Section{
		Status: func(st *source.State) *source.Status { return &st.Service.Status },
		Clear:  func(st *source.State) { st.Service.Rows = nil },
	}
	rows := undolog.RecordList(&m.undoLog, m.now, &s.rows, undolog.RowSpec[source.Instance]{Slice: func(st *source.State) *[]*source.Instance { return &st.Service.Rows }, Equal: sameInstance})
	s.selectionChanges = m.undoLog.NewKind(func(u *undolog.Undo, c *undolog.Change) {
		if old, ok := c.Old.(*source.ServiceDetail); ok {
			u.State.Service.Name, u.State.Service.Rows = old.Name, old.Rows
			u.MarkReplaced(rows)
		}
	})
	s.selectionChanges.Navigation = true
	m.instances = s
	return s
}

func instanceKey(r *source.Instance) string { return r.Node + "\x00" + r.ID }

func (s *instancesSection) applyInterest(in source.Interest) {
	if in.Service != s.service {
		s.recordSelectionForUndo()
		s.service = in.Service
		s.rows.Reset()
		s.resetLoadStatus()
	}
	s.setVisible(in.Service != "")
}

// recordSelectionForUndo records which service was visible, with its data.
func (s *instancesSection) recordSelectionForUndo() {
	was := &source.ServiceDetail{Name: s.service, Rows: s.rows.View()}
	s.Model.undoLog.Add(undolog.Change{At: s.now(), Kind: s.selectionChanges, Old: was}, len(was.Rows))
}

func (s *instancesSection) streamTopics(in source.Interest) []Topic {
	if in.Service == "" {
		return nil
	}
	service := in.Service
	return []Topic{{"service:" + service, func() Receiver {
		return &listReceiver[source.Instance]{decode: api.DecodeInstance, key: instanceKey,
			replaceAll: func(rows []*source.Instance) { s.set(service, rows, false) },
			put:        func(r *source.Instance) { s.put(service, r) },
			remove:     func(rowKey string) { s.remove(service, rowKey) }}
	}, s.markFailed}}
}

func (s *instancesSection) readLoops(a *poll.Agent, in source.Interest) []readLoop {
	if in.Service == "" || a.Streaming {
		return nil
	}
	return []readLoop{{"service/" + in.Service, func(ctx context.Context) {
		poll.Watch(ctx, a, "/v1/health/service/"+url.PathEscape(in.Service), nil, poll.MinWatchInterval, failSectionsFunc(&s.sectionBase), func(all []*api.Instance, stale bool) {
			rows := make([]*source.Instance, 0, len(all))
			for _, j := range all {
				rows = append(rows, j.ToRow())
			}
			s.set(in.Service, rows, stale)
		})
	}}}
}

func (s *instancesSection) buildState(st, _ *source.State) {
	st.Service = source.ServiceDetail{Status: s.status, Name: s.service, Rows: s.rows.View()}
}

func (s *instancesSection) finishHistoricalState(*source.State) {}

func (s *instancesSection) set(service string, rows []*source.Instance, stale bool) {
	if s.service != service {
		return
	}
	s.markReady(stale)
	for _, i := range rows {
		s.appendCheckHistories(i.Checks, false)
	}
	s.rows.Replace(rows, nil)
	s.pruneCheckHistories()
}

func (s *instancesSection) put(service string, r *source.Instance) {
	if s.service != service {
		return
	}
	s.appendCheckHistories(r.Checks, false)
	s.rows.Put(r)
	s.markChanged()
}

func (s *instancesSection) remove(service, rowKey string) {
	if s.service == service && s.rows.Remove(rowKey) != nil {
		s.markChanged()
	}
}
