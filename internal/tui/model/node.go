package model

import (
	"context"
	"net/url"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	tuiapi "github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/ordered"
	"github.com/ctl-sh/ctl/internal/tui/poll"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/undolog"
)

// nodeDetailSection is the section for the visible node with its services and checks.
type nodeDetailSection struct {
	sectionBase
	name     string
	node     *source.Node // nil if it is unknown or does not exist
	services ordered.List[source.Instance]
	checks   ordered.List[source.Check]

	selectionChanges *undolog.Kind // switches to another node
	nodeChanges      *undolog.Kind // changes of the node's data
}

func newNodeDetailSection(m *Model) section {
	s := &nodeDetailSection{sectionBase: sectionBase{Model: m, leaderConfirmed: true}}
	s.services.Key = func(r *source.Instance) string { return r.ID }
	s.checks.Key = checkKey
	s.recorded = &undolog.Section{
		Status: func(st *source.State) *source.Status { return &st.Node.Status },
		Clear:  func(st *source.State) { st.Node.Node, st.Node.Services, st.Node.Checks = nil, nil, nil },
	}
	services := undolog.RecordList(&m.undoLog, m.now, &s.services, undolog.RowSpec[source.Instance]{Slice: func(st *source.State) *[]*source.Instance { return &st.Node.Services }, Equal: sameInstance})
	rows := undolog.RowSpec[source.Check]{Slice: nodeChecksField, Equal: checkRowsEqual, DisplayOrder: source.CompareChecks}
	checks := undolog.RecordList(&m.undoLog, m.now, &s.checks, rows)
	s.selectionChanges = m.undoLog.NewKind(func(u *undolog.Undo, c *undolog.Change) {
		if old, ok := c.Old.(*source.NodeDetail); ok {
			n := &u.State.Node
			n.Name, n.Node, n.Services, n.Checks = old.Name, old.Node, old.Services, old.Checks
			u.MarkReplaced(services)
			u.MarkReplaced(checks)
			undolog.SortAfterUndo(u, rows) // they were recorded in the order of their keys
		}
	})
	s.selectionChanges.Navigation = true
	s.nodeChanges = m.undoLog.NewKind(func(u *undolog.Undo, c *undolog.Change) { u.State.Node.Node, _ = c.Old.(*source.Node) })
	m.node = s
	return s
}

func nodeChecksField(st *source.State) *[]*source.Check { return &st.Node.Checks }

func (s *nodeDetailSection) applyInterest(in source.Interest) {
	if in.Node != s.name {
		s.recordSelectionForUndo()
		s.name, s.node = in.Node, nil
		s.services.Reset()
		s.checks.Reset()
		s.resetLoadStatus()
	}
	s.setVisible(in.Node != "")
}

// recordSelectionForUndo records which node was visible, with its data.
func (s *nodeDetailSection) recordSelectionForUndo() {
	was := &source.NodeDetail{Name: s.name, Node: s.node, Services: s.services.View(), Checks: s.checks.View()}
	rows := len(was.Services) + len(was.Checks)
	s.Model.undoLog.Add(undolog.Change{At: s.now(), Kind: s.selectionChanges, Old: was}, rows)
}

func (s *nodeDetailSection) streamTopics(in source.Interest) []Topic {
	if in.Node == "" {
		return nil
	}
	return []Topic{{"node:" + in.Node, func() Receiver {
		return &nodeReceiver{s: s, name: in.Node, services: map[string]*tuiapi.Service{}, checks: map[string]*tuiapi.Check{}}
	}, s.markFailed}}
}

// readLoops reads a node with its services, and its checks.
func (s *nodeDetailSection) readLoops(a *poll.Agent, in source.Interest) []readLoop {
	if in.Node == "" || a.Streaming {
		return nil
	}
	return []readLoop{{"node/" + in.Node, func(ctx context.Context) {
		var on tuiapi.NodeServices // guarded by the watcher's lock
		var checks []*tuiapi.Check
		var have [2]bool
		publish := func(stale bool) {
			if have[0] && have[1] {
				s.set(in.Node, on.Node, on.Services, checks, stale)
			}
		}
		a.Spawn(func() {
			poll.Watch(ctx, a, "/v1/health/node/"+url.PathEscape(in.Node), nil, poll.MinWatchInterval, failSectionsFunc(&s.sectionBase), func(all []*tuiapi.Check, stale bool) {
				checks, have[1] = all, true
				publish(stale)
			})
		})
		poll.Watch(ctx, a, "/v1/catalog/node-services/"+url.PathEscape(in.Node), nil, poll.MinWatchInterval, failSectionsFunc(&s.sectionBase), func(is tuiapi.NodeServices, stale bool) {
			on, have[0] = is.OnlyFor(in.Node), true
			publish(stale)
		})
	}}}
}

