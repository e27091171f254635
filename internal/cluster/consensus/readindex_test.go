package consensus_test

import (
	"context"
	"fmt"
	"math/rand"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/consensus"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// slowTimersForS1 sets timeouts with which s1 considers itself the leader long after the others have
// elected a new one, like a process that was paused.
func slowTimersForS1(c *consensus.Config) {
	if c.ID == "s1" {
		c.Reloadable.HeartbeatTimeout, c.Reloadable.ElectionTimeout, c.LeaderLease = 100*time.Second, 100*time.Second, 100*time.Second
	}
}

// servesStaleRead elects a new leader without s1, the old leader, and reports whether s1 then serves a read with an
// index before the new leader's write.
func servesStaleRead(t *testing.T, faulty bool) bool {
	c := newCluster(t)
	if faulty {
		c.prepare = func(s *server) { s.TrustLeadership() }
	}
	defer c.stopAll()
	bootstrapThree(t, c, slowTimersForS1)
	old := c.waitForLeader()
	if old.id != "s1" {
		t.Fatalf("%s leads, want s1", old.id)
	}
	old.mustApply(t, "before")
	c.net.Isolate("s1", true)
	next := c.waitForLeader("s1")
	written := next.mustApply(t, "after")
	if !old.Leadership().Get().IsLeader {
		t.Fatal("the old leader noticed the new one, so the test proves nothing")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	index, err := old.ReadIndex(ctx)
	c.net.Isolate("s1", false)
	if err != nil {
		return false
	}
	return index < written
}

func TestDeposedLeaderServesNoRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if servesStaleRead(t, false) {
			t.Error("a deposed leader answered a read with an old index")
		}
	})
}

func TestInjectedStaleReadIsFound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if !servesStaleRead(t, true) {
			t.Error("the test did not detect the injected fault")
		}
	})
}

func TestHandleReadIndexCountsOnlyCurrentTerms(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newThreeServerCluster(t)
		defer c.stopAll()
		l := c.waitForLeader()
		term := l.Leadership().Get().Term
		c.net.Isolate(l.id, true) // so that only the term in the request can confirm the leader
		for _, q := range []struct {
			name string
			req  consensus.ReadIndexRequest
			ok   bool
		}{
			{"a voter of the same term", consensus.ReadIndexRequest{ID: "s3", Term: term}, true},
			{"a voter that is behind", consensus.ReadIndexRequest{ID: "s3", Term: term - 1}, true},
			{"a voter of a newer term", consensus.ReadIndexRequest{ID: "s3", Term: term + 1}, false},
			{"a voter that lost its state", consensus.ReadIndexRequest{ID: "s3", Term: term, NoEvidence: true}, false},
			{"an unknown server", consensus.ReadIndexRequest{ID: "s9", Term: term}, false},
			{"the leader itself", consensus.ReadIndexRequest{ID: l.id, Term: term}, false},
		} {
			ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
			resp, err := l.HandleReadIndex(ctx, q.req)
			cancel()
			if (err == nil) != q.ok {
				t.Errorf("%s: %+v, %v", q.name, resp, err)
			}
		}
		if _, err := c.otherServers(l)[0].HandleReadIndex(t.Context(), consensus.ReadIndexRequest{ID: "s3"}); !failure.Is(err, failure.NoLeader) {
			t.Errorf("a follower answered: %v", err)
		}
	})
}

func TestReadIndexWaitsForALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newThreeServerCluster(t)
		defer c.stopAll()
		l := c.waitForLeader()
		l.mustApply(t, "x")
		c.net.Isolate(l.id, true)
		start := time.Now()
		if _, err := c.otherServers(l)[0].ReadBarrier(t.Context()); err != nil {
			t.Errorf("a read during an election failed: %v", err)
		}
		t.Log("read answered after", time.Since(start))
		start = time.Now()
		_, err := l.ReadIndex(t.Context())
		if took := time.Since(start); !failure.Is(err, failure.NoLeader) || took < 7*time.Second || took > 8*time.Second {
			t.Errorf("an isolated server gave up with %v after %s", err, took)
		}
	})
}

// Concurrent reads share one request to the leader.
func TestReadsShareRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		defer c.stopAll()
		var requested atomic.Int64
		bootstrapThree(t, c, func(cfg *consensus.Config) { cfg.Peers = slowPeers{cfg.Peers, &requested} })
		l := c.waitForLeader()
		l.mustApply(t, "x")
		var numbers []int64
		for range 5 { // requests are repeated while the leader changes
			requested.Store(0)
			f := c.otherServers(c.waitForLeader())[0]
			var wg sync.WaitGroup
			for range 1000 {
				wg.Go(func() {
					if _, err := f.ReadIndex(t.Context()); err != nil {
						t.Error(err)
					}
				})
			}
			wg.Wait()
			if numbers = append(numbers, requested.Load()); numbers[len(numbers)-1] <= 2 {
				return
			}
		}
		t.Errorf("1000 readers asked the leader %v times", numbers)
	})
}

