package httpapi

import (
	"context"
	"time"

	"github.com/ctl-sh/ctl/internal/state/query"
)

// Waiting lets a blocking read of the agent itself return while it waits. The caller waits instead, and performs the read again
// after a change. The zero Waiting is ready to use, for one read after the other.
//
// Goroutines keep the stack that a request needs, usually 16 KiB, while they wait deep in it. One that waits in its first functions
// soon has 4 KiB. An agent follows two objects for each service that its proxies call.
type Waiting struct {
	stay   *stay
	parked *query.Parked // nil if the last read does not wait
}

type waitingKey struct{}

// Context returns a context for reads of the agent itself. Each must be followed by a call of Wait.
func (w *Waiting) Context(ctx context.Context) context.Context {
	return context.WithValue(ctx, waitingKey{}, w)
}

// withoutWaiting returns the Waiting of a read, or nil, and the context for its handler. The handler may send other requests, such
// as one for the rights of the token, which must not continue the read.
func withoutWaiting(ctx context.Context) (context.Context, *Waiting) {
	w, _ := ctx.Value(waitingKey{}).(*Waiting)
	if w != nil {
		ctx = context.WithValue(ctx, waitingKey{}, (*Waiting)(nil))
	}
	return ctx, w
}

// Wait returns false if the last read has a result. Otherwise, it waits for a change or the end of ctx and returns true: the result
// was an error without a meaning, and the caller must perform the same read again.
func (w *Waiting) Wait(ctx context.Context) bool {
	if w.parked == nil {
		w.stay = nil
		return false
	}
	p := w.parked
	w.parked = nil
	w.stay.wait(ctx, p)
	return true
}

// newOwnStay returns the stay of a read that is performed again, or a new one.
func newOwnStay(w *Waiting, m *Mux) *stay {
	if w != nil && w.stay != nil {
		return w.stay
	}
	return &stay{mux: m}
}

// wait returns when a read of the agent itself must be performed again.
func (s *stay) wait(ctx context.Context, p *query.Parked) {
	s.mux.blocking.Add(1)
	timer := time.NewTimer(time.Until(p.Until))
	awaitChange(ctx, timer.C, p)
	timer.Stop()
	p.End()
	s.mux.endBlocking()
}

// awaitChange returns at a change, the end of ctx or that of the time. It needs little stack if there are few channels.
func awaitChange(ctx context.Context, end <-chan time.Time, p *query.Parked) {
	var c [8]<-chan struct{}
	if len(p.Changes) > len(c) {
		awaitMany(ctx, p)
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
	case <-end:
	case <-ctx.Done():
	}
}

func awaitMany(ctx context.Context, p *query.Parked) {
	ctx, cancel := context.WithDeadline(ctx, p.Until)
	defer cancel()
	_ = p.Changes.WatchCtx(ctx) // the next read reports the end of ctx
}
