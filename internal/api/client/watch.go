package client

import (
	"cmp"
	"context"
	"iter"
	"time"

	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// Backoff determines how long Watch sleeps when it has no index for a blocking query. *backoff.Backoff implements it.
type Backoff interface {
	// Next returns the delay after a failure, or after a response without an index.
	Next() time.Duration
	// Reset is called after a response with an index.
	Reset()
}

// Pacer is a Backoff without jitter, for interactive callers. They must pass the error of every result to Record.
type Pacer struct {
	// PollInterval is the delay after a response without an index.
	PollInterval time.Duration
	// The delay after a failure doubles from MinRetryDelay to MaxRetryDelay.
	MinRetryDelay, MaxRetryDelay time.Duration

	retryDelay time.Duration // 0 after a success
}

// Record records the outcome of a query; err is nil for a success.
func (p *Pacer) Record(err error) {
	if err == nil {
		p.Reset()
		return
	}
	p.retryDelay = max(p.MinRetryDelay, min(2*p.retryDelay, p.MaxRetryDelay))
}

// Next implements Backoff. It does not change p.
func (p *Pacer) Next() time.Duration { return cmp.Or(p.retryDelay, p.PollInterval) }

// Reset implements Backoff.
func (p *Pacer) Reset() { p.retryDelay = 0 }

// Watch repeats a blocking query until ctx is done. It yields every result and every error, except errors caused by ctx
// being done; the caller stops it by breaking out of the loop.
//
// fetch sends one blocking query: it blocks until the response's index is higher than index, or returns immediately if
// index is 0. It returns the result and its index, or 0 if there is none. The first query uses startIndex, later ones
// the index of the previous response. The index is reset to 0 after a failure, because the next response must not wait
// for another change, and when it goes backward, because a different cluster responded. The [backoff.RetrySignal] of
// ctx interrupts the backoff.
func Watch[T any](
	ctx context.Context, startIndex uint64, delays Backoff, fetch func(ctx context.Context, index uint64) (result T, newIndex uint64, err error),
) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		ctx := ctx
		if startIndex == 0 {
			ctx = TrackCluster(ctx)
		}
		for index := startIndex; ctx.Err() == nil; {
			retry := backoff.RetrySignal(ctx) // before the query, which may fail just before the signal
			result, newIndex, err := fetch(ctx, index)
			if ctx.Err() != nil || !yield(result, err) {
				return
			}
			if err != nil {
				newIndex = 0
			}
			switch {
			case newIndex == 0:
				if backoff.SleepUntilSignal(ctx, retry, delays.Next()) {
					delays.Reset()
				}
			case newIndex < index:
				newIndex = 0
			default:
				delays.Reset()
			}
			index = newIndex
		}
	}
}
