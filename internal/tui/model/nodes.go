package model

import (
	"github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/ordered"
	"github.com/ctl-sh/ctl/internal/tui/poll"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/undolog"
)

// nodesSection is the section for the nodes of the catalog.
type nodesSection struct {
	sectionBase
	rows    ordered.List[source.Node]
	changes *undolog.Kind // changes of rows
}

func newNodesSection(m *Model) section {
	s := &nodesSection{sectionBase: sectionBase{Model: m, leaderConfirmed: true}}
	s.rows.Key = nodeName
	s.recorded = &undolog.Section{
		Status: func(st *source.State) *source.Status { return &st.Nodes.Status },
		Clear:  func(st *source.State) { st.Nodes.Rows = nil },
	}
	s.changes = undolog.RecordList(&m.undoLog, m.now, &s.rows, undolog.RowSpec[source.Node]{Slice: func(st *source.State) *[]*source.Node { return &st.Nodes.Rows }, Equal: sameNode})
	m.nodes = s
	return s
}

func nodeName(r *source.Node) string { return r.Name }

func (s *nodesSection) applyInterest(in source.Interest) {
	s.setVisible(in.Sections&source.SectionNodes != 0)
}

func (s *nodesSection) streamTopics(in source.Interest) []Topic {
	if in.Sections&source.SectionNodes == 0 {
		return nil
	}
	return []Topic{{"nodes", func() Receiver {
		return &listReceiver[source.Node]{decode: api.DecodeNode, key: nodeName, replaceAll: func(rows []*source.Node) { s.set(rows, false) }, put: s.put, remove: s.remove}
	}, s.markFailed}}
}

func (s *nodesSection) readLoops(a *poll.Agent, in source.Interest) []readLoop {
	return s.catalogReaders(a, in)
}

func (s *nodesSection) buildState(st, _ *source.State) {
	st.Nodes = source.Nodes{Status: s.status, Rows: s.rows.View()}
}

func (s *nodesSection) finishHistoricalState(*source.State) {}

func (s *nodesSection) set(rows []*source.Node, stale bool) {
	first := s.markReady(stale)
	s.rows.Replace(rows, func(old, cur *source.Node) { s.annotateAndEmitEvent(old, cur, first) })
}

func (s *nodesSection) put(r *source.Node) {
	s.annotateAndEmitEvent(s.rows.Get(r.Name), r, false)
	s.rows.Put(r)
	s.markChanged()
}

// setFailures replaces a row by one with other failures, because published rows are not modified.
func (s *nodesSection) setFailures(r *source.Node, failures source.NodeFailures) {
	if r.NodeFailures == failures {
		return
	}
	cur := *r
	cur.NodeFailures = failures
	s.rows.Put(&cur)
	s.markChanged()
}

func (s *nodesSection) remove(name string) {
	if old := s.rows.Remove(name); old != nil {
		s.annotateAndEmitEvent(old, nil, false)
		s.markChanged()
	}
}

func (s *nodesSection) annotateAndEmitEvent(old, cur *source.Node, initialLoad bool) {
	if cur != nil && cur != old {
		cur.NodeFailures = s.failing.FailuresForNode(cur.Name)
	}
	switch {
	case initialLoad:
	case old == nil:
		s.AddEvent(source.EventNode, source.Good, cur.Name, "was registered")
	case cur == nil:
		s.AddEvent(source.EventNode, source.Warn, old.Name, "was deregistered")
	} // problemsSection reports maintenance mode.
}
