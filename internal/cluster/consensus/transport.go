package consensus

import (
	"errors"
	"io"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

var (
	errStalled   = errors.New("this server cannot act as leader because its disk has stalled")
	errProbation = errors.New("this server lost its state and cannot vote until it has caught up")
)

// guardedTransport wraps raft's transport and adds rules that raft lacks: a leader whose disk has stalled sends
// nothing, so that the other servers elect a new one; a server on probation neither votes nor becomes a candidate;
// invalid messages are rejected. The Node also uses it to start an election.
type guardedTransport struct {
	Transport
	stalled func() bool
	// shouldRetry is isLeaderOfFollower; tests replace it.
	shouldRetry func(term uint64, id raft.ServerID, addr raft.ServerAddress) bool

	// expectedSenderAddress, if set, returns the address of the server id, or "" if it is unknown.
	knownAddress func(id string) string
	// lastRejection is the last rejection that was logged.
	lastRejection struct {
		sync.Mutex
		reason string
		logged time.Time
	}

	elections *electionPolicy

	in   chan raft.RPC
	log  *slog.Logger
	raft atomic.Pointer[raft.Raft] // nil until it has started
}

func newGuardedTransport(inner Transport, e *electionPolicy, stalled func() bool, log *slog.Logger) *guardedTransport {
	g := &guardedTransport{Transport: inner, elections: e, stalled: stalled, in: make(chan raft.RPC), log: log}
	g.shouldRetry = g.isLeaderOfFollower
	return g
}

// isLeaderOfFollower reports whether this server leads in term, and the configuration still has the
// follower at that address.
func (g *guardedTransport) isLeaderOfFollower(term uint64, id raft.ServerID, addr raft.ServerAddress) bool {
	r := g.raft.Load()
	return r != nil && r.State() == raft.Leader && r.CurrentTerm() == term &&
		slices.ContainsFunc(r.GetConfiguration().Configuration().Servers, func(s raft.Server) bool { return s.ID == id && s.Address == addr })
}

// filterAndForwardRPCs passes messages from other servers to raft until done is closed.
func (g *guardedTransport) filterAndForwardRPCs(done <-chan struct{}) {
	for {
		select {
		case rpc := <-g.Transport.Consumer():
			err := g.validateRPC(rpc)
			if err == nil && g.isBlockedByProbation(rpc) {
				err = errProbation
			}
			if err != nil {
				if rpc.Reader != nil {
					_, _ = io.Copy(io.Discard, rpc.Reader) // the next message follows on the same connection
				}
				respondError(rpc, err)
				continue
			}
			if _, candidacy := rpc.Command.(*raft.TimeoutNowRequest); candidacy && g.elections.fullDiskBlocksCandidacy() {
				respondError(rpc, errFullDisk)
				continue
			}
			rewriteUnknownCandidateID(g.raft.Load(), rpc.Command)
			select {
			case g.in <- rpc:
			case <-done:
				return // the transport is closed next, which aborts the RPC
			}
		case <-done:
			return
		}
	}
}

// SetHeartbeatHandler implements raft.Transport. Heartbeats do not wait in raft's queue.
func (g *guardedTransport) SetHeartbeatHandler(handle func(raft.RPC)) {
	if handle == nil {
		g.Transport.SetHeartbeatHandler(nil)
		return
	}
	g.Transport.SetHeartbeatHandler(func(rpc raft.RPC) {
		if err := g.validateRPC(rpc); err != nil {
			respondError(rpc, err)
			return
		}
		handle(rpc)
	})
}

// isBlockedByProbation reports whether rpc requests a vote or a candidacy that the probation forbids.
func (g *guardedTransport) isBlockedByProbation(rpc raft.RPC) bool {
	switch r := rpc.Command.(type) {
	case *raft.RequestVoteRequest:
		return !g.elections.canVoteInTerm(r.Term)
	case *raft.RequestPreVoteRequest:
		return !g.elections.canVoteInTerm(r.Term)
	case *raft.TimeoutNowRequest:
		return g.elections.probation.Load() != nil
	}
	return false
}

// startElection makes raft start an election immediately, without a pre-vote, even if other servers still have a
// leader. It blocks until raft accepts the message or done is closed.
func (g *guardedTransport) startElection(id string, done <-chan struct{}) {
	rpc := raft.RPC{
		Command: &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{
			ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(id), Addr: []byte(g.LocalAddr()),
		}},
		RespChan: make(chan raft.RPCResponse, 1),
	}
	select {
	case g.in <- rpc:
	case <-done:
	}
}

