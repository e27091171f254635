package consensus

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/util/failpoint"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// ReadBarrier blocks until this server may answer a linearizable read from its own state: until it
// has applied every write that any server acknowledged before the call. It returns the index for
// which it waited.
//
// It works on any server. Concurrent callers share one request to the leader. While there is no
// leader, ReadBarrier retries until ctx ends or the hold timeout has passed, and then fails as
// NoLeader. DESIGN.md has the proof. Any number of goroutines may call ReadBarrier.
func (n *Node) ReadBarrier(ctx context.Context) (uint64, error) {
	r, err := n.started()
	if err != nil {
		return 0, err
	}
	return r.reads.barrier(ctx)
}

// HandleReadIndex answers the request of another server for the index of its reads. It fails as
// NoLeader if this server does not lead, or cannot prove it.
func (n *Node) HandleReadIndex(ctx context.Context, req ReadIndexRequest) (ReadIndexResponse, error) {
	r, err := n.started()
	if err != nil {
		return ReadIndexResponse{}, err
	}
	return r.reads.handle(ctx, req)
}

// HandleTerm returns the current term of this server, which proves to the leader that this server
// knows no newer one. It fails on a server that has lost its state, because its term may have been
// higher.
func (n *Node) HandleTerm(_ context.Context, _ TermRequest) (TermReply, error) {
	r, err := n.started()
	if err != nil {
		return TermReply{}, err
	}
	if r.elections.probation.Load() != nil {
		return TermReply{}, failure.Wrap(failure.Unavailable, errProbation)
	}
	term := r.raft.CurrentTerm()
	return TermReply{ID: n.cfg.ID, Term: term, Leads: r.raft.State() == raft.Leader && !r.tracker.stalled()}, nil
}

// reads determines the index for linearizable reads, on followers and on the leader. DESIGN.md has
// the proof. Safe for any number of goroutines.
type reads struct {
	cfg        *Config
	raft       *raft.Raft
	leadership *watchable.Value[Leadership]
	elections  *elections
	addresses  *addresses
	stopped    <-chan struct{} // closed when the Node stops
	wg         *sync.WaitGroup

	local    *sharedQuery[uint64]            // for reads on this server: asks the leader for the index
	confirms *sharedQuery[ReadIndexResponse] // on the leader: confirms its leadership

	// silent contains voters that have not answered confirm in time. Only confirm uses it.
	silent map[string]bool

	trustLeadership bool // a fault for tests, see Node
}

// run executes the shared queries until ctx ends.
func (s *reads) run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { s.local.run(ctx, s.ask) })
	s.confirms.run(ctx, s.confirm)
	wg.Wait()
}

// index returns the index for a linearizable read: a server that has applied the log up to it has
// every write that any server acknowledged before the call.
func (s *reads) index(ctx context.Context) (uint64, error) {
	began := time.Now()
	for {
		index, err := s.local.join(ctx, s.stopped)
		if err == nil {
			return index, nil
		}
		if ctx.Err() != nil {
			return 0, fmt.Errorf("read index: %w", ctx.Err())
		}
		left := s.cfg.HoldTimeout - time.Since(began)
		if left <= 0 {
			s.cfg.Logger.Debug("no leader confirmed a read", logging.KeyError, err)
			return 0, errNoLeader()
		}
		if err := s.waitForLeader(ctx, min(left, 20*time.Millisecond+rand.N(30*time.Millisecond))); err != nil {
			return 0, err
		}
	}
}

// waitForLeader returns when leadership changes, but after d at the latest.
func (s *reads) waitForLeader(ctx context.Context, d time.Duration) error {
	_, changed := s.leadership.Watch()
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-changed:
	case <-t.C:
	case <-ctx.Done():
		return fmt.Errorf("read index: %w", ctx.Err())
	case <-s.stopped:
		return failure.New(failure.Unavailable, "server is shutting down")
	}
	return nil
}

// barrier implements [Node.ReadBarrier].
func (s *reads) barrier(ctx context.Context) (uint64, error) {
	index, err := s.index(ctx)
	if err != nil {
		return 0, err
	}
	if failpoint.On(failpoint.EarlyRead) {
		return index, nil
	}
	if err := s.cfg.Machine.WaitApplied(ctx, index); err != nil {
		return 0, fmt.Errorf("wait for index %d: %w", index, err)
	}
	return index, nil
}

// ask requests the index from the leader, for all reads that wait on this server.
func (s *reads) ask(ctx context.Context) (uint64, error) {
	l, changed := s.leadership.Watch()
	// The timeout is long, because the leader may be far away and has to ask other servers. If the
	// leader changes, the request ends at once.
	ctx, cancel := context.WithTimeout(ctx, 3*s.confirmTimeout())
	defer cancel()
	go func() {
		select {
		case <-changed:
			cancel()
		case <-ctx.Done():
		}
	}()
	switch {
	case l.IsLeader:
		resp, err := s.confirms.join(ctx, s.stopped)
		return resp.Index, err
	case l.LeaderID == "":
		return 0, errNoLeader()
	case s.cfg.Peers == nil:
		return 0, failure.New(failure.Internal, "consensus: no way to ask the leader")
	}
	resp, err := s.cfg.Peers.ReadIndex(ctx, string(s.addresses.of(raft.ServerID(l.LeaderID), raft.ServerAddress(l.LeaderAddr))), ReadIndexRequest{
		ID:         s.cfg.ID,
		Term:       s.raft.CurrentTerm(),
		NoEvidence: s.elections.probation.Load() != nil,
	})
	return resp.Index, err
}

