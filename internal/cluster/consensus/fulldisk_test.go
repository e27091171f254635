package consensus_test

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/consensus"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// IsLowOnSpace, NeedsCompaction and ReserveSpace let the Node detect that the disk is full.
func (d *faultyLogStore) IsLowOnSpace() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.lowOnSpace
}

func (d *faultyLogStore) NeedsCompaction() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.needsCompaction
}

func (d *faultyLogStore) ReserveSpace() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.lowOnSpace {
		return syscall.ENOSPC
	}
	return d.err
}

func (d *faultyLogStore) setLowOnSpace(low bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lowOnSpace = low
}

// A server with a full disk remains a follower, also after the leader has died.
func TestFullDiskDoesNotBecomeLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, disks := newFaultyDiskCluster(t)
		defer c.stopAll()
		full := c.waitForLeader()
		full.mustApply(t, "before")
		disks[full.id].failAppends(syscall.ENOSPC)
		if _, _, err := full.Apply(t.Context(), []byte("x")); !failure.Is(err, failure.OutcomeUnknown) {
			t.Errorf("the write that found the disk full: %v", err)
		}
		next := c.waitForLeader(full.id)
		next.mustApply(t, "during")
		for range 5 {
			if err := next.TransferLeadership(t.Context(), full.id); err == nil {
				t.Error("the server with the full disk took the leadership")
			}
			time.Sleep(3 * time.Second)
			if l := c.waitForLeader(); l == full {
				t.Error("the server with the full disk leads")
			}
		}
		disks[full.id].failAppends(nil)
		start := time.Now()
		full.assertCommands(t, "before", "during")
		if took := time.Since(start); took > 15*time.Second {
			t.Errorf("caught up %s after there was free space", took)
		}
	})
}

// A single server whose disk has no space for even one entry keeps running and rejects writes immediately. It does not
// start one election after another.
func TestFullDiskOfTheOnlyServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		disks := useFaultyLogStores(c)
		s := c.startServer("s1")
		defer c.stopAll()
		if err := s.Bootstrap([]consensus.Server{{ID: "s1", Address: "s1", Voter: true}}); err != nil {
			t.Fatal(err)
		}
		c.waitForLeader().mustApply(t, "before")
		disks["s1"].failAppends(syscall.EDQUOT)
		if _, _, err := s.Apply(t.Context(), []byte("x")); !failure.Is(err, failure.OutcomeUnknown) {
			t.Errorf("the write that found the disk full: %v", err)
		}
		time.Sleep(10 * time.Second)
		term := s.Leadership().Get().Term
		time.Sleep(time.Minute)
		if now := s.Leadership().Get().Term; now != term {
			t.Errorf("the term went from %d to %d within a minute", term, now)
		}
		disks["s1"].failAppends(nil)
		start := time.Now()
		c.waitForLeader().mustApply(t, "after")
		if took := time.Since(start); took > 10*time.Second {
			t.Errorf("writes succeeded again after %s", took)
		}
		s.assertCommands(t, "before", "after")
	})
}

// While the disk is nearly full, snapshots replace the old entries of the log.
func TestNearlyFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, disks := newFaultyDiskCluster(t)
		defer c.stopAll()
		l := c.waitForLeader()
		var want []string
		for i := range 100 {
			want = append(want, fmt.Sprint(i))
			l.mustApply(t, want[i])
		}
		for _, d := range disks {
			d.mu.Lock()
			d.needsCompaction = true
			d.mu.Unlock()
		}
		time.Sleep(5 * time.Second)
		for id, d := range disks {
			if first, err := d.FirstIndex(); err != nil || first < 80 {
				t.Errorf("the log of %s begins at %d, %v", id, first, err)
			}
		}
		l.mustApply(t, "after")
		for _, s := range c.servers {
			s.assertCommands(t, append(want, "after")...)
		}
	})
}

// Followers with full disks respond to heartbeats, so the leader stays in place. It must report that writes have no
// quorum.
func TestFullDisksOfAMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, disks := newFaultyDiskCluster(t)
		defer c.stopAll()
		l := c.waitForLeader()
		l.mustApply(t, "before")
		for _, s := range c.otherServers(l) {
			disks[s.id].failAppends(syscall.ENOSPC)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if _, _, err := l.Apply(ctx, []byte("x")); !failure.Is(err, failure.OutcomeUnknown) {
			t.Errorf("a write before the leader has noticed: %v", err)
		}
		start := time.Now()
		_, _, err := l.Apply(t.Context(), []byte("y"))
		if !failure.Is(err, failure.NotStored) || !strings.Contains(err.Error(), "a majority of servers has been unable") || time.Since(start) > 0 {
			t.Errorf("a write after %s: %v", time.Since(start), err)
		}
		l.assertCommands(t, "before")
		for _, s := range c.otherServers(l) {
			disks[s.id].failAppends(nil)
		}
		time.Sleep(15 * time.Second)
		if now := c.waitForLeader(); now != l {
			t.Errorf("%s leads, want %s", now.id, l.id)
		}
		l.mustApply(t, "after")
		for _, s := range c.servers {
			s.assertCommands(t, "before", "x", "after")
		}
	})
}

// If all disks are full, there is still a leader for reads. It rejects writes and names the reason.
func TestFullDisksRejectWritesAndServeReads(t *testing.T) {
	for _, c := range []struct {
		name    string
		writing bool // the leader's disk becomes full during a write, so that another server becomes leader
	}{{"without writes", false}, {"during a write", true}} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { testAllDisksFull(t, c.writing) })
		})
	}
}

func testAllDisksFull(t *testing.T, writing bool) {
	c, disks := newFaultyDiskCluster(t)
	defer c.stopAll()
	l := c.waitForLeader()
	l.mustApply(t, "before")
	if writing {
		disks[l.id].failAppends(syscall.ENOSPC)
		if _, _, err := l.Apply(t.Context(), []byte("x")); !failure.Is(err, failure.OutcomeUnknown) {
			t.Errorf("the write that found the disk full: %v", err)
		}
		disks[l.id].failAppends(nil)
	}
	for _, d := range disks {
		d.setLowOnSpace(true)
	}
	time.Sleep(30 * time.Second)
	l = c.waitForLeader()
	start := time.Now()
	_, _, err := l.Apply(t.Context(), []byte("x"))
	if !failure.Is(err, failure.NotStored) || !strings.Contains(err.Error(), "full since") || time.Since(start) > 0 {
		t.Errorf("Apply after %s: %v", time.Since(start), err)
	}
	for _, s := range c.servers {
		s.assertCommands(t, "before")
	}
	for _, d := range disks {
		d.setLowOnSpace(false)
	}
	time.Sleep(2 * time.Second)
	c.waitForLeader().mustApply(t, "after")
}
