package httpapi

import (
	"context"
	"net"
	"os"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// localDispatcher is the Dispatcher of a single-agent cluster.
type localDispatcher struct{}

func (localDispatcher) CanServeLocally(Placement, string) bool { return true }
func (localDispatcher) Forward(context.Context, Placement, string, *WireRequest) (*WireResponse, error) {
	panic("nothing is elsewhere")
}

// newMux returns a mux with cfg, by default for a single agent.
func newMux(t testing.TB, cfg Config) *Mux {
	t.Helper()
	if cfg.Dispatcher == nil {
		cfg.Dispatcher = localDispatcher{}
	}
	m, err := NewMux(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// listen opens a loopback port that is closed at the end of the test.
func listen(t testing.TB) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

// startComponent runs a component until the returned stop function is called, which waits for it to exit.
func startComponent(t testing.TB, component func(context.Context, func()) error) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	ready, done := make(chan struct{}), make(chan error, 1)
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

func writeFile(t testing.TB, name string, data []byte) {
	t.Helper()
	if err := os.WriteFile(name, data, 0o644); err != nil {
		t.Fatal(err)
	}
}
