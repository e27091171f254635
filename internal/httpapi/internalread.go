package httpapi

import (
	"context"
	"time"

	"github.com/ctl-sh/ctl/internal/state/query"
)

// Waiter lets a blocking query from the local agent return instead of blocking. The caller waits instead, and repeats
// the query after a change. The zero Waiter is ready to use, for one query at a time.
//
// A goroutine that blocks deep inside a request keeps the request's stack, usually 16 KiB. One that blocks near its
// entry point soon shrinks to 4 KiB. An agent watches two objects for each upstream of its proxies.
type Waiter struct {
	state  *blockingState
	parked *query.Parked // nil if the last query is not waiting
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
		w.state = nil
		return false
	}
	p := w.parked
	w.parked = nil
	w.state.waitForChange(ctx, p)
	return true
}

// newInternalBlockingState returns the state of the query that w is resuming, or a new state.
func newInternalBlockingState(w *Waiter, m *Mux) *blockingState {
	if w != nil && w.state != nil {
		return w.state
	}
	return &blockingState{mux: m}
}

// waitForChange blocks until a query from the local agent must be rerun.
func (s *blockingState) waitForChange(ctx context.Context, p *query.Parked) {
	s.mux.blocking.Add(1)
	timer := time.NewTimer(time.Until(p.Until))
	awaitChange(ctx, timer.C, p)
	timer.Stop()
	p.End()
	s.mux.endBlockingQuery()
}

// awaitChange blocks until there is a change, ctx is done or timeout fires. It uses little stack if there are few
// channels.
func awaitChange(ctx context.Context, timeout <-chan time.Time, p *query.Parked) {
	var c [8]<-chan struct{}
	if len(p.Changes) > len(c) {
		awaitManyChannels(ctx, p)
		return
	}
	i := 0
	for change := range p.Changes {
		c[i] = change
		i++
	}
	select {
	case <-c[0]:
	case <-c[1]:
	case <-c[2]:
	case <-c[3]:
	case <-c[4]:
	case <-c[5]:
	case <-c[6]:
	case <-c[7]:
	case <-timeout:
	case <-ctx.Done():
	}
}

func awaitManyChannels(ctx context.Context, p *query.Parked) {
	ctx, cancel := context.WithDeadline(ctx, p.Until)
	defer cancel()
	_ = p.Changes.WatchCtx(ctx) // the next read reports ctx's error
}
