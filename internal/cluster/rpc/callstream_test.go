package rpc

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/util/failure"
	"google.golang.org/grpc"
)

// countIdleStreams returns the number of idle call streams to addr.
func countIdleStreams(t *testing.T, p *Pool, addr string) int {
	t.Helper()
	n, err := p.connFor(addr)
	if err != nil {
		t.Fatal(err)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	total := 0
	for _, idle := range n.idle {
		total += len(idle)
	}
	return total
}

func TestCallStreamsAreReused(t *testing.T) {
	addr, _ := startServer(t, ServerConfig{}, Handle(echo, func(_ context.Context, n *testMessage) (*testMessage, error) {
		if n.ID == 0 {
			return nil, failure.New(failure.Invalid, "no id")
		}
		return n, nil
	}))
	p := newPool(t, PoolConfig{})
	call := func(id uint64) error {
		got, err := Call(t.Context(), p, addr, echo, &testMessage{ID: id})
		if err == nil && got.ID != id {
			t.Errorf("the response to %d is %d", id, got.ID)
		}
		return err
	}
	for id := range uint64(10) {
		if err := call(id + 1); err != nil {
			t.Fatal(err)
		}
	}
	if got := countIdleStreams(t, p, addr); got > 1 {
		t.Errorf("10 calls, one after the other, left %d streams, want 1", got)
	}
	var callers sync.WaitGroup
	for caller := range uint64(20) {
		callers.Go(func() {
			for i := range uint64(50) {
				if err := call(1 + caller*50 + i); err != nil {
					t.Error(err)
				}
			}
		})
	}
	callers.Wait()
	if got := countIdleStreams(t, p, addr); got > 20 {
		t.Errorf("20 callers left %d streams, want at most 20", got)
	}
	if err := call(0); !failure.Is(err, failure.Invalid) {
		t.Errorf("a refused call: %v", err)
	}
	if err := call(1); err != nil {
		t.Errorf("a call after a refused one: %v", err)
	}
}

func TestUnusedCallStreamsAreClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := new(connection)
		closed := map[string]time.Duration{} // guarded by n.mu
		now := func() map[string]time.Duration {
			n.mu.Lock()
			defer n.mu.Unlock()
			return maps.Clone(closed)
		}
		start := time.Now()
		put := func(name string) *callStream {
			s := &callStream{close: func() { closed[name] = time.Since(start) }}
			n.putIdleStream("test.echo", s)
			return s
		}
		put("unused")
		busy := put("busy")
		for range 50 {
			time.Sleep(streamIdleTimeout / 10)
			if got := n.takeIdleStream("test.echo"); got != busy {
				t.Fatal("the stream that was used last is not taken first")
			}
			n.putIdleStream("test.echo", busy)
		}
		got := now()
		if at, ok := got["unused"]; len(got) != 1 || !ok || at > 2*streamIdleTimeout {
			t.Errorf("closed: %v, want only the unused stream, within %v", got, 2*streamIdleTimeout)
		}
		time.Sleep(2 * streamIdleTimeout)
		synctest.Wait()
		if got := now(); len(got) != 2 || n.takeIdleStream("test.echo") != nil {
			t.Errorf("closed after a pause: %v, want both", got)
		}
	})
}

// A stopping server closes idle call streams. Otherwise its stop would last until the drain timeout, and it would be
// unknown whether a write that was sent meanwhile was applied.
func TestServerStopClosesIdleCallStreams(t *testing.T) {
	addr, stop := startServer(t, ServerConfig{DrainTimeout: time.Hour}, Handle(echoWrite, echoHandler))
	p := newPool(t, PoolConfig{})
	var callers sync.WaitGroup
	called := make(chan struct{}, 8)
	for range cap(called) {
		callers.Go(func() {
			for i := 0; ; i++ {
				_, err := Call(t.Context(), p, addr, echoWrite, &testMessage{ID: 1})
				if err != nil {
					if !failure.Is(err, failure.Unavailable) {
						t.Errorf("a write to a stopping server: %v (%v), want Unavailable", err, failure.KindOf(err))
					}
					return
				}
				if i == 0 {
					called <- struct{}{}
				}
			}
		})
	}
	for range cap(called) {
		<-called
	}
	stop()
	callers.Wait()
}

// During an upgrade, agents call servers of a version that has no call streams.
func TestCallsReachAServerWithoutCallStreams(t *testing.T) {
	s, err := NewServer(ServerConfig{Listener: listenLoopback(t)})
	if err != nil {
		t.Fatal(err)
	}
	s.grpc = grpc.NewServer(serverOptions(s.cfg)...)
	methods := []grpc.MethodDesc{Handle(echoWrite, echoHandler).methodDesc(s)}
	s.grpc.RegisterService(&grpc.ServiceDesc{ServiceName: serviceName, Methods: methods}, nil)
	startComponent(t, s.Run)
	got, err := Call(t.Context(), newPool(t, PoolConfig{}), s.cfg.Listener.Addr().String(), echoWrite, &testMessage{ID: 7})
	if err != nil || got.ID != 7 {
		t.Errorf("echo of id 7 = %+v, %v, want id 7", got, err)
	}
}

func TestWriteRejectedAsUnsupportedRunsOnce(t *testing.T) {
	var runs atomic.Int32
	addr, _ := startServer(t, ServerConfig{}, Handle(echoWrite, func(context.Context, *testMessage) (*testMessage, error) {
		runs.Add(1)
		return nil, failure.New(failure.Unsupported, "unknown command")
	}))
	_, err := Call(t.Context(), newPool(t, PoolConfig{}), addr, echoWrite, &testMessage{})
	if !failure.Is(err, failure.Unsupported) || runs.Load() != 1 {
		t.Errorf("got %v after %d runs of the handler, want Unsupported after 1", err, runs.Load())
	}
}

func TestWriteIsNotSentAfterCancellation(t *testing.T) {
	onBothStreams(t, echoWrite, func(t *testing.T, m Method[testMessage, testMessage]) {
		addr, _ := startServer(t, ServerConfig{}, Handle(m, echoHandler))
		p := newPool(t, PoolConfig{})
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		for range 20 {
			if _, err := Call(t.Context(), p, addr, m, &testMessage{}); err != nil { // leaves an idle stream
				t.Fatal(err)
			}
			if _, err := Call(ended, p, addr, m, &testMessage{}); !failure.Is(err, failure.Timeout) {
				t.Fatalf("write with a cancelled context = %v (%v), want Timeout", err, failure.KindOf(err))
			}
		}
	})
}
