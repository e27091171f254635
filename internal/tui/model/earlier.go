package model

import (
	"context"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/earlier"
	"github.com/ctl-sh/ctl/internal/tui/ordered"
	"github.com/ctl-sh/ctl/internal/tui/poll"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/undolog"
)

// readers reads the history that the servers keep, once for each connection.
func (s *events) readers(a *poll.Agent, _ source.Interest) []reader {
	return []reader{{"history", func(ctx context.Context) {
		if !s.expects(a) || !a.WaitForInitialRows(ctx) {
			return
		}
		for pause := a.StartupDelay; poll.Sleep(ctx, pause) && !s.readHistory(ctx, a); pause = poll.SlowInterval {
		}
	}}}
}

// expects reports whether a history must be read: other agents than those of ctl have none.
func (s *events) expects(a *poll.Agent) (missing bool) {
	a.Update(func() {
		missing = !s.complete && (a.Streaming || s.Connection.Agent.Build != "")
		if !missing {
			s.ready(false)
		}
	})
	return missing
}

// maxNodes is the maximum number of nodes whose instances are read, to know how the failures of these
// nodes affected services.
const maxNodes = 32

// readHistory reads and adds the changes since the last known ones. It returns false if it must be
// repeated.
func (s *events) readHistory(ctx context.Context, a *poll.Agent) (done bool) {
	var since, until time.Time
	a.UpdateIf(func() bool {
		since, until = s.followed, s.now()
		return false
	})
	query := url.Values{}
	if !since.IsZero() {
		query.Set("since", (until.Sub(since) + overlap).String())
	}
	var answer api.ChangesResponse
	got, err := a.Get(ctx, api.ChangesPath, query, &answer)
	if err != nil {
		a.HandleError(ctx, err, func(*source.Problem) { s.ready(false) })
		k := source.KindOf(err)
		return k == source.Missing || k == source.Denied || k == source.Refused
	}
	h := earlier.NewClusterHistory(&answer, a.Now().Add(-got.ReadTime-got.Latency/2), until)
	var followed *undolog.Recording
	a.Update(func() {
		s.addHistory(h, since, until)
		s.complete = true
		s.ready(false)
		followed = s.Recording(s.now())
	})
	if !since.IsZero() || followed.Since().After(until) {
		return true // the time before is known already, or there would be a gap
	}
	before := s.derive(h, followed.At(until), instancesOn(ctx, a, h.ChangedNodes(maxNodes)))
	a.UpdateIf(func() bool {
		s.undoLog.Precede(before, until)
		return false
	})
	return true
}

// overlap is added to the time since the last known change, because clocks differ.
const overlap = 10 * time.Second

// instancesOn reads the services of the instances on nodes, by node and id. Nodes that cannot be read
// are missing.
func instancesOn(ctx context.Context, a *poll.Agent, nodes []string) map[string]map[string]string {
	all := map[string]map[string]string{}
	for _, name := range nodes {
		var on api.NodeServices
		if _, err := a.Get(ctx, "/v1/catalog/node-services/"+url.PathEscape(name), url.Values{"stale": {""}}, &on); err != nil {
			continue
		}
		all[name] = map[string]string{}
		for _, i := range on.Services {
			all[name][i.ID] = i.Service
		}
	}
	return all
}

// maxDerived is the maximum number of rows in derived states that are kept.
const maxDerived = 4000

// derive returns the recording of the time before a state. It does not need the lock, and owns the state.
func (s *events) derive(h *earlier.ClusterHistory, state *source.State, instances map[string]map[string]string) *undolog.Recording {
	if c := &state.Cluster; c.LeaderName != "" && !c.Elected {
		c.LeaderSince, c.Elected = h.LeaderSince(c.LeaderName)
	}
	// These numbers are unknown for earlier times.
	state.Cluster.Commit, state.Cluster.Applied, state.Cluster.LastLog, state.Cluster.Snapshot, state.Cluster.Term = 0, 0, 0, 0, 0
	state.Cluster.Healthy, state.Cluster.Judged = false, false
	state.Cluster.Peers = clonePeers(state.Cluster.Peers)
	for _, p := range state.Cluster.Peers {
		*p = source.Peer{ID: p.ID, Name: p.Name, Address: p.Address, Voter: p.Voter, Leader: p.Leader, Serf: p.Serf, Version: p.Version}
	}
	state.Cluster.JudgeByGossip()
	state.Traffic = source.Traffic{}
	steps, since := h.DeriveSteps(state, instances, maxDerived)
	changes := make([]undolog.Change, 0, len(steps))
	size := 0
	for _, step := range steps {
		row := step.Old
		if row == nil {
			row = step.New
		}
		c := undolog.Change{At: step.At, Old: step.Old, Now: step.New} // without a kind if the list was not read
		switch row := row.(type) {
		case *source.Service:
			if !state.Services.At.IsZero() {
				c.Kind = s.services.changes
			}
		case *source.Node:
			if !state.Nodes.At.IsZero() {
				c.Kind = s.nodes.changes
			}
		case *source.Check:
			c.Kind = s.problems.changes
		case *source.Member:
			c.Kind = s.members.changes
		case *source.Cluster:
			c.Kind = s.Raft.states
			row.JudgeByGossip()
			size += bytesOfCluster(row)
		}
		if c.Kind != nil {
			size += source.SizeOf(row)
			changes = append(changes, c)
		}
	}
	return s.undoLog.Derived(state, since, changes, size)
}

