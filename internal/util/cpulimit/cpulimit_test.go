package cpulimit

import (
	"context"
	"errors"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
)

func TestConcurrencyIsLimited(t *testing.T) {
	var held []Slot
	for {
		slot, ok := TryAcquire()
		if !ok {
			break
		}
		held = append(held, slot)
	}
	if want := max(1, runtime.GOMAXPROCS(0)/2); len(held) != want {
		t.Errorf("%d turns at once, want %d", len(held), want)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := Acquire(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("work that nobody waits for any more: %v", err)
	}
	for _, slot := range held {
		slot.Release()
	}
	last, err := Acquire(t.Context()) // would block if a slot had not been released
	if err != nil {
		t.Fatal(err)
	}
	last.Release()
}

// TestThrottleDelay covers work during which no other goroutine waited, and work during which some did.
func TestThrottleDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slot := Slot{since: time.Now()}
		time.Sleep(time.Millisecond)
		if got := slot.yieldAndComputeDelay(); got != 0 {
			t.Errorf("alone it pauses for %v", got)
		}
	})
	for _, c := range []struct{ worked, waited, want time.Duration }{
		{time.Millisecond, 10 * time.Microsecond, 0},
		{time.Millisecond, 100 * time.Microsecond, 4 * time.Millisecond},
		{time.Second, time.Second, maxThrottleDelay},
	} {
		if got := throttleDelay(c.worked, c.waited); got != c.want {
			t.Errorf("after %v of work and %v of waiting it rests for %v, want %v", c.worked, c.waited, got, c.want)
		}
	}
}
