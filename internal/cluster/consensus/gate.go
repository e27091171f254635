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
	errStalled   = errors.New("this server's disk has stalled: it does not lead")
	errProbation = errors.New("this server lost its state and has no vote until it has caught up")
)

// gate is the transport of raft. It wraps the transport to other servers, and adds rules that raft
// lacks: a leader whose disk has stalled sends nothing, so that the other servers elect a new one;
// a server on probation neither votes nor becomes a candidate; invalid messages are refused. The
// Node also uses the gate to start an election.
type gate struct {
	Transport
	stalled func() bool
	// wanted is replicatesTo; tests replace it.
	wanted func(term uint64, id raft.ServerID, at raft.ServerAddress) bool

	// lives, if set, returns the known address of the server id, "" if it is unknown.
	lives func(id string) string
	// refusal is the last refusal that was logged.
	refusal struct {
		sync.Mutex
		reason string
		logged time.Time
	}

	elections *elections

	in   chan raft.RPC
	log  *slog.Logger
	raft atomic.Pointer[raft.Raft] // nil until it has started
}

func newGate(inner Transport, e *elections, stalled func() bool, log *slog.Logger) *gate {
	g := &gate{Transport: inner, elections: e, stalled: stalled, in: make(chan raft.RPC), log: log}
	g.wanted = g.replicatesTo
	return g
}

// replicatesTo reports whether this server leads in term, and the configuration still has the
// follower at that address.
func (g *gate) replicatesTo(term uint64, id raft.ServerID, at raft.ServerAddress) bool {
	r := g.raft.Load()
	return r != nil && r.State() == raft.Leader && r.CurrentTerm() == term &&
		slices.ContainsFunc(r.GetConfiguration().Configuration().Servers, func(s raft.Server) bool { return s.ID == id && s.Address == at })
}

// forward passes the messages of other servers to raft, until done is closed.
func (g *gate) forward(done <-chan struct{}) {
	for {
		select {
		case rpc := <-g.Transport.Consumer():
			err := g.check(rpc)
			if err == nil && g.refused(rpc) {
				err = errProbation
			}
			if err != nil {
				if rpc.Reader != nil {
					_, _ = io.Copy(io.Discard, rpc.Reader) // the next message follows on the same connection
				}
				respondError(rpc, err)
				continue
			}
			if _, candidacy := rpc.Command.(*raft.TimeoutNowRequest); candidacy && g.elections.abstains() {
				respondError(rpc, errFullDisk)
				continue
			}
			acceptUnknownVoter(g.raft.Load(), rpc.Command)
			select {
			case g.in <- rpc:
			case <-done:
				return // the transport is closed next, which ends the call
			}
		case <-done:
			return
		}
	}
}

// SetHeartbeatHandler implements raft.Transport. Heartbeats do not wait in raft's queue.
func (g *gate) SetHeartbeatHandler(handle func(raft.RPC)) {
	if handle == nil {
		g.Transport.SetHeartbeatHandler(nil)
		return
	}
	g.Transport.SetHeartbeatHandler(func(rpc raft.RPC) {
		if err := g.check(rpc); err != nil {
			respondError(rpc, err)
			return
		}
		handle(rpc)
	})
}

// refused reports whether a message asks for a vote that this server must not give.
func (g *gate) refused(rpc raft.RPC) bool {
	switch r := rpc.Command.(type) {
	case *raft.RequestVoteRequest:
		return !g.elections.mayVote(r.Term)
	case *raft.RequestPreVoteRequest:
		return !g.elections.mayVote(r.Term)
	case *raft.TimeoutNowRequest:
		return g.elections.probation.Load() != nil
	}
	return false
}

