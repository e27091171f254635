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

// Pauses between polls of the servers: while they are visible or the stream does not report them,
// and otherwise. Autopilot judges the servers every two seconds.
const (
	raftPause   = 2 * time.Second
	seldomPause = 10 * time.Second
)

// Raft is the section for the leader, the servers and the results of autopilot.
type Raft struct {
	part
	cluster source.Cluster
	states  *undolog.Kind // changes of cluster
	kept    time.Time     // time of the last recorded change

	health    *api.AutopilotHealth // last result of autopilot; nil if there is none
	servers   []*health.Server     // as they were last read, with their indexes
	minQuorum int                  // number of servers that the operator has set, or 0
	unjudged  bool                 // servers or members have changed since they were judged
	// autopilotRead means that autopilot has answered, perhaps with an error.
	autopilotRead bool
}

func newRaft(m *Model) section {
	s := &Raft{part: part{Model: m, status: source.Status{Phase: source.Loading}}}
	s.recorded = &undolog.Section{
		Status: func(st *source.State) *source.Status { return &st.Cluster.Status },
		Empty:  func(st *source.State) { st.Cluster = source.Cluster{Status: st.Cluster.Status} },
	}
	s.states = m.undoLog.Kind(func(u *undolog.Undo, c *undolog.Change) {
		if old, ok := c.Old.(*source.Cluster); ok {
			status := u.State.Cluster.Status
			u.State.Cluster = *old
			u.State.Cluster.Status = status
		}
	})
	m.Raft = s
	return s
}

func (s *Raft) topics(source.Interest) []Topic {
	return []Topic{{"raft", func() Receiver { return raftReceiver{s} }, s.fail}}
}

// readers polls the data without an index: the servers and the results of autopilot. With a stream,
// it polls often only while they are visible, and otherwise seldom, to detect failing servers.
func (s *Raft) readers(a *poll.Agent, in source.Interest) []reader {
	switch {
	case !a.Streaming:
		return []reader{{"raft", func(ctx context.Context) { s.poll(ctx, a, raftPause) }}}
	case in.Sections&source.SectionPeers == 0:
		return []reader{{"raft, now and then", func(ctx context.Context) {
			if poll.Sleep(ctx, poll.ErrorDelay) {
				s.poll(ctx, a, seldomPause)
			}
		}}}
	}
	return []reader{{"raft", func(ctx context.Context) {
		if a.WaitForInitialRows(ctx) {
			s.poll(ctx, a, raftPause)
		}
	}}}
}

// poll reads the servers, and the results of autopilot separately, because the latter waits for a
// leader.
func (s *Raft) poll(ctx context.Context, a *poll.Agent, pause time.Duration) {
	a.Spawn(func() { s.pollAutopilot(ctx, a, pause) })
	var settings struct{ MinQuorum int }
	if _, err := a.Get(ctx, "/v1/operator/autopilot/configuration", stale(), &settings); err == nil {
		a.Update(func() { s.minQuorum = settings.MinQuorum })
	}
	answered := 0
	for {
		took, err := s.read(ctx, a, &answered)
		if err != nil {
			a.HandleError(ctx, err, notes(&s.part))
		}
		if !poll.Sleep(ctx, poll.NextInterval(pause, took)) {
			return
		}
	}
}

// stale returns the query for a read that any server answers. Without a leader, other reads wait for
// seconds.
func stale() url.Values { return url.Values{"stale": {""}} }

func (s *Raft) build(st, _ *source.State) {
	st.Cluster = s.cluster
	st.Cluster.Status = s.status
}

func (s *Raft) finish(*source.State) {}

// readServers reads the Raft configuration from any server, which asks the others for the indexes of
// their logs. answered is the number of servers that reported one the last time.
func readServers(ctx context.Context, a *poll.Agent, answered *int) ([]*health.Server, time.Duration, error) {
	for before := *answered; ; before = 0 {
		var raft struct{ Servers []*health.Server }
		got, err := a.Get(ctx, "/v1/operator/raft/configuration", stale(), &raft)
		*answered = 0
		for _, p := range raft.Servers {
			if p.LastIndex > 0 {
				*answered++
			}
		}
		// A busy server may answer too late once. Therefore a second response confirms that one has ended.
		if err != nil || *answered >= before {
			return raft.Servers, got.Latency, err
		}
	}
}

