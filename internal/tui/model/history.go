package model

import (
	"context"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	tuiapi "github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/ordered"
	"github.com/ctl-sh/ctl/internal/tui/poll"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/undolog"
)

// readLoops returns the reader that loads the servers' history, once per connection.
func (s *eventsSection) readLoops(a *poll.Agent, _ source.Interest) []readLoop {
	return []readLoop{{"history", func(ctx context.Context) {
		if !s.needsHistoryElseMarkReady(a) || !a.WaitForInitialRows(ctx) {
			return
		}
		for interval := a.StartupDelay; poll.Sleep(ctx, interval) && !s.loadServerHistory(ctx, a); interval = poll.SlowInterval {
		}
	}}}
}

// needsHistoryElseMarkReady reports whether the history must be read. Only ctl agents have one.
func (s *eventsSection) needsHistoryElseMarkReady(a *poll.Agent) (missing bool) {
	a.Update(func() {
		missing = !s.complete && (a.Streaming || s.Connection.Agent.Build != "")
		if !missing {
			s.markReady(false)
		}
	})
	return missing
}

// maxHistoryNodes is the maximum number of nodes whose instances are read to determine how the nodes' failures affected
// services.
const maxHistoryNodes = 32

// loadServerHistory reads and adds the changes since the last known one. It returns false if it must be retried.
func (s *eventsSection) loadServerHistory(ctx context.Context, a *poll.Agent) (done bool) {
	var since, until time.Time
	a.UpdateIf(func() bool {
		since, until = s.knownUntil, s.now()
		return false
	})
	query := url.Values{}
	if !since.IsZero() {
		query.Set("since", (until.Sub(since) + historyOverlap).String())
	}
	var resp tuiapi.ChangesResponse
	meta, err := a.Get(ctx, tuiapi.ChangesPath, query, &resp)
	if err != nil {
		a.HandleError(ctx, err, func(*source.Problem) { s.markReady(false) })
		k := source.KindOf(err)
		return k == source.Missing || k == source.Denied || k == source.Rejected
	}
	h := newClusterHistory(&resp, a.Now().Add(-meta.ReadTime-meta.Latency/2), until)
	var recording *undolog.Recording
	a.Update(func() {
		s.mergeServerHistory(h, since, until)
		s.complete = true
		s.markReady(false)
		recording = s.Recording(s.now())
	})
	if !since.IsZero() || recording.Since().After(until) {
		return true // the preceding period is already known, or there would be a gap
	}
	before := s.recordingFromServerHistory(h, recording.StateAt(until), readServiceNamesByInstance(ctx, a, h.ChangedNodes(maxHistoryNodes)))
	a.UpdateIf(func() bool {
		s.undoLog.PrependHistory(before, until)
		return false
	})
	return true
}

// historyOverlap is added to the time since the last known change to allow for clock skew.
const historyOverlap = 10 * time.Second

// readServiceNamesByInstance returns the service name of each instance on nodes, by node and instance ID. Nodes that
// cannot be read are omitted.
func readServiceNamesByInstance(ctx context.Context, a *poll.Agent, nodes []string) map[string]map[string]string {
	all := map[string]map[string]string{}
	for _, name := range nodes {
		var on tuiapi.NodeServices
		if _, err := a.Get(ctx, "/v1/catalog/node-services/"+url.PathEscape(name), url.Values{"stale": {""}}, &on); err != nil {
			continue
		}
		all[name] = map[string]string{}
		for _, i := range on.OnlyFor(name).Services {
			all[name][i.ID] = i.Service
		}
	}
	return all
}

// maxDerivedRows is the maximum number of rows kept for derived states.
const maxDerivedRows = 4000

