package model

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/ctl-sh/ctl/internal/api/health"
	"github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/poll"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/undolog"
)

// Polling intervals for the servers: while they are visible or not streamed, and otherwise. Autopilot evaluates the
// servers every two seconds.
const (
	raftPollInterval = 2 * time.Second
	raftIdleInterval = 10 * time.Second
)

// Raft is the section for the leader, the servers and autopilot health.
type Raft struct {
	sectionBase
	cluster        source.Cluster
	clusterChanges *undolog.Kind // changes of cluster
	lastRecorded   time.Time     // time of the last recorded change

	health      *api.AutopilotHealth // last autopilot result, or nil
	servers     []*health.Server     // as last read, with their log indexes
	minQuorum   int                  // minimum number of servers set by the operator, or 0
	votersStale bool                 // servers or members have changed since the last evaluation
	// autopilotRead means that the autopilot request has completed, perhaps with an error.
	autopilotRead bool
}

func newRaftSection(m *Model) section {
	s := &Raft{sectionBase: sectionBase{Model: m, status: source.Status{Phase: source.Loading}}}
	s.recorded = &undolog.Section{
		Status: func(st *source.State) *source.Status { return &st.Cluster.Status },
		Clear:  func(st *source.State) { st.Cluster = source.Cluster{Status: st.Cluster.Status} },
	}
	s.clusterChanges = m.undoLog.NewKind(func(u *undolog.Undo, c *undolog.Change) {
		if old, ok := c.Old.(*source.Cluster); ok {
			status := u.State.Cluster.Status
			u.State.Cluster = *old
			u.State.Cluster.Status = status
		}
	})
	m.Raft = s
	return s
}

func (s *Raft) streamTopics(source.Interest) []Topic {
	return []Topic{{"raft", func() Receiver { return raftReceiver{s} }, s.markFailed}}
}

// readLoops polls the data without an index: the servers and autopilot health. With a stream, it polls often only while
// they are visible, and otherwise infrequently, to detect failing servers.
func (s *Raft) readLoops(a *poll.Agent, in source.Interest) []readLoop {
	switch {
	case !a.Streaming:
		return []readLoop{{"raft", func(ctx context.Context) { s.pollRaft(ctx, a, raftPollInterval) }}}
	case in.Sections&source.SectionPeers == 0:
		return []readLoop{{"raft, now and then", func(ctx context.Context) {
			if poll.Sleep(ctx, poll.ErrorDelay) {
				s.pollRaft(ctx, a, raftIdleInterval)
			}
		}}}
	}
	return []readLoop{{"raft", func(ctx context.Context) {
		if a.WaitForInitialRows(ctx) {
			s.pollRaft(ctx, a, raftPollInterval)
		}
	}}}
}

// pollRaft polls the servers. It polls autopilot health separately, because that request waits for a leader.
func (s *Raft) pollRaft(ctx context.Context, a *poll.Agent, interval time.Duration) {
	a.Spawn(func() { s.pollAutopilot(ctx, a, interval) })
	var settings struct{ MinQuorum int }
	if _, err := a.Get(ctx, "/v1/operator/autopilot/configuration", staleReadParams(), &settings); err == nil {
		a.Update(func() { s.minQuorum = settings.MinQuorum })
	}
	responders := 0
	for {
		took, err := s.refreshRaftState(ctx, a, &responders)
		if err != nil {
			a.HandleError(ctx, err, failSectionsFunc(&s.sectionBase))
		}
		if !poll.Sleep(ctx, poll.NextInterval(interval, took)) {
			return
		}
	}
}

// staleReadParams returns the query parameters for a read that any server can serve. Without a leader, other reads
// block for seconds.
func staleReadParams() url.Values { return url.Values{"stale": {""}} }

func (s *Raft) buildState(st, _ *source.State) {
	st.Cluster = s.cluster
	st.Cluster.Status = s.status
}

func (s *Raft) finishHistoricalState(*source.State) {}

