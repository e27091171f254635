package consensus_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/cluster/consensus"
)

// killableStreamLayer is a loopback TCP stream layer that can simulate a process crash.
type killableStreamLayer struct {
	net.Listener

	mu    sync.Mutex
	conns []net.Conn
	dead  bool
}

func newStreamLayer(t testing.TB) *killableStreamLayer {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return &killableStreamLayer{Listener: l}
}

func (l *killableStreamLayer) Accept() (net.Conn, error) { return l.trackConn(l.Listener.Accept()) }

func (l *killableStreamLayer) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	_, addr, _ := strings.Cut(string(to), "@")
	return l.trackConn(net.DialTimeout("tcp", addr, timeout))
}

func (l *killableStreamLayer) trackConn(c net.Conn, err error) (net.Conn, error) {
	if err != nil {
		return nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.dead {
		return nil, errors.Join(net.ErrClosed, c.Close())
	}
	l.conns = append(l.conns, c)
	return c, nil
}

// kill closes the listener and all connections, like kill -9.
func (l *killableStreamLayer) kill() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dead = true
	_ = l.Close()
	for _, c := range l.conns {
		_ = c.Close()
	}
}

// newTCPCluster starts three servers that are connected over loopback.
func newTCPCluster(t testing.TB, change func(*consensus.Config)) (*cluster, map[string]*killableStreamLayer) {
	t.Helper()
	c := newCluster(t)
	layers := map[string]*killableStreamLayer{}
	var list []consensus.Server
	for i := range 3 {
		id := fmt.Sprint("s", i+1)
		l := newStreamLayer(t)
		layers[id] = l
		addr := l.Addr().String()
		s := c.startServer(id, func(cfg *consensus.Config) {
			cfg.Stream = l
			_, cfg.Peers = c.net.Join(addr)
			change(cfg)
		})
		c.net.Serve(addr, s.Node)
		list = append(list, consensus.Server{ID: id, Address: addr, Voter: true})
	}
	if err := c.servers["s1"].Bootstrap(list); err != nil {
		t.Fatal(err)
	}
	return c, layers
}

func (c *cluster) stopAllRealTime() {
	c.t.Helper()
	for id, s := range c.servers {
		if err := s.stop(); err != nil {
			c.t.Errorf("stop %s: %v", id, err)
		}
	}
}

// slowTimers sets timeouts so long that raft's timers never start an election during a test.
func slowTimers(cfg *consensus.Config) {
	cfg.Reloadable.HeartbeatTimeout, cfg.Reloadable.ElectionTimeout, cfg.LeaderLease = time.Hour, time.Hour, time.Hour
}

func TestElectionAfterTheLeadersPortIsClosed(t *testing.T) {
	c, layers := newTCPCluster(t, slowTimers)
	defer c.stopAllRealTime()
	l := c.waitForLeader()
	l.mustApply(t, "x")
	for _, s := range c.otherServers(l) {
		s.assertCommands(t, "x")
	}
	start := time.Now()
	layers[l.id].kill()
	next := c.waitForLeader(l.id)
	t.Logf("new leader after %s", time.Since(start))
	next.mustApply(t, "y")
	next.assertCommands(t, "x", "y")
}

// If a connection is closed while the leader is still running, there is no election.
func TestNoElectionAfterALostConnection(t *testing.T) {
	c, layers := newTCPCluster(t, slowTimers)
	defer c.stopAllRealTime()
	l := c.waitForLeader()
	l.mustApply(t, "x")
	term := l.Leadership().Get().Term
	for range 5 {
		layers[l.id].mu.Lock()
		for _, conn := range layers[l.id].conns {
			_ = conn.Close()
		}
		layers[l.id].mu.Unlock()
		l.mustApply(t, "again")
	}
	if now := l.Leadership().Get(); !now.IsLeader || now.Term != term {
		t.Errorf("leadership changed: %+v", now)
	}
}

func BenchmarkApply(b *testing.B) {
	for _, clients := range []int{1, 64} {
		for _, max := range []int{64, 512} {
			b.Run(fmt.Sprintf("clients=%d/batch=%d", clients, max), func(b *testing.B) {
				root := b.TempDir()
				c, _ := newTCPCluster(b, func(cfg *consensus.Config) {
					cfg.Dir, cfg.MaxAppendEntries = filepath.Join(root, cfg.ID), max
				})
				l := c.waitForLeader()
				cmd := append([]byte{'!'}, make([]byte, 128)...) // rejected, so that the state machine does not store it
				b.ReportAllocs()
				runInParallel(b, clients, func() {
					if _, index, err := l.Apply(b.Context(), cmd); index == 0 {
						b.Error(err)
					}
				})
				b.StopTimer()
				c.stopAllRealTime()
			})
		}
	}
}

// BenchmarkRestart measures the time from Run to a ready leader, with 100,000 entries in the log
// and no snapshot.
func BenchmarkRestart(b *testing.B) {
	root := b.TempDir()
	run := func() *cluster {
		c := newCluster(b)
		c.startServer("s1", func(cfg *consensus.Config) {
			cfg.Dir, cfg.Reloadable.SnapshotThreshold = filepath.Join(root, "raft"), 1<<40
		})
		return c
	}
	c := run()
	s := c.servers["s1"]
	if err := s.Bootstrap([]consensus.Server{{ID: "s1", Address: "s1", Voter: true}}); err != nil {
		b.Fatal(err)
	}
	c.waitForLeader()
	var wg sync.WaitGroup
	for range 200 {
		wg.Go(func() {
			for range 500 {
				s.mustApply(b, string(make([]byte, 128)))
			}
		})
	}
	wg.Wait()
	c.stopAllRealTime()
	for b.Loop() {
		c := run()
		c.waitForLeader()
		b.StopTimer()
		if n := len(c.servers["s1"].machine.Commands()); n != 100_000 {
			b.Fatal(n)
		}
		c.stopAllRealTime()
		b.StartTimer()
	}
}

func BenchmarkReadIndex(b *testing.B) {
	c, _ := newTCPCluster(b, func(*consensus.Config) {})
	l := c.waitForLeader()
	l.mustApply(b, "x")
	for name, s := range map[string]*server{"leader": l, "follower": c.otherServers(l)[0]} {
		for _, clients := range []int{1, 64} {
			b.Run(fmt.Sprintf("%s/clients=%d", name, clients), func(b *testing.B) {
				b.ReportAllocs()
				runInParallel(b, clients, func() {
					if _, err := s.ReadBarrier(context.Background()); err != nil {
						b.Error(err)
					}
				})
			})
		}
	}
	c.stopAllRealTime()
}

// runInParallel divides b.N calls among the clients.
func runInParallel(b *testing.B, clients int, call func()) {
	b.Helper()
	var left atomic.Int64
	left.Store(int64(b.N))
	b.ResetTimer()
	var wg sync.WaitGroup
	for range clients {
		wg.Go(func() {
			for left.Add(-1) >= 0 {
				call()
			}
		})
	}
	wg.Wait()
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "ops/s")
}
