// Package cpulimit throttles long computations, such as reading a million rows, so that other goroutines are not
// starved. Without it, a client with a hundred such requests could occupy all CPUs for seconds and delay the cluster's
// heartbeats.
//
// Only a few computations run at a time, and they sleep if other goroutines are waiting for a CPU. Code that holds a
// Slot must only compute, never block.
package cpulimit

import (
	"context"
	"runtime"
	"time"
)

// slots is a semaphore with one token for each held Slot.
var slots = make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2))

// Slot is a permit for a long computation. It must be used by one goroutine.
type Slot struct{ since time.Time }

// Acquire waits for a Slot. There are half as many as CPUs; [Slot.Release] returns it. If ctx is done first, Acquire
// fails with its cause, so that work without a waiting caller is dropped.
func Acquire(ctx context.Context) (Slot, error) {
	if ctx.Err() != nil {
		return Slot{}, context.Cause(ctx)
	}
	select {
	case slots <- struct{}{}:
		return Slot{time.Now()}, nil
	case <-ctx.Done():
		return Slot{}, context.Cause(ctx)
	}
}

// TryAcquire is like Acquire but returns false instead of waiting.
func TryAcquire() (t Slot, ok bool) {
	select {
	case slots <- struct{}{}:
		return Slot{time.Now()}, true
	default:
		return Slot{}, false
	}
}

// Yield lets other goroutines run, and sleeps if there were any. Call it about once per millisecond.
func (t *Slot) Yield() {
	time.Sleep(t.yieldAndComputeDelay())
	t.since = time.Now()
}

// Release returns the slot. If a throttle delay is due, the next holder waits for it, not the caller.
func (t *Slot) Release() {
	if delay := t.yieldAndComputeDelay(); delay > 0 {
		time.AfterFunc(delay, func() { <-slots })
		return
	}
	<-slots
}

// maxThrottleDelay caps the throttle delay, which also bounds the delay for computations that wait for a slot.
const maxThrottleDelay = 50 * time.Millisecond

// yieldAndComputeDelay lets other goroutines run and returns the throttle delay that is due.
func (t *Slot) yieldAndComputeDelay() time.Duration {
	yieldedAt := time.Now()
	runtime.Gosched()
	return throttleDelay(yieldedAt.Sub(t.since), time.Since(yieldedAt))
}

// throttleDelay returns how long to sleep after computing for worked and then waiting for a CPU for waited: zero if no
// other goroutine needed the CPU.
func throttleDelay(worked, waited time.Duration) time.Duration {
	if waited <= worked/16 {
		return 0
	}
	return min(4*worked, maxThrottleDelay)
}
