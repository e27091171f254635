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

// Short, Crowded and MakeRoom let the Node detect that the disk is full.
func (d *disk) Short() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.short
}

func (d *disk) Crowded() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.crowded
}

func (d *disk) MakeRoom() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.short {
		return syscall.ENOSPC
	}
	return d.err
}

func (d *disk) runShort(short bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.short = short
}

// A server with a full disk remains a follower, also after the leader has died.
func TestFullDiskDoesNotBecomeLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, disks := threeOnDisks(t)
		defer c.stopAll()
		full := c.leader()
		full.apply(t, "before")
		disks[full.id].fail(syscall.ENOSPC)
		if _, _, err := full.Apply(t.Context(), []byte("x")); !failure.Is(err, failure.OutcomeUnknown) {
			t.Errorf("the write that found the disk full: %v", err)
		}
		next := c.leader(full.id)
		next.apply(t, "during")
		for range 5 {
			if err := next.TransferLeadership(t.Context(), full.id); err == nil {
				t.Error("the server with the full disk took the leadership")
			}
			time.Sleep(3 * time.Second)
			if l := c.leader(); l == full {
				t.Error("the server with the full disk leads")
			}
		}
		disks[full.id].fail(nil)
		start := time.Now()
		full.mustSee(t, "before", "during")
		if took := time.Since(start); took > 15*time.Second {
			t.Errorf("caught up %s after there was free space", took)
		}
	})
}

// A server without others, whose disk has no space for a single entry, keeps running and refuses
// writes at once. It does not start one election after the other.
func TestFullDiskOfTheOnlyServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		disks := onDisks(c)
		s := c.start("s1")
		defer c.stopAll()
		if err := s.Bootstrap([]consensus.Server{{ID: "s1", Address: "s1", Voter: true}}); err != nil {
			t.Fatal(err)
		}
		c.leader().apply(t, "before")
		disks["s1"].fail(syscall.EDQUOT)
		if _, _, err := s.Apply(t.Context(), []byte("x")); !failure.Is(err, failure.OutcomeUnknown) {
			t.Errorf("the write that found the disk full: %v", err)
		}
		time.Sleep(10 * time.Second)
		term := s.Leadership().Get().Term
		time.Sleep(time.Minute)
		if now := s.Leadership().Get().Term; now != term {
			t.Errorf("the term went from %d to %d within a minute", term, now)
		}
		disks["s1"].fail(nil)
		start := time.Now()
		c.leader().apply(t, "after")
		if took := time.Since(start); took > 10*time.Second {
			t.Errorf("writes succeeded again after %s", took)
		}
		s.mustSee(t, "before", "after")
	})
}

// While the disk is nearly full, snapshots replace the old entries of the log.
func TestCrowdedDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, disks := threeOnDisks(t)
		defer c.stopAll()
		l := c.leader()
		var want []string
		for i := range 100 {
			want = append(want, fmt.Sprint(i))
			l.apply(t, want[i])
		}
		for _, d := range disks {
			d.mu.Lock()
			d.crowded = true
			d.mu.Unlock()
		}
		time.Sleep(5 * time.Second)
		for id, d := range disks {
			if first, err := d.FirstIndex(); err != nil || first < 80 {
				t.Errorf("the log of %s begins at %d, %v", id, first, err)
			}
		}
		l.apply(t, "after")
		for _, s := range c.servers {
			s.mustSee(t, append(want, "after")...)
		}
	})
}

// Followers with full disks answer heartbeats, so the leader remains the leader. It must report
// that writes have no majority.
func TestFullDisksOfAMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, disks := threeOnDisks(t)
		defer c.stopAll()
		l := c.leader()
		l.apply(t, "before")
		for _, s := range c.others(l) {
			disks[s.id].fail(syscall.ENOSPC)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if _, _, err := l.Apply(ctx, []byte("x")); !failure.Is(err, failure.OutcomeUnknown) {
			t.Errorf("a write before the leader has noticed: %v", err)
		}
		start := time.Now()
		_, _, err := l.Apply(t.Context(), []byte("y"))
		if !failure.Is(err, failure.NotStored) || !strings.Contains(err.Error(), "no majority") || time.Since(start) > 0 {
			t.Errorf("a write after %s: %v", time.Since(start), err)
		}
		l.mustSee(t, "before")
		for _, s := range c.others(l) {
			disks[s.id].fail(nil)
		}
		time.Sleep(15 * time.Second)
		if now := c.leader(); now != l {
			t.Errorf("%s leads, want %s", now.id, l.id)
		}
		l.apply(t, "after")
		for _, s := range c.servers {
			s.mustSee(t, "before", "x", "after")
		}
	})
}

// If all disks are full, there is still a leader for reads. It refuses writes and names the reason.
func TestFullDisksRefuseWritesAndServeReads(t *testing.T) {
	for _, c := range []struct {
		name    string
		writing bool // the leader's disk becomes full during a write, so that another server becomes leader
	}{{"without writes", false}, {"during a write", true}} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { fullDisks(t, c.writing) })
		})
	}
}

func fullDisks(t *testing.T, writing bool) {
	c, disks := threeOnDisks(t)
	defer c.stopAll()
	l := c.leader()
	l.apply(t, "before")
	if writing {
		disks[l.id].fail(syscall.ENOSPC)
		if _, _, err := l.Apply(t.Context(), []byte("x")); !failure.Is(err, failure.OutcomeUnknown) {
			t.Errorf("the write that found the disk full: %v", err)
		}
		disks[l.id].fail(nil)
	}
	for _, d := range disks {
		d.runShort(true)
	}
	time.Sleep(30 * time.Second)
	l = c.leader()
	start := time.Now()
	_, _, err := l.Apply(t.Context(), []byte("x"))
	if !failure.Is(err, failure.NotStored) || !strings.Contains(err.Error(), "full since") || time.Since(start) > 0 {
		t.Errorf("Apply after %s: %v", time.Since(start), err)
	}
	for _, s := range c.servers {
		s.mustSee(t, "before")
	}
	for _, d := range disks {
		d.runShort(false)
	}
	time.Sleep(2 * time.Second)
	c.leader().apply(t, "after")
}