// readRaftServers reads the Raft configuration from any server, which queries the others for their log indexes.
// responders is the number of servers that reported one last time.
func readRaftServers(ctx context.Context, a *poll.Agent, responders *int) ([]*health.Server, time.Duration, error) {
	for before := *responders; ; before = 0 {
		var raft struct{ Servers []*health.Server }
		meta, err := a.Get(ctx, "/v1/operator/raft/configuration", staleReadParams(), &raft)
		*responders = 0
		for _, p := range raft.Servers {
			if p.LastIndex > 0 {
				*responders++
			}
		}
		// A busy server may respond too late once, so a second request confirms that it is down.
		if err != nil || *responders >= before {
			return raft.Servers, meta.Latency, err
		}
	}
}

func (s *Raft) refreshRaftState(ctx context.Context, a *poll.Agent, responders *int) (time.Duration, error) {
	servers, took, err := readRaftServers(ctx, a, responders)
	if err != nil {
		return took, err
	}
	var self api.AgentSelf
	if a.Server && !a.Streaming {
		if _, err := a.Get(ctx, "/v1/agent/self", nil, &self); err != nil {
			return took, err
		}
	}
	a.Update(func() {
		s.servers, s.votersStale = servers, true
		c := source.Cluster{}
		for _, j := range servers {
			p := &source.Peer{ID: j.ID, Name: j.Node, Address: j.Address, Voter: j.Voter, Leader: j.Leader, Match: j.LastIndex}
			p.Serf, p.Version = s.members.gossipStatusAndBuild(j.Node)
			c.Peers = append(c.Peers, p)
			if j.Leader {
				c.Leader, c.LeaderName, c.LeaderAddr = j.ID, j.Node, j.Address
			}
		}
		s.health.ApplyToCluster(&c)
		if a.Streaming {
			// The stream reports the leader and the log indexes sooner.
			old := s.cluster
			c.Term, c.Commit, c.Applied, c.LastLog, c.Snapshot = max(c.Term, old.Term), old.Commit, old.Applied, old.LastLog, old.Snapshot
			if s.readSinceConnect {
				c.SetLeader(old.Leader, old.LeaderName, old.LeaderAddr)
			}
		} else {
			self.ApplyRaftStats(&c)
		}
		s.set(c, c.LeaderAddr == "")
	})
	return took, nil
}

func (s *Raft) pollAutopilot(ctx context.Context, a *poll.Agent, interval time.Duration) {
	for {
		health, took := readAutopilotHealth(ctx, a)
		if ctx.Err() != nil {
			return
		}
		a.Update(func() {
			s.health, s.autopilotRead = health, true
			if len(s.cluster.Peers) == 0 {
				return // the servers have not been read
			}
			c := s.cluster
			c.Peers = clonePeers(c.Peers)
			for _, p := range c.Peers {
				p.Known = false
			}
			c.Healthy, c.HealthKnown = false, false
			health.ApplyToCluster(&c)
			s.set(c, s.status.Stale)
		})
		if !poll.Sleep(ctx, poll.NextInterval(interval, took)) {
			return
		}
	}
}

// readAutopilotHealth returns nil if autopilot health is not available. If a server is unhealthy, the status is 429,
// with the result in the body.
func readAutopilotHealth(ctx context.Context, a *poll.Agent) (*api.AutopilotHealth, time.Duration) {
	var h api.AutopilotHealth
	meta, err := a.Get(ctx, "/v1/operator/autopilot/health", nil, &h)
	if p := source.AsProblem(err, a.Now()); err != nil && p.HTTP == http.StatusTooManyRequests {
		err = json.Unmarshal([]byte(p.Text), &h)
	}
	if err != nil {
		return nil, meta.Latency
	}
	return &h, meta.Latency
}

func clonePeers(peers []*source.Peer) []*source.Peer {
	out := make([]*source.Peer, 0, len(peers))
	for _, p := range peers {
		c := *p
		out = append(out, &c)
	}
	return out
}

