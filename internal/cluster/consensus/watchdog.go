package consensus

import (
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/cluster/consensus/raftlog"
	"github.com/ctl-sh/ctl/internal/util/disk"
	"github.com/ctl-sh/ctl/internal/util/durable"
)

// diskWatchdog wraps raft's stores. It times the current append, detects a full disk, and stops the Node after disk
// errors for which a retry could lose data.
type diskWatchdog struct {
	raft.LogStore
	raft.StableStore
	diskSpace diskSpaceReporter // nil for an in-memory log
	// snapshotFailed reports that the disk had no space for a snapshot. If the leader sent that
	// snapshot, the state of this server is outdated until it gets entries again.
	snapshotFailed *atomic.Bool
	log            *slog.Logger

	epoch       time.Time
	appendStart atomic.Int64 // start of the current append, as time since epoch; 0 if there is none
	failure     chan error   // buffer of one: the first error that stops the Node
	stopped     chan struct{}

	full        atomic.Pointer[diskFullState]
	isOnlyVoter func() bool
}

func newDiskWatchdog(s *storage, log *slog.Logger) *diskWatchdog {
	diskSpace, _ := s.logs.(diskSpaceReporter)
	return &diskWatchdog{
		LogStore: s.logs, StableStore: s.stable, diskSpace: diskSpace, snapshotFailed: &s.snapshotNoSpace, log: log,
		epoch: time.Now(), failure: make(chan error, 1), stopped: make(chan struct{}),
	}
}

// IsMonotonic implements raft.MonotonicLogStore if the wrapped store does. After it has installed a
// snapshot, raft deletes the log of such a store.
func (w *diskWatchdog) IsMonotonic() bool {
	m, ok := w.LogStore.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}

// StoreLog implements raft.LogStore.
func (w *diskWatchdog) StoreLog(l *raft.Log) error { return w.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (w *diskWatchdog) StoreLogs(logs []*raft.Log) error {
	select {
	case <-w.stopped:
		return errShutDown // the term of these entries may not have been stored
	default:
	}
	w.appendStart.Store(max(int64(time.Since(w.epoch)), 1))
	err := w.LogStore.StoreLogs(logs)
	w.appendStart.Store(0)
	switch {
	case err == nil:
		if w.snapshotFailed.Load() {
			w.snapshotFailed.Store(false)
		}
	case errors.Is(err, raftlog.ErrHalfReplaced), durable.IsCorruption(err):
		return w.stopNodeAndWait(fmt.Errorf("append to raft log: %w", err))
	case disk.IsFull(err):
		w.markDiskFull(err).markStuckIfSmall(logs)
		return loggedError{err}
	case errors.Is(err, syscall.EIO):
		// The OS may have dropped the data, so a second fsync would succeed without it.
		w.requestNodeStop(fmt.Errorf("append to raft log: %w", err))
	}
	return err
}

// Set implements raft.StableStore.
func (w *diskWatchdog) Set(key, value []byte) error {
	return w.stopNodeUnlessDiskFull(key, w.StableStore.Set(key, value))
}

// SetUint64 implements raft.StableStore. raft panics if it cannot store its term, and cannot work
// without it, so on a full disk SetUint64 blocks until there is free space.
func (w *diskWatchdog) SetUint64(key []byte, value uint64) error {
	if string(key) != raftlog.KeyCurrentTerm {
		return w.stopNodeUnlessDiskFull(key, w.StableStore.SetUint64(key, value))
	}
	for {
		// The only voter wins every election. If it could not store a single entry, it would lose
		// leadership at once and start another election.
		if f := w.full.Load(); f == nil || !f.stuck.Load() || !w.isOnlyVoter() {
			err := w.stopNodeUnlessDiskFull(key, w.StableStore.SetUint64(key, value))
			if !disk.IsFull(err) {
				return nil // any other error has stopped the Node
			}
		}
		select {
		case <-w.stopped:
			return nil // the Node has stopped and sends nothing
		case <-time.After(spaceCheckInterval):
		}
	}
}

// stopNodeUnlessDiskFull handles the error of storing a term or a vote.
func (w *diskWatchdog) stopNodeUnlessDiskFull(key []byte, err error) error {
	if err == nil {
		return nil
	}
	err = fmt.Errorf("store Raft %s: %w", key, err)
	if disk.IsFull(err) {
		w.markDiskFull(err)
		return err
	}
	return w.stopNodeAndWait(err)
}

// stopNodeAndWait blocks raft's goroutine until the Node has stopped. Otherwise raft would panic, or continue without
// the data that it failed to store.
func (w *diskWatchdog) stopNodeAndWait(err error) error {
	w.requestNodeStop(err)
	<-w.stopped
	return err
}

func (w *diskWatchdog) requestNodeStop(err error) {
	select {
	case w.failure <- err:
	default:
	}
}

// currentAppendDuration returns how long the current append has taken so far, 0 if there is none.
func (w *diskWatchdog) currentAppendDuration() time.Duration {
	begun := w.appendStart.Load()
	if begun == 0 {
		return 0
	}
	return time.Since(w.epoch) - time.Duration(begun)
}
