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

// ReadBarrier blocks until this server can serve a linearizable read from its local state, that is, until it has
// applied every write that any server acknowledged before the call. It returns the index it waited for.
//
// It works on any server. Concurrent callers share one request to the leader. While there is no leader, ReadBarrier
// retries until ctx is done or the hold timeout has passed, and then fails with NoLeader. DESIGN.md has the proof.
// ReadBarrier is safe for concurrent use.
func (n *Node) ReadBarrier(ctx context.Context) (uint64, error) {
	r, err := n.currentRunState()
	if err != nil {
		return 0, err
	}
	return r.reads.readBarrier(ctx)
}

// ConfirmLeader is like [Node.ReadBarrier], but returns as soon as the leader has confirmed that it accepts requests.
func (n *Node) ConfirmLeader(ctx context.Context) error {
	r, err := n.currentRunState()
	if err == nil {
		_, err = r.reads.waitForReadIndex(ctx)
	}
	return err
}

// HandleReadIndex serves another server's request for a read index. It fails with NoLeader if this server is not the
// leader or cannot prove that it is.
func (n *Node) HandleReadIndex(ctx context.Context, req ReadIndexRequest) (ReadIndexResponse, error) {
	r, err := n.currentRunState()
	if err != nil {
		return ReadIndexResponse{}, err
	}
	return r.reads.handleReadIndex(ctx, req)
}

// HandleTerm returns the current term of this server, which proves to the leader that this server
// knows no newer one. It fails on a server that has lost its state, because its term may have been
// higher.
func (n *Node) HandleTerm(_ context.Context, _ TermRequest) (TermReply, error) {
	r, err := n.currentRunState()
	if err != nil {
		return TermReply{}, err
	}
	if r.elections.probation.Load() != nil {
		return TermReply{}, failure.Wrap(failure.Unavailable, errProbation)
	}
	term := r.raft.CurrentTerm()
	return TermReply{ID: n.cfg.ID, Term: term, Leads: r.raft.State() == raft.Leader && !r.tracker.stalled()}, nil
}

// linearizableReader determines the read index, on followers and on the leader. DESIGN.md has the proof. It is safe for
// concurrent use.
type linearizableReader struct {
	cfg        *Config
	raft       *raft.Raft
	leadership *watchable.Value[Leadership]
	elections  *electionPolicy
	addresses  *addressResolver
	stopped    <-chan struct{} // closed when the Node stops
	wg         *sync.WaitGroup

	local    *sharedQuery[uint64]            // for local reads: requests the index from the leader
	confirms *sharedQuery[ReadIndexResponse] // on the leader: confirms its leadership

	// unresponsive contains the voters that did not respond to confirmLeadership in time. Only confirmLeadership uses
	// it.
	unresponsive map[string]bool

	trustLeadership bool // an injected fault for tests, see Node
}

// run executes the shared queries until ctx is done.
func (s *linearizableReader) run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { s.local.run(ctx, s.requestReadIndex) })
	s.confirms.run(ctx, s.confirmLeadership)
	wg.Wait()
}

// waitForReadIndex returns the index for a linearizable read: a server that has applied the log up to it has
// every write that any server acknowledged before the call.
func (s *linearizableReader) waitForReadIndex(ctx context.Context) (uint64, error) {
	began := time.Now()
	for delay := minConfirmDelay; ; delay = min(2*delay, maxConfirmDelay) {
		index, err := s.local.awaitNextResult(ctx, s.stopped)
		if err == nil {
			return index, nil
		}
		if ctx.Err() != nil {
			return 0, fmt.Errorf("read index: %w", ctx.Err())
		}
		left := s.cfg.HoldTimeout - time.Since(began)
		if left <= 0 {
			s.cfg.Logger.Debug("failed to confirm a read with the leader", logging.KeyError, err)
			return 0, errNoLeader()
		}
		l, changed := s.leadership.Watch()
		if l.LeaderID == "" {
			delay = minConfirmDelay
		} else { // no signal tells a follower that the leader has become ready or reachable
			left = min(left, delay/2+rand.N(delay))
		}
		if err := s.waitForLeadershipChange(ctx, changed, left); err != nil {
			return 0, err
		}
	}
}

// minConfirmDelay and maxConfirmDelay bound the backoff after a known leader has failed to confirm a read.
const (
	minConfirmDelay = 2 * time.Millisecond
	maxConfirmDelay = 32 * time.Millisecond
)

