package consensus_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/cluster/consensus"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// faultyLogStore is a log store whose appends can block or fail.
type faultyLogStore struct {
	raft.LogStore

	mu         sync.Mutex
	held       chan struct{}
	err        error
	lowOnSpace bool // there is space only for small entries

	needsCompaction bool
}

func (d *faultyLogStore) IsMonotonic() bool { return true }

func (d *faultyLogStore) StoreLogs(logs []*raft.Log) error {
	d.mu.Lock()
	held, err := d.held, d.err
	if err == nil && d.lowOnSpace && len(logs[0].Data) > 1000 {
		err = syscall.ENOSPC
	}
	d.mu.Unlock()
	if held != nil {
		<-held
	}
	if err != nil {
		return err
	}
	return d.LogStore.StoreLogs(logs)
}

func (d *faultyLogStore) blockAppends() (release func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	held := make(chan struct{})
	d.held = held
	return func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.held = nil
		close(held)
	}
}

func (d *faultyLogStore) failAppends(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.err = err
}

func useFaultyLogStores(c *cluster) map[string]*faultyLogStore {
	disks := map[string]*faultyLogStore{}
	c.prepare = func(s *server) {
		d := &faultyLogStore{}
		disks[s.id] = d
		s.WrapLogs(func(l raft.LogStore) raft.LogStore { d.LogStore = l; return d })
	}
	return disks
}

func newFaultyDiskCluster(t *testing.T) (*cluster, map[string]*faultyLogStore) {
	c := newCluster(t)
	disks := useFaultyLogStores(c)
	bootstrapThree(t, c)
	return c, disks
}

func TestStalledLeaderIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, disks := newFaultyDiskCluster(t)
		defer c.stopAll()
		old := c.waitForLeader()
		old.mustApply(t, "before")
		release := disks[old.id].blockAppends()
		start := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		result := make(chan error, 1)
		go func() {
			_, _, err := old.Apply(ctx, []byte("held"))
			result <- err
		}()
		time.Sleep(4 * time.Second)
		if !old.Leadership().Get().IsLeader {
			t.Error("a pause within the limit cost the leadership")
		}
		next := c.waitForLeader(old.id)
		if took := time.Since(start); took > 10*time.Second {
			t.Errorf("a stalled leader was replaced after %s", took)
		}
		next.mustApply(t, "after")
		time.Sleep(2 * time.Second)
		if l := old.Leadership().Get(); l.IsLeader {
			t.Errorf("leadership on the stalled server: %+v", l)
		}
		release()
		if err := <-result; !failure.Is(err, failure.OutcomeUnknown) {
			t.Errorf("the held write ended with %v", err)
		}
		for _, s := range c.servers {
			s.assertCommands(t, "before", "after")
		}
	})
}

// A snapshot waits for raft, and so for a stalled disk.
func TestStallIsNoticedDuringASnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		defer c.stopAll()
		disks := useFaultyLogStores(c)
		c.bootstrap(1, func(c *consensus.Config) { c.Machine = slowFSM{c.Machine} })
		s := c.waitForLeader()
		time.Sleep(time.Second) // until startup is complete: fake time stands still while it waits for a slow batch
		for range 60 {          // a snapshot is due at the next check
			s.mustApply(t, "x")
		}
		var writing sync.WaitGroup
		defer writing.Wait()
		defer disks[s.id].blockAppends()()
		writing.Go(func() { _, _, _ = s.Apply(t.Context(), []byte("held")) })
		time.Sleep(10 * time.Second)
		if l := s.Leadership().Get(); l.IsLeader {
			t.Errorf("leadership after a stall of 10 s = %+v, want no leader", l)
		}
	})
}

func TestStalledFollowerCatchesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, disks := newFaultyDiskCluster(t)
		defer c.stopAll()
		l := c.waitForLeader()
		l.mustApply(t, "0")
		f := c.otherServers(l)[0]
		release := disks[f.id].blockAppends()
		for i := range 60 {
			l.mustApply(t, fmt.Sprint(i+1))
			time.Sleep(time.Second)
		}
		if now := c.waitForLeader(); now != l {
			t.Errorf("%s became leader because of a stalled follower", now.id)
		}
		release()
		start := time.Now()
		f.assertCommands(t, l.machine.Commands()...)
		if took := time.Since(start); took > 30*time.Second {
			t.Errorf("caught up after %s", took)
		}
	})
}

func TestFailingDiskStopsTheNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, disks := newFaultyDiskCluster(t)
		l := c.waitForLeader()
		disks[l.id].failAppends(syscall.EIO)
		if _, _, err := l.Apply(t.Context(), []byte("x")); !failure.Is(err, failure.OutcomeUnknown) {
			t.Errorf("Apply = %v", err)
		}
		if err := l.stop(); !errors.Is(err, syscall.EIO) {
			t.Errorf("Run ended with %v", err)
		}
		delete(c.servers, l.id)
		c.waitForLeader().mustApply(t, "y")
		c.stopAll()
	})
}