// campaign makes raft start an election at once, without a pre-vote, and even if other servers
// still have a leader. It blocks until raft accepts the message or done is closed.
func (g *gate) campaign(id string, done <-chan struct{}) {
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
func (g *gate) Consumer() <-chan raft.RPC { return g.in }

// AppendEntries retries for reachTime, with a pause of reachPause.
const (
	reachTime  = 30 * time.Second
	reachPause = 50 * time.Millisecond
	// otherPause is the pause if another server answers at the address. The follower was replaced,
	// and is unlikely to return.
	otherPause = time.Second
)

// AppendEntries implements raft.Transport. It retries until the follower answers, because raft
// doubles its own pause after every failure, up to ten seconds, and a restarted follower would wait
// for that long. It does not retry heartbeats, because raft needs their result to decide whether
// this server still leads.
func (g *gate) AppendEntries(id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	heartbeat := req.PrevLogEntry == 0 && req.PrevLogTerm == 0 && len(req.Entries) == 0 && req.LeaderCommitIndex == 0
	if n := firstBatch(req.Entries); n < len(req.Entries) {
		req.Entries = req.Entries[:n] // raft continues after the last entry that req has afterwards
	}
	pause := reachPause
	for until := time.Now().Add(reachTime); ; time.Sleep(pause) {
		if g.stalled() {
			return errStalled
		}
		err := g.Transport.AppendEntries(id, to, req, resp)
		if err == nil {
			err = g.checkReply(to, resp.Term)
		}
		if failure.Is(err, failure.Conflict) {
			pause = otherPause
		}
		if err == nil || heartbeat || !g.wanted(req.Term, id, to) || time.Now().After(until) {
			return err
		}
	}
}

// AppendEntriesPipeline implements raft.Transport.
func (g *gate) AppendEntriesPipeline(id raft.ServerID, to raft.ServerAddress) (raft.AppendPipeline, error) {
	if g.stalled() {
		return nil, errStalled
	}
	p, err := g.Transport.AppendEntriesPipeline(id, to)
	if err != nil {
		return nil, err
	}
	late := time.AfterFunc(pipelineTime, func() { _ = p.Close() }) // fails only if it was closed before
	late.Stop()
	return gatedPipeline{p, g, late}, nil
}

// pipelineTime is how long a full pipeline may take to accept a message. It then waits for its
// reader. That may have ended after the follower refused a message; without this limit, the
// follower would get no more entries, and raft could not stop.
const pipelineTime = 2 * time.Second

type gatedPipeline struct {
	raft.AppendPipeline
	gate *gate
	late *time.Timer // closes the pipeline; runs only during a call
}

// AppendEntries implements raft.AppendPipeline.
func (p gatedPipeline) AppendEntries(req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if p.gate.stalled() {
		return nil, errStalled
	}
	p.late.Reset(pipelineTime)
	defer p.late.Stop()
	return appendInBatches(p.AppendPipeline, req, resp)
}

// RequestVote implements raft.Transport.
func (g *gate) RequestVote(id raft.ServerID, to raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if !g.elections.mayVote(req.Term) {
		return errProbation
	}
	if g.elections.abstains() {
		return errFullDisk
	}
	if err := g.Transport.RequestVote(id, to, req, resp); err != nil {
		return err
	}
	return g.checkReply(to, resp.Term)
}

// RequestPreVote implements raft.WithPreVote.
func (g *gate) RequestPreVote(id raft.ServerID, to raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if !g.elections.mayVote(req.Term) {
		return errProbation
	}
	if g.elections.abstains() {
		return errFullDisk
	}
	if err := g.Transport.RequestPreVote(id, to, req, resp); err != nil {
		return err
	}
	return g.checkReply(to, resp.Term)
}

// Close implements raft.WithClose.
func (g *gate) Close() error {
	if c, ok := g.Transport.(io.Closer); ok {
		return c.Close()
	}
	return nil
}

// respondError answers a message with an error. The answer to AppendEntries also has a response of
// the right type, because raft's pipeline in memory expects one.
func respondError(rpc raft.RPC, err error) {
	if _, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
		rpc.Respond(&raft.AppendEntriesResponse{}, err)
		return
	}
	rpc.Respond(nil, err)
}
