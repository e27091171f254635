package gossip_test

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/gossip/memnet"
)

// testNetwork is a network with pools, inside a synctest bubble.
type testNetwork struct {
	t   *testing.T
	net memnet.Network
	// delay is how long a push/pull takes for the agent that is started next.
	delay time.Duration
}

// slowTransport delays push/pulls.
type slowTransport struct {
	*memnet.Transport
	delay time.Duration
}

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (t slowTransport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	time.Sleep(t.delay)
	return t.Transport.DialAddressTimeout(a, timeout)
}

// agent is a running pool.
type agent struct {
	*gossip.Pool
	lab  *testNetwork
	stop context.CancelFunc
	done chan error
	log  *logBuffer
}

// logBuffer stores log lines.
type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *logBuffer) contains(text string) bool { return strings.Contains(b.String(), text) }

func (b *logBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// withTestNetwork runs f in a synctest bubble, and waits until memberlist's goroutines have exited.
func withTestNetwork(t *testing.T, f func(t *testing.T, l *testNetwork)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		// This cleanup runs last. memberlist's goroutines exit on their next timer, and fake time stops with the test.
		t.Cleanup(func() { time.Sleep(time.Minute) })
		f(t, &testNetwork{t: t})
	})
}

// clientConfig returns the configuration of an agent at 127.0.0.n.
func (l *testNetwork) clientConfig(n int) gossip.Config {
	l.t.Helper()
	c := gossip.DefaultConfig(gossip.LAN)
	c.NodeName = fmt.Sprintf("node-%d", n)
	c.Identity = gossip.Identity{
		ID:         fmt.Sprintf("00000000-0000-0000-0000-%012d", n),
		Datacenter: "dc1", Build: "1.21.4:ctl",
	}
	c.BindAddr = fmt.Sprintf("127.0.0.%d", n)
	return c
}

// startAgent runs a pool on the test network until the test finishes.
func (l *testNetwork) startAgent(c gossip.Config) *agent {
	l.t.Helper()
	return l.startAgentAt(fmt.Sprintf("%s:%d", c.BindAddr, c.BindPort), c)
}

// startAgentAt runs a pool at another address than that of its configuration.
func (l *testNetwork) startAgentAt(addr string, c gossip.Config) *agent {
	l.t.Helper()
	tr, err := l.net.Listen(addr)
	if err != nil {
		l.t.Fatal(err)
	}
	c.Transport = tr
	if l.delay > 0 {
		c.Transport = slowTransport{tr, l.delay}
	}
	book := &logBuffer{}
	c.Logger = slog.New(slog.NewTextHandler(book, &slog.HandlerOptions{Level: slog.LevelDebug}))
	p, err := gossip.New(c)
	if err != nil {
		l.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(l.t.Context())
	a := &agent{Pool: p, lab: l, stop: cancel, done: make(chan error, 1), log: book}
	ready := make(chan struct{})
	go func() { a.done <- p.Run(ctx, func() { close(ready) }) }()
	select {
	case <-ready:
	case err := <-a.done:
		l.t.Fatal(err)
	}
	l.t.Cleanup(a.kill)
	return a
}

// kill stops the agent without leaving.
func (a *agent) kill() {
	a.stop()
	if err, ok := <-a.done; ok {
		close(a.done)
		if err != nil {
			a.lab.t.Errorf("pool ended with %v", err)
		}
	}
}

func (a *agent) mustJoin(to ...*agent) {
	a.lab.t.Helper()
	for _, b := range to {
		if n, err := a.Join(a.lab.t.Context(), []string{b.LocalMember().Addr}); n != 1 || err != nil {
			a.lab.t.Fatalf("join %s: %d, %v", b.LocalMember().Name, n, err)
		}
	}
}

// memberStatuses returns "name=status" of all members.
func (a *agent) memberStatuses() string {
	var out []string
	for _, m := range a.Members() {
		out = append(out, m.Name+"="+m.Status.String())
	}
	return strings.Join(out, " ")
}

// waitForStatuses waits until all agents see the wanted members, at most d of fake time, and returns how long
// that took.
func waitForStatuses(t *testing.T, d time.Duration, want string, agents ...*agent) time.Duration {
	t.Helper()
	start := time.Now()
	for _, a := range agents {
		for a.memberStatuses() != want {
			if time.Since(start) > d {
				t.Fatalf("after %s %s sees %q, want %q\n%s", d, a.LocalMember().Name, a.memberStatuses(), want, a.log)
			}
			time.Sleep(50 * time.Millisecond)
		}
	}
	return time.Since(start)
}

func TestAgentsJoinAndNoticeAFailure(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		a, b, c := l.startAgent(l.clientConfig(1)), l.startAgent(l.clientConfig(2)), l.startAgent(l.clientConfig(3))
		b.mustJoin(a)
		c.mustJoin(a)
		waitForStatuses(t, 5*time.Second, "node-1=alive node-2=alive node-3=alive", a, b, c)
		c.kill()
		took := waitForStatuses(t, 20*time.Second, "node-1=alive node-2=alive node-3=failed", a, b)
		t.Logf("failure noticed after %s of fake time", took)
		if took < 2*time.Second {
			t.Fatalf("failed after %s: the member had no time to contradict", took)
		}
	})
}
