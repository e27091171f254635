package consensus_test

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/cluster/consensus"
)

var silences = flag.Int("silences", 100, "how often TestSilentLeaderIsReplaced silences the leader of each cluster")

// failoverDeadline is the time in which a silent leader must be replaced.
const failoverDeadline = 1200 * time.Millisecond

// TestSilentLeaderIsReplaced silences leader after leader at random times during writes.
func TestSilentLeaderIsReplaced(t *testing.T) {
	for _, c := range []struct {
		name    string
		servers int
		loss    loss
	}{
		{"three servers", 3, loss{}},
		{"three servers, one without the last entries", 3, loss{entries: true}},
		{"five servers, with another silent one", 5, loss{follower: true}},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cl := newCluster(t)
				cl.bootstrap(c.servers)
				defer cl.stopAll()
				ctx, stop := context.WithCancel(t.Context())
				var watchers sync.WaitGroup
				defer watchers.Wait()
				defer stop()
				cl.watchLeaders(ctx, &watchers)
				var worst time.Duration
				for n := range *silences {
					worst = max(worst, cl.silenceLeader(n, c.loss))
				}
				t.Logf("%d leaders were replaced, after %s at most", *silences, worst)
			})
		})
	}
}

// loss describes what is lost together with the leader.
type loss struct {
	entries  bool // the last entries, at one follower
	follower bool // another server
}

// silenceLeader isolates the leader, returns the time until another server accepts a write, and checks that the old
// leader and other partitioned servers rejoin without an election.
func (c *cluster) silenceLeader(n int, also loss) time.Duration {
	c.t.Helper()
	old := c.waitForLeader()
	time.Sleep(rand.N(time.Second))
	writes, stop := context.WithCancel(c.t.Context())
	var writer sync.WaitGroup
	writer.Go(func() {
		for writes.Err() == nil {
			_, _, _ = old.Apply(writes, []byte("!")) // rejected, so that the state machine does not store it
			time.Sleep(5 * time.Millisecond)
		}
	})
	time.Sleep(20 * time.Millisecond)
	f := c.otherServers(old)[rand.IntN(len(c.servers)-1)]
	if also.entries {
		c.net.Cut(old.id, f.id)
		time.Sleep(rand.N(200 * time.Millisecond))
	}
	c.net.Isolate(old.id, true)
	if also.follower {
		c.net.Isolate(f.id, true)
	}
	start := time.Now()
	stop()
	writer.Wait()
	next := c.waitForLeader(old.id)
	next.mustApply(c.t, "x")
	took := time.Since(start)
	if took > failoverDeadline {
		c.t.Errorf("silence %d: a write was accepted after %s, want at most %s", n, took, failoverDeadline)
	}
	term := next.Leadership().Get().Term
	c.net.Isolate(old.id, false)
	c.net.Isolate(f.id, false)
	time.Sleep(3 * time.Second)
	if l := next.Leadership().Get(); !l.IsLeader || l.Term != term {
		c.t.Errorf("silence %d: after the return of %s, %s is in term %d and leads: %t; want the leader of term %d", n, old.id, next.id, l.Term, l.IsLeader, term)
	}
	return took
}

// watchLeaders fails the test if two servers lead in one term.
func (c *cluster) watchLeaders(ctx context.Context, watchers *sync.WaitGroup) {
	var mu sync.Mutex
	leaders := map[uint64]string{}
	for _, s := range c.servers {
		watchers.Go(func() {
			for ctx.Err() == nil {
				l, changed := s.Leadership().Watch()
				mu.Lock()
				if other := leaders[l.Term]; l.IsLeader && other != "" && other != s.id {
					c.t.Errorf("%s and %s lead in term %d", other, s.id, l.Term)
				}
				if l.IsLeader {
					leaders[l.Term] = s.id
				}
				mu.Unlock()
				select {
				case <-changed:
				case <-ctx.Done():
				}
			}
		})
	}
}

// assertLeaderUnchanged fails the test unless leader has led since the given term began.
func (c *cluster) assertLeaderUnchanged(leader *server, term uint64) {
	c.t.Helper()
	for _, s := range c.servers {
		if l := s.Leadership().Get(); l.Term != term {
			c.t.Errorf("%s is in term %d, want %d", s.id, l.Term, term)
		}
	}
	if !leader.Leadership().Get().IsLeader {
		c.t.Errorf("%s does not lead", leader.id)
	}
}

// A leader that is silent for half a second remains the leader.
func TestShortSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newThreeServerCluster(t)
		defer c.stopAll()
		l := c.waitForLeader()
		term := l.Leadership().Get().Term
		for range 50 {
			time.Sleep(rand.N(time.Second))
			c.net.Isolate(l.id, true)
			time.Sleep(rand.N(500 * time.Millisecond))
			c.net.Isolate(l.id, false)
			time.Sleep(time.Second)
		}
		c.assertLeaderUnchanged(l, term)
	})
}

// A follower that cannot reach the leader does not replace it while the other one can.
func TestOneFollowerWithoutLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newThreeServerCluster(t)
		defer c.stopAll()
		l := c.waitForLeader()
		term := l.Leadership().Get().Term
		f := c.otherServers(l)[0]
		c.net.Cut(l.id, f.id)
		c.net.Cut(f.id, l.id)
		time.Sleep(time.Minute)
		c.assertLeaderUnchanged(l, term)
		c.net.Isolate(f.id, false)
		time.Sleep(time.Minute)
		c.assertLeaderUnchanged(l, term)
	})
}

// slowTransport delays the entries and heartbeats of a leader, but not the calls of consensus.Peers.
type slowTransport struct {
	consensus.Transport
	until *atomic.Int64 // Unix time in nanoseconds
}

func (s slowTransport) AppendEntries(id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	<-time.After(time.Until(time.Unix(0, s.until.Load())))
	return s.Transport.AppendEntries(id, to, req, resp)
}

func (slowTransport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// A leader whose heartbeats are late remains the leader if it responds to other RPCs. raft's own timers need a full
// second of silence.
func TestSlowLeaderIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var until atomic.Int64
		c := newThreeServerCluster(t, func(cfg *consensus.Config) { cfg.Transport = slowTransport{cfg.Transport, &until} })
		defer c.stopAll()
		l := c.waitForLeader()
		time.Sleep(time.Second)
		term := l.Leadership().Get().Term
		for range 50 {
			until.Store(time.Now().Add(790 * time.Millisecond).UnixNano())
			time.Sleep(time.Second + rand.N(200*time.Millisecond))
		}
		c.assertLeaderUnchanged(l, term)
	})
}

// A higher raft multiplier keeps its meaning: the leader of such a cluster may be silent for longer.
func TestSilenceScalesWithHeartbeatTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newThreeServerCluster(t, func(cfg *consensus.Config) {
			cfg.Reloadable.HeartbeatTimeout, cfg.Reloadable.ElectionTimeout = 5*time.Second, 5*time.Second
		})
		defer c.stopAll()
		l := c.waitForLeader()
		time.Sleep(2 * time.Second)
		start := time.Now()
		c.net.Isolate(l.id, true)
		c.waitForLeader(l.id)
		if took := time.Since(start); took < 3*time.Second || took > 5*failoverDeadline {
			t.Errorf("a silent leader was replaced after %s, want five times the usual time", took)
		}
		fmt.Fprintln(t.Output(), time.Since(start))
	})
}
