package simulation

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/schedule"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

var silences = flag.Int("silences", 10, "how many leaders become silent in each cluster")

// TestSilentLeader suspends or disconnects leader after leader. Another server must accept a write in time, and the
// old leader must return without an election.
func TestSilentLeader(t *testing.T) {
	for _, c := range []struct {
		name  string
		links schedule.Condition // between the servers
		limit time.Duration
	}{
		{"near", defaultCondition, 1200 * time.Millisecond},
		{"40 ms apart, with lost packets", schedule.Condition{Delay: 40 * time.Millisecond, Jitter: 5 * time.Millisecond, Loss: 0.01}, 1800 * time.Millisecond},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			cl := &testCluster{Cluster: NewCluster(t.TempDir(), *level, 1)}
			var err error
			runInBubble(t, func(ctx context.Context) {
				err = errors.Join(cl.checkFailovers(ctx, t, c.links, c.limit), cl.Close())
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
}

func (c *testCluster) checkFailovers(ctx context.Context, t *testing.T, links schedule.Condition, limit time.Duration) error {
	if err := c.startAll(); err != nil {
		return err
	}
	r := rand.New(rand.NewPCG(1, 0))
	var worst time.Duration
	// A lost vote request can split an election, which Raft's own timers then repeat. That must stay the exception.
	const repeatedElection = 2 * time.Second
	splits := 0
	if links.Loss > 0 {
		splits = max(1, *silences/10)
	}
	for n := range *silences {
		if err := c.setLinks(links); err != nil {
			return err
		}
		for i := range c.servers {
			if _, err := c.requestUntilOK(ctx, i, http.MethodPut, "/v1/kv/before", "x"); err != nil {
				return err
			}
		}
		term, err := c.currentTerm(ctx)
		if err != nil {
			return err
		}
		backoff.Sleep(ctx, 10*time.Second+time.Duration(r.Int64N(int64(time.Second))))
		if now, err := c.currentTerm(ctx); err != nil || now != term {
			return fmt.Errorf("silence %d: the servers were in term %s and are in term %s, without a fault: %v", n, term, now, err)
		}
		leader, err := c.leaderSlot(ctx)
		if err != nil {
			return err
		}
		if n%2 == 0 {
			err = c.Pause(c.servers[leader])
		} else {
			err = c.net.DegradeLinks(c.serverLinks(c.servers[leader]), func(l *schedule.Condition) { l.Cut = true })
		}
		if err != nil {
			return err
		}
		took := c.timeToFirstWrite(ctx, (leader+1)%3, (leader+2)%3)
		worst = max(worst, took)
		if took > limit && took <= limit+repeatedElection && splits > 0 {
			splits--
		} else if took > limit {
			t.Errorf("silence %d: a write was accepted after %s, want at most %s", n, took, limit)
		}
	}
	t.Logf("writes were accepted after %s at most", worst)
	return nil
}

// setLinks sets the condition of all links between the servers, and restores the others.
func (c *testCluster) setLinks(to schedule.Condition) error {
	if err := c.net.Heal(); err != nil {
		return err
	}
	var links []schedule.Link
	for _, a := range c.servers {
		for _, b := range c.servers {
			if a != b {
				links = append(links, schedule.Link{From: a.Addr, To: b.Addr})
			}
		}
	}
	return c.net.DegradeLinks(links, func(l *schedule.Condition) { *l = to })
}

// timeToFirstWrite sends a write to one of two servers every 10 ms, and returns the time until one is accepted.
func (c *testCluster) timeToFirstWrite(ctx context.Context, servers ...int) time.Duration {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	began := time.Now()
	accepted := make(chan struct{}, 1)
	next := time.NewTicker(10 * time.Millisecond)
	defer next.Stop()
	for n := 0; ; n++ {
		go func() { // exits when ctx is done
			if a, err := c.Request(ctx, servers[n%len(servers)], http.MethodPut, "/v1/kv/after", "x"); err == nil && a.Status == http.StatusOK {
				select {
				case accepted <- struct{}{}:
				default: // another one was accepted before
				}
			}
		}()
		select {
		case <-accepted:
			return time.Since(began)
		case <-ctx.Done():
			return time.Since(began)
		case <-next.C:
		}
	}
}

// currentTerm returns the term of the first server.
func (c *testCluster) currentTerm(ctx context.Context) (string, error) {
	body, err := c.requestUntilOK(ctx, 0, http.MethodGet, "/v1/agent/self", "")
	if err != nil {
		return "", err
	}
	var self struct {
		Stats struct{ Raft struct{ Term string } }
	}
	err = json.Unmarshal([]byte(body), &self)
	return self.Stats.Raft.Term, err
}