// addHistory adds the events and the states of checks between two times to the observed ones, and
// corrects the times that were only observed.
func (s *events) addHistory(h *earlier.ClusterHistory, since, until time.Time) {
	s.insert(h.EventsSince(since, source.MaxEvents), since)
	h.ForEachCheckHistory(func(key string, past *source.History) {
		s.histories[key] = earlier.MergeCheckHistories(s.histories[key], past, since)
	})
	if since.IsZero() {
		for key, seen := range s.histories {
			if first := seen.Entries[0]; !seen.Complete && first.Status != source.Passing && first.At.After(h.Begin) && !first.At.After(until) {
				now := *seen // its state has not changed since the history began
				now.Entries = slices.Clone(seen.Entries)
				now.Entries[0].At = h.Begin
				s.histories[key] = &now
			}
		}
	}
	s.renewHistories()
	if c := &s.Raft.cluster; c.LeaderName != "" && !c.Elected {
		c.LeaderSince, c.Elected = h.LeaderSince(c.LeaderName)
		s.Raft.touch()
	}
	for _, r := range slices.Clone(s.members.lan.Rows) {
		if at, exact := h.MemberStateSince(r.Name); exact && at.After(since) {
			now := *r // published rows are not modified
			now.Since = at
			s.members.lan.UpdateSilently(&now)
			s.members.touch()
		}
	}
}

// insert adds events of the past, except those that were observed, too.
func (s *events) insert(past []source.Event, since time.Time) {
	seen := slices.Clone(s.rows.View())
	first, _ := slices.BinarySearchFunc(seen, since, func(e source.Event, t time.Time) int { return e.At.Compare(t) })
	past = slices.DeleteFunc(past, func(e source.Event) bool {
		return slices.ContainsFunc(seen[first:], func(o source.Event) bool {
			return o.Kind == e.Kind && o.Object == e.Object && o.At.Sub(e.At).Abs() < sameEvent &&
				(strings.HasPrefix(e.Text, o.Text) || strings.HasPrefix(o.Text, e.Text))
		})
	})
	for i := range past {
		s.seq++
		past[i].Seq = s.seq
	}
	all := append(seen, past...)
	slices.SortStableFunc(all, func(a, b source.Event) int { return a.At.Compare(b.At) })
	max := s.rows.Max
	s.rows = ordered.Ring[source.Event]{Max: max}
	for _, e := range all {
		s.rows.Add(e)
	}
}

// sameEvent is the maximum difference between the time at which a change was made and that at which it
// was observed.
const sameEvent = 2 * time.Second

// renewHistories replaces the rows of checks whose history has changed.
func (m *Model) renewHistories() {
	renew := func(c *source.Check) *source.Check {
		h := m.histories[checkKey(c)]
		if h == nil || h == c.History {
			return c
		}
		now := *c // published rows are not modified
		now.History = h
		return &now
	}
	for _, c := range slices.Clone(m.problems.rows.Rows) {
		if now := renew(c); now != c {
			m.problems.rows.UpdateSilently(now)
			m.problems.worst.Update(c, now)
			m.failing.Replace(c, now)
		}
	}
	for _, c := range slices.Clone(m.node.checks.Rows) {
		m.node.checks.UpdateSilently(renew(c))
	}
	for _, l := range []*ordered.List[source.Instance]{&m.instances.rows, &m.node.services} {
		for _, i := range slices.Clone(l.Rows) {
			now := *i
			now.Checks = make([]*source.Check, len(i.Checks))
			for k, c := range i.Checks {
				now.Checks[k] = renew(c)
			}
			l.UpdateSilently(&now)
		}
	}
	m.problems.touch()
	m.node.touch()
	m.instances.touch()
}
