package simulation

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/util/backoff"
)

var restores = flag.Uint64("restores", 6, "how many restores during which the leader is killed")

// restoreCluster is a cluster whose snapshots are restored.
type restoreCluster struct {
	testCluster
	saved string // the archive
}

// wakeTime is the maximum time from a write until all watchers have it, including the backoff of those whose server was
// killed.
const wakeTime = 5 * time.Second

// largeValue is the size of the saved values. A restore writes an entry for about a MiB.
const largeValue = 300 << 10

// TestRestoreWhileTheLeaderIsKilled kills the leader at random times during a restore. The state must then be either
// the old or the restored one, on all servers, and all watchers must receive a later change immediately.
func TestRestoreWhileTheLeaderIsKilled(t *testing.T) {
	for seed := range *restores {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			c := &restoreCluster{testCluster: testCluster{Cluster: NewCluster(t.TempDir(), *level, seed)}}
			var outcome string
			var err error
			runInBubble(t, func(ctx context.Context) {
				outcome, err = c.killLeaderDuringRestore(ctx, rand.New(rand.NewPCG(seed, 0)))
				err = errors.Join(err, c.Close())
			})
			if err != nil {
				t.Error(err)
			}
			t.Log(outcome)
		})
	}
}

func (c *restoreCluster) killLeaderDuringRestore(ctx context.Context, r *rand.Rand) (outcome string, err error) {
	if err := c.setUp(ctx); err != nil {
		return "", err
	}
	watched, stop := context.WithCancel(ctx)
	defer stop()
	var readers sync.WaitGroup
	lost := make(chan error, 12)
	for i := range cap(lost) {
		readers.Go(func() { lost <- c.watchKey(watched, i%len(c.servers)) })
	}
	leader, err := c.leaderSlot(ctx)
	if err != nil {
		return "", err
	}
	stopWriters := c.startWriters(ctx)
	defer stopWriters()
	through := r.IntN(len(c.servers)) // the client's server may be the leader
	responded := make(chan string, 1)
	go func() { // awaited below
		a, err := c.Request(ctx, through, http.MethodPut, "/v1/snapshot", c.saved)
		responded <- fmt.Sprint(a.Status, " ", string(a.Body), err)
	}()
	delay := time.Duration(r.Int64N(int64(12 * time.Millisecond)))
	backoff.Sleep(ctx, delay)
	if err := c.Kill(c.servers[leader]); err != nil {
		return "", err
	}
	response := <-responded
	stopWriters()
	restored, err := c.isRestored(ctx, leader)
	outcome = fmt.Sprintf("leader killed after %v: restored %v, answer %.200s", delay, restored, response)
	if err != nil {
		return outcome, err
	}
	if strings.HasPrefix(response, "200 ") && !restored {
		return outcome, errors.New("a restore was acknowledged and has no effect")
	}
	if strings.Contains(response, "nothing was changed") && restored {
		return outcome, errors.New("a restore has an effect, and its error denies that")
	}
	// The next restore succeeds, and the killed server applies it too.
	if err := c.Start(c.servers[leader]); err != nil {
		return outcome, err
	}
	if _, err := c.requestUntilOK(ctx, through, http.MethodPut, "/v1/snapshot", c.saved); err != nil {
		return outcome, err
	}
	if restored, err := c.isRestored(ctx, -1); err != nil || !restored {
		return outcome, fmt.Errorf("the second restore has no effect: %v", err)
	}
	if _, err := c.requestUntilOK(ctx, through, http.MethodPut, "/v1/kv/watched", "end"); err != nil {
		return outcome, err
	}
	defer time.AfterFunc(wakeTime, stop).Stop()
	for range cap(lost) {
		err = errors.Join(err, <-lost)
	}
	readers.Wait()
	return outcome, err
}

// setUp starts the servers, saves a state, and changes it.
func (c *restoreCluster) setUp(ctx context.Context) error {
	if err := c.startAll(); err != nil {
		return err
	}
	for i := range 16 {
		if _, err := c.requestUntilOK(ctx, 0, http.MethodPut, fmt.Sprint("/v1/kv/large/", i), "saved"+strings.Repeat("x", largeValue)); err != nil {
			return err
		}
	}
	if _, err := c.requestUntilOK(ctx, 0, http.MethodPut, "/v1/kv/watched", "begin"); err != nil {
		return err
	}
	saved, err := c.requestUntilOK(ctx, 0, http.MethodGet, "/v1/snapshot", "")
	if err != nil {
		return err
	}
	c.saved = saved
	for _, key := range []string{"large/0", "large/15", "large/late"} {
		if _, err := c.requestUntilOK(ctx, 0, http.MethodPut, "/v1/kv/"+key, "late"); err != nil {
			return err
		}
	}
	return nil
}

// startWriters writes keys through all servers until the returned function is called.
func (c *restoreCluster) startWriters(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var writers sync.WaitGroup
	for i := range 2 * len(c.servers) {
		writers.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				if _, err := c.Request(ctx, i%len(c.servers), http.MethodPut, fmt.Sprint("/v1/kv/busy/", i), strconv.Itoa(n)); err != nil {
					backoff.Sleep(ctx, 100*time.Millisecond)
				}
			}
		})
	}
	return func() { cancel(); writers.Wait() }
}

// isRestored reports whether the state is the restored one. It fails if the state is a mixture, or if the servers other
// than except differ.
func (c *restoreCluster) isRestored(ctx context.Context, except int) (restored bool, err error) {
	var first string
	for i := range c.servers {
		if i == except {
			continue
		}
		keys, err := c.requestUntilOK(ctx, i, http.MethodGet, "/v1/kv/large/?keys", "")
		if err != nil {
			return false, err
		}
		for _, key := range []string{"large/0", "large/15"} {
			value, err := c.requestUntilOK(ctx, i, http.MethodGet, "/v1/kv/"+key+"?raw", "")
			if err != nil {
				return false, err
			}
			keys += " " + value[:4]
		}
		if first == "" {
			first = keys
		}
		if keys != first {
			return false, fmt.Errorf("servers have different states: %s and %s", first, keys)
		}
	}
	late, saved := strings.Contains(first, `"large/late"`), strings.HasSuffix(first, " save save")
	if late == saved || !saved && !strings.HasSuffix(first, " late late") || !strings.Contains(first, `"large/9"`) {
		return false, fmt.Errorf("a part of the snapshot was restored: %s", first)
	}
	return saved, nil
}

// watchKey reads the key "watched" with blocking queries at one server, until its value is "end". It fails if the index
// decreases.
func (c *restoreCluster) watchKey(ctx context.Context, server int) error {
	var index uint64
	for ctx.Err() == nil {
		a, err := c.Request(ctx, server, http.MethodGet, fmt.Sprint("/v1/kv/watched?raw&wait=10m&index=", index), "")
		if err != nil || a.Status != http.StatusOK {
			backoff.Sleep(ctx, time.Second)
			continue
		}
		if string(a.Body) == "end" {
			return nil
		}
		now, err := strconv.ParseUint(a.Header.Get("X-Consul-Index"), 10, 64)
		if err != nil || now < index {
			return fmt.Errorf("server %d: index %d after %d: %v", server, now, index, err)
		}
		index = now
	}
	return fmt.Errorf("server %d: a reader did not receive the last change", server)
}
