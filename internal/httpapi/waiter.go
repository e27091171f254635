package httpapi

import (
	"context"

	"github.com/ctl-sh/ctl/internal/state/query"
)

// Waiter lets a blocking query from the local agent return instead of blocking. The caller waits instead, and repeats
// the query after a change. The zero Waiter is ready to use, for one query at a time.
//
// A goroutine that blocks deep inside a request keeps the request's stack, usually 16 KiB. One that blocks near its
// entry point soon shrinks to 4 KiB. An agent watches two objects for each upstream of its proxies.
type Waiter struct {
	mux    *Mux
	parked *query.Parked // nil if the last query is not waiting
	resume *checkpoint   // set if the next query continues the last one
}

type waiterKey struct{}

// Context returns a context for the local agent's queries. Each query must be followed by a call to Wait.
func (w *Waiter) Context(ctx context.Context) context.Context {
	return context.WithValue(ctx, waiterKey{}, w)
}

// takeWaiter returns the Waiter in ctx, or nil, and a context without it for the handler. The handler may send other
// requests, such as one to resolve the token, which must not resume the query.
func takeWaiter(ctx context.Context) (context.Context, *Waiter) {
	w, _ := ctx.Value(waiterKey{}).(*Waiter)
	if w != nil {
		ctx = context.WithValue(ctx, waiterKey{}, (*Waiter)(nil))
	}
	return ctx, w
}

// Wait returns false if the last query has a result. Otherwise it blocks until there is a change or ctx is done, and
// returns true: the result was a placeholder error, and the caller must repeat the same query.
func (w *Waiter) Wait(ctx context.Context) bool {
	if w.parked == nil {
		w.resume = nil
		return false
	}
	p := w.parked
	w.parked = nil
	w.mux.waitForParkedQuery(ctx, p)
	return true
}
