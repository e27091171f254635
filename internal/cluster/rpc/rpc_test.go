package rpc

import (
	"bytes"
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/util/failure"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var (
	echo      = Method[testMessage, testMessage]{Name: "test.echo", Callers: Agents}
	echoWrite = Method[testMessage, testMessage]{Name: "test.echo", Write: true}
	unknown   = Method[testMessage, testMessage]{Name: "test.unknown"}
)

// listenLoopback opens a loopback port and closes it after the test.
func listenLoopback(t testing.TB) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

// startComponent starts component and returns a function that stops it and waits for it to return.
func startComponent(t testing.TB, component func(context.Context, func()) error) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	ready := make(chan struct{})
	done := make(chan error, 1)
	go func() { done <- component(ctx, func() { close(ready) }) }()
	<-ready
	stopped := false
	stop = func() {
		if stopped {
			return
		}
		stopped = true
		cancel()
		if err := <-done; err != nil {
			t.Errorf("part ended: %v", err)
		}
	}
	t.Cleanup(stop)
	return stop
}

// startServer starts a server with these handlers. It returns its address and a function that stops it.
func startServer(t testing.TB, cfg ServerConfig, regs ...Registration) (addr string, stop func()) {
	t.Helper()
	cfg.Listener = listenLoopback(t)
	s, err := NewServer(cfg, regs...)
	if err != nil {
		t.Fatal(err)
	}
	return cfg.Listener.Addr().String(), startComponent(t, s.Run)
}

func newPool(t testing.TB, cfg PoolConfig) *Pool {
	t.Helper()
	p := NewPool(cfg)
	t.Cleanup(func() { p.Close() })
	return p
}

// onBothStreams runs test with m on call streams, and on a stream of its own for each call.
func onBothStreams(t *testing.T, m Method[testMessage, testMessage], test func(*testing.T, Method[testMessage, testMessage])) {
	t.Helper()
	t.Run("call stream", func(t *testing.T) { test(t, m) })
	m.Waits = true
	t.Run("own stream", func(t *testing.T) { test(t, m) })
}

func echoHandler(_ context.Context, n *testMessage) (*testMessage, error) { return n, nil }

func TestCallCarriesTheMessage(t *testing.T) {
	addr, _ := startServer(t, ServerConfig{}, Handle(echo, echoHandler))
	p := newPool(t, PoolConfig{})
	for _, c := range []struct {
		name string
		size int
	}{
		{"empty", 0}, {"small", 128}, {"pooled", 3 << 10}, {"largest value", 512 << 10}, {"above the pool", 2 << 20},
	} {
		t.Run(c.name, func(t *testing.T) {
			body := bytes.Repeat([]byte{'x'}, c.size)
			got, err := Call(t.Context(), p, addr, echo, &testMessage{ID: 7, Body: body})
			if err != nil {
				t.Fatal(err)
			}
			if got.ID != 7 || !bytes.Equal(got.Body, body) {
				t.Errorf("got id %d and %d bytes, want 7 and %d", got.ID, len(got.Body), c.size)
			}
		})
	}
}

