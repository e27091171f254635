package consensus

import (
	"context"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/logging"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// HasCompleteState reports whether a read can use the state machine without contacting a leader. Until the state is
// complete, this server would report data as missing that other servers have.
//
// The state is complete once it has caught up with the leader, and remains so while the Node runs. Without a leader, a
// restored state counts as complete after the heartbeat timeout, because a leader would have sent entries by then.
// HasCompleteState never blocks and is safe for concurrent use.
func (n *Node) HasCompleteState() bool {
	r := n.run.Load()
	return r != nil && r.recovery.canServeStaleReads(n.leadership.Get())
}

// stateRestorer restores the state machine at startup, and records whether it has caught up with the leader.
type stateRestorer struct {
	cfg     *Config
	store   *storage
	machine *fsmWrapper

	// restored describes the state after restoreSnapshotAndReplay, and is nil if restoreSnapshotAndReplay left
	// everything to raft. snapshot is the on-disk snapshot that restoreSnapshotAndReplay began with.
	restored *raft.SnapshotMeta
	snapshot raft.SnapshotMeta
	ready    time.Time // when raft was started
}

// canServeStaleReads implements [Node.HasCompleteState].
func (c *stateRestorer) canServeStaleReads(l Leadership) bool {
	return c.machine.complete.Load() || c.restored != nil && l.LeaderID == "" && time.Since(c.ready) > c.cfg.Reloadable.HeartbeatTimeout
}

// markCompleteAfterCatchUp waits until barrier succeeds for a read, and then marks the state as complete.
func (c *stateRestorer) markCompleteAfterCatchUp(ctx context.Context, leadership *watchable.Value[Leadership], barrier func(context.Context) (uint64, error)) {
	for ctx.Err() == nil {
		l, changed := leadership.Watch()
		if l.LeaderID == "" {
			select {
			case <-changed:
			case <-ctx.Done():
			}
			continue
		}
		if _, err := barrier(ctx); err == nil {
			c.machine.markCaughtUp()
			return
		}
		backoff.Sleep(ctx, 20*time.Millisecond)
	}
}

// restoreSnapshotAndReplay restores the state that this server had when it stopped: it loads the newest snapshot and
// replays the later entries that had been applied before. raft alone would apply entries only after a leader has sent
// the commit index. Its RestoreCommittedLogs option loses the configuration, and blocks if there are more than 128
// batches.
//
// It returns the snapshot store that makes raft start after the last restored entry. If the applied index is unknown,
// restoreSnapshotAndReplay leaves everything to raft.
func (c *stateRestorer) restoreSnapshotAndReplay() (raft.SnapshotStore, error) {
	if c.store.disk == nil || c.store.disk.AppliedIndex() == 0 {
		return c.store.snaps, nil
	}
	began := time.Now()
	to := &raft.SnapshotMeta{Version: raft.SnapshotVersionMax}
	snaps, err := c.store.snaps.List()
	if err != nil {
		return nil, err
	}
	if len(snaps) > 0 {
		if err := c.loadSnapshot(snaps[0].ID); err != nil {
			c.cfg.Logger.Warn("failed to restore the latest snapshot", logging.KeyError, err)
			return c.store.snaps, nil // raft tries older snapshots
		}
		*to, c.snapshot = *snaps[0], *snaps[0]
	}
	if err := c.replayLog(to, c.store.disk.AppliedIndex(), c.cfg.MaxAppendEntries); err != nil {
		return nil, fmt.Errorf("replay the Raft log: %w", err)
	}
	c.restored, c.machine.recording = to, true
	c.cfg.Logger.Info("restored state", logging.KeyIndex, to.Index, "snapshot", c.snapshot.Index, logging.KeyDuration, time.Since(began))
	s := &restoredSnapshotStore{SnapshotStore: c.store.snaps}
	s.first.Store(to)
	return s, nil
}

// loadSnapshot replaces the state with a snapshot that openDiskStorage has verified.
func (c *stateRestorer) loadSnapshot(id string) error {
	frame, err := c.store.files.OpenVerified(id)
	if err != nil {
		return err
	}
	defer frame.Close() // read-only
	return c.machine.Restore(io.NopCloser(frame))
}

// replayLog applies the entries after at up to last, in batches of batchSize, and updates at.
func (c *stateRestorer) replayLog(cursor *raft.SnapshotMeta, lastIndex uint64, batchSize int) error {
	var batch []*raft.Log
	for cursor.Index < lastIndex {
		l := new(raft.Log)
		if err := c.store.logs.GetLog(cursor.Index+1, l); err != nil {
			return err
		}
		cursor.Index, cursor.Term = l.Index, l.Term
		switch l.Type {
		case raft.LogConfiguration:
			cursor.Configuration, cursor.ConfigurationIndex = raft.DecodeConfiguration(l.Data), l.Index
			batch = append(batch, l)
		case raft.LogCommand:
			batch = append(batch, l)
		default: // entries for raft itself
		}
		if len(batch) == batchSize || cursor.Index == lastIndex && len(batch) > 0 {
			c.machine.ApplyBatch(batch)
			if c.machine.unknownCommandErr != nil {
				return c.machine.unknownCommandErr
			}
			batch = batch[:0]
		}
	}
	return nil
}

// restoredSnapshotStore is a SnapshotStore whose first List returns one snapshot, which describes the
// restored state. raft calls List when it starts, and does not open that snapshot.
type restoredSnapshotStore struct {
	raft.SnapshotStore
	first atomic.Pointer[raft.SnapshotMeta]
}

// List implements raft.SnapshotStore.
func (s *restoredSnapshotStore) List() ([]*raft.SnapshotMeta, error) {
	if m := s.first.Swap(nil); m != nil {
		return []*raft.SnapshotMeta{m}, nil
	}
	return s.SnapshotStore.List()
}
