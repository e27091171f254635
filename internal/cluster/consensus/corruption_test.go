package consensus_test

import (
	"fmt"
	"io/fs"
	"math/rand"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/cluster/consensus"
	"github.com/ctl-sh/ctl/internal/util/durable"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// onDisk stores the state of each server in a directory below root, in small files.
func onDisk(root string) func(*consensus.Config) {
	return func(c *consensus.Config) {
		c.Dir = filepath.Join(root, c.ID, "raft")
		c.SegmentBytes = 16 << 10
		c.Reloadable.TrailingLogs = 40
	}
}

func startSingleOnDisk(t testing.TB, c *cluster, root string, change ...func(*consensus.Config)) *server {
	t.Helper()
	s := c.startServer("s1", append([]func(*consensus.Config){onDisk(root)}, change...)...)
	if !s.HasState() {
		if err := s.Bootstrap([]consensus.Server{{ID: "s1", Address: "s1", Voter: true}}); err != nil {
			t.Fatal(err)
		}
	}
	c.waitForLeader()
	return s
}

func TestRestartKeepsEverything(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		root := t.TempDir()
		var want []string
		for round := range 4 {
			c := newCluster(t)
			s := startSingleOnDisk(t, c, root)
			s.assertCommands(t, want...)
			for i := range 60 {
				cmd := fmt.Sprintf("%d-%d", round, i)
				s.mustApply(t, cmd)
				want = append(want, cmd)
			}
			if round%2 == 0 {
				if err := s.Snapshot(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			c.stopAll()
		}
		mustBePrivate(t, root)
	})
}

// mustBePrivate fails if other users than the owner may read a file below root.
func mustBePrivate(t *testing.T, root string) {
	t.Helper()
	err := filepath.WalkDir(filepath.Join(root, "s1", "raft"), func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err == nil && info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s has mode %s", path, info.Mode())
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}

// TestCorruptStateIsNotServed flips bits in the files of a stopped server, and truncates them. The server must then
// report corruption, or return exactly the state that it had.
func TestCorruptStateIsNotServed(t *testing.T) {
	trials := 300
	if testing.Short() {
		trials = 40
	}
	root := t.TempDir()
	var want []string
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		s := startSingleOnDisk(t, c, root)
		for i := range 260 {
			cmd := fmt.Sprintf("command %d %s", i, strings.Repeat("y", i%150))
			s.mustApply(t, cmd)
			want = append(want, cmd)
			if i == 80 || i == 160 {
				if err := s.Snapshot(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
		}
		c.stopAll()
	})
	files := stateFiles(t, root)
	r := rand.New(rand.NewSource(1))
	detected, harmless := 0, map[string]int{}
	for i := range trials {
		path := files[i%len(files)]
		where := copyAndCorrupt(t, r, root, path)
		got, err := commandsAfterRestart(t, where.root)
		switch {
		case durable.IsCorruption(err):
			detected++
		case err != nil:
			t.Errorf("%s: %v", where, err)
		case !slices.Equal(got, want):
			t.Errorf("%s: undetected damage: %d commands instead of %d", where, len(got), len(want))
		default:
			harmless[filepath.Base(path)]++
		}
	}
	t.Logf("%d files, %d trials: %d detected, harmless %v", len(files), trials, detected, harmless)
	if detected < trials/3 {
		t.Errorf("only %d of %d changes were detected: they did not damage the data", detected, trials)
	}
}

func stateFiles(t *testing.T, root string) []string {
	t.Helper()
	var files []string
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		// Files that only reserve space have no content, and replaced files are never read.
		if err == nil && d.Type().IsRegular() && d.Name() != "reserve" && d.Name() != "permTest" && filepath.Ext(path) != ".tmp" {
			rel, _ := filepath.Rel(root, path) // both are absolute
			files = append(files, rel)
		}
		return err
	})
	if err != nil || len(files) < 8 {
		t.Fatalf("files %v, %v", files, err)
	}
	return files
}

type corruptionSite struct {
	root, file, what string
}

func (p corruptionSite) String() string { return p.file + ", " + p.what }

// copyAndCorrupt copies the state and flips a bit of the file, or truncates it.
func copyAndCorrupt(t *testing.T, r *rand.Rand, root, file string) corruptionSite {
	t.Helper()
	to, err := os.MkdirTemp(t.TempDir(), "") //nolint:usetesting // each copy needs its own directory
	if err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(to, os.DirFS(root)); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(to, file)
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	operation := ""
	if r.Intn(4) == 0 {
		n := r.Intn(len(b))
		b, operation = b[:n], fmt.Sprintf("cut to %d bytes", n)
	} else {
		bit := r.Intn(len(b) * 8)
		b[bit/8] ^= 1 << (bit % 8)
		operation = fmt.Sprintf("bit %d of byte %d", bit%8, bit/8)
	}
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
	return corruptionSite{to, file, operation}
}

