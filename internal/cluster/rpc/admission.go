package rpc

import (
	"context"
	"runtime"

	"golang.org/x/time/rate"
)

// Admission lets callers start expensive work one after the other: at most at a fixed rate, and more slowly while this
// process has more work than CPU time. It is safe for concurrent use.
type Admission struct {
	turn    chan struct{} // size 1; full while a caller is being admitted
	limiter *rate.Limiter
}

// NewAdmission returns an Admission for up to perSecond callers, after the first burst.
func NewAdmission(perSecond rate.Limit, burst int) *Admission {
	return &Admission{turn: make(chan struct{}, 1), limiter: rate.NewLimiter(perSecond, burst)}
}

// Wait blocks until it is the caller's turn. It fails if ctx is done first, or if its deadline is too close.
func (a *Admission) Wait(ctx context.Context) error {
	select {
	case a.turn <- struct{}{}:
		defer func() { <-a.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	// Yielding puts this goroutine behind the runnable ones, so the backlog determines the rate. No fixed rate is safe
	// for a server that shares its CPUs.
	runtime.Gosched()
	return a.limiter.Wait(ctx)
}