// set updates the section. Fields that the caller does not know remain unchanged.
func (s *Raft) set(c source.Cluster, stale bool) {
	old := s.cluster
	first := s.markReady(stale)
	c.Status = source.Status{}
	c.LeaderSince, c.Elected, c.Elections = old.LeaderSince, old.Elected, old.Elections
	if c.LeaderAddr != old.LeaderAddr || old.Leader != "" && c.Leader != old.Leader {
		c.LeaderSince, c.Elected = s.now(), !first
	}
	if s.outage != nil {
		if c.LeaderAddr != "" && s.outage.leader != "" && c.LeaderAddr != s.outage.leader {
			s.outage.summary.Leader = cmp.Or(c.LeaderName, c.LeaderAddr)
		}
		if s.outage.commit > 0 && c.Commit > s.outage.commit {
			s.outage.summary.Writes = c.Commit - s.outage.commit
		}
	}
	if !first && c.LeaderAddr != old.LeaderAddr {
		if c.LeaderAddr == "" {
			s.AddEvent(source.EventRaft, source.Bad, "leader", "lost (was "+cmp.Or(old.LeaderName, old.LeaderAddr)+")")
		} else {
			c.Elections++
			text := "elected: " + cmp.Or(c.LeaderName, c.LeaderAddr)
			if c.Term > 0 {
				text += fmt.Sprintf(" (term %d)", c.Term)
			}
			s.AddEvent(source.EventRaft, source.Warn, "leader", text)
		}
	}
	s.emitPeerEvents(old.Peers, c.Peers, first)
	c.AutopilotRead = s.autopilotRead
	c.Voting = s.evaluateVoters(old.Voting)
	c.OrderPeers()
	s.recordChangeForUndo(&old, &c)
	s.cluster = c
}

// evaluateVoters returns the state of the voters, or old if it has not changed.
func (s *Raft) evaluateVoters(old *health.Servers) *health.Servers {
	if !s.votersStale || s.servers == nil || !s.members.readSinceVisible || s.gaps.current.Pending {
		return old
	}
	s.votersStale = false
	var members []health.Member
	for _, r := range s.members.lan.Rows {
		if r.Server {
			members = append(members, health.Member{Name: r.Name, Alive: r.State == "alive", Tags: r.Tags})
		}
	}
	cur := health.EvaluateServers(s.servers, members, s.minQuorum, s.gaps.current.NodesHidden)
	if old != nil && old.Equal(cur) {
		return old
	}
	return cur
}

// reevaluateVoters updates the voters and their versions after a server's gossip membership changes.
func (s *Raft) reevaluateVoters() {
	s.votersStale = true
	c := s.cluster
	c.Voting, c.Peers = s.evaluateVoters(c.Voting), clonePeers(c.Peers)
	changed := c.Voting != s.cluster.Voting
	for _, p := range c.Peers {
		if _, version := s.members.gossipStatusAndBuild(p.Name); version != p.Version {
			p.Version, changed = version, true
		}
	}
	if !changed {
		return
	}
	c.OrderPeers()
	s.recordChangeForUndo(&s.cluster, &c)
	s.cluster = c
	s.markChanged()
}

func (s *Raft) emitPeerEvents(old, cur []*source.Peer, initialLoad bool) {
	if initialLoad || len(old) == 0 || len(cur) == 0 {
		return
	}
	has := func(all []*source.Peer, id string) *source.Peer {
		if i := slices.IndexFunc(all, func(p *source.Peer) bool { return p.ID == id }); i >= 0 {
			return all[i]
		}
		return nil
	}
	for _, p := range cur {
		before := has(old, p.ID)
		switch {
		case before == nil:
			s.AddEvent(source.EventRaft, source.Good, cmp.Or(p.Name, p.ID), "was added as a peer")
		case before.Known && p.Known && before.Healthy != p.Healthy && p.Healthy:
			s.AddEvent(source.EventRaft, source.Good, cmp.Or(p.Name, p.ID), "is healthy")
		case before.Known && p.Known && before.Healthy != p.Healthy:
			s.AddEvent(source.EventRaft, source.Bad, cmp.Or(p.Name, p.ID), "is unhealthy")
		}
	}
	for _, p := range old {
		if has(cur, p.ID) == nil {
			s.AddEvent(source.EventRaft, source.Warn, cmp.Or(p.Name, p.ID), "was removed as a peer")
		}
	}
}