// A request to a leader whose response takes longer than an election must not be canceled and retried.
func TestDistantLeaderServesReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		defer c.stopAll()
		bootstrapThree(t, c, func(cfg *consensus.Config) {
			cfg.Peers = distantPeers{cfg.Peers, 2 * cfg.Reloadable.ElectionTimeout}
		})
		l := c.waitForLeader()
		if _, err := c.otherServers(l)[0].ReadIndex(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

type distantPeers struct {
	consensus.Peers
	latency time.Duration
}

func (p distantPeers) ReadIndex(ctx context.Context, addr string, r consensus.ReadIndexRequest) (consensus.ReadIndexResponse, error) {
	select {
	case <-time.After(p.latency):
		return p.Peers.ReadIndex(ctx, addr, r)
	case <-ctx.Done():
		return consensus.ReadIndexResponse{}, ctx.Err()
	}
}

type slowPeers struct {
	consensus.Peers
	requests *atomic.Int64
}

func (p slowPeers) ReadIndex(ctx context.Context, addr string, r consensus.ReadIndexRequest) (consensus.ReadIndexResponse, error) {
	p.requests.Add(1)
	time.Sleep(time.Millisecond)
	return p.Peers.ReadIndex(ctx, addr, r)
}

// TestLeaderQueriesFewVoters reads on the leader of three servers, which needs the term of one other.
func TestLeaderQueriesFewVoters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		defer c.stopAll()
		p := &termPeers{}
		bootstrapThree(t, c, func(cfg *consensus.Config) { cfg.Peers = countingPeers{cfg.Peers, p} })
		l := c.waitForLeader()
		l.mustApply(t, "x")
		time.Sleep(time.Second)
		read := func() (requested int64, took time.Duration) {
			before, began := p.requests.Load(), time.Now()
			if _, err := l.ReadIndex(t.Context()); err != nil {
				t.Fatal(err)
			}
			return p.requests.Load() - before, time.Since(began)
		}
		for range 10 {
			if requested, _ := read(); requested != 1 {
				t.Errorf("a read asked %d voters, want 1", requested)
			}
		}
		p.silent.Store(c.otherServers(l)[0].id)
		slow := 0
		for range 20 {
			if _, took := read(); took > 100*time.Millisecond {
				t.Errorf("a read took %v while one voter does not answer", took)
			} else if took > 0 {
				slow++
			}
		}
		if slow > 1 {
			t.Errorf("%d of 20 reads waited for a voter that does not answer, want at most one", slow)
		}
	})
}

// termPeers counts term requests. The server named by silent does not respond.
type termPeers struct {
	requests atomic.Int64
	silent   atomic.Value // of type string
}

type countingPeers struct {
	consensus.Peers
	*termPeers
}

func (p countingPeers) Term(ctx context.Context, addr string, r consensus.TermRequest) (consensus.TermReply, error) {
	p.requests.Add(1)
	if p.silent.Load() == addr {
		<-ctx.Done()
		return consensus.TermReply{}, ctx.Err()
	}
	return p.Peers.Term(ctx, addr, r)
}

// runUnderPartitions writes and reads on all servers while random links fail, and counts reads that miss a write
// acknowledged before they began.
func runUnderPartitions(t *testing.T, seed int64, faulty bool) (stale, reads, writes int64) {
	c := newCluster(t)
	if faulty {
		c.prepare = func(s *server) { s.TrustLeadership() }
	}
	defer c.stopAll()
	bootstrapThree(t, c, slowTimersForS1)
	c.waitForLeader()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	var acked atomic.Uint64
	var nStale, nReads, nWrites atomic.Int64
	var wg sync.WaitGroup
	for id, s := range c.servers {
		wg.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				call, done := context.WithTimeout(ctx, 2*time.Second)
				_, index, err := s.Apply(call, fmt.Appendf(nil, "%s-%d", id, i))
				done()
				if err == nil {
					nWrites.Add(1)
					for old := acked.Load(); index > old && !acked.CompareAndSwap(old, index); old = acked.Load() {
					}
				}
				time.Sleep(20 * time.Millisecond)
			}
		})
		for range 2 {
			wg.Go(func() {
				for ctx.Err() == nil {
					floor := acked.Load()
					call, done := context.WithTimeout(ctx, 2*time.Second)
					index, err := s.ReadBarrier(call)
					done()
					if err == nil {
						nReads.Add(1)
						if index < floor || s.machine.AppliedIndex() < floor {
							nStale.Add(1)
						}
					}
					time.Sleep(30 * time.Millisecond)
				}
			})
		}
	}
	wg.Go(func() { partitionRandomly(ctx, c, rand.New(rand.NewSource(seed))) })
	wg.Wait()
	return nStale.Load(), nReads.Load(), nWrites.Load()
}

func partitionRandomly(ctx context.Context, c *cluster, r *rand.Rand) {
	ids := []string{"s1", "s2", "s3"}
	for ctx.Err() == nil {
		a, b := ids[r.Intn(3)], ids[r.Intn(3)]
		switch r.Intn(4) {
		case 0:
			c.net.Isolate(a, true)
		case 1:
			c.net.Cut(a, b)
		default:
			for _, id := range ids {
				c.net.Isolate(id, false)
			}
		}
		time.Sleep(time.Duration(r.Intn(8000)) * time.Millisecond)
	}
	for _, id := range ids {
		c.net.Isolate(id, false)
	}
}

func TestReadsAreFreshUnderPartitions(t *testing.T) {
	for seed := range int64(4) {
		synctest.Test(t, func(t *testing.T) {
			stale, reads, writes := runUnderPartitions(t, seed, false)
			t.Logf("seed %d: %d reads, %d writes", seed, reads, writes)
			if stale > 0 || reads < 1000 || writes < 500 {
				t.Errorf("seed %d: %d of %d reads were stale, %d writes", seed, stale, reads, writes)
			}
		})
	}
}

func TestInjectedStaleReadIsFoundUnderPartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stale, reads, writes := runUnderPartitions(t, 1, true)
		t.Logf("%d stale of %d reads, %d writes", stale, reads, writes)
		if stale == 0 {
			t.Error("the test did not detect the injected fault")
		}
	})
}