func TestNilResponseIsTheZeroValue(t *testing.T) {
	addr, _ := startServer(t, ServerConfig{}, Handle(echo, func(context.Context, *testMessage) (*testMessage, error) { return nil, nil }))
	got, err := Call(t.Context(), newPool(t, PoolConfig{}), addr, echo, &testMessage{ID: 1})
	if err != nil || got.ID != 0 {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestFailureCrossesTheWire(t *testing.T) {
	for k := failure.Internal; k <= failure.Unsupported; k++ {
		t.Run(k.String(), func(t *testing.T) {
			addr, _ := startServer(t, ServerConfig{}, Handle(echo, func(context.Context, *testMessage) (*testMessage, error) {
				return nil, failure.New(k, "key \"ç\" 100%\nnot so\xff")
			}))
			_, err := Call(t.Context(), newPool(t, PoolConfig{}), addr, echoWrite, &testMessage{})
			if got := failure.KindOf(err); got != k {
				t.Errorf("kind %v, want %v", got, k)
			}
			if _, ok := errors.AsType[*failure.Error](err); !ok {
				t.Fatalf("got a %T, want *failure.Error", err)
			}
			if want := "key \"ç\" 100%\nnot so\uFFFD"; err.Error() != want {
				t.Errorf("text %q, want %q", err, want)
			}
		})
	}
}

func TestLongErrorTextIsCut(t *testing.T) {
	addr, _ := startServer(t, ServerConfig{}, Handle(echo, func(context.Context, *testMessage) (*testMessage, error) {
		return nil, failure.New(failure.Invalid, strings.Repeat("x", 1<<20))
	}))
	_, err := Call(t.Context(), newPool(t, PoolConfig{}), addr, echo, &testMessage{})
	if got := len(err.Error()); got > maxErrorText+100 || !failure.Is(err, failure.Invalid) {
		t.Errorf("got %d bytes of kind %v", got, failure.KindOf(err))
	}
}

func TestHandlerPanicBecomesAnError(t *testing.T) {
	boom := func(context.Context, *testMessage) (*testMessage, error) { panic("boom") }
	for _, c := range []struct {
		name string
		m    Method[testMessage, testMessage]
		want failure.Kind
	}{
		{"read", echo, failure.Internal},
		{"write", echoWrite, failure.OutcomeUnknown},
	} {
		t.Run(c.name, func(t *testing.T) {
			onBothStreams(t, c.m, func(t *testing.T, m Method[testMessage, testMessage]) {
				addr, _ := startServer(t, ServerConfig{}, Handle(m, boom))
				_, err := Call(t.Context(), newPool(t, PoolConfig{}), addr, m, &testMessage{})
				if got := failure.KindOf(err); got != c.want || !strings.Contains(err.Error(), "boom") {
					t.Errorf("got %v %v, want %v", got, err, c.want)
				}
			})
		})
	}
}

// closedAddress refuses connections. The port of a closed listener would not do: another test may get it.
const closedAddress = "127.0.0.1:1"

func TestErrorsOfTheTransport(t *testing.T) {
	addr, _ := startServer(t, ServerConfig{}, Handle(echo, echoHandler))
	for _, c := range []struct {
		name string
		pool PoolConfig
		addr string
		m    Method[testMessage, testMessage]
		body int
		want failure.Kind
	}{
		{"closed port, read", PoolConfig{}, closedAddress, echo, 0, failure.Unavailable},
		{"closed port, write", PoolConfig{}, closedAddress, echoWrite, 0, failure.Unavailable},
		{"older server without the method", PoolConfig{}, addr, unknown, 0, failure.Unsupported},
		{"request over our limit", PoolConfig{MaxRequestBytes: 1000}, addr, echoWrite, 1001, failure.TooLarge},
		{"answer over our limit", PoolConfig{MaxResponseBytes: 1000}, addr, echo, 2000, failure.TooLarge},
		{"answer of a write over our limit", PoolConfig{MaxResponseBytes: 1000}, addr, echoWrite, 2000, failure.OutcomeUnknown},
	} {
		t.Run(c.name, func(t *testing.T) {
			onBothStreams(t, c.m, func(t *testing.T, m Method[testMessage, testMessage]) {
				_, err := Call(t.Context(), newPool(t, c.pool), c.addr, m, &testMessage{Body: make([]byte, c.body)})
				if got := failure.KindOf(err); got != c.want {
					t.Errorf("got %v (%v), want %v", got, err, c.want)
				}
			})
		})
	}
}

// newBlockingHandler returns a handler that reports its start on a channel and returns when its context is canceled.
func newBlockingHandler() (started chan struct{}, h func(context.Context, *testMessage) (*testMessage, error)) {
	started = make(chan struct{}, 10)
	return started, func(ctx context.Context, _ *testMessage) (*testMessage, error) {
		started <- struct{}{}
		<-ctx.Done()
		return nil, ctx.Err()
	}
}

func TestCanceledWhileTheServerWorks(t *testing.T) {
	for _, c := range []struct {
		name string
		m    Method[testMessage, testMessage]
		want failure.Kind
	}{
		{"read", echo, failure.Timeout},
		{"write may have been applied", echoWrite, failure.OutcomeUnknown},
	} {
		t.Run(c.name, func(t *testing.T) {
			onBothStreams(t, c.m, func(t *testing.T, m Method[testMessage, testMessage]) {
				started, h := newBlockingHandler()
				ended := make(chan error, 1)
				addr, _ := startServer(t, ServerConfig{}, Handle(m, func(ctx context.Context, n *testMessage) (*testMessage, error) {
					resp, err := h(ctx, n)
					ended <- err
					return resp, err
				}))
				ctx, cancel := context.WithCancel(t.Context())
				go func() { <-started; cancel() }()
				_, err := Call(ctx, newPool(t, PoolConfig{}), addr, m, &testMessage{})
				if got := failure.KindOf(err); got != c.want {
					t.Errorf("got %v (%v), want %v", got, err, c.want)
				}
				if c.want == failure.Timeout && !errors.Is(err, context.Canceled) {
					t.Errorf("%v is not context.Canceled", err)
				}
				if err := <-ended; !errors.Is(err, context.Canceled) {
					t.Errorf("the handler saw %v", err)
				}
			})
		})
	}
}

func TestHandlersHaveTheCallersDeadline(t *testing.T) {
	onBothStreams(t, echo, func(t *testing.T, m Method[testMessage, testMessage]) {
		left := make(chan time.Duration, 1)
		addr, _ := startServer(t, ServerConfig{}, Handle(m, func(ctx context.Context, n *testMessage) (*testMessage, error) {
			end, ok := ctx.Deadline()
			if !ok {
				end = time.Time{}
			}
			left <- time.Until(end)
			return n, nil
		}))
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if _, err := Call(ctx, newPool(t, PoolConfig{}), addr, m, &testMessage{}); err != nil {
			t.Fatal(err)
		}
		if got := <-left; got > time.Hour || got < 30*time.Minute {
			t.Errorf("the handler's context ends in %v, want an hour", got)
		}
	})
}

func TestCallCanceledBeforeItWasSent(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := Call(ctx, newPool(t, PoolConfig{}), "127.0.0.1:1", echoWrite, &testMessage{})
	if got := failure.KindOf(err); got != failure.Timeout {
		t.Errorf("got %v (%v), want a timeout: nothing was sent", got, err)
	}
}

func TestConnectionLostMidCall(t *testing.T) {
	for _, c := range []struct {
		name string
		m    Method[testMessage, testMessage]
		want failure.Kind
	}{
		{"read", echo, failure.Unavailable},
		{"write", echoWrite, failure.OutcomeUnknown},
	} {
		t.Run(c.name, func(t *testing.T) {
			onBothStreams(t, c.m, func(t *testing.T, m Method[testMessage, testMessage]) {
				started, h := newBlockingHandler()
				addr, _ := startServer(t, ServerConfig{}, Handle(m, h))
				conns := make(chan net.Conn, 1)
				p := newPool(t, PoolConfig{Dial: func(ctx context.Context, addr string) (net.Conn, error) {
					var d net.Dialer
					conn, err := d.DialContext(ctx, "tcp", addr)
					if err == nil {
						select {
						case conns <- conn:
						default:
						}
					}
					return conn, err
				}})
				go func() {
					<-started
					(<-conns).Close()
				}()
				_, err := Call(t.Context(), p, addr, m, &testMessage{})
				if got := failure.KindOf(err); got != c.want {
					t.Errorf("got %v (%v), want %v", got, err, c.want)
				}
			})
		})
	}
}

func TestServerStopCancelsCalls(t *testing.T) {
	started, h := newBlockingHandler()
	addr, stop := startServer(t, ServerConfig{DrainTimeout: time.Millisecond}, Handle(echo, h))
	go func() { <-started; stop() }()
	_, err := Call(t.Context(), newPool(t, PoolConfig{}), addr, echo, &testMessage{})
	if err == nil {
		t.Fatal("a call did not end when its server stopped")
	}
	stop()
}

func TestServerStopLetsCallsFinish(t *testing.T) {
	started, release := make(chan struct{}), make(chan struct{})
	addr, stop := startServer(t, ServerConfig{DrainTimeout: time.Minute}, Handle(echoWrite, func(_ context.Context, n *testMessage) (*testMessage, error) {
		close(started)
		<-release
		return n, nil
	}))
	stopped := make(chan struct{})
	go func() {
		<-started
		go func() { stop(); close(stopped) }()
		close(release)
	}()
	if _, err := Call(t.Context(), newPool(t, PoolConfig{}), addr, echoWrite, &testMessage{}); err != nil {
		t.Errorf("the stop interrupted a write: %v", err)
	}
	<-stopped
}

func TestPoolClosesConnectionsToRemovedServers(t *testing.T) {
	addr, _ := startServer(t, ServerConfig{}, Handle(echo, echoHandler))
	other, _ := startServer(t, ServerConfig{}, Handle(echo, echoHandler))
	p := newPool(t, PoolConfig{ConnsPerServer: 2})
	held := func() int {
		p.mu.RLock()
		defer p.mu.RUnlock()
		return len(p.servers)
	}
	call := func(addr string) {
		t.Helper()
		if _, err := Call(t.Context(), p, addr, echo, &testMessage{}); err != nil {
			t.Fatal(err)
		}
	}
	call(addr)
	call(other)
	p.RetainOnly([]string{other})
	if held() != 1 {
		t.Errorf("%d servers held, want 1", held())
	}
	call(addr) // opens a new connection
	p.CloseAddress(addr)
	p.CloseAddress(addr)
	if held() != 1 {
		t.Errorf("%d servers held, want 1", held())
	}
	p.Close()
	_, err := Call(t.Context(), p, addr, echo, &testMessage{})
	if !failure.Is(err, failure.Unavailable) {
		t.Errorf("call on a closed pool: %v", err)
	}
}

func TestMethodsAreRegisteredOnce(t *testing.T) {
	_, err := NewServer(ServerConfig{Listener: listenLoopback(t)}, Handle(echo, echoHandler), Handle(echo, echoHandler))
	if err == nil {
		t.Error("a method was registered twice")
	}
}
