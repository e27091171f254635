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

// watchdog wraps the stores of raft. It measures how long the current append takes, detects a full
// disk, and stops the Node after disk errors after which a retry could lose data.
type watchdog struct {
	raft.LogStore
	raft.StableStore
	room room // nil in memory
	// snapshotFailed reports that the disk had no space for a snapshot. If the leader sent that
	// snapshot, the state of this server is outdated until it gets entries again.
	snapshotFailed *atomic.Bool
	log            *slog.Logger

	epoch   time.Time
	begun   atomic.Int64 // start of the current append, as time since epoch; 0 if there is none
	failure chan error   // size one: the first error that stops the Node
	stopped chan struct{}

	full atomic.Pointer[fullDisk]
	// alone reports whether this server is the only voter.
	alone func() bool
}

func newWatchdog(s *storage, log *slog.Logger) *watchdog {
	room, _ := s.logs.(room)
	return &watchdog{
		LogStore: s.logs, StableStore: s.stable, room: room, snapshotFailed: &s.noRoom, log: log,
		epoch: time.Now(), failure: make(chan error, 1), stopped: make(chan struct{}),
	}
}

// IsMonotonic implements raft.MonotonicLogStore if the wrapped store does. After it has installed a
// snapshot, raft deletes the log of such a store.
func (w *watchdog) IsMonotonic() bool {
	m, ok := w.LogStore.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}

// StoreLog implements raft.LogStore.
func (w *watchdog) StoreLog(l *raft.Log) error { return w.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (w *watchdog) StoreLogs(logs []*raft.Log) error {
	select {
	case <-w.stopped:
		return errEnded // the term of these entries may not have been stored
	default:
	}
	w.begun.Store(max(int64(time.Since(w.epoch)), 1))
	err := w.LogStore.StoreLogs(logs)
	w.begun.Store(0)
	switch {
	case err == nil:
		if w.snapshotFailed.Load() {
			w.snapshotFailed.Store(false)
		}
	case errors.Is(err, raftlog.ErrHalfReplaced), durable.IsDamage(err):
		return w.end(fmt.Errorf("append to raft log: %w", err))
	case disk.Full(err):
		w.runFull(err).noteFailed(logs)
		return logged{err}
	case errors.Is(err, syscall.EIO):
		// The operating system may have dropped the data, so that a second flush would succeed
		// without them.
		w.fail(fmt.Errorf("append to raft log: %w", err))
	}
	return err
}

// Set implements raft.StableStore.
func (w *watchdog) Set(key, value []byte) error {
	return w.stored(key, w.StableStore.Set(key, value))
}

// SetUint64 implements raft.StableStore. raft panics if it cannot store its term, and cannot work
// without it, so on a full disk SetUint64 blocks until there is free space.
func (w *watchdog) SetUint64(key []byte, value uint64) error {
	if string(key) != raftlog.KeyCurrentTerm {
		return w.stored(key, w.StableStore.SetUint64(key, value))
	}
	for {
		// The only voter wins every election. If it could not store a single entry, it would lose
		// leadership at once and start another election.
		if f := w.full.Load(); f == nil || !f.stuck.Load() || !w.alone() {
			err := w.stored(key, w.StableStore.SetUint64(key, value))
			if !disk.Full(err) {
				return nil // any other error has stopped the Node
			}
		}
		select {
		case <-w.stopped:
			return nil // the Node has stopped and sends nothing
		case <-time.After(fullPause):
		}
	}
}

// stored handles the error of storing a term or a vote.
func (w *watchdog) stored(key []byte, err error) error {
	if err == nil {
		return nil
	}
	err = fmt.Errorf("store raft's %s: %w", key, err)
	if disk.Full(err) {
		w.runFull(err)
		return err
	}
	return w.end(err)
}

// end stops the Node and blocks raft's goroutine until then. Otherwise raft would panic, or
// continue without the data that it failed to store.
func (w *watchdog) end(err error) error {
	w.fail(err)
	<-w.stopped
	return err
}

func (w *watchdog) fail(err error) {
	select {
	case w.failure <- err:
	default:
	}
}

// running returns how long the current append has taken so far, 0 if there is none.
func (w *watchdog) running() time.Duration {
	begun := w.begun.Load()
	if begun == 0 {
		return 0
	}
	return time.Since(w.epoch) - time.Duration(begun)
}