// commandsAfterRestart starts a server with the state in root and returns its commands.
func commandsAfterRestart(t *testing.T, root string) (got []string, err error) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		var s *server
		s, err = c.tryStartServer("s1", onDisk(root), func(c *consensus.Config) { c.OnCorruption = consensus.FailStart })
		if err != nil {
			return
		}
		defer c.stopAll()
		c.waitForLeader()
		if _, e := s.ReadBarrier(t.Context()); e != nil {
			t.Error(e)
		}
		got = s.machine.Commands()
	})
	return got, err
}

func TestCorruptionErrorNamesTheNextStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		root := t.TempDir()
		c := newCluster(t)
		s := startSingleOnDisk(t, c, root)
		s.mustApply(t, "x")
		c.stopAll()
		corruptLastEntry(t, root, "s1")
		_, err := c.tryStartServer("s1", onDisk(root), func(c *consensus.Config) { c.OnCorruption = consensus.FailStart })
		if !durable.IsCorruption(err) {
			t.Fatalf("start = %v", err)
		}
		for _, want := range []string{"wal", "index", "backup", "move"} {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("error %q, want one with %q", err, want)
			}
		}
		if left, _ := filepath.Glob(filepath.Join(root, "s1", "*")); len(left) != 1 {
			t.Errorf("the refusal left %q", left)
		}
	})
}

// corruptLastEntry flips a bit in the newest entry of a stopped server's log.
func corruptLastEntry(t *testing.T, root, id string) {
	t.Helper()
	logs, err := filepath.Glob(filepath.Join(root, id, "raft", "wal", "*.wal"))
	if err != nil || len(logs) == 0 {
		t.Fatalf("logs %v, %v", logs, err)
	}
	path := logs[len(logs)-1]
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	n := len(b) - 1
	for b[n] == 0 {
		n--
	}
	b[n-12] ^= 1
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestCorruptFollowerStartsEmptyAndCatchesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		root := t.TempDir()
		c := newThreeServerCluster(t, onDisk(root))
		defer c.stopAll()
		l := c.waitForLeader()
		for i := range 50 {
			l.mustApply(t, fmt.Sprint(i))
		}
		f := c.otherServers(l)[0]
		if err := f.stop(); err != nil {
			t.Fatal(err)
		}
		corruptLastEntry(t, root, f.id)
		f = c.startServer(f.id, onDisk(root))
		if !f.HasState() {
			t.Error("HasState = false after the state was lost, want true")
		}
		if err := f.Bootstrap(nil); !failure.Is(err, failure.Conflict) {
			t.Errorf("Bootstrap on probation = %v", err)
		}
		if archived, _ := filepath.Glob(filepath.Join(root, f.id, "raft.damaged-*")); len(archived) != 1 {
			t.Errorf("damaged directories: %q", archived)
		}
		f.assertCommands(t, l.machine.Commands()...)
		time.Sleep(3 * time.Second)
		if f.OnProbation() {
			t.Error("still on probation after it caught up")
		}
	})
}

// TestNoVoteWithoutAcknowledgedEntries shows the need for the probation: only s1 and s3 have an
// acknowledged write. s3 loses it. Without it, s2 and s3 must not elect a leader, although they are
// a majority.
func TestNoVoteWithoutAcknowledgedEntries(t *testing.T) {
	for _, c := range []struct {
		name    string
		forgets bool // an injected fault: the probation is deleted
	}{{"on probation", false}, {"probation removed", true}} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { testVoteAfterStateLoss(t, c.forgets) })
		})
	}
}