func (s *nodeDetailSection) buildState(st, last *source.State) {
	st.Node = source.NodeDetail{Status: s.status, Name: s.name, Node: s.node, Services: s.services.View()}
	if last != nil && last.Node.Version == s.status.Version {
		st.Node.Checks = last.Node.Checks
		return
	}
	st.Node.Checks = slices.Clone(s.checks.Rows)
	slices.SortFunc(st.Node.Checks, source.CompareChecks)
}

func (s *nodeDetailSection) finishHistoricalState(*source.State) {}

func (s *nodeDetailSection) set(name string, node *tuiapi.Node, services []*tuiapi.Service, checks []*tuiapi.Check, stale bool) {
	if s.name != name {
		return
	}
	before, known := s.node, s.readSinceVisible
	s.markReady(stale)
	s.node = nil
	defer func() {
		if cur := s.node; known && before != cur && (before == nil || cur == nil || !sameNode(before, cur)) {
			s.Model.undoLog.Add(undolog.Change{At: s.now(), Kind: s.nodeChanges, Old: before}, 1)
		}
	}()
	if node == nil {
		s.services.Replace(nil, nil)
		s.checks.Replace(nil, nil)
		return
	}
	n := node.ToRow()
	n.Counted, n.Services = true, len(services)
	rows := make([]*source.Check, 0, len(checks))
	for _, j := range checks {
		c := j.ToRow()
		s.appendCheckHistory(c, false)
		if c.Status != api.Maintenance {
			n.CountCheck(c.Status)
		}
		if c.ID == api.NodeMaintenanceCheckID {
			n.Maintenance, n.MaintenanceReason = true, c.Notes
		}
		rows = append(rows, c)
	}
	n.NodeFailures = source.SummarizeNodeFailures(rows)
	s.node = n
	s.checks.Replace(rows, nil)
	instances := make([]*source.Instance, 0, len(services))
	for _, j := range services {
		i := (&tuiapi.Instance{Node: *node, Service: *j}).ToRow()
		for _, c := range rows {
			if c.ServiceID == "" || c.ServiceID == i.ID {
				i.Checks = append(i.Checks, c)
			}
		}
		tuiapi.EvaluateInstanceHealth(i)
		instances = append(instances, i)
	}
	s.services.Replace(instances, nil)
	s.pruneCheckHistories()
}

// nodeReceiver receives a node's topic, whose rows are the node, its services and its checks.
type nodeReceiver struct {
	s        *nodeDetailSection
	name     string
	node     *tuiapi.Node
	services map[string]*tuiapi.Service
	checks   map[string]*tuiapi.Check
	dirty    bool
}

func (t *nodeReceiver) Decode(key string, b []byte) any {
	switch {
	case strings.HasPrefix(key, "check/"):
		return tuiapi.DecodeRow[tuiapi.Check](b)
	case strings.HasPrefix(key, "service/"):
		return tuiapi.DecodeRow[tuiapi.Service](b)
	}
	return tuiapi.DecodeRow[tuiapi.Node](b)
}

func (t *nodeReceiver) Replace(keys []string, rows []any) {
	for i, row := range rows {
		t.Put(keys[i], row)
	}
	t.dirty = true
}

func (t *nodeReceiver) Put(key string, row any) {
	t.dirty = true
	switch r := row.(type) {
	case *tuiapi.Node:
		t.node = r
	case *tuiapi.Service:
		t.services[key] = r
	case *tuiapi.Check:
		t.checks[key] = r
	}
}

func (t *nodeReceiver) Remove(key string) {
	t.dirty = true
	delete(t.services, key)
	delete(t.checks, key)
	if key == "node" {
		t.node = nil
	}
}

// Commit updates the section after a batch of rows.
func (t *nodeReceiver) Commit() {
	if !t.dirty {
		return
	}
	t.dirty = false
	var services []*tuiapi.Service
	for _, r := range t.services {
		services = append(services, r)
	}
	var checks []*tuiapi.Check
	for _, r := range t.checks {
		checks = append(checks, r)
	}
	t.s.set(t.name, t.node, services, checks, false)
}