// waitForLeadershipChange returns when changed is closed, but after limit at the latest.
func (s *linearizableReader) waitForLeadershipChange(
	ctx context.Context, changed <-chan struct{}, limit time.Duration,
) error {
	t := time.NewTimer(limit)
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

// readBarrier implements [Node.ReadBarrier].
func (s *linearizableReader) readBarrier(ctx context.Context) (uint64, error) {
	index, err := s.waitForReadIndex(ctx)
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

// requestReadIndex requests the index from the leader for all reads pending on this server.
func (s *linearizableReader) requestReadIndex(ctx context.Context) (uint64, error) {
	l, changed := s.leadership.Watch()
	// The timeout is long, because the leader may be far away and has to query other servers. If the leader changes,
	// the request is canceled immediately.
	ctx, cancel := context.WithTimeout(ctx, 3*s.leadershipConfirmTimeout())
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
		resp, err := s.confirms.awaitNextResult(ctx, s.stopped)
		return resp.Index, err
	case l.LeaderID == "":
		return 0, errNoLeader()
	case s.cfg.Peers == nil:
		return 0, failure.New(failure.Internal, "consensus: no RPC client for the leader")
	}
	resp, err := s.cfg.Peers.ReadIndex(ctx, string(s.addresses.gossipAddressOr(raft.ServerID(l.LeaderID), raft.ServerAddress(l.LeaderAddr))), ReadIndexRequest{
		ID:         s.cfg.ID,
		Term:       s.raft.CurrentTerm(),
		NoEvidence: s.elections.probation.Load() != nil,
	})
	return resp.Index, err
}

func errNoLeader() error { return failure.New(failure.NoLeader, failure.TextNoLeader) }

// leadershipConfirmTimeout returns how long the leader waits for the terms of other servers: long enough for
// a busy server, but no longer than an election takes.
func (s *linearizableReader) leadershipConfirmTimeout() time.Duration {
	return s.cfg.Reloadable.ElectionTimeout
}

// handleReadIndex implements [Node.HandleReadIndex].
func (s *linearizableReader) handleReadIndex(ctx context.Context, req ReadIndexRequest) (ReadIndexResponse, error) {
	resp, voters, err := s.unconfirmedReadIndex()
	if err != nil {
		return ReadIndexResponse{}, err
	}
	if req.Term > resp.Term {
		return ReadIndexResponse{}, errNoLeader() // a newer leader may have been elected
	}
	agree := voters.oneIfVoter(s.cfg.ID)
	if !req.NoEvidence && req.ID != s.cfg.ID {
		agree += voters.oneIfVoter(req.ID)
	}
	if agree >= voters.quorumSize() {
		return resp, nil
	}
	return s.confirms.awaitNextResult(ctx, s.stopped)
}

// voterSet maps the ID of each voter in the latest configuration to its address.
type voterSet map[string]string

func (v voterSet) quorumSize() int { return len(v)/2 + 1 }

func (v voterSet) oneIfVoter(id string) int {
	if _, ok := v[id]; ok {
		return 1
	}
	return 0
}

// unconfirmedReadIndex returns the commit index, the term and the voters. A read can use the index if terms observed
// after the read began confirm this server as leader. It fails unless this server is the leader and has committed an
// entry of its term, because only then does it know all commits of earlier leaders.
func (s *linearizableReader) unconfirmedReadIndex() (ReadIndexResponse, voterSet, error) {
	l := s.leadership.Get()
	if !l.IsLeader || !l.Ready {
		return ReadIndexResponse{}, nil, errNoLeader()
	}
	resp := ReadIndexResponse{Index: s.raft.CommitIndex(), Term: l.Term}
	if s.raft.State() != raft.Leader || s.raft.CurrentTerm() != l.Term {
		return ReadIndexResponse{}, nil, errNoLeader()
	}
	v := voterSet{}
	for _, peer := range s.raft.GetConfiguration().Configuration().Servers {
		if peer.Suffrage == raft.Voter {
			v[string(peer.ID)] = string(s.addresses.gossipAddressOr(peer.ID, peer.Address))
		}
	}
	return resp, v, nil
}

// confirmLeadership proves for all pending reads that this server is still the leader, by requesting the other voters'
// terms.
func (s *linearizableReader) confirmLeadership(ctx context.Context) (ReadIndexResponse, error) {
	resp, voters, err := s.unconfirmedReadIndex()
	if err != nil {
		return ReadIndexResponse{}, err
	}
	if s.trustLeadership || failpoint.On(failpoint.TrustedLeader) {
		return resp, nil
	}
	missing := voters.quorumSize() - voters.oneIfVoter(s.cfg.ID)
	if missing <= 0 {
		return resp, nil
	}
	if s.cfg.Peers == nil {
		return ReadIndexResponse{}, failure.New(failure.Internal, "consensus: no RPC client for other servers")
	}
	ctx, cancel := context.WithTimeout(ctx, s.leadershipConfirmTimeout())
	defer cancel()
	delete(voters, s.cfg.ID)
	results := make(chan termResult, len(voters)) // buffered for late responses that are never read
	waiting := s.votersResponsiveFirst(voters)
	requested := map[string]bool{}
	query := func(n int) {
		for _, id := range waiting[:n] {
			requested[id] = true
			s.wg.Go(func() { results <- s.requestTerm(ctx, id, voters[id]) })
		}
		waiting = waiting[n:]
	}
	query(missing)
	late := time.NewTimer(hedgeDelay)
	defer late.Stop()
	for range voters {
		var a termResult
		select {
		case a = <-results:
		case <-late.C:
			maps.Copy(s.unresponsive, requested)
			query(len(waiting))
			a = <-results
		}
		delete(requested, a.id)
		delete(s.unresponsive, a.id)
		switch {
		case !a.known:
			s.unresponsive[a.id] = true
			query(min(1, len(waiting)))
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

// hedgeDelay is how long confirmLeadership waits for a minimal quorum before it queries the other voters too.
const hedgeDelay = 20 * time.Millisecond

// votersResponsiveFirst returns the voter IDs in random order, with unresponsive voters last.
func (s *linearizableReader) votersResponsiveFirst(v voterSet) []string {
	var first, last []string
	for id := range v { // in a random order
		if s.unresponsive[id] {
			last = append(last, id)
		} else {
			first = append(first, id)
		}
	}
	return append(first, last...)
}

// termResult is a voter's response to a TermRequest.
type termResult struct {
	id    string
	term  uint64
	known bool // false if the voter did not respond, or another server has its address
}

func (s *linearizableReader) requestTerm(ctx context.Context, id, addr string) termResult {
	reply, err := s.cfg.Peers.Term(ctx, addr, TermRequest{})
	return termResult{id, reply.Term, err == nil && reply.ID == id}
}
