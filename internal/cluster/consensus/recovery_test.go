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

// crash copies the files of running servers, as if they were killed, and returns the new directory.
// It lets running writes finish first: the record of the applied entries is hidden during a flush.
func crash(t *testing.T, root string) string {
	t.Helper()
	synctest.Wait()
	to := t.TempDir()
	if err := os.CopyFS(to, os.DirFS(root)); err != nil {
		t.Fatal(err)
	}
	return to
}

// alone starts one server of a cluster without the others.
func alone(t *testing.T, id, root string) (*cluster, *server) {
	t.Helper()
	c := newCluster(t)
	return c, c.start(id, onDisk(root))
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
				all := three(t, onDisk(root), small)
				for i := range c.entries {
					all.leader().apply(t, fmt.Sprint(i))
				}
				if c.snapshot {
					if err := all.servers["s3"].Snapshot(t.Context()); err != nil {
						t.Fatal(err)
					}
				}
				all.leader().apply(t, "last")
				want := all.leader().machine.Commands()
				time.Sleep(time.Second) // until the followers have the commit index
				left := crash(t, root)
				all.stopAll()

				one := newCluster(t)
				s := one.start("s3", onDisk(left), small)
				if got := s.machine.Commands(); !slices.Equal(got, want) {
					t.Errorf("restored %d commands, want %d", len(got), len(want))
				}
				if s.Complete() {
					t.Error("complete before a leader could have sent anything")
				}
				mustHave(t, s, "s1+ s2+ s3+")
				time.Sleep(2 * time.Second)
				if !s.Complete() {
					t.Error("not complete without a leader")
				}
				one.start("s1", onDisk(left), small)
				one.leader().apply(t, "after")
				s.mustSee(t, append(want, "after")...)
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
		c := three(t, onDisk(root))
		l := c.leader()
		l.apply(t, "kept")
		time.Sleep(time.Second) // until the leader has marked its state as complete
		c.net.Isolate(l.id, true)
		if _, _, err := l.Apply(t.Context(), []byte("cut off")); err == nil {
			t.Fatal("a leader without followers committed an entry")
		}
		left := crash(t, root)
		c.leader(l.id).apply(t, "instead")
		time.Sleep(time.Second)
		c.stopAll()

		one, s := alone(t, l.id, left)
		defer one.stopAll()
		time.Sleep(2 * time.Second)
		if got := s.machine.Commands(); !slices.Equal(got, []string{"kept"}) || !s.Complete() {
			t.Errorf("restored %q, complete: %t; want what was committed", got, s.Complete())
		}
	})
}

func TestAServerThatNeverCaughtUpIsNotComplete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		root := t.TempDir()
		c := three(t, onDisk(root))
		defer c.stopAll()
		l := c.leader()
		for i := range 100 {
			l.apply(t, fmt.Sprint(i))
		}
		// s4 gets entries, but cannot ask the leader for the commit index.
		c.start("s4", onDisk(root), func(c *consensus.Config) { c.Peers = nil })
		if c.servers["s4"].Complete() {
			t.Error("an empty server is complete")
		}
		if err := l.AddNonvoter(t.Context(), "s4", "s4"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		if s := c.servers["s4"]; s.Complete() || len(s.machine.Commands()) != 100 {
			t.Errorf("complete: %t, with %d commands", s.Complete(), len(s.machine.Commands()))
		}
		left := crash(t, root)

		one, s := alone(t, "s4", left)
		time.Sleep(10 * time.Second)
		if s.Complete() {
			t.Error("a restart made it complete")
		}
		one.stopAll()

		if err := c.servers["s4"].stop(); err != nil {
			t.Fatal(err)
		}
		s = c.start("s4", onDisk(root))
		time.Sleep(time.Second)
		if !s.Complete() {
			t.Error("not complete after it caught up")
		}
	})
}

// After a power cut, the mark may have an older applied index than readers had seen. The state must
// then not count as complete.
func TestStateAfterAPowerCutIsNotComplete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		root := t.TempDir()
		c := three(t, onDisk(root))
		time.Sleep(1500 * time.Millisecond) // the mark is flushed once a second
		flushed := crash(t, root)
		c.leader().apply(t, "in the last second")
		time.Sleep(100 * time.Millisecond)
		left := crash(t, root)
		c.stopAll()
		const mark = "s3/raft/mark"
		old, err := os.ReadFile(filepath.Join(flushed, mark))
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(left, mark), old, 0o600); err != nil {
			t.Fatal(err)
		}

		one, s := alone(t, "s3", left)
		defer one.stopAll()
		time.Sleep(10 * time.Second)
		if s.Complete() {
			t.Errorf("complete with %q", s.machine.Commands())
		}
	})
}
