package chaos

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/test/workload"
)

// shortLogSettings makes a server take snapshots after few writes and keep a short log.
func shortLogSettings() map[string]any {
	return map[string]any{
		"raft_snapshot_threshold": 150, "raft_snapshot_interval": "100ms", "raft_trailing_logs": 60,
		"raft_logstore": map[string]any{"wal": map[string]any{"segment_size_mb": 1}},
	}
}

const corruptionPrefix = "damage/"

// verifiableValue returns the value of the n-th write to a key. It contains both, so that a
// reader recognizes a value that was never written.
func verifiableValue(key string, n int) string {
	return fmt.Sprintf("%s=%d;%s", key, n, strings.Repeat("v", 100+n%50))
}

// findUnwrittenEntry returns an entry that was never written, if any.
func findUnwrittenEntry(entries map[string]workload.Entry) (string, bool) {
	for key, e := range entries {
		var n int
		rest, _ := strings.CutPrefix(e.Value, key+"=")
		if _, err := fmt.Sscanf(rest, "%d;", &n); err != nil || e.Value != verifiableValue(key, n) {
			return fmt.Sprintf("%s is %q", key, e.Value), true
		}
	}
	return "", false
}

// writeKeys writes keys numbered from..to through server i, several at a time.
func (c *Cluster) writeKeys(t *testing.T, i, from, to int) {
	t.Helper()
	const writers = 8
	var wg sync.WaitGroup
	for w := range writers {
		wg.Go(func() {
			cl := workload.Client{Cluster: c, Server: i, Clock: func() time.Duration { return 0 }}
			for n := from + w; n < to; n += writers {
				key := fmt.Sprintf("%s%03d", corruptionPrefix, n%200)
				if op := cl.Put(t.Context(), key, verifiableValue(key, n)); op.Outcome != workload.Done {
					t.Errorf("write %d: %+v", n, op)
				}
			}
		})
	}
	wg.Wait()
}

func (c *Cluster) readEntries(ctx context.Context, i int, query string) (map[string]workload.Entry, error) {
	cl := workload.Client{Cluster: c, Server: i, Clock: func() time.Duration { return 0 }}
	got, _, err := cl.Read(ctx, corruptionPrefix, query)
	return got, err
}

