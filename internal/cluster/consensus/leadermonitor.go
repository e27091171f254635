package consensus

import (
	"cmp"
	"context"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// How long the leader may be silent, in ticks. The heartbeat timeout has 20 ticks, and the leader
// sends a heartbeat every 2 to 4 ticks.
const (
	ticksPerTimeout = 20
	// probeAfter is the silence after which a follower probes the leader until it responds.
	probeAfter = 8
	// agreeAfter is the silence after which a voter agrees to an election. It is longer than probeAfter, so that a
	// leader that is merely slow has time to respond.
	agreeAfter = 12
	// replaceAfter is the silence after which a follower requests the other voters' agreement. A lower value replaces a
	// silent leader sooner, but also one whose process was only suspended.
	replaceAfter = 16
	// agreeTicks is how long a follower waits for agreement, and how long a voter agrees to no other
	// candidate.
	agreeTicks = 4
)

// leaderMonitor replaces a silent leader before raft's timers do. It starts an election only if a majority of voters
// receive nothing from the leader, and the leader does not respond to an RPC on another connection either. Time during
// which this process was suspended does not count as silence. It is safe for concurrent use.
type leaderMonitor struct {
	cfg           *Config
	raft          *raft.Raft
	elections     *electionPolicy
	addresses     *addressResolver
	stalled       func() bool                           // reports whether this server's disk has stalled
	startElection func(id string, done <-chan struct{}) // see guardedTransport.startElection
	wg            *sync.WaitGroup                       // RPCs to other servers, which are canceled with run's context

	probing atomic.Bool // a probe is in flight

	mu      sync.Mutex
	contact time.Time // the last leader contact that addSilentTicks has seen
	ticks   int       // ticks since the last contact
	// supported is the candidate that this server has agreed to, possibly itself, until supportedUntil. Simultaneous
	// candidates would split the vote and then wait for an election timeout.
	supported      ReplaceRequest
	supportedUntil time.Time
}

func (s *leaderMonitor) tickInterval() time.Duration {
	return s.raft.ReloadableConfig().HeartbeatTimeout / ticksPerTimeout
}

// run counts silent ticks and reacts to them until ctx is done.
func (s *leaderMonitor) run(ctx context.Context) {
	tick := s.tickInterval()
	t := time.NewTicker(tick)
	defer t.Stop()
	for {
		select {
		case <-t.C: // after this process was suspended there is one tick, not many
		case <-ctx.Done():
			return
		}
		if now := s.tickInterval(); now != tick {
			tick = now
			t.Reset(tick)
		}
		ticks := s.addSilentTicks(1)
		addr, id := s.raft.LeaderWithID()
		if ticks < probeAfter || id == "" || s.raft.State() != raft.Follower || !s.elections.isEligibleVoter() {
			continue
		}
		if s.probing.CompareAndSwap(false, true) {
			s.wg.Go(func() {
				defer s.probing.Store(false)
				s.resetSilenceIfLeaderResponds(ctx, id, addr, (replaceAfter-probeAfter)*tick)
			})
		}
		if ticks >= replaceAfter && !s.stalled() && !s.elections.fullDiskBlocksCandidacy() {
			s.campaignIfMajorityAgrees(ctx, id, agreeTicks*tick)
		}
	}
}

// addSilentTicks adds n ticks and returns the total since the last contact with the leader.
func (s *leaderMonitor) addSilentTicks(n int) int {
	contact := s.raft.LastContact()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ticks += n
	if contact.After(s.contact) || s.raft.State() == raft.Leader {
		s.contact, s.ticks = contact, 0
	}
	return s.ticks
}

// resetSilenceIfLeaderResponds checks that the leader is alive. A response resets the tick count, because heartbeats
// may be delayed by packet loss or by this server.
func (s *leaderMonitor) resetSilenceIfLeaderResponds(ctx context.Context, id raft.ServerID, addr raft.ServerAddress, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	reply, err := s.cfg.Peers.Term(ctx, string(s.addresses.gossipAddressOr(id, addr)), TermRequest{})
	if err != nil || reply.ID != string(id) || !reply.Leads {
		return
	}
	s.cfg.Logger.Debug("leader is reachable but is not sending heartbeats", logging.KeyLeader, id)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ticks = 0
}

// campaignIfMajorityAgrees starts an election if a majority of voters agrees within timeout.
func (s *leaderMonitor) campaignIfMajorityAgrees(ctx context.Context, leader raft.ServerID, timeout time.Duration) {
	local := s.localCandidacyRequest()
	if !s.tryPledgeSupport(local, timeout) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	servers := s.elections.latestRaftServers()
	results := make(chan bool, len(servers)) // buffered for late responses that are never read
	voters, requested := 0, 0
	for _, v := range servers {
		if v.Suffrage != raft.Voter {
			continue
		}
		voters++
		if v.ID != leader && string(v.ID) != local.ID {
			requested++
			s.wg.Go(func() {
				reply, err := s.cfg.Peers.Replace(ctx, string(s.addresses.gossipAddressOr(v.ID, v.Address)), local)
				results <- err == nil && reply.ID == string(v.ID) && reply.Agrees
			})
		}
	}
	missing := voters / 2 // this server agrees
	for ; missing > 0 && requested >= missing; requested-- {
		if <-results {
			missing--
		}
	}
	if missing > 0 || !s.tryPledgeSupport(local, timeout) || s.addSilentTicks(0) < replaceAfter {
		return
	}
	if s.raft.State() != raft.Follower || s.raft.CurrentTerm() != local.Term {
		return // another server has started an election
	}
	s.cfg.Logger.Info("lost contact with the leader, starting an election", logging.KeyLeader, leader)
	s.startElection(s.cfg.ID, ctx.Done())
}

// localCandidacyRequest returns the request that proposes this server as candidate.
func (s *leaderMonitor) localCandidacyRequest() ReplaceRequest {
	stats := s.raft.Stats() // the only place where raft has the term of the last entry
	term, _ := strconv.ParseUint(stats["last_log_term"], 10, 64)
	index, _ := strconv.ParseUint(stats["last_log_index"], 10, 64)
	return ReplaceRequest{ID: s.cfg.ID, Term: s.raft.CurrentTerm(), LastTerm: term, LastIndex: index}
}

// tryPledgeSupport reports whether this server agrees to r. Until timeout has passed, it then agrees only to better
// candidates: those with a newer log or, if the logs are equal, a lower ID. Otherwise two candidates that each lack one
// voter would block each other. It becomes a candidate itself only with a newer log.
func (s *leaderMonitor) tryPledgeSupport(candidate ReplaceRequest, pledgeDuration time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f := s.supported; f.ID != candidate.ID && time.Now().Before(s.supportedUntil) {
		newer := candidate.compareLogRecency(f)
		if newer < 0 || newer == 0 && (candidate.ID == s.cfg.ID || candidate.ID > f.ID) {
			return false
		}
	}
	s.supported, s.supportedUntil = candidate, time.Now().Add(pledgeDuration)
	return true
}

// compareLogRecency returns how r's log compares with that of o: positive if it is newer.
func (r ReplaceRequest) compareLogRecency(o ReplaceRequest) int {
	return cmp.Or(cmp.Compare(r.LastTerm, o.LastTerm), cmp.Compare(r.LastIndex, o.LastIndex))
}

// agreesToReplaceLeader reports whether this server would vote for the sender of r and has also lost contact with the
// leader.
func (s *leaderMonitor) agreesToReplaceLeader(r ReplaceRequest) bool {
	local := s.localCandidacyRequest()
	return s.addSilentTicks(0) >= agreeAfter && s.raft.State() != raft.Leader && !s.stalled() &&
		r.Term == local.Term && s.elections.canVoteInTerm(r.Term+1) && r.compareLogRecency(local) >= 0 &&
		s.tryPledgeSupport(r, agreeTicks*s.tickInterval())
}

// HandleReplace serves a request from another server that wants to replace a silent leader.
func (n *Node) HandleReplace(_ context.Context, req ReplaceRequest) (ReplaceReply, error) {
	r, err := n.currentRunState()
	if err != nil {
		return ReplaceReply{}, err
	}
	if r.leaderMonitor == nil {
		return ReplaceReply{}, failure.New(failure.Internal, "consensus: no RPC client for other servers")
	}
	return ReplaceReply{ID: n.cfg.ID, Agrees: r.leaderMonitor.agreesToReplaceLeader(req)}, nil
}