func testVoteAfterStateLoss(t *testing.T, forgets bool) {
	root := t.TempDir()
	c := newThreeServerCluster(t, onDisk(root))
	c.waitForLeader().mustApply(t, "everywhere")
	if l := c.waitForLeader(); l.id != "s1" {
		t.Fatalf("%s leads", l.id)
	}
	time.Sleep(time.Second)
	c.net.Isolate("s2", true)
	c.servers["s1"].mustApply(t, "on s1 and s3")
	c.servers["s3"].assertCommands(t, "everywhere", "on s1 and s3")
	c.stopAll()
	c.net.Isolate("s2", false)
	corruptLastEntry(t, root, "s3")
	if forgets {
		// The server detects the corruption and is stopped before it gets any entries.
		c.startServer("s3", onDisk(root))
		if err := c.servers["s3"].stop(); err != nil {
			t.Fatal(err)
		}
		if err := os.Remove(filepath.Join(root, "s3", "raft", "probation")); err != nil {
			t.Fatal(err)
		}
	}
	delete(c.servers, "s1")
	c.startServer("s2", onDisk(root))
	c.startServer("s3", onDisk(root))
	defer c.stopAll()
	time.Sleep(20 * time.Second)
	if !forgets { // the probation must survive a restart
		if err := c.servers["s3"].stop(); err != nil {
			t.Fatal(err)
		}
		c.startServer("s3", onDisk(root))
		time.Sleep(20 * time.Second)
	}
	elected := c.servers["s2"].Leadership().Get().Ready || c.servers["s3"].Leadership().Get().Ready
	if elected != forgets {
		t.Fatalf("without s1 a leader was elected: %v", elected)
	}
	if forgets {
		return // without the probation, the acknowledged write is lost
	}
	if !c.servers["s3"].OnProbation() {
		t.Error("the probation did not survive a restart")
	}
	c.startServer("s1", onDisk(root))
	c.waitForLeader()
	for _, s := range c.servers {
		s.assertCommands(t, "everywhere", "on s1 and s3")
	}
	time.Sleep(3 * time.Second)
	if c.servers["s3"].OnProbation() {
		t.Error("still on probation after it caught up")
	}
}

// If a crash interrupts a quarantine between its two renames, the next start completes it.
func TestQuarantineSurvivesACrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		root := t.TempDir()
		c := newThreeServerCluster(t, onDisk(root))
		defer c.stopAll()
		l := c.waitForLeader()
		l.mustApply(t, "x")
		f := c.otherServers(l)[0]
		if err := f.stop(); err != nil {
			t.Fatal(err)
		}
		corruptLastEntry(t, root, f.id)
		isolated := onDisk(root)
		c.net.Isolate(f.id, true)
		f = c.startServer(f.id, isolated)
		if err := f.stop(); err != nil {
			t.Fatal(err)
		}
		dir := filepath.Join(root, f.id, "raft")
		if err := os.Rename(dir, dir+".new"); err != nil {
			t.Fatal(err)
		}
		f = c.startServer(f.id, isolated)
		if !f.OnProbation() {
			t.Error("the probation was lost")
		}
		c.net.Isolate(f.id, false)
		f.assertCommands(t, "x")
	})
}

// If the newest snapshot is corrupt, the older one and the log restore the state.
func TestOlderSnapshotReplacesCorruptOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		root := t.TempDir()
		keepAll := func(c *consensus.Config) { c.Reloadable.TrailingLogs = 10240 }
		c := newCluster(t)
		s := startSingleOnDisk(t, c, root, keepAll)
		for i := range 100 {
			s.mustApply(t, fmt.Sprint(i))
			if i == 30 || i == 60 {
				if err := s.Snapshot(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
		}
		want := s.machine.Commands()
		c.stopAll()
		states, err := filepath.Glob(filepath.Join(root, "s1", "raft", "snapshots", "*", "state.bin"))
		if err != nil || len(states) != 2 {
			t.Fatalf("snapshots %v, %v", states, err)
		}
		newest := states[1]
		if err := os.Truncate(newest, 100); err != nil {
			t.Fatal(err)
		}
		c = newCluster(t)
		s = startSingleOnDisk(t, c, root, keepAll, func(c *consensus.Config) { c.OnCorruption = consensus.FailStart })
		defer c.stopAll()
		s.assertCommands(t, want...)
		time.Sleep(3 * time.Second) // until a new snapshot replaces the corrupt one
		if left, _ := filepath.Glob(filepath.Join(root, "s1", "raft", "snapshots", "*")); len(left) != 2 {
			t.Errorf("snapshots are now %q", left)
		}
	})
}

