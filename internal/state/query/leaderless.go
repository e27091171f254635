package query

import (
	"context"
	"time"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// ErrLeaderLost ends a blocking read that is not stale on a server that has been without a leader for
// the hold time: the read would miss the changes that the other servers commit. Its kind is
// failure.NoLeader.
var ErrLeaderLost = failure.New(failure.NoLeader, failure.TextNoLeader)

type forwardedKey struct{}

// WithForwarded returns the context for a read that another agent has forwarded, and could send to
// another server.
func WithForwarded(ctx context.Context) context.Context {
	return context.WithValue(ctx, forwardedKey{}, true)
}

// WatchLeader ends blocking reads, parked ones included, when this server has been without a leader
// for hold, and again after each further hold. A shorter election ends none.
//
//   - Reads that are not stale fail with [ErrLeaderLost].
//   - Stale reads with [WithForwarded] return their current result. It reports that no leader is
//     known, so the forwarding agent can move to another server.
//   - Other stale reads keep waiting.
//
// leader reports whether a leader is known, and returns a channel that is closed when that may have
// changed. hold must be positive. WatchLeader returns when ctx ends.
func (e *Engine) WatchLeader(ctx context.Context, hold time.Duration, leader func() (known bool, changed <-chan struct{})) {
	var expired <-chan time.Time // nil while a leader is known
	for {
		known, changed := leader()
		if known {
			expired = nil
		} else if expired == nil {
			expired = time.After(hold)
		}
		select {
		case <-changed:
		case <-expired:
			e.leaderless.Set(struct{}{})
			expired = nil
		case <-ctx.Done():
			return
		}
	}
}

// leaderlessFor returns the channel whose closing ends a read with o, or nil if there is none.
func (e *Engine) leaderlessFor(ctx context.Context, o Options) <-chan struct{} {
	if o.MinIndex == 0 || o.Mode == Stale && ctx.Value(forwardedKey{}) == nil {
		return nil
	}
	_, leaderless := e.leaderless.Watch()
	return leaderless
}
