package bench

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
)

// TestTenThousandWatchers sends 10,000 blocking queries for one key in several rounds. One write must wake all of them,
// and afterward the server must have as many goroutines and as much memory as before. The bounds are generous, because
// other processes may slow the host down.
func TestTenThousandWatchers(t *testing.T) {
	const n = 10_000
	raiseFileLimit(t, n+1000)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	c := DefaultConfig()
	c.Dir = t.TempDir()
	var err error
	if c.Binary, err = agentproc.Build(ctx, c.Dir, ""); err != nil {
		t.Fatal(err)
	}
	p, err := c.startSingleAgent(ctx, "watched", false, map[string]any{"limits": map[string]any{"http_max_conns_per_client": 2 * n}})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Kill()
	a := c.singleAgentSet(p)
	w := newKeyWatchLoad(a, n)
	first, err := w.readServerStats(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		r, err := w.runRound(ctx)
		if err != nil {
			t.Fatal(err)
		}
		t.Log(r)
		if last := slices.Max(r.times); last > 20*time.Second {
			t.Errorf("the last of %d answers came %v after the write", n, last)
		}
	}
	began := time.Now()
	last, err := w.pollStatsUntil(ctx, func(now, _ serverStats) bool {
		return now.goroutines <= first.goroutines+20 && now.rss <= first.rss+32<<20
	}, "memory stays behind")
	if err != nil {
		t.Errorf("%v, %d MiB; at first %d, %d MiB", err, last.rss>>20, first.goroutines, first.rss>>20)
	}
	t.Logf("at first %d goroutines and %d MiB; %v after the connections closed %d and %d MiB",
		first.goroutines, first.rss>>20, time.Since(began), last.goroutines, last.rss>>20)
}
