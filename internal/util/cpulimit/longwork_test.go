package cpulimit

import (
	"context"
	"errors"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
)

func TestFewWorkAtATime(t *testing.T) {
	var turns []Turn
	for {
		turn, ok := TryBegin()
		if !ok {
			break
		}
		turns = append(turns, turn)
	}
	if want := max(1, runtime.GOMAXPROCS(0)/2); len(turns) != want {
		t.Errorf("%d turns at once, want %d", len(turns), want)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := Begin(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("work that nobody waits for any more: %v", err)
	}
	for _, turn := range turns {
		turn.End()
	}
	last, err := Begin(t.Context()) // would block if a turn had not been returned
	if err != nil {
		t.Fatal(err)
	}
	last.End()
}

// TestPause covers work during which no other goroutine waited, and work during which some did.
func TestPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turn := Turn{since: time.Now()}
		time.Sleep(time.Millisecond)
		if got := turn.pause(); got != 0 {
			t.Errorf("alone it pauses for %v", got)
		}
	})
	for _, c := range []struct{ worked, waited, want time.Duration }{
		{time.Millisecond, 10 * time.Microsecond, 0},
		{time.Millisecond, 100 * time.Microsecond, 4 * time.Millisecond},
		{time.Second, time.Second, maxPause},
	} {
		if got := rest(c.worked, c.waited); got != c.want {
			t.Errorf("after %v of work and %v of waiting it rests for %v, want %v", c.worked, c.waited, got, c.want)
		}
	}
}
