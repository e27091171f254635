package consensus

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/util/logging"
)

// maxReplay limits how long a restart spends replaying entries after the newest snapshot. The limit is higher if a
// snapshot of a large state takes more than half of it.
const maxReplay = 500 * time.Millisecond

// snapshotter takes the snapshots that raft's interval and threshold do not cover: for a log that would take long to
// replay after a restart, for one that was already long at startup, for a large in-memory log, and to replace a corrupt
// snapshot.
type snapshotter struct {
	cfg      *Config
	raft     *raft.Raft
	store    *storage
	raftDone <-chan struct{}

	// replayed is the index after the last log entry at startup, if that log needs a snapshot; 0 after the snapshot.
	// Without it, a server that is repeatedly killed before raft's interval has passed would never take a snapshot, and
	// its log would grow.
	replayed uint64
	pending  bool // a snapshot is due, whatever the size of the log

	machine      *fsmWrapper
	lastDuration time.Duration // duration of the last snapshot
	// lastFailure is the time of the last failed snapshot. One that only shortens a replay is not retried immediately,
	// because each attempt may fill the disk.
	lastFailure time.Time
}

func newSnapshotter(c *Config, r *raft.Raft, m *fsmWrapper, s *storage, stopped <-chan struct{}) *snapshotter {
	return &snapshotter{cfg: c, raft: r, machine: m, store: s, raftDone: stopped, replayed: startupSnapshotDueIndex(c, r, s)}
}

// startupSnapshotDueIndex returns the index after the last log entry if a snapshot is due after startup, and 0
// otherwise. raft takes no snapshot before it has applied an entry itself.
//
// A snapshot is due if the log has more entries after the newest snapshot than the threshold, or lacks that snapshot's
// last entry, as it does after receiving the snapshot from a leader. raft then knows only the snapshot listed by
// [restoredSnapshotStore]. It would find no term for that entry, and send the snapshot to a new server over and over.
func startupSnapshotDueIndex(c *Config, r *raft.Raft, s *storage) uint64 {
	last, covered := r.LastIndex(), uint64(0)
	if snaps, err := s.snaps.List(); err == nil && len(snaps) > 0 {
		covered = snaps[0].Index
	}
	first, _ := s.logs.FirstIndex() // 0 for an empty log
	if gap := covered > 0 && first > covered; !gap && last <= covered+c.Reloadable.SnapshotThreshold {
		return 0
	}
	return last + 1
}

// takeSnapshot takes a snapshot now. It fails with raft.ErrNothingNewToSnapshot if nothing has changed
// since the last one.
func (s *snapshotter) takeSnapshot(ctx context.Context) error {
	return awaitFutureThen(ctx, s.raftDone, s.raft.Snapshot(), func() {})
}

// trySnapshot takes a snapshot and reports whether it succeeded. It logs errors.
func (s *snapshotter) trySnapshot(ctx context.Context) bool {
	err := s.takeSnapshot(ctx)
	if err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) && ctx.Err() == nil {
		s.cfg.Logger.Warn("failed to take snapshot", logging.KeyError, err)
	}
	return err == nil
}

// run checks every second whether a snapshot is due, until ctx is done. It has its own goroutine, because a snapshot
// can be slow and blocks on a stalled disk.
func (s *snapshotter) run(ctx context.Context) {
	t := time.NewTicker(time.Second)
	defer t.Stop()
	for {
		select {
		case <-t.C:
		case <-s.store.retakeSnapshot:
			s.pending = true
		case <-ctx.Done():
			return
		}
		s.snapshotIfDue(ctx)
	}
}

// snapshotIfDue takes a snapshot if one is due. Only one goroutine may call it.
func (s *snapshotter) snapshotIfDue(ctx context.Context) {
	if s.replayed > 0 && s.cfg.Machine.AppliedIndex() >= s.replayed {
		s.replayed = 0
		s.trySnapshot(ctx)
	}
	needed := s.pending || s.store.memoryLogNeedsSnapshot(s.raft)
	early := time.Duration(s.machine.replayNanos.Load()) > max(maxReplay, 2*s.lastDuration) && time.Since(s.lastFailure) > shrinkRetryInterval
	if !needed && !early {
		return
	}
	begun := time.Now()
	if s.trySnapshot(ctx) {
		s.pending, s.lastDuration = false, time.Since(begun)
	} else {
		s.pending, s.lastFailure = needed, time.Now()
	}
}
