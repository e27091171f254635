package client

import (
	"context"
	"iter"
	"time"

	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// Pauses determines how long Watch pauses when it has no index for a blocking query. *backoff.Backoff implements it.
type Pauses interface {
	// Next returns the pause after a failure, or after a response without an index.
	Next() time.Duration
	// Reset is called after a response with an index.
	Reset()
}

// Watch repeats a blocking query until ctx ends. It yields every response and every error, except errors caused by the
// end of ctx; the caller stops it by leaving the loop.
//
// ask sends one blocking query: it blocks until the index of the response is higher than index, or returns immediately if
// index is 0. It returns the response and its index, or 0 if there is none. The first query uses from as index, later ones
// the index of the previous response. They use 0 after a failure, because the next response must not wait for another
// change, and after an index that decreased, because another cluster has responded. The [backoff.RetrySignal] of ctx ends a
// pause.
func Watch[T any](
	ctx context.Context, from uint64, pauses Pauses, ask func(ctx context.Context, index uint64) (answer T, at uint64, err error),
) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		ctx := ctx
		if from == 0 {
			ctx = TrackCluster(ctx)
		}
		for index := from; ctx.Err() == nil; {
			retry := backoff.RetrySignal(ctx) // before the query, which may fail just before the signal
			answer, at, err := ask(ctx, index)
			if ctx.Err() != nil || !yield(answer, err) {
				return
			}
			if err != nil {
				at = 0
			}
			switch {
			case at == 0:
				if backoff.PauseUntil(ctx, retry, pauses.Next()) {
					pauses.Reset()
				}
			case at < index:
				at = 0
			default:
				pauses.Reset()
			}
			index = at
		}
	}
}