// TestSnapshotOfALongLogAfterTheStart restarts a server before raft's snapshot interval has passed.
// It must take a snapshot, or every restart would apply a longer log.
func TestSnapshotOfALongLogAfterTheStart(t *testing.T) {
	for _, c := range []struct {
		name    string
		entries int
		want    bool
	}{
		{"long", 60, true},
		{"short", 20, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				root := t.TempDir()
				threshold := func(c *consensus.Config) {
					c.Reloadable.SnapshotThreshold, c.Reloadable.SnapshotInterval = 40, time.Hour
				}
				first := newCluster(t)
				s := startSingleOnDisk(t, first, root, threshold)
				for i := range c.entries {
					s.mustApply(t, fmt.Sprint(i))
				}
				first.stopAll()
				second := newCluster(t)
				s = startSingleOnDisk(t, second, root, threshold)
				time.Sleep(3 * time.Second)
				synctest.Wait()
				if got := s.Stats()["last_snapshot_index"] != "0"; got != c.want {
					t.Errorf("took a snapshot: %v, want %v", got, c.want)
				}
				second.stopAll()
			})
		})
	}
}

// The log of a server that has received a snapshot begins after it. Here compaction has the same effect.
func TestNewServerCatchesUpWithARestartedLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		root := t.TempDir()
		first := newCluster(t)
		s := startSingleOnDisk(t, first, root, func(c *consensus.Config) { c.Reloadable.TrailingLogs = 0 })
		s.mustApply(t, "in the snapshot")
		if err := s.Snapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
		s.mustApply(t, "in the log")
		first.stopAll()
		second := newCluster(t)
		defer second.stopAll()
		s = startSingleOnDisk(t, second, root)
		time.Sleep(3 * time.Second)
		added := second.startServer("s2", onDisk(root))
		if err := s.AddNonvoter(t.Context(), "s2", "s2"); err != nil {
			t.Fatal(err)
		}
		s.mustApply(t, "new")
		added.assertCommands(t, "in the snapshot", "in the log", "new")
	})
}

// slowFSM takes a while to apply an entry.
type slowFSM struct{ consensus.StateMachine }

// ApplyBatch implements raft.BatchingFSM.
func (m slowFSM) ApplyBatch(logs []*raft.Log) []any {
	time.Sleep(time.Duration(len(logs)) * 10 * time.Millisecond)
	return m.StateMachine.ApplyBatch(logs)
}

// TestSnapshotBeforeAReplayIsLong has few entries, which take long to apply.
func TestSnapshotBeforeAReplayIsLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		s := startSingleOnDisk(t, c, t.TempDir(), func(c *consensus.Config) { c.Machine = slowFSM{c.Machine} })
		time.Sleep(time.Second) // until startup is complete: fake time stands still while it waits for a slow batch
		covered := func() int {
			time.Sleep(2 * time.Second) // until the next check
			synctest.Wait()
			index, err := strconv.Atoi(s.Stats()["last_snapshot_index"])
			if err != nil {
				t.Fatal(err)
			}
			return index
		}
		apply := func(n int) {
			for i := range n {
				s.mustApply(t, fmt.Sprint(i))
			}
		}
		apply(30)
		if index := covered(); index != 0 {
			t.Errorf("got a snapshot of index %d after 0.3 s of work", index)
		}
		apply(30)
		first := covered()
		if first == 0 {
			t.Error("got no snapshot after 0.6 s of work")
		}
		apply(30)
		if index := covered(); index != first {
			t.Errorf("got another snapshot, of index %d after %d, for 0.3 s of work", index, first)
		}
		c.stopAll()
	})
}

// failingSnapshotFSM counts its snapshots, all of which fail.
type failingSnapshotFSM struct {
	slowFSM
	attempts *atomic.Int32
}

// Snapshot implements raft.FSM.
func (m failingSnapshotFSM) Snapshot() (raft.FSMSnapshot, error) {
	m.attempts.Add(1)
	return nil, syscall.ENOSPC
}

// Each attempt to write a snapshot that does not fit fills the disk, which the log needs.
func TestFailedEarlySnapshotIsRetriedAfterADelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		defer c.stopAll()
		var attempts atomic.Int32
		s := startSingleOnDisk(t, c, t.TempDir(), func(c *consensus.Config) {
			c.Machine = failingSnapshotFSM{slowFSM{c.Machine}, &attempts}
		})
		time.Sleep(time.Second) // until startup is complete: fake time stands still while it waits for a slow batch
		work := func() {
			for range 60 {
				s.mustApply(t, "x")
			}
			time.Sleep(5 * time.Second)
		}
		work()
		work()
		if got := attempts.Load(); got != 1 {
			t.Errorf("%d attempts within 13 s, want 1", got)
		}
		time.Sleep(30 * time.Second)
		if got := attempts.Load(); got != 2 {
			t.Errorf("%d attempts within 43 s, want 2", got)
		}
	})
}