// recordingFromServerHistory returns a recording of the period before state. It does not need the lock, and takes
// ownership of state.
func (s *eventsSection) recordingFromServerHistory(h *clusterHistory, state *source.State, instances map[string]map[string]string) *undolog.Recording {
	if c := &state.Cluster; c.LeaderName != "" && !c.Elected {
		c.LeaderSince, c.Elected = h.LeaderSince(c.LeaderName)
	}
	// The history does not contain these values.
	state.Cluster.Commit, state.Cluster.Applied, state.Cluster.LastLog, state.Cluster.Snapshot, state.Cluster.Term = 0, 0, 0, 0, 0
	state.Cluster.Healthy, state.Cluster.HealthKnown = false, false
	state.Cluster.Peers = clonePeers(state.Cluster.Peers)
	for _, p := range state.Cluster.Peers {
		*p = source.Peer{ID: p.ID, Name: p.Name, Address: p.Address, Voter: p.Voter, Leader: p.Leader, Serf: p.Serf, Version: p.Version}
	}
	state.Cluster.EvaluateVotersFromGossip()
	state.Traffic = source.Traffic{}
	steps, since := h.DeriveSteps(state, instances, maxDerivedRows)
	changes := make([]undolog.Change, 0, len(steps))
	for _, step := range steps {
		row := step.Old
		if row == nil {
			row = step.New
		}
		c := undolog.Change{At: step.At, Old: step.Old, New: step.New} // without a kind if the list was not read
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
			c.Kind = s.Raft.clusterChanges
			row.EvaluateVotersFromGossip()
		}
		if c.Kind != nil {
			changes = append(changes, c)
		}
	}
	return s.undoLog.RecordingFromChanges(state, since, changes)
}

// mergeServerHistory merges the events and check statuses between since and until into the observed ones, and replaces
// observation times with the actual times of the changes.
func (s *eventsSection) mergeServerHistory(h *clusterHistory, since, until time.Time) {
	s.mergeHistoricalEvents(h.EventsSince(since, source.MaxEvents), since)
	h.ForEachCheckHistory(func(key string, recorded *source.History) {
		s.histories[key] = mergeCheckHistories(s.histories[key], recorded, since)
	})
	if since.IsZero() {
		for key, observed := range s.histories {
			if first := observed.Entries[0]; !observed.Complete && first.Status != api.Passing && first.At.After(h.Begin) && !first.At.After(until) {
				now := *observed // its status has not changed since the history began
				now.Entries = slices.Clone(observed.Entries)
				now.Entries[0].At = h.Begin
				s.histories[key] = &now
			}
		}
	}
	s.attachCheckHistories()
	if c := &s.Raft.cluster; c.LeaderName != "" && !c.Elected {
		c.LeaderSince, c.Elected = h.LeaderSince(c.LeaderName)
		s.Raft.markChanged()
	}
	for _, r := range slices.Clone(s.members.lan.Rows) {
		if at, exact := h.MemberStateSince(r.Name); exact && at.After(since) {
			now := *r // published rows are not modified
			now.Since = at
			s.members.lan.UpdateSilently(&now)
			s.members.markChanged()
		}
	}
}

// mergeHistoricalEvents adds recorded events, except those that were also observed.
func (s *eventsSection) mergeHistoricalEvents(recorded []source.Event, since time.Time) {
	observed := slices.Clone(s.rows.View())
	first, _ := slices.BinarySearchFunc(observed, since, func(e source.Event, t time.Time) int { return e.At.Compare(t) })
	recorded = slices.DeleteFunc(recorded, func(e source.Event) bool {
		return slices.ContainsFunc(observed[first:], func(o source.Event) bool {
			return o.Kind == e.Kind && o.Object == e.Object && o.At.Sub(e.At).Abs() < duplicateEventWindow &&
				(strings.HasPrefix(e.Text, o.Text) || strings.HasPrefix(o.Text, e.Text))
		})
	})
	for i := range recorded {
		s.seq++
		recorded[i].Seq = s.seq
	}
	all := append(observed, recorded...)
	slices.SortStableFunc(all, func(a, b source.Event) int { return a.At.Compare(b.At) })
	max := s.rows.Max
	s.rows = ordered.Ring[source.Event]{Max: max}
	for _, e := range all {
		s.rows.Add(e)
	}
}

// duplicateEventWindow is the maximum delay between a change and its observation.
const duplicateEventWindow = 2 * time.Second

// attachCheckHistories replaces the rows of checks whose history has changed.
func (m *Model) attachCheckHistories() {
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
	m.problems.markChanged()
	m.node.markChanged()
	m.instances.markChanged()
}