func (s *Raft) read(ctx context.Context, a *poll.Agent, answered *int) (time.Duration, error) {
	servers, took, err := readServers(ctx, a, answered)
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
		s.servers, s.unjudged = servers, true
		c := source.Cluster{}
		for _, j := range servers {
			p := &source.Peer{ID: j.ID, Name: j.Node, Address: j.Address, Voter: j.Voter, Leader: j.Leader, Match: j.LastIndex}
			p.Serf, p.Version = s.members.seen(j.Node)
			c.Peers = append(c.Peers, p)
			if j.Leader {
				c.Leader, c.LeaderName, c.LeaderAddr = j.ID, j.Node, j.Address
			}
		}
		s.health.ApplyToCluster(&c)
		if a.Streaming {
			// The stream reports the leader and the log's indexes earlier.
			old := s.cluster
			c.Term, c.Commit, c.Applied, c.LastLog, c.Snapshot = max(c.Term, old.Term), old.Commit, old.Applied, old.LastLog, old.Snapshot
			if s.fresh {
				c.SetLeader(old.Leader, old.LeaderName, old.LeaderAddr)
			}
		} else {
			self.ApplyRaftStats(&c)
		}
		s.set(c, c.LeaderAddr == "")
	})
	return took, nil
}

// pollAutopilot reads the results of autopilot.
func (s *Raft) pollAutopilot(ctx context.Context, a *poll.Agent, pause time.Duration) {
	for {
		health, took := autopilot(ctx, a)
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
			c.Healthy, c.Judged = false, false
			health.ApplyToCluster(&c)
			s.set(c, s.status.Stale)
		})
		if !poll.Sleep(ctx, poll.NextInterval(pause, took)) {
			return
		}
	}
}

// autopilot returns autopilot's result for the servers, or nil if it is not available. If a server
// has a problem, the status is 429, with the result in the body.
func autopilot(ctx context.Context, a *poll.Agent) (*api.AutopilotHealth, time.Duration) {
	var h api.AutopilotHealth
	got, err := a.Get(ctx, "/v1/operator/autopilot/health", nil, &h)
	if p := source.AsProblem(err, a.Now()); err != nil && p.HTTP == http.StatusTooManyRequests {
		err = json.Unmarshal([]byte(p.Text), &h)
	}
	if err != nil {
		return nil, got.Latency
	}
	return &h, got.Latency
}

func clonePeers(all []*source.Peer) []*source.Peer {
	out := make([]*source.Peer, 0, len(all))
	for _, p := range all {
		c := *p
		out = append(out, &c)
	}
	return out
}

// set updates the section. Fields that the caller does not know remain unchanged.
func (s *Raft) set(c source.Cluster, stale bool) {
	old := s.cluster
	first := s.ready(stale)
	c.Status = source.Status{}
	c.LeaderSince, c.Elected, c.Elections = old.LeaderSince, old.Elected, old.Elections
	if c.LeaderAddr != old.LeaderAddr || old.Leader != "" && c.Leader != old.Leader {
		c.LeaderSince, c.Elected = s.now(), !first
	}
	if s.away != nil {
		if c.LeaderAddr != "" && s.away.leader != "" && c.LeaderAddr != s.away.leader {
			s.away.sum.Leader = cmp.Or(c.LeaderName, c.LeaderAddr)
		}
		if s.away.commit > 0 && c.Commit > s.away.commit {
			s.away.sum.Writes = c.Commit - s.away.commit
		}
	}
	if !first && c.LeaderAddr != old.LeaderAddr {
		if c.LeaderAddr == "" {
			s.Event(source.EventRaft, source.Bad, "leader", "there is none; it was "+cmp.Or(old.LeaderName, old.LeaderAddr))
		} else {
			c.Elections++
			text := cmp.Or(c.LeaderName, c.LeaderAddr) + " leads"
			if c.Term > 0 {
				text += fmt.Sprintf(" in term %d", c.Term)
			}
			s.Event(source.EventRaft, source.Warn, "leader", text)
		}
	}
	s.peersChanged(old.Peers, c.Peers, first)
	c.AutopilotRead = s.autopilotRead
	c.Voting = s.judge(old.Voting)
	c.OrderPeers()
	s.record(&old, &c)
	s.cluster = c
}

