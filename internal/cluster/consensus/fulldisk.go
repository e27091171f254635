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
	// fullPause is the time between two checks of the free space.
	fullPause = time.Second
	// offerPause is how long a leader with a full disk waits before it tries again to transfer
	// leadership.
	offerPause = 10 * time.Second
	// While the disk is nearly full, snapshots replace old entries of the log. shrinkPause is the
	// pause after a failed snapshot. After a successful one, the pause is shrinkShare times the
	// duration of the snapshot. shrinkTrailing is the number of entries that remain.
	shrinkPause    = 30 * time.Second
	shrinkShare    = 5
	shrinkTrailing = 16
	// smallEntries is the size in bytes of the entries that a new leader must be able to write.
	smallEntries = 1024
)

var (
	errFullDisk = logged{errors.New("this server's disk is full: it does not become a candidate")}
	errNoRoom   = errors.New("the log has no room for another file")
)

// room has the methods of a log on disk that concern free space. See raftlog.Disk.
type room interface {
	Short() bool
	Crowded() bool
	MakeRoom() error
}

// fullDisk is the state of a server whose disk has no space for new entries. The server refuses
// writes, transfers its leadership, and does not become a candidate for a while. Reads still work.
type fullDisk struct {
	since time.Time
	err   error
	// stuck reports that even a small entry could not be stored.
	stuck atomic.Bool
	// offered is the time of the last failed attempt to transfer leadership.
	offered atomic.Pointer[time.Time]
}

func (f *fullDisk) noteFailed(logs []*raft.Log) {
	size := 0
	for _, l := range logs {
		size += len(l.Data)
	}
	if size <= smallEntries {
		f.stuck.Store(true)
	}
}

// commits detects that a majority does not store the leader's entries. Followers with full disks
// still answer heartbeats, so the leader remains the leader.
type commits struct {
	index uint64                    // the last commit index
	since time.Time                 // when index last changed
	stuck atomic.Pointer[time.Time] // the value of since, if entries wait for longer than the limit
}

func (c *commits) look(r *raft.Raft, limit time.Duration) {
	index := r.CommitIndex()
	if r.State() != raft.Leader || index != c.index || index >= r.LastIndex() {
		c.index, c.since = index, time.Now()
		c.stuck.Store(nil)
	} else if since := c.since; time.Since(since) > limit {
		c.stuck.Store(&since)
	}
}

// runFull records that the disk is full, and logs it the first time. It returns the state of the
// full disk.
func (w *watchdog) runFull(err error) *fullDisk {
	f := &fullDisk{since: time.Now(), err: err}
	if w.full.CompareAndSwap(nil, f) {
		w.log.Error("the disk is full: this server accepts no writes until space is freed; reads continue", logging.KeyError, err)
		return f
	}
	if known := w.full.Load(); known != nil {
		return known
	}
	return f
}

// fullness returns the state of a full disk, nil while there is free space.
func (w *watchdog) fullness() *fullDisk {
	if f := w.full.Load(); f != nil || w.room == nil || !w.room.Short() {
		return f
	}
	return w.runFull(errNoRoom)
}

// Lags reports whether this server is a follower whose disk is full. It stores no entries, so its
// state becomes outdated. Lags never blocks.
func (n *Node) Lags() bool {
	r := n.run.Load()
	return r != nil && (r.watchdog.fullness() != nil || r.watchdog.snapshotFailed.Load()) && !n.leadership.Get().IsLeader
}

// space monitors the free space on the disk. It shortens the log while the disk is nearly full.
// While the disk is full, it refuses writes and transfers leadership to a server that can write.
type space struct {
	cfg       *Config
	raft      *raft.Raft
	watchdog  *watchdog
	store     *storage
	elections *elections
	snapshots *snapshotter
	transfer  func(ctx context.Context, id string) error // of leadership
	address   raft.ServerAddress                         // of this server

	commits commits
}

// watch checks every second whether the disk is full, until ctx ends.
func (s *space) watch(ctx context.Context) {
	t := time.NewTicker(fullPause)
	defer t.Stop()
	for {
		select {
		case <-t.C:
		case <-ctx.Done():
			return
		}
		s.commits.look(s.raft, s.cfg.StallLimit)
		var err error
		if s.watchdog.room != nil {
			err = s.watchdog.room.MakeRoom()
		}
		f := s.watchdog.fullness()
		switch {
		case f == nil:
		case err == nil:
			s.watchdog.full.Store(nil)
			s.cfg.Logger.Info("the disk has free space again: this server accepts writes", logging.KeyDuration, time.Since(f.since))
		default:
			s.offerLeadership(ctx, f)
		}
	}
}

// offerLeadership transfers leadership to a server that can write. If this fails, this server
// remains the leader, for reads.
func (s *space) offerLeadership(ctx context.Context, f *fullDisk) {
	last := f.offered.Load()
	if s.raft.State() != raft.Leader || s.elections.alone() || last != nil && time.Since(*last) < offerPause {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, offerPause)
	defer cancel()
	if err := s.transfer(ctx, ""); err != nil {
		if last == nil {
			s.cfg.Logger.Warn("could not transfer leadership from this server, whose disk is full", logging.KeyError, err)
		}
		now := time.Now()
		f.offered.Store(&now)
	}
}

// shrinkLogs shortens the log while the disk is nearly full, until ctx ends. It has its own
// goroutine, because a snapshot waits for raft, and raft may wait for free space.
func (s *space) shrinkLogs(ctx context.Context) {
	for backoff.Sleep(ctx, fullPause) {
		if s.watchdog.room == nil || !s.watchdog.room.Crowded() {
			continue
		}
		s.compact() // needs no free space, unlike a snapshot
		began := time.Now()
		pause := shrinkPause
		if s.snapshots.try(ctx) {
			s.compact()
			pause = shrinkShare * time.Since(began)
		}
		backoff.Sleep(ctx, pause)
	}
}

// compact deletes the entries that the newest snapshot covers, except the last few. Followers that
// need the deleted entries get the snapshot.
func (s *space) compact() {
	snaps, err := s.store.snaps.List()
	if err != nil || len(snaps) == 0 || snaps[0].Index <= shrinkTrailing {
		return
	}
	first, err := s.store.logs.FirstIndex()
	if to := snaps[0].Index - shrinkTrailing; err == nil && first <= to {
		err = s.store.logs.DeleteRange(first, to)
	}
	if err != nil {
		s.cfg.Logger.Warn("could not shorten the log to free disk space", logging.KeyError, err)
	}
}

// refuseWrite returns an error while this server cannot store writes, nil otherwise. A refused
// write was certainly not applied.
func (s *space) refuseWrite() error {
	f := s.watchdog.fullness()
	if f == nil {
		if since := s.commits.stuck.Load(); since != nil {
			return failure.Newf(failure.NotStored, "nothing was written: no majority of the servers has stored anything since %s; `ctl doctor` shows their disks",
				since.Format(time.RFC3339))
		}
		return nil
	}
	if f.offered.Load() == nil && !s.elections.alone() {
		return failure.Newf(failure.NoLeader, "%s: %w", failure.TextNoLeader, errFullDisk) // another server takes over
	}
	return failure.Newf(failure.NotStored, "nothing was written: the disk of the leader, %s, has been full since %s: %w",
		s.address, f.since.Format(time.RFC3339), f.err)
}
