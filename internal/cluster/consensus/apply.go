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

// Apply writes a command to the log. Once a majority has stored the entry on disk and this server has applied it, Apply
// returns the state machine's response and the entry's index. A response that is an error is returned as the error.
//
// If Apply fails with NoLeader, Unavailable, RateLimited, NotStored (disks are full) or TooLarge (see
// raftlog.MaxEntryBytes), the command was not applied and never will be. If it fails with OutcomeUnknown, because
// leadership was lost or ctx is done, the command may have been applied or may be applied later. If the leader's disk
// stalls, Apply blocks until ctx is done. The caller must not modify data afterwards. Apply is safe for concurrent use.
func (n *Node) Apply(ctx context.Context, data []byte) (any, uint64, error) {
	r, err := n.currentRunState()
	if err != nil {
		return nil, 0, err
	}
	return r.writes.apply(ctx, data)
}

// proposer appends commands to the log while this server is the leader, and limits the total size of those in flight.
// It is safe for concurrent use.
type proposer struct {
	cfg        *Config
	raft       *raft.Raft
	stalled    func() bool  // reports whether the disk has stalled
	checkSpace func() error // returns an error while the disks are full
	raftDone   <-chan struct{}

	closed        atomic.Bool  // new commands are rejected
	inFlightBytes atomic.Int64 // total size of the commands in flight
	inFlight      atomic.Int64 // number of commands in flight
}

// apply implements [Node.Apply].
func (w *proposer) apply(ctx context.Context, data []byte) (any, uint64, error) {
	if err := ctx.Err(); err != nil {
		return nil, 0, failure.Wrap(failure.Unavailable, err)
	}
	// A leader steps down if its log store rejects an entry.
	if err := raftlog.CheckEntrySize(len(data)); err != nil {
		return nil, 0, err
	}
	if w.raft.State() != raft.Leader || w.stalled() {
		// While the leader's disk is stalled, the other servers elect a new leader.
		return nil, 0, failure.New(failure.NoLeader, failure.TextNoLeader)
	}
	if err := w.checkSpace(); err != nil {
		return nil, 0, err
	}
	done, err := w.reserveInFlight(len(data))
	if err != nil {
		return nil, 0, err
	}
	f := w.raft.Apply(data, capTimeoutToDeadline(ctx, w.cfg.EnqueueTimeout))
	if err := awaitFutureThen(ctx, w.raftDone, f, done); err != nil {
		return nil, 0, classifyApplyError(err, f)
	}
	if err, rejected := f.Response().(error); rejected {
		return nil, f.Index(), err
	}
	return f.Response(), f.Index(), nil
}

// reserveInFlight counts a command as in flight until the returned function is called.
func (w *proposer) reserveInFlight(commandBytes int) (func(), error) {
	if w.closed.Load() {
		return nil, failure.New(failure.Unavailable, "server is shutting down")
	}
	if w.inFlightBytes.Add(int64(commandBytes)) > w.cfg.MaxInFlightBytes {
		w.inFlightBytes.Add(-int64(commandBytes))
		return nil, failure.Newf(failure.RateLimited, "too many pending writes: more than %d bytes are waiting to be committed", w.cfg.MaxInFlightBytes)
	}
	w.inFlight.Add(1)
	return func() {
		w.inFlightBytes.Add(-int64(commandBytes))
		w.inFlight.Add(-1)
	}, nil
}

// waitUntilDrained polls at the given interval until no command is in flight or ctx is done.
func (w *proposer) waitUntilDrained(ctx context.Context, pollInterval time.Duration) {
	for w.inFlight.Load() > 0 && backoff.Sleep(ctx, pollInterval) {
	}
}

// capTimeoutToDeadline returns how long raft may take to accept an entry: at most limit, and not beyond
// the deadline of ctx. raft takes no context, but guarantees that an entry is not in the log if
// this timer expires.
func capTimeoutToDeadline(ctx context.Context, limit time.Duration) time.Duration {
	if end, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(end))
	}
	return max(limit, time.Millisecond)
}

// waitAbortedError reports that a wait was aborted before its future resolved.
type waitAbortedError struct{ cause error }

func (e *waitAbortedError) Error() string { return e.cause.Error() }
func (e *waitAbortedError) Unwrap() error { return e.cause }

var errShutDown = errors.New("server was shut down")

// awaitFuture waits until f resolves or ctx is done.
func awaitFuture(ctx context.Context, f raft.Future) error {
	return awaitFutureThen(ctx, nil, f, func() {})
}

// awaitFutureThen waits until f resolves, ctx is done, or stopped is closed. It calls onResolved as soon as f resolves,
// even if awaitFutureThen has already returned. Each future needs a goroutine, because it cannot be used in a select.
// raft resolves every accepted future except for some during shutdown; stopped covers those.
func awaitFutureThen(ctx context.Context, stopped <-chan struct{}, f raft.Future, onResolved func()) error {
	resolved := make(chan error, 1)
	go func() {
		err := f.Error()
		onResolved()
		resolved <- err
	}()
	select {
	case err := <-resolved:
		return err
	case <-ctx.Done():
		return &waitAbortedError{ctx.Err()}
	case <-stopped:
		return &waitAbortedError{errShutDown}
	}
}

// classifyApplyError gives a raft error a failure kind. The command was definitely not applied if raft rejected it
// before appending the entry to the log. Otherwise the outcome is unknown.
func classifyApplyError(err error, f raft.ApplyFuture) error {
	var w *waitAbortedError
	switch {
	case errors.As(err, &w):
		return failure.Newf(failure.OutcomeUnknown, "write outcome is unknown: %w", err)
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		// In every state, raft returns these before it adds the entry to the log.
		return failure.Newf(failure.NoLeader, "%s: %w", failure.TextNoLeader, err)
	case errors.Is(err, raft.ErrEnqueueTimeout):
		// raft either queues the entry or returns this error, in one select.
		return failure.Newf(failure.Unavailable, "timed out waiting for the leader to accept the write: %w", err)
	case errors.Is(err, raft.ErrRaftShutdown) && f.Index() == 0:
		return failure.Newf(failure.Unavailable, "server is shutting down: %w", err)
	case failpoint.On(failpoint.CertainFailure):
		return failure.Newf(failure.NoLeader, "%s: %w", failure.TextNoLeader, err)
	default:
		// ErrLeadershipLost, ErrAbortedByRestore, or a failed append, whose entry may still be on
		// disk after a restart.
		return failure.Newf(failure.OutcomeUnknown, "write outcome is unknown: %w", err)
	}
}

// classifyMembershipError gives the error from a membership change a failure kind.
func classifyMembershipError(operation string, err error) error {
	if err == nil {
		return nil
	}
	var w *waitAbortedError
	kind := failure.Invalid
	switch {
	case errors.As(err, &w), errors.Is(err, raft.ErrLeadershipLost):
		kind = failure.OutcomeUnknown
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		kind = failure.NoLeader
	case errors.Is(err, raft.ErrEnqueueTimeout), errors.Is(err, raft.ErrRaftShutdown):
		kind = failure.Unavailable
	}
	return failure.Wrap(kind, fmt.Errorf("%s: %w", operation, err))
}
