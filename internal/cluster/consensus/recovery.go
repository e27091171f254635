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

// Complete reports whether a read may use the state machine without asking a leader. Before the
// state is complete, this server would report data as missing that other servers have.
//
// The state is complete after it has caught up with the leader once, and remains so while the Node
// runs. Without a leader, a restored state counts as complete after the heartbeat timeout, because
// a leader would have sent entries by then. Complete never blocks. Any number of goroutines may
// call it.
func (n *Node) Complete() bool {
	r := n.run.Load()
	return r != nil && r.recovery.complete(n.leadership.Get())
}

// recovery restores the state machine at the start, and records whether it has caught up with the
// leader.
type recovery struct {
	cfg     *Config
	store   *storage
	machine *machine

	// restored describes the state after restore, nil if restore left everything to raft. snapshot
	// is the one on disk with which restore began.
	restored *raft.SnapshotMeta
	snapshot raft.SnapshotMeta
	ready    time.Time // when raft was started
}

// complete implements [Node.Complete].
func (c *recovery) complete(l Leadership) bool {
	return c.machine.complete.Load() || c.restored != nil && l.LeaderID == "" && time.Since(c.ready) > c.cfg.Reloadable.HeartbeatTimeout
}

// catchUp waits until barrier succeeds for a read, and then marks the state as complete.
func (c *recovery) catchUp(ctx context.Context, leadership *watchable.Value[Leadership], barrier func(context.Context) (uint64, error)) {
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
			c.machine.completed()
			return
		}
		backoff.Sleep(ctx, 20*time.Millisecond)
	}
}

// restore restores the state that this server had when it stopped: it loads the newest snapshot and
// applies the entries after it that had been applied before. raft alone would apply entries only
// after a leader has sent the commit index. Its option RestoreCommittedLogs loses the
// configuration, and blocks if there are more than 128 batches.
//
// It returns the snapshot store for raft, with which raft starts after the last restored entry. If
// it is unknown how many entries had been applied, restore leaves everything to raft.
func (c *recovery) restore() (raft.SnapshotStore, error) {
	if c.store.disk == nil || c.store.disk.Applied() == 0 {
		return c.store.snaps, nil
	}
	began := time.Now()
	to := &raft.SnapshotMeta{Version: raft.SnapshotVersionMax}
	snaps, err := c.store.snaps.List()
	if err != nil {
		return nil, err
	}
	if len(snaps) > 0 {
		if err := c.load(snaps[0].ID); err != nil {
			c.cfg.Logger.Warn("could not restore the newest snapshot", logging.KeyError, err)
			return c.store.snaps, nil // raft tries older snapshots
		}
		*to, c.snapshot = *snaps[0], *snaps[0]
	}
	if err := c.replay(to, c.store.disk.Applied(), c.cfg.MaxAppendEntries); err != nil {
		return nil, fmt.Errorf("apply the log: %w", err)
	}
	c.restored, c.machine.noting = to, true
	c.cfg.Logger.Info("state restored", logging.KeyIndex, to.Index, "snapshot", c.snapshot.Index, logging.KeyDuration, time.Since(began))
	s := &startingPoint{SnapshotStore: c.store.snaps}
	s.first.Store(to)
	return s, nil
}

// load replaces the state by a snapshot that openDisk has verified.
func (c *recovery) load(id string) error {
	frame, err := c.store.files.OpenVerified(id)
	if err != nil {
		return err
	}
	defer frame.Close() // only read
	return c.machine.Restore(io.NopCloser(frame))
}

// replay applies the entries after at up to last, in batches of size entries, and updates at.
func (c *recovery) replay(at *raft.SnapshotMeta, last uint64, size int) error {
	var batch []*raft.Log
	for at.Index < last {
		l := new(raft.Log)
		if err := c.store.logs.GetLog(at.Index+1, l); err != nil {
			return err
		}
		at.Index, at.Term = l.Index, l.Term
		switch l.Type {
		case raft.LogConfiguration:
			at.Configuration, at.ConfigurationIndex = raft.DecodeConfiguration(l.Data), l.Index
			batch = append(batch, l)
		case raft.LogCommand:
			batch = append(batch, l)
		default: // entries for raft itself
		}
		if len(batch) == size || at.Index == last && len(batch) > 0 {
			c.machine.ApplyBatch(batch)
			if c.machine.unknown != nil {
				return c.machine.unknown
			}
			batch = batch[:0]
		}
	}
	return nil
}

// startingPoint is a SnapshotStore whose first List returns one snapshot, which describes the
// restored state. raft calls List when it starts, and does not open that snapshot.
type startingPoint struct {
	raft.SnapshotStore
	first atomic.Pointer[raft.SnapshotMeta]
}

// List implements raft.SnapshotStore.
func (s *startingPoint) List() ([]*raft.SnapshotMeta, error) {
	if m := s.first.Swap(nil); m != nil {
		return []*raft.SnapshotMeta{m}, nil
	}
	return s.SnapshotStore.List()
}
