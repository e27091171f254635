package consensus_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/consensus"
)

// copyAsCrashed copies the files of running servers, as if they were killed, and returns the new directory. It lets
// writes in flight finish first, because the applied index is hidden during an fsync.
func copyAsCrashed(t *testing.T, root string) string {
	t.Helper()
	synctest.Wait()
	to := t.TempDir()
	if err := os.CopyFS(to, os.DirFS(root)); err != nil {
		t.Fatal(err)
	}
	return to
}

// startWithoutPeers starts one server of a cluster without the others.
func startWithoutPeers(t *testing.T, id, root string) (*cluster, *server) {
	t.Helper()
	c := newCluster(t)
	return c, c.startServer(id, onDisk(root))
}

func TestStateIsRestoredBeforeThereIsALeader(t *testing.T) {
	for _, c := range []struct {
		name     string
		snapshot bool
		entries  int
	}{
		{"from the log", false, 20},
		{"from a snapshot and the log", true, 20},
		{"from more batches than raft's queue holds", false, 129 * 4},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				root := t.TempDir()
				small := func(c *consensus.Config) { c.MaxAppendEntries = 4 }
				all := newThreeServerCluster(t, onDisk(root), small)
				for i := range c.entries {
					all.waitForLeader().mustApply(t, fmt.Sprint(i))
				}
				if c.snapshot {
					if err := all.servers["s3"].Snapshot(t.Context()); err != nil {
						t.Fatal(err)
					}
				}
				all.waitForLeader().mustApply(t, "last")
				want := all.waitForLeader().machine.Commands()
				time.Sleep(time.Second) // until the followers have the commit index
				left := copyAsCrashed(t, root)
				all.stopAll()

				one := newCluster(t)
				s := one.startServer("s3", onDisk(left), small)
				if got := s.machine.Commands(); !slices.Equal(got, want) {
					t.Errorf("restored %d commands, want %d", len(got), len(want))
				}
				if s.HasCompleteState() {
					t.Error("complete before a leader could have sent anything")
				}
				assertConfiguration(t, s, "s1+ s2+ s3+")
				time.Sleep(2 * time.Second)
				if !s.HasCompleteState() {
					t.Error("not complete without a leader")
				}
				one.startServer("s1", onDisk(left), small)
				one.waitForLeader().mustApply(t, "after")
				s.assertCommands(t, append(want, "after")...)
				if err := s.Snapshot(t.Context()); err != nil {
					t.Error(err)
				}
				one.stopAll()
			})
		})
	}
}

// Entries that a leader could not commit may be deleted from its log later.
func TestOnlyCommittedEntriesAreRestored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		root := t.TempDir()
		c := newThreeServerCluster(t, onDisk(root))
		l := c.waitForLeader()
		l.mustApply(t, "kept")
		time.Sleep(time.Second) // until the leader has marked its state as complete
		c.net.Isolate(l.id, true)
		if _, _, err := l.Apply(t.Context(), []byte("cut off")); err == nil {
			t.Fatal("a leader without followers committed an entry")
		}
		left := copyAsCrashed(t, root)
		c.waitForLeader(l.id).mustApply(t, "instead")
		time.Sleep(time.Second)
		c.stopAll()

		one, s := startWithoutPeers(t, l.id, left)
		defer one.stopAll()
		time.Sleep(2 * time.Second)
		if got := s.machine.Commands(); !slices.Equal(got, []string{"kept"}) || !s.HasCompleteState() {
			t.Errorf("restored %q, complete: %t; want what was committed", got, s.HasCompleteState())
		}
	})
}

func TestAServerThatNeverCaughtUpIsNotComplete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		root := t.TempDir()
		c := newThreeServerCluster(t, onDisk(root))
		defer c.stopAll()
		l := c.waitForLeader()
		for i := range 100 {
			l.mustApply(t, fmt.Sprint(i))
		}
		// s4 gets entries, but cannot request the commit index from the leader.
		c.startServer("s4", onDisk(root), func(c *consensus.Config) { c.Peers = nil })
		if c.servers["s4"].HasCompleteState() {
			t.Error("an empty server is complete")
		}
		if err := l.AddNonvoter(t.Context(), "s4", "s4"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		if s := c.servers["s4"]; s.HasCompleteState() || len(s.machine.Commands()) != 100 {
			t.Errorf("complete: %t, with %d commands", s.HasCompleteState(), len(s.machine.Commands()))
		}
		left := copyAsCrashed(t, root)

		one, s := startWithoutPeers(t, "s4", left)
		time.Sleep(10 * time.Second)
		if s.HasCompleteState() {
			t.Error("a restart made it complete")
		}
		one.stopAll()

		if err := c.servers["s4"].stop(); err != nil {
			t.Fatal(err)
		}
		s = c.startServer("s4", onDisk(root))
		time.Sleep(time.Second)
		if !s.HasCompleteState() {
			t.Error("not complete after it caught up")
		}
	})
}

// After a power failure, the mark may have an older applied index than readers had seen. The state must then not count
// as complete.
func TestStateAfterAPowerCutIsNotComplete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		root := t.TempDir()
		c := newThreeServerCluster(t, onDisk(root))
		time.Sleep(1500 * time.Millisecond) // the mark is fsynced once a second
		synced := copyAsCrashed(t, root)
		c.waitForLeader().mustApply(t, "in the last second")
		time.Sleep(100 * time.Millisecond)
		left := copyAsCrashed(t, root)
		c.stopAll()
		const mark = "s3/raft/mark"
		old, err := os.ReadFile(filepath.Join(synced, mark))
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(left, mark), old, 0o600); err != nil {
			t.Fatal(err)
		}

		one, s := startWithoutPeers(t, "s3", left)
		defer one.stopAll()
		time.Sleep(10 * time.Second)
		if s.HasCompleteState() {
			t.Errorf("complete with %q", s.machine.Commands())
		}
	})
}