func errNoLeader() error { return failure.New(failure.NoLeader, failure.TextNoLeader) }

// confirmTimeout returns how long the leader waits for the terms of other servers: long enough for
// a busy server, but no longer than an election takes.
func (s *reads) confirmTimeout() time.Duration { return s.cfg.Reloadable.ElectionTimeout }

// handle implements [Node.HandleReadIndex].
func (s *reads) handle(ctx context.Context, req ReadIndexRequest) (ReadIndexResponse, error) {
	resp, voters, err := s.propose()
	if err != nil {
		return ReadIndexResponse{}, err
	}
	if req.Term > resp.Term {
		return ReadIndexResponse{}, errNoLeader() // a newer leader may have been elected
	}
	agree := voters.count(s.cfg.ID)
	if !req.NoEvidence && req.ID != s.cfg.ID {
		agree += voters.count(req.ID)
	}
	if agree >= voters.quorum() {
		return resp, nil
	}
	return s.confirms.join(ctx, s.stopped)
}

// voters maps the IDs of the voters in the newest configuration to addresses.
type voters map[string]string

func (v voters) quorum() int { return len(v)/2 + 1 }

func (v voters) count(id string) int {
	if _, ok := v[id]; ok {
		return 1
	}
	return 0
}

// propose returns the commit index, the term and the voters. A read may use the index if terms that
// are observed after the read began confirm this server as leader. propose fails unless this server
// leads and has committed an entry of its term, because only then it knows all commits of earlier
// leaders.
func (s *reads) propose() (ReadIndexResponse, voters, error) {
	l := s.leadership.Get()
	if !l.IsLeader || !l.Ready {
		return ReadIndexResponse{}, nil, errNoLeader()
	}
	resp := ReadIndexResponse{Index: s.raft.CommitIndex(), Term: l.Term}
	if s.raft.State() != raft.Leader || s.raft.CurrentTerm() != l.Term {
		return ReadIndexResponse{}, nil, errNoLeader()
	}
	v := voters{}
	for _, peer := range s.raft.GetConfiguration().Configuration().Servers {
		if peer.Suffrage == raft.Voter {
			v[string(peer.ID)] = string(s.addresses.of(peer.ID, peer.Address))
		}
	}
	return resp, v, nil
}

// confirm proves that this server still leads, for all reads that wait for it, by asking the other
// voters for their terms.
func (s *reads) confirm(ctx context.Context) (ReadIndexResponse, error) {
	resp, voters, err := s.propose()
	if err != nil {
		return ReadIndexResponse{}, err
	}
	if s.trustLeadership || failpoint.On(failpoint.TrustedLeader) {
		return resp, nil
	}
	missing := voters.quorum() - voters.count(s.cfg.ID)
	if missing <= 0 {
		return resp, nil
	}
	if s.cfg.Peers == nil {
		return ReadIndexResponse{}, failure.New(failure.Internal, "consensus: no way to ask the other servers")
	}
	ctx, cancel := context.WithTimeout(ctx, s.confirmTimeout())
	defer cancel()
	delete(voters, s.cfg.ID)
	answers := make(chan termAnswer, len(voters)) // has space for late answers that are not read
	waiting := s.order(voters)
	asked := map[string]bool{}
	ask := func(n int) {
		for _, id := range waiting[:n] {
			asked[id] = true
			s.wg.Go(func() { answers <- s.askTerm(ctx, id, voters[id]) })
		}
		waiting = waiting[n:]
	}
	ask(missing)
	late := time.NewTimer(askOthersAfter)
	defer late.Stop()
	for range voters {
		var a termAnswer
		select {
		case a = <-answers:
		case <-late.C:
			maps.Copy(s.silent, asked)
			ask(len(waiting))
			a = <-answers
		}
		delete(asked, a.id)
		delete(s.silent, a.id)
		switch {
		case !a.known:
			s.silent[a.id] = true
			ask(min(1, len(waiting)))
		case a.term > resp.Term:
			return ReadIndexResponse{}, errNoLeader()
		default:
			missing--
		}
		if missing == 0 {
			return resp, nil
		}
	}
	return ReadIndexResponse{}, errNoLeader()
}

// askOthersAfter is how long confirm waits for as many voters as it needs before it asks the others, too.
const askOthersAfter = 20 * time.Millisecond

// order returns the IDs of voters in a random order, those that did not answer last.
func (s *reads) order(v voters) []string {
	var first, last []string
	for id := range v { // in a random order
		if s.silent[id] {
			last = append(last, id)
		} else {
			first = append(first, id)
		}
	}
	return append(first, last...)
}

// termAnswer is the term of a voter.
type termAnswer struct {
	id    string
	term  uint64
	known bool // false if the voter did not answer, or another server has its address
}

func (s *reads) askTerm(ctx context.Context, id, addr string) termAnswer {
	reply, err := s.cfg.Peers.Term(ctx, addr, TermRequest{})
	return termAnswer{id, reply.Term, err == nil && reply.ID == id}
}