// recordChangeForUndo adds a change to the undo log, unless only counters have changed since a recent entry.
func (s *Raft) recordChangeForUndo(old, cur *source.Cluster) {
	at := s.now()
	same := old.Leader == cur.Leader && old.Voting == cur.Voting && old.LeaderAddr == cur.LeaderAddr && slices.EqualFunc(old.Peers, cur.Peers, func(a, b *source.Peer) bool {
		return a.ID == b.ID && a.Voter == b.Voter && a.Healthy == b.Healthy && a.Known == b.Known && a.Ended == b.Ended
	})
	if old.Commit == cur.Commit && same || same && at.Sub(s.lastRecorded) < counterRecordInterval || s.recordedStatus.At.IsZero() {
		return
	}
	s.lastRecorded = at
	was := *old
	s.Model.undoLog.Add(undolog.Change{At: at, Kind: s.clusterChanges, Old: &was}, len(was.Peers))
}

// counterRecordInterval is the maximum age of recorded counters, which change with every write.
const counterRecordInterval = 10 * time.Second

// SetLeaderFromPing updates the leader from the response to a ping, if there is no stream.
func (s *Raft) SetLeaderFromPing(leader string) {
	if leader == s.cluster.LeaderAddr || leader != "" && !s.readSinceConnect {
		return
	}
	c := s.cluster
	c.Peers = clonePeers(c.Peers)
	c.Leader, c.LeaderName, c.LeaderAddr = "", "", leader
	for _, p := range c.Peers {
		if p.Leader = p.Address == leader; p.Leader {
			c.Leader, c.LeaderName = p.ID, p.Name
		}
	}
	s.set(c, leader == "")
}

// applyStreamRow updates the section from the stream and keeps autopilot health.
func (s *Raft) applyStreamRow(r *api.Raft) {
	c := s.cluster
	known := map[string]*source.Peer{}
	for _, p := range clonePeers(c.Peers) {
		known[p.ID] = p
	}
	c.Peers = nil
	c.Leader, c.LeaderAddr, c.LeaderName = r.Leader, r.LeaderAddr, ""
	for _, j := range r.Servers {
		p := known[j.ID]
		if p == nil {
			p = &source.Peer{ID: j.ID}
			p.Serf, p.Version = s.members.gossipStatusAndBuild(j.Node)
		}
		p.Name, p.Address, p.Voter, p.Leader, p.Gap = j.Node, j.Address, j.Voter, j.Leader, 0
		if p.Leader {
			c.LeaderName = p.Name
			p.Match = max(p.Match, r.Commit)
		}
		c.Peers = append(c.Peers, p)
	}
	c.Term, c.Commit, c.Applied, c.LastLog, c.Snapshot = r.Term, r.Commit, r.Applied, r.LastLog, r.Snapshot
	stale := r.LeaderAddr == ""
	s.set(c, stale)
	for _, other := range s.sections {
		if p := other.base(); p.leaderConfirmed && p.status.Phase == source.Ready && p.status.Stale != stale {
			p.status.Stale = stale
			p.markChanged()
		}
	}
}

// raftReceiver receives the raft topic, which has one row.
type raftReceiver struct{ s *Raft }

func (t raftReceiver) Decode(_ string, b []byte) any { return api.DecodeRow[api.Raft](b) }
func (t raftReceiver) Remove(string)                 {}

func (t raftReceiver) Replace(keys []string, rows []any) {
	for i, row := range rows {
		t.Put(keys[i], row)
	}
}

func (t raftReceiver) Put(_ string, row any) {
	if r, ok := row.(*api.Raft); ok {
		t.s.applyStreamRow(r)
	}
}