// Consumer implements raft.Transport.
func (g *guardedTransport) Consumer() <-chan raft.RPC { return g.in }

// AppendEntries retries every appendRetryInterval for up to appendRetryTimeout.
const (
	appendRetryTimeout  = 30 * time.Second
	appendRetryInterval = 50 * time.Millisecond
	// wrongServerRetryInterval applies if a different server responds at the address. The follower was replaced and is
	// unlikely to return.
	wrongServerRetryInterval = time.Second
)

// AppendEntries implements raft.Transport. It retries until the follower responds, because raft doubles its own backoff
// after every failure, up to ten seconds, and a restarted follower would wait that long. It does not retry heartbeats,
// because raft needs their result to decide whether this server is still the leader.
func (g *guardedTransport) AppendEntries(id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	heartbeat := req.PrevLogEntry == 0 && req.PrevLogTerm == 0 && len(req.Entries) == 0 && req.LeaderCommitIndex == 0
	if n := countEntriesFittingMessage(req.Entries); n < len(req.Entries) {
		req.Entries = req.Entries[:n] // raft continues after the last entry that req has afterwards
	}
	delay := appendRetryInterval
	for until := time.Now().Add(appendRetryTimeout); ; time.Sleep(delay) {
		if g.stalled() {
			return errStalled
		}
		err := g.Transport.AppendEntries(id, to, req, resp)
		if err == nil {
			err = g.validateReplyTerm(to, resp.Term)
		}
		if failure.Is(err, failure.Conflict) {
			delay = wrongServerRetryInterval
		}
		if err == nil || heartbeat || !g.shouldRetry(req.Term, id, to) || time.Now().After(until) {
			return err
		}
	}
}

// AppendEntriesPipeline implements raft.Transport.
func (g *guardedTransport) AppendEntriesPipeline(id raft.ServerID, to raft.ServerAddress) (raft.AppendPipeline, error) {
	if g.stalled() {
		return nil, errStalled
	}
	p, err := g.Transport.AppendEntriesPipeline(id, to)
	if err != nil {
		return nil, err
	}
	timeout := time.AfterFunc(pipelineSendTimeout, func() { _ = p.Close() }) // fails only if it was closed before
	timeout.Stop()
	return guardedPipeline{p, g, timeout}, nil
}

// pipelineSendTimeout is how long a full pipeline may take to accept a message. A full pipeline waits for its reader,
// which may have exited after the follower rejected a message. Without this timeout, the follower would get no more
// entries and raft could not stop.
const pipelineSendTimeout = 2 * time.Second

type guardedPipeline struct {
	raft.AppendPipeline
	transport *guardedTransport
	timeout   *time.Timer // closes the pipeline; runs only during a call
}

// AppendEntries implements raft.AppendPipeline.
func (p guardedPipeline) AppendEntries(req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if p.transport.stalled() {
		return nil, errStalled
	}
	p.timeout.Reset(pipelineSendTimeout)
	defer p.timeout.Stop()
	return appendInBatches(p.AppendPipeline, req, resp)
}

// RequestVote implements raft.Transport.
func (g *guardedTransport) RequestVote(id raft.ServerID, to raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if !g.elections.canVoteInTerm(req.Term) {
		return errProbation
	}
	if g.elections.fullDiskBlocksCandidacy() {
		return errFullDisk
	}
	if err := g.Transport.RequestVote(id, to, req, resp); err != nil {
		return err
	}
	return g.validateReplyTerm(to, resp.Term)
}

// RequestPreVote implements raft.WithPreVote.
func (g *guardedTransport) RequestPreVote(id raft.ServerID, to raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if !g.elections.canVoteInTerm(req.Term) {
		return errProbation
	}
	if g.elections.fullDiskBlocksCandidacy() {
		return errFullDisk
	}
	if err := g.Transport.RequestPreVote(id, to, req, resp); err != nil {
		return err
	}
	return g.validateReplyTerm(to, resp.Term)
}

// Close implements raft.WithClose.
func (g *guardedTransport) Close() error {
	if c, ok := g.Transport.(io.Closer); ok {
		return c.Close()
	}
	return nil
}

// respondError responds to rpc with an error. For AppendEntries it also sends a response of the right type, because
// raft's in-memory pipeline expects one.
func respondError(rpc raft.RPC, err error) {
	if _, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
		rpc.Respond(&raft.AppendEntriesResponse{}, err)
		return
	}
	rpc.Respond(nil, err)
}
