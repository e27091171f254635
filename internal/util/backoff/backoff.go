// Package backoff delays attempts that fail repeatedly.
//
// The wait before attempt n is random between zero and min(limit, base·2ⁿ) ("full jitter"), so that
// agents that lost the same server do not return at the same moments. The caller decides whether to
// try again.
package backoff

import (
	"context"
	"math/rand/v2"
	"time"
)

// A Backoff counts the failures of one activity. It is created by New and is not safe for
// concurrent use.
type Backoff struct {
	base, ceiling, limit time.Duration
	random               func(n int64) int64 // in [0, n)
}

// New returns a Backoff whose first wait is at most base and whose later waits are at most limit.
// The least base is one nanosecond, the least limit is base.
func New(base, limit time.Duration) *Backoff {
	base = max(base, 1)
	return &Backoff{base: base, ceiling: base, limit: max(limit, base), random: rand.Int64N}
}

// Next counts a failure and returns the time to wait: more than zero, at most the current ceiling.
func (b *Backoff) Next() time.Duration {
	d := time.Duration(b.random(int64(b.ceiling)) + 1)
	if b.ceiling > b.limit/2 {
		b.ceiling = b.limit
	} else {
		b.ceiling *= 2
	}
	return d
}

// Wait counts a failure and blocks for the time that Next returns, or until the [RetrySignal] of
// ctx. If ctx ends first, it returns the cause.
func (b *Backoff) Wait(ctx context.Context) error {
	if PauseUntil(ctx, RetrySignal(ctx), b.Next()) {
		b.Reset()
	}
	return context.Cause(ctx)
}

type retryKey struct{}

// WithRetrySignal returns a context that can end the backoff of all activities that use it. next
// returns a channel that is closed by the next event after which their attempts may succeed. It
// must be safe for concurrent use.
func WithRetrySignal(ctx context.Context, next func() <-chan struct{}) context.Context {
	return context.WithValue(ctx, retryKey{}, next)
}

// RetrySignal returns the channel for the next event of [WithRetrySignal], or nil if ctx has none.
func RetrySignal(ctx context.Context) <-chan struct{} {
	if next, ok := ctx.Value(retryKey{}).(func() <-chan struct{}); ok {
		return next()
	}
	return nil
}

// Pause blocks for d or until ctx ends, and reports whether d has passed.
func Pause(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// PauseUntil blocks until it receives from changed, d has passed or ctx ends. It reports whether it
// received from changed and ctx has not ended.
func PauseUntil(ctx context.Context, changed <-chan struct{}, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-changed:
		return ctx.Err() == nil
	case <-t.C:
	case <-ctx.Done():
	}
	return false
}

// Reset sets the failures to zero, after a success.
func (b *Backoff) Reset() { b.ceiling = b.base }