// judge returns the state of the voters, or old if it has not changed.
func (s *Raft) judge(old *health.Servers) *health.Servers {
	if !s.unjudged || s.servers == nil || !s.members.asked || s.gaps.current.Pending {
		return old
	}
	s.unjudged = false
	var members []health.Member
	for _, r := range s.members.lan.Rows {
		if r.Server {
			members = append(members, health.Member{Name: r.Name, Alive: r.State == "alive", Tags: r.Tags})
		}
	}
	now := health.EvaluateServers(s.servers, members, s.minQuorum, s.gaps.current.NodesHidden)
	if old != nil && old.Equal(now) {
		return old
	}
	return now
}

// serverChanged judges the voters again after a change of a member that is a server.
func (s *Raft) serverChanged() {
	s.unjudged = true
	c := s.cluster
	if c.Voting = s.judge(c.Voting); c.Voting == s.cluster.Voting {
		return
	}
	c.Peers = clonePeers(c.Peers)
	c.OrderPeers()
	s.record(&s.cluster, &c)
	s.cluster = c
	s.touch()
}

func (s *Raft) peersChanged(old, now []*source.Peer, first bool) {
	if first || len(old) == 0 || len(now) == 0 {
		return
	}
	has := func(all []*source.Peer, id string) *source.Peer {
		if i := slices.IndexFunc(all, func(p *source.Peer) bool { return p.ID == id }); i >= 0 {
			return all[i]
		}
		return nil
	}
	for _, p := range now {
		before := has(old, p.ID)
		switch {
		case before == nil:
			s.Event(source.EventRaft, source.Good, cmp.Or(p.Name, p.ID), "was added to the servers")
		case before.Known && p.Known && before.Healthy != p.Healthy && p.Healthy:
			s.Event(source.EventRaft, source.Good, cmp.Or(p.Name, p.ID), "is healthy")
		case before.Known && p.Known && before.Healthy != p.Healthy:
			s.Event(source.EventRaft, source.Bad, cmp.Or(p.Name, p.ID), "is not healthy")
		}
	}
	for _, p := range old {
		if has(now, p.ID) == nil {
			s.Event(source.EventRaft, source.Warn, cmp.Or(p.Name, p.ID), "was removed from the servers")
		}
	}
}

// record records a change, unless only numbers have changed since a recent one.
func (s *Raft) record(old, now *source.Cluster) {
	at := s.now()
	same := old.Leader == now.Leader && old.Voting == now.Voting && old.LeaderAddr == now.LeaderAddr && slices.EqualFunc(old.Peers, now.Peers, func(a, b *source.Peer) bool {
		return a.ID == b.ID && a.Voter == b.Voter && a.Healthy == b.Healthy && a.Known == b.Known && a.Ended == b.Ended
	})
	if old.Commit == now.Commit && same || same && at.Sub(s.kept) < rememberPause || s.recordedStatus.At.IsZero() {
		return
	}
	s.kept = at
	was := *old
	s.Model.undoLog.Add(undolog.Change{At: at, Kind: s.states, Old: &was}, bytesOfCluster(&was))
}

// bytesOfCluster estimates the memory of c.
func bytesOfCluster(c *source.Cluster) int { return 400 + 240*len(c.Peers) }

// rememberPause is the maximum age of recorded numbers, which change with every write.
const rememberPause = 10 * time.Second

// Lead updates the leader from the response to a ping, if there is no stream.
func (s *Raft) Lead(leader string) {
	if leader == s.cluster.LeaderAddr || leader != "" && !s.fresh {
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

// apply updates the section from the stream and keeps the results of autopilot.
func (s *Raft) apply(r *api.Raft) {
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
			p.Serf, p.Version = s.members.seen(j.Node)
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
		if p := other.common(); p.confirmed && p.status.Phase == source.Ready && p.status.Stale != stale {
			p.status.Stale = stale
			p.touch()
		}
	}
}

// raftReceiver receives the topic of Raft, which has one row.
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
		t.s.apply(r)
	}
}
