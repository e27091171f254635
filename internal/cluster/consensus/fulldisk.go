package consensus

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

const (
	// spaceCheckInterval is the interval between checks for free space.
	spaceCheckInterval = time.Second
	// transferRetryInterval is how long a leader with a full disk waits before retrying a leadership transfer.
	transferRetryInterval = 10 * time.Second
	// While the disk is nearly full, snapshots replace old log entries. shrinkRetryInterval is the delay after a failed
	// snapshot. After a successful one, the delay is shrinkDelayFactor times the snapshot's duration. shrinkTrailing is
	// the number of entries that remain.
	shrinkRetryInterval = 30 * time.Second
	shrinkDelayFactor   = 5
	shrinkTrailing      = 16
	// smallEntriesBytes is the size of the entries that a new leader must be able to write.
	smallEntriesBytes = 1024
)

var (
	errFullDisk = loggedError{errors.New("this server cannot become leader because its disk is full")}
	errNoSpace  = errors.New("no disk space for another Raft log segment")
)

// diskSpaceReporter is the part of raftlog.Disk that deals with free space.
type diskSpaceReporter interface {
	IsLowOnSpace() bool
	NeedsCompaction() bool
	ReserveSpace() error
}

// diskFullState is the state of a server whose disk has no space for new entries. The server rejects writes, transfers
// its leadership, and does not become a candidate for a while. Reads still work.
type diskFullState struct {
	since time.Time
	err   error
	// stuck reports that even a small entry could not be stored.
	stuck atomic.Bool
	// transferFailedAt is the time of the last failed leadership transfer.
	transferFailedAt atomic.Pointer[time.Time]
}

func (f *diskFullState) markStuckIfSmall(failedAppend []*raft.Log) {
	size := 0
	for _, l := range failedAppend {
		size += len(l.Data)
	}
	if size <= smallEntriesBytes {
		f.stuck.Store(true)
	}
}

// commitMonitor detects that a majority is not storing the leader's entries. Followers with full disks still respond to
// heartbeats, so the leader stays in place.
type commitMonitor struct {
	index      uint64                    // the last commit index
	since      time.Time                 // when index last changed
	stuckSince atomic.Pointer[time.Time] // the value of since, if entries wait for longer than the limit
}

func (c *commitMonitor) updateStuckSince(r *raft.Raft, stallLimit time.Duration) {
	index := r.CommitIndex()
	if r.State() != raft.Leader || index != c.index || index >= r.LastIndex() {
		c.index, c.since = index, time.Now()
		c.stuckSince.Store(nil)
	} else if since := c.since; time.Since(since) > stallLimit {
		c.stuckSince.Store(&since)
	}
}

// markDiskFull records that the disk is full, logs it the first time, and returns the resulting state.
func (w *diskWatchdog) markDiskFull(err error) *diskFullState {
	f := &diskFullState{since: time.Now(), err: err}
	if w.full.CompareAndSwap(nil, f) {
		w.log.Error("rejecting writes because the disk is full; reads are still served, and writes resume when space is freed", logging.KeyError, err)
		return f
	}
	if known := w.full.Load(); known != nil {
		return known
	}
	return f
}

// detectDiskFull returns nil while the disk has free space.
func (w *diskWatchdog) detectDiskFull() *diskFullState {
	if f := w.full.Load(); f != nil || w.diskSpace == nil || !w.diskSpace.IsLowOnSpace() {
		return f
	}
	return w.markDiskFull(errNoSpace)
}

// IsLaggingOnFullDisk reports whether this server is a follower whose disk is full. It stores no entries, so its state
// becomes stale. It never blocks.
func (n *Node) IsLaggingOnFullDisk() bool {
	r := n.run.Load()
	return r != nil && (r.watchdog.detectDiskFull() != nil || r.watchdog.snapshotFailed.Load()) && !n.leadership.Get().IsLeader
}

// spaceMonitor monitors free disk space. While the disk is nearly full, it compacts the log. While the disk is full, it
// rejects writes and transfers leadership to a server that can write.
type spaceMonitor struct {
	cfg       *Config
	raft      *raft.Raft
	watchdog  *diskWatchdog
	store     *storage
	elections *electionPolicy
	snapshots *snapshotter
	transfer  func(ctx context.Context, id string) error // transfers leadership
	address   raft.ServerAddress                         // this server's address

	commits commitMonitor
}

