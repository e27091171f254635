package model

import (
	"github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/ordered"
	"github.com/ctl-sh/ctl/internal/tui/poll"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/undolog"
)

// nodes is the section for the nodes of the catalog.
type nodes struct {
	part
	rows    ordered.List[source.Node]
	changes *undolog.Kind // changes of rows
}

func newNodes(m *Model) section {
	s := &nodes{part: part{Model: m, confirmed: true}}
	s.rows.Key = nodeName
	s.recorded = &undolog.Section{
		Status: func(st *source.State) *source.Status { return &st.Nodes.Status },
		Empty:  func(st *source.State) { st.Nodes.Rows = nil },
	}
	s.changes = undolog.Record(&m.undoLog, m.now, &s.rows, undolog.Rows[source.Node]{In: func(st *source.State) *[]*source.Node { return &st.Nodes.Rows }, Same: sameNode})
	m.nodes = s
	return s
}

func nodeName(r *source.Node) string { return r.Name }

func (s *nodes) want(in source.Interest) { s.setVisible(in.Sections&source.SectionNodes != 0) }

func (s *nodes) topics(in source.Interest) []Topic {
	if in.Sections&source.SectionNodes == 0 {
		return nil
	}
	return []Topic{{"nodes", func() Receiver {
		return &listReceiver[source.Node]{read: api.DecodeNode, key: nodeName, all: func(rows []*source.Node) { s.set(rows, false) }, one: s.put, removed: s.remove}
	}, s.fail}}
}

func (s *nodes) readers(a *poll.Agent, in source.Interest) []reader { return s.catalog(a, in) }

func (s *nodes) build(st, _ *source.State) {
	st.Nodes = source.Nodes{Status: s.status, Rows: s.rows.View()}
}

func (s *nodes) finish(*source.State) {}

func (s *nodes) set(rows []*source.Node, stale bool) {
	first := s.ready(stale)
	s.rows.Replace(rows, func(old, now *source.Node) { s.changed(old, now, first) })
}

func (s *nodes) put(r *source.Node) {
	s.changed(s.rows.Get(r.Name), r, false)
	s.rows.Put(r)
	s.touch()
}

// setFailures replaces a row by one with other failures, because published rows are not modified.
func (s *nodes) setFailures(r *source.Node, failures source.NodeFailures) {
	if r.NodeFailures == failures {
		return
	}
	now := *r
	now.NodeFailures = failures
	s.rows.Put(&now)
	s.touch()
}

func (s *nodes) remove(name string) {
	if old := s.rows.Remove(name); old != nil {
		s.changed(old, nil, false)
		s.touch()
	}
}

func (s *nodes) changed(old, now *source.Node, first bool) {
	if now != nil && now != old {
		now.NodeFailures = s.failing.FailuresForNode(now.Name)
	}
	switch {
	case first:
	case old == nil:
		s.Event(source.EventNode, source.Good, now.Name, "is new in the catalog")
	case now == nil:
		s.Event(source.EventNode, source.Warn, old.Name, "has left the catalog")
	} // The section problems reports maintenance mode.
}
