package consensus

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/cluster/consensus/raftlog"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failpoint"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Apply writes a command to the log. It returns after a majority has stored the entry on disk and
// this server has applied it, with the response of the state machine and the index of the entry. If
// the response is an error, Apply returns it as err.
//
// If Apply fails as NoLeader, Unavailable, RateLimited, NotStored (disks are full) or TooLarge (see
// raftlog.MaxEntryBytes), the command was not applied and never will be. If it fails as
// OutcomeUnknown, because leadership was lost or ctx ended, the command may have been applied or may
// be applied later. If the leader's disk stalls, only the end of ctx ends Apply. The caller must not
// change data afterwards. Any number of goroutines may call Apply.
func (n *Node) Apply(ctx context.Context, data []byte) (any, uint64, error) {
	r, err := n.started()
	if err != nil {
		return nil, 0, err
	}
	return r.writes.apply(ctx, data)
}

// writes appends commands to the log while this server leads, and limits the size of those that
// wait for their result. Safe for any number of goroutines.
type writes struct {
	cfg     *Config
	raft    *raft.Raft
	stalled func() bool  // reports that the disk does not respond
	refuse  func() error // returns an error while the disks are full
	ended   <-chan struct{}

	closed  atomic.Bool  // new commands are refused
	bytes   atomic.Int64 // total size of the commands that wait for their result
	waiting atomic.Int64 // number of the commands that wait for their result
}

// apply implements [Node.Apply].
func (w *writes) apply(ctx context.Context, data []byte) (any, uint64, error) {
	if err := ctx.Err(); err != nil {
		return nil, 0, failure.Wrap(failure.Unavailable, err)
	}
	// A leader steps down if its log store rejects an entry.
	if err := raftlog.CheckSize(len(data)); err != nil {
		return nil, 0, err
	}
	if w.raft.State() != raft.Leader || w.stalled() {
		// While the leader's disk is stalled, the other servers elect a new leader.
		return nil, 0, failure.New(failure.NoLeader, failure.TextNoLeader)
	}
	if err := w.refuse(); err != nil {
		return nil, 0, err
	}
	done, err := w.admit(len(data))
	if err != nil {
		return nil, 0, err
	}
	f := w.raft.Apply(data, enqueueTimeout(ctx, w.cfg.EnqueueTimeout))
	if err := awaitThen(ctx, w.ended, f, done); err != nil {
		return nil, 0, applyError(err, f)
	}
	if err, refused := f.Response().(error); refused {
		return nil, f.Index(), err
	}
	return f.Response(), f.Index(), nil
}

// admit counts a command as waiting, until the returned function is called.
func (w *writes) admit(size int) (func(), error) {
	if w.closed.Load() {
		return nil, failure.New(failure.Unavailable, "server is shutting down")
	}
	if w.bytes.Add(int64(size)) > w.cfg.MaxInFlightBytes {
		w.bytes.Add(-int64(size))
		return nil, failure.Newf(failure.RateLimited, "over %d bytes of writes are waiting for the log", w.cfg.MaxInFlightBytes)
	}
	w.waiting.Add(1)
	return func() {
		w.bytes.Add(-int64(size))
		w.waiting.Add(-1)
	}, nil
}

// drain returns when all commands have their result, or ctx ends. It checks after each pause.
func (w *writes) drain(ctx context.Context, pause time.Duration) {
	for w.waiting.Load() > 0 && backoff.Sleep(ctx, pause) {
	}
}

// enqueueTimeout returns how long raft may take to accept an entry: at most limit, and not beyond
// the deadline of ctx. raft takes no context, but guarantees that an entry is not in the log if
// this timer expires.
func enqueueTimeout(ctx context.Context, limit time.Duration) time.Duration {
	if end, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(end))
	}
	return max(limit, time.Millisecond)
}

// errWait is the error of a wait that ended before its future resolved.
type errWait struct{ cause error }

func (e *errWait) Error() string { return e.cause.Error() }
func (e *errWait) Unwrap() error { return e.cause }

var errEnded = errors.New("server was shut down")

// await waits for a raft future or the end of ctx.
func await(ctx context.Context, f raft.Future) error {
	return awaitThen(ctx, nil, f, func() {})
}

// awaitThen waits until f resolves, ctx ends, or ended is closed. It calls then as soon as f
// resolves, also if awaitThen has returned before. Each future needs a goroutine, because it cannot
// be part of a select. raft resolves every accepted future, except for some when it stops; ended is
// for those.
func awaitThen(ctx context.Context, ended <-chan struct{}, f raft.Future, then func()) error {
	resolved := make(chan error, 1)
	go func() {
		err := f.Error()
		then()
		resolved <- err
	}()
	select {
	case err := <-resolved:
		return err
	case <-ctx.Done():
		return &errWait{ctx.Err()}
	case <-ended:
		return &errWait{errEnded}
	}
}

// applyError converts an error of raft to one with a kind. The command was certainly not applied if
// raft refused it before it added the entry to the log. Otherwise the outcome is unknown.
func applyError(err error, f raft.ApplyFuture) error {
	var w *errWait
	switch {
	case errors.As(err, &w):
		return failure.Newf(failure.OutcomeUnknown, "result of the write is unknown: %w", err)
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		// In every state, raft returns these before it adds the entry to the log.
		return failure.Newf(failure.NoLeader, "%s: %w", failure.TextNoLeader, err)
	case errors.Is(err, raft.ErrEnqueueTimeout):
		// raft either queues the entry or returns this error, in one select.
		return failure.Newf(failure.Unavailable, "the leader did not accept the write in time: %w", err)
	case errors.Is(err, raft.ErrRaftShutdown) && f.Index() == 0:
		return failure.Newf(failure.Unavailable, "server is shutting down: %w", err)
	case failpoint.On(failpoint.CertainFailure):
		return failure.Newf(failure.NoLeader, "%s: %w", failure.TextNoLeader, err)
	default:
		// ErrLeadershipLost, ErrAbortedByRestore, or a failed append, whose entry may still be on
		// disk after a restart.
		return failure.Newf(failure.OutcomeUnknown, "result of the write is unknown: %w", err)
	}
}

// changeError converts an error of a membership change to one with a kind.
func changeError(what string, err error) error {
	if err == nil {
		return nil
	}
	var w *errWait
	kind := failure.Invalid
	switch {
	case errors.As(err, &w), errors.Is(err, raft.ErrLeadershipLost):
		kind = failure.OutcomeUnknown
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		kind = failure.NoLeader
	case errors.Is(err, raft.ErrEnqueueTimeout), errors.Is(err, raft.ErrRaftShutdown):
		kind = failure.Unavailable
	}
	return failure.Wrap(kind, fmt.Errorf("%s: %w", what, err))
}