// run checks every second whether the disk is full, until ctx is done.
func (s *spaceMonitor) run(ctx context.Context) {
	t := time.NewTicker(spaceCheckInterval)
	defer t.Stop()
	for {
		select {
		case <-t.C:
		case <-ctx.Done():
			return
		}
		s.commits.updateStuckSince(s.raft, s.cfg.StallLimit)
		var err error
		if s.watchdog.diskSpace != nil {
			err = s.watchdog.diskSpace.ReserveSpace()
		}
		f := s.watchdog.detectDiskFull()
		switch {
		case f == nil:
		case err == nil:
			s.watchdog.full.Store(nil)
			s.cfg.Logger.Info("disk space is available again, accepting writes", logging.KeyDuration, time.Since(f.since))
		default:
			s.tryTransferLeadership(ctx, f)
		}
	}
}

// tryTransferLeadership transfers leadership to a server that can write. If this fails, this server
// remains the leader, for reads.
func (s *spaceMonitor) tryTransferLeadership(ctx context.Context, f *diskFullState) {
	last := f.transferFailedAt.Load()
	if s.raft.State() != raft.Leader || s.elections.isOnlyVoter() || last != nil && time.Since(*last) < transferRetryInterval {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, transferRetryInterval)
	defer cancel()
	if err := s.transfer(ctx, ""); err != nil {
		if last == nil {
			s.cfg.Logger.Warn("disk is full and leadership transfer failed", logging.KeyError, err)
		}
		now := time.Now()
		f.transferFailedAt.Store(&now)
	}
}

// runLowSpaceCompaction compacts the log while the disk is nearly full, until ctx is done. It has its own goroutine,
// because a snapshot waits for raft, and raft may wait for free space.
func (s *spaceMonitor) runLowSpaceCompaction(ctx context.Context) {
	for backoff.Sleep(ctx, spaceCheckInterval) {
		if s.watchdog.diskSpace == nil || !s.watchdog.diskSpace.NeedsCompaction() {
			continue
		}
		s.deleteSnapshottedEntries() // needs no free space, unlike a snapshot
		began := time.Now()
		delay := shrinkRetryInterval
		if s.snapshots.trySnapshot(ctx) {
			s.deleteSnapshottedEntries()
			delay = shrinkDelayFactor * time.Since(began)
		}
		backoff.Sleep(ctx, delay)
	}
}

// deleteSnapshottedEntries deletes the entries that the newest snapshot covers, except the last few. Followers that
// need the deleted entries get the snapshot.
func (s *spaceMonitor) deleteSnapshottedEntries() {
	snaps, err := s.store.snaps.List()
	if err != nil || len(snaps) == 0 || snaps[0].Index <= shrinkTrailing {
		return
	}
	first, err := s.store.logs.FirstIndex()
	if to := snaps[0].Index - shrinkTrailing; err == nil && first <= to {
		err = s.store.logs.DeleteRange(first, to)
	}
	if err != nil {
		s.cfg.Logger.Warn("failed to truncate the Raft log to free disk space", logging.KeyError, err)
	}
}

// checkWritable returns an error while this server cannot store writes. A rejected write was definitely not applied.
func (s *spaceMonitor) checkWritable() error {
	f := s.watchdog.detectDiskFull()
	if f == nil {
		if since := s.commits.stuckSince.Load(); since != nil {
			return failure.Newf(failure.NotStored, "nothing was written: a majority of servers has been unable to store "+
				"writes since %s; run `ctl doctor` to check their disks",
				since.Format(time.RFC3339))
		}
		return nil
	}
	if f.transferFailedAt.Load() == nil && !s.elections.isOnlyVoter() {
		return failure.Newf(failure.NoLeader, "%s: %w", failure.TextNoLeader, errFullDisk) // another server takes over
	}
	return failure.Newf(failure.NotStored, "nothing was written: the disk on the leader (%s) has been full since %s: %w",
		s.address, f.since.Format(time.RFC3339), f.err)
}
