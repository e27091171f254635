// Package backoff implements exponential backoff with jitter.
//
// The delay before attempt n is random between zero and min(limit, base·2ⁿ) ("full jitter"), so that agents that lost
// the same server do not retry in lockstep. The caller decides whether to retry.
package backoff

import (
	"context"
	"math/rand/v2"
	"time"
)

// A Backoff tracks the consecutive failures of one operation. Create it with New. It is not safe for concurrent use.
type Backoff struct {
	base, ceiling, limit time.Duration
	random               func(n int64) int64 // in [0, n)
}

// New returns a Backoff whose first delay is at most base and whose later delays are at most limit. base is raised to
// at least one nanosecond, and limit to at least base.
func New(base, limit time.Duration) *Backoff {
	base = max(base, 1)
	return &Backoff{base: base, ceiling: base, limit: max(limit, base), random: rand.Int64N}
}

// Next records a failure and returns the delay: more than zero, at most the current ceiling.
func (b *Backoff) Next() time.Duration {
	d := time.Duration(b.random(int64(b.ceiling)) + 1)
	if b.ceiling > b.limit/2 {
		b.ceiling = b.limit
	} else {
		b.ceiling *= 2
	}
	return d
}

// Wait records a failure and blocks for the delay that Next returns, or until the [RetrySignal] of ctx fires. If ctx is
// done first, it returns the cause.
func (b *Backoff) Wait(ctx context.Context) error {
	if SleepUntilSignal(ctx, RetrySignal(ctx), b.Next()) {
		b.Reset()
	}
	return context.Cause(ctx)
}

type retryKey struct{}

// WithRetrySignal returns a context that can interrupt the backoff of all operations that use it. next returns a
// channel that is closed on the next event after which a retry may succeed. It must be safe for concurrent use.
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

// Sleep blocks for d or until ctx is done, and reports whether d elapsed.
func Sleep(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// SleepUntilSignal blocks until it receives from changed, d elapses or ctx is done. It reports whether it received from
// changed while ctx was not done.
func SleepUntilSignal(ctx context.Context, changed <-chan struct{}, d time.Duration) bool {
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

// Reset restores the initial delay. Call it after a success.
func (b *Backoff) Reset() { b.ceiling = b.base }