func pickFile(t *testing.T, r *rand.Rand, dir string, kind int) string {
	t.Helper()
	path, err := workload.RandomRaftFile(r, filepath.Join(dir, "data"), kind)
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// TestCorruptFiles repeatedly corrupts a file of a stopped server and restarts it. The server must report the
// corruption and replicate its data from the others, unless no data was affected, and must never serve wrong data.
// Package consensus tests the same 300 times without a process.
func TestCorruptFiles(t *testing.T) {
	const cases = 12
	fabric := loopbackFabric(t)
	dir := t.TempDir()
	binary, err := agentproc.Build(t.Context(), dir, "")
	if err != nil {
		t.Fatal(err)
	}
	c := NewCluster(ClusterConfig{Binary: binary, Dir: dir, Servers: 3, Extra: shortLogSettings()}, fabric)
	defer c.Close()
	for i := range c.Len() {
		if err := c.Start(i); err != nil {
			t.Fatal(err)
		}
	}
	leader := c.awaitLeader(t)
	c.writeKeys(t, leader, 0, 800)
	victim := (leader + 1) % c.Len()
	r := rand.New(rand.NewPCG(1, 2))
	detected, harmless := 0, 0
	for n := range cases {
		c.writeKeys(t, leader, 800+n*100, 900+n*100)
		c.awaitSameEntries(t, leader, victim) // it has written everything to its disk
		c.Kill(victim)
		corruption, err := workload.CorruptFile(r, pickFile(t, r, c.specs[victim].Dir, n))
		if err != nil {
			t.Fatal(err)
		}
		before := logSize(t, c, victim)
		if err := c.Start(victim); err != nil {
			t.Fatal(err)
		}
		c.awaitSameEntries(t, leader, victim)
		log := c.Process(victim).LogTail(1 << 20)
		log = log[min(len(log), before):]
		if strings.Contains(log, "panic:") || strings.Contains(log, "\ngoroutine ") {
			t.Fatalf("%s: a panic\n%s", corruption, log)
		}
		if strings.Contains(log, "corrupt") {
			detected++
		} else {
			harmless++
		}
		t.Logf("%s: detected: %t", corruption, strings.Contains(log, "corrupt"))
		if err := c.CheckRunning(); err != nil {
			t.Fatal(err)
		}
	}
	if detected < cases/3 {
		t.Errorf("%d detected, %d harmless: the damage does not reach the data", detected, harmless)
	}
}

func logSize(t *testing.T, c *Cluster, i int) int {
	t.Helper()
	info, err := os.Stat(c.Process(i).LogPath())
	if err != nil {
		t.Fatal(err)
	}
	return int(info.Size())
}

// awaitSnapshot waits until server i has a snapshot on disk.
func (c *Cluster) awaitSnapshot(t *testing.T, i int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	err := c.Process(i).Await(ctx, 20*time.Millisecond, func(context.Context) bool {
		found, err := filepath.Glob(filepath.Join(c.specs[i].Dir, "data", "raft", "snapshots", "*", "meta.json"))
		return err == nil && len(found) > 0
	})
	if err != nil {
		t.Fatalf("server%d took no snapshot: %v", i, err)
	}
}

// awaitLeader waits until the cluster has a leader that accepts writes.
func (c *Cluster) awaitLeader(t *testing.T) int {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	leader := -1
	err := c.Process(0).Await(ctx, 20*time.Millisecond, func(ctx context.Context) bool {
		i, err := c.Leader(ctx)
		leader = i
		return err == nil && c.Process(i).Put(ctx, c.clients[i], "ready", "1")
	})
	if err != nil {
		t.Fatal(err)
	}
	return leader
}

// awaitSameEntries waits until stale reads at a server return the same entries as the leader. All
// entries that they return before must have been written.
func (c *Cluster) awaitSameEntries(t *testing.T, leader, i int) {
	t.Helper()
	want, err := c.readEntries(t.Context(), leader, "recurse")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var got map[string]workload.Entry
	err = c.Process(i).Await(ctx, 5*time.Millisecond, func(ctx context.Context) bool {
		got, err = c.readEntries(ctx, i, "recurse&stale")
		if err != nil {
			return false // the server does not serve reads yet
		}
		if wrong, ok := findUnwrittenEntry(got); ok {
			t.Errorf("server%d returned an entry that was never written: %s", i, wrong)
			return true
		}
		return maps.Equal(got, want)
	})
	if err != nil {
		t.Fatalf("server%d has %d entries, the cluster %d: %v", i, len(got), len(want), err)
	}
}

// TestCorruptSingleServer corrupts copies of a single server, which has no other server to recover its data from. It
// must fail to start with a message that names the corrupt file and the next steps, unless no data was affected.
func TestCorruptSingleServer(t *testing.T) {
	const cases = 10
	fabric := loopbackFabric(t)
	dir := t.TempDir()
	binary, err := agentproc.Build(t.Context(), dir, "")
	if err != nil {
		t.Fatal(err)
	}
	config := ClusterConfig{Binary: binary, Dir: filepath.Join(dir, "first"), Servers: 1, Extra: shortLogSettings()}
	original := NewCluster(config, fabric)
	defer original.Close()
	if err := original.Start(0); err != nil {
		t.Fatal(err)
	}
	original.awaitLeader(t)
	original.writeKeys(t, 0, 0, 500)
	original.awaitSnapshot(t, 0)
	want, err := original.readEntries(t.Context(), 0, "recurse")
	if err != nil {
		t.Fatal(err)
	}
	original.Close()
	r := rand.New(rand.NewPCG(3, 4))
	failed := 0
	for n := range cases {
		config.Dir = filepath.Join(dir, fmt.Sprint("copy", n))
		c := NewCluster(config, fabric)
		if err := os.CopyFS(c.specs[0].Dir, os.DirFS(original.specs[0].Dir)); err != nil {
			t.Fatal(err)
		}
		path := pickFile(t, r, c.specs[0].Dir, n)
		corruption, err := workload.CorruptFile(r, path)
		if err != nil {
			t.Fatal(err)
		}
		if c.failsToStart(t, corruption, path, want) {
			failed++
		}
	}
	t.Logf("%d of %d refused", failed, cases)
	if failed == 0 {
		t.Error("the damage does not reach the data")
	}
}

// failsToStart starts the only server, checks its data or its error message, and reports whether it failed to start.
func (c *Cluster) failsToStart(t *testing.T, corruption, path string, want map[string]workload.Entry) bool {
	t.Helper()
	defer c.Close()
	if err := os.Remove(filepath.Join(c.specs[0].Dir, "agent.log")); err != nil {
		t.Fatal(err)
	}
	if err := c.Start(0); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	p := c.Process(0)
	err := p.Await(ctx, 5*time.Millisecond, func(ctx context.Context) bool {
		got, err := c.readEntries(ctx, 0, "recurse")
		if err == nil && !maps.Equal(got, want) {
			t.Errorf("%s: serves %d entries of %d", corruption, len(got), len(want))
		}
		return err == nil
	})
	log := p.LogTail(1 << 20)
	if strings.Contains(log, "panic:") || strings.Contains(log, "\ngoroutine ") {
		t.Errorf("%s: a panic\n%s", corruption, log)
	}
	if err == nil {
		t.Logf("%s: harmless", corruption)
		return false
	}
	if !errors.Is(err, agentproc.ErrExited) || p.Err() == nil {
		t.Fatalf("%s: %v", corruption, err)
	}
	last := log[strings.LastIndex(strings.TrimRight(log, "\n"), "\n")+1:]
	t.Logf("%s: %s", corruption, strings.TrimSpace(last))
	for _, substr := range []string{filepath.Base(path), "backup", "move", c.specs[0].Dir} {
		if !strings.Contains(log, substr) {
			t.Errorf("%s: the message does not contain %q:\n%s", corruption, substr, log)
		}
	}
	return true
}
