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
	// probeAfter is the silence after which a follower asks the leader for a sign of life, until it
	// gets one.
	probeAfter = 8
	// agreeAfter is the silence after which a voter agrees to an election. It is longer than
	// probeAfter, so that a leader that is only slow has time to answer.
	agreeAfter = 12
	// replaceAfter is the silence after which a follower asks the other voters for their agreement.
	// Lower replaces a silent leader sooner, and also one that was only paused.
	replaceAfter = 16
	// agreeTime is how long a follower waits for agreement, and how long a voter agrees to no other
	// candidate.
	agreeTime = 4
)

// silence replaces a leader that sends nothing, before the timers of raft do. It starts an election
// only if a majority of voters hears nothing, and the leader does not answer a call on another
// connection either. Time in which this process did not run does not count as silence. Safe for any
// number of goroutines.
type silence struct {
	cfg       *Config
	raft      *raft.Raft
	elections *elections
	addresses *addresses
	stalled   func() bool                           // reports that this server's disk does not respond
	campaign  func(id string, done <-chan struct{}) // see gate.campaign
	wg        *sync.WaitGroup                       // calls to other servers, which end with the context of run

	probing atomic.Bool // a probe waits for its answer

	mu      sync.Mutex
	contact time.Time // the last message of the leader that count has seen
	ticks   int       // ticks since the last sign of life
	// favourite is the candidate to which this server has agreed, possibly itself, until the time
	// favoured. Simultaneous candidates would split the votes and then wait for an election timeout.
	favourite ReplaceRequest
	favoured  time.Time
}

func (s *silence) tick() time.Duration {
	return s.raft.ReloadableConfig().HeartbeatTimeout / ticksPerTimeout
}

// run counts the ticks of silence and acts on them, until ctx ends.
func (s *silence) run(ctx context.Context) {
	tick := s.tick()
	t := time.NewTicker(tick)
	defer t.Stop()
	for {
		select {
		case <-t.C: // after a pause of this process there is one tick, not many
		case <-ctx.Done():
			return
		}
		if now := s.tick(); now != tick {
			tick = now
			t.Reset(tick)
		}
		ticks := s.count(1)
		addr, id := s.raft.LeaderWithID()
		if ticks < probeAfter || id == "" || s.raft.State() != raft.Follower || !s.elections.mayWin() {
			continue
		}
		if s.probing.CompareAndSwap(false, true) {
			s.wg.Go(func() {
				defer s.probing.Store(false)
				s.probe(ctx, id, addr, (replaceAfter-probeAfter)*tick)
			})
		}
		if ticks >= replaceAfter && !s.stalled() && !s.elections.abstains() {
			s.replace(ctx, id, agreeTime*tick)
		}
	}
}

// count adds ticks of silence, and returns their number since the last sign of life.
func (s *silence) count(more int) int {
	contact := s.raft.LastContact()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ticks += more
	if contact.After(s.contact) || s.raft.State() == raft.Leader {
		s.contact, s.ticks = contact, 0
	}
	return s.ticks
}

// probe asks the leader for a sign of life. The answer ends the silence: the heartbeats may be
// delayed by a lost packet, or by this server.
func (s *silence) probe(ctx context.Context, id raft.ServerID, addr raft.ServerAddress, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	reply, err := s.cfg.Peers.Term(ctx, string(s.addresses.of(id, addr)), TermRequest{})
	if err != nil || reply.ID != string(id) || !reply.Leads {
		return
	}
	s.cfg.Logger.Debug("the leader sends no heartbeats, but answers", logging.KeyLeader, id)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ticks = 0
}

// replace starts an election if a majority of voters agrees within limit.
func (s *silence) replace(ctx context.Context, leader raft.ServerID, limit time.Duration) {
	own := s.candidacy()
	if !s.favour(own, limit) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	servers := s.elections.servers()
	answers := make(chan bool, len(servers)) // has space for late answers that are not read
	voters, asked := 0, 0
	for _, v := range servers {
		if v.Suffrage != raft.Voter {
			continue
		}
		voters++
		if v.ID != leader && string(v.ID) != own.ID {
			asked++
			s.wg.Go(func() {
				reply, err := s.cfg.Peers.Replace(ctx, string(s.addresses.of(v.ID, v.Address)), own)
				answers <- err == nil && reply.ID == string(v.ID) && reply.Agrees
			})
		}
	}
	missing := voters / 2 // this server agrees
	for ; missing > 0 && asked >= missing; asked-- {
		if <-answers {
			missing--
		}
	}
	if missing > 0 || !s.favour(own, limit) || s.count(0) < replaceAfter {
		return
	}
	if s.raft.State() != raft.Follower || s.raft.CurrentTerm() != own.Term {
		return // another server has started an election
	}
	s.cfg.Logger.Info("the leader is silent; starting an election", logging.KeyLeader, leader)
	s.campaign(s.cfg.ID, ctx.Done())
}

// candidacy returns the request with which this server asks for agreement.
func (s *silence) candidacy() ReplaceRequest {
	stats := s.raft.Stats() // the only place where raft has the term of the last entry
	term, _ := strconv.ParseUint(stats["last_log_term"], 10, 64)
	index, _ := strconv.ParseUint(stats["last_log_index"], 10, 64)
	return ReplaceRequest{ID: s.cfg.ID, Term: s.raft.CurrentTerm(), LastTerm: term, LastIndex: index}
}

// favour reports whether this server agrees to r. For limit, it then agrees only to better candidates:
// those with a newer log or, if the logs are equal, a lower ID. Otherwise two candidates that both lack
// one voter would block each other. It becomes a candidate itself only with a newer log.
func (s *silence) favour(r ReplaceRequest, limit time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f := s.favourite; f.ID != r.ID && time.Now().Before(s.favoured) {
		newer := r.compareLog(f)
		if newer < 0 || newer == 0 && (r.ID == s.cfg.ID || r.ID > f.ID) {
			return false
		}
	}
	s.favourite, s.favoured = r, time.Now().Add(limit)
	return true
}

// compareLog returns how r's log compares with that of o: positive if it is newer.
func (r ReplaceRequest) compareLog(o ReplaceRequest) int {
	return cmp.Or(cmp.Compare(r.LastTerm, o.LastTerm), cmp.Compare(r.LastIndex, o.LastIndex))
}

// agrees reports whether this server would vote for the sender of r, and hears nothing from the
// leader either.
func (s *silence) agrees(r ReplaceRequest) bool {
	own := s.candidacy()
	return s.count(0) >= agreeAfter && s.raft.State() != raft.Leader && !s.stalled() &&
		r.Term == own.Term && s.elections.mayVote(r.Term+1) && r.compareLog(own) >= 0 &&
		s.favour(r, agreeTime*s.tick())
}

// HandleReplace answers the request of another server that wants to replace a silent leader.
func (n *Node) HandleReplace(_ context.Context, req ReplaceRequest) (ReplaceReply, error) {
	r, err := n.started()
	if err != nil {
		return ReplaceReply{}, err
	}
	if r.silence == nil {
		return ReplaceReply{}, failure.New(failure.Internal, "consensus: no way to ask other servers")
	}
	return ReplaceReply{ID: n.cfg.ID, Agrees: r.silence.agrees(req)}, nil
}
