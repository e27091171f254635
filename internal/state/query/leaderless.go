package query

import (
	"context"
	"time"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// ErrLeaderLost is returned by a non-stale blocking read on a server that has been without a leader for the hold time:
// the read would miss the changes that the other servers commit. Its kind is failure.NoLeader.
var ErrLeaderLost = failure.New(failure.NoLeader, failure.TextNoLeader)

type forwardedKey struct{}

// WithForwarded returns the context for a read that another agent has forwarded, and could send to
// another server.
func WithForwarded(ctx context.Context) context.Context {
	return context.WithValue(ctx, forwardedKey{}, true)
}

// WatchLeader interrupts blocking reads, including parked ones, when this server has been without a leader for
// holdTime, and again after each further holdTime. A shorter election interrupts none.
//
//   - Reads that are not stale fail with [ErrLeaderLost].
//   - Stale reads with [WithForwarded] return their current result. It reports that no leader is
//     known, so the forwarding agent can move to another server.
//   - Other stale reads keep waiting.
//
// leader reports whether a leader is known, and returns a channel that is closed when that may have changed. holdTime
// must be positive. WatchLeader returns when ctx is done.
func (e *Engine) WatchLeader(ctx context.Context, holdTime time.Duration, leader func() (known bool, changed <-chan struct{})) {
	var expired <-chan time.Time // nil while a leader is known
	for {
		known, changed := leader()
		if known {
			expired = nil
		} else if expired == nil {
			expired = time.After(holdTime)
		}
		select {
		case <-changed:
		case <-expired:
			e.leaderLost.Set(struct{}{})
			expired = nil
		case <-ctx.Done():
			return
		}
	}
}

// leaderLostChan returns the channel that is closed to interrupt a read with o, or nil if leader loss does not affect
// the read.
func (e *Engine) leaderLostChan(ctx context.Context, o Options) <-chan struct{} {
	if o.MinIndex == 0 || o.Mode == Stale && ctx.Value(forwardedKey{}) == nil {
		return nil
	}
	_, leaderless := e.leaderLost.Watch()
	return leaderless
}
