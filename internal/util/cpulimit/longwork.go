// Package cpulimit limits long computations, such as a read of a million rows, so that other
// goroutines are not delayed. Without it, a client with a hundred such requests could block the
// processors for seconds, and delay the heartbeats of the cluster.
//
// Only a few run at a time, and they pause if other goroutines wait for a processor. Rule: code
// that holds a Turn only computes, and never blocks.
package cpulimit

import (
	"context"
	"runtime"
	"time"
)

// places contains a token for each available Turn.
var places = make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2))

// Turn is the permission for a long computation. It must be used by one goroutine.
type Turn struct{ since time.Time }

// Begin waits for a Turn. There are half as many as processors; [Turn.End] returns it.
// If ctx ends first, Begin fails with its cause, so that work without a waiting caller is dropped.
func Begin(ctx context.Context) (Turn, error) {
	if ctx.Err() != nil {
		return Turn{}, context.Cause(ctx)
	}
	select {
	case places <- struct{}{}:
		return Turn{time.Now()}, nil
	case <-ctx.Done():
		return Turn{}, context.Cause(ctx)
	}
}

// TryBegin is Begin that returns false instead of waiting.
func TryBegin() (t Turn, ok bool) {
	select {
	case places <- struct{}{}:
		return Turn{time.Now()}, true
	default:
		return Turn{}, false
	}
}

// GiveWay lets other goroutines run, and pauses if there were any. Call it about once per
// millisecond.
func (t *Turn) GiveWay() {
	time.Sleep(t.pause())
	t.since = time.Now()
}

// End returns the turn. If a pause is due, the next holder waits for it, not the caller.
func (t *Turn) End() {
	if pause := t.pause(); pause > 0 {
		time.AfterFunc(pause, func() { <-places })
		return
	}
	<-places
}

// maxPause is the maximum pause, which limits the delay for computations that wait for a turn.
const maxPause = 50 * time.Millisecond

// pause lets other goroutines run and returns the duration of the pause that must follow.
func (t *Turn) pause() time.Duration {
	asked := time.Now()
	runtime.Gosched()
	return rest(asked.Sub(t.since), time.Since(asked))
}

// rest returns the pause after computing for the duration worked, given the time waited until a
// processor was free again: zero if no other goroutine needed it.
func rest(worked, waited time.Duration) time.Duration {
	if waited <= worked/16 {
		return 0
	}
	return min(4*worked, maxPause)
}
