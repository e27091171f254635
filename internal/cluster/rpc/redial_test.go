package rpc

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// TestRedialsDependOnClusterSize counts the dials to a server that is down or busy for a minute.
func TestRedialsDependOnClusterSize(t *testing.T) {
	for _, c := range []struct {
		members  int
		priority bool
		err      error
		min, max int64
	}{
		{5, false, syscall.ECONNREFUSED, 45, 95},
		{5, false, syscall.ECONNRESET, 45, 95},
		{5000, false, syscall.ECONNREFUSED, 3, 9},
		{5000, false, syscall.ECONNRESET, 2, 5},
		{5000, true, syscall.ECONNRESET, 45, 95},
		{1 << 30, false, syscall.ECONNREFUSED, 3, 9},
	} {
		synctest.Test(t, func(t *testing.T) {
			var dials atomic.Int64
			p := newPool(t, PoolConfig{
				Members: func() int { return c.members },
				Dial: func(context.Context, string) (net.Conn, error) {
					dials.Add(1)
					return nil, c.err
				},
			})
			if c.priority {
				p.Prioritize(time.Minute)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if p.AwaitReady(ctx, "192.0.2.1:8300") {
				t.Error("a server that is down became ready")
			}
			if got := dials.Load(); got < c.min || got > c.max {
				t.Errorf("%d members, priority %t, %v: %d dials, want %d to %d", c.members, c.priority, c.err, got, c.min, c.max)
			}
			_, err := Call(t.Context(), p, "192.0.2.1:8300", echo, &testMessage{})
			if err == nil || !strings.Contains(err.Error(), c.err.Error()) {
				t.Errorf("%d members: call failed with %v, want the error of the last dial", c.members, err)
			}
		})
	}
}
