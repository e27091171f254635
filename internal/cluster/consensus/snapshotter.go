package consensus

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/util/logging"
)

// maxReplay is the time for which a restart may apply entries after the newest snapshot. It is longer if a
// snapshot of a large state takes longer than half of it.
const maxReplay = 500 * time.Millisecond

// snapshotter takes snapshots that raft's interval and threshold do not cover: of a log whose entries would take
// long to apply after a restart, of one that was already long at the start, of a large log in memory, and to
// replace a damaged snapshot.
type snapshotter struct {
	cfg   *Config
	raft  *raft.Raft
	store *storage
	ended <-chan struct{}

	// replayed is the index after the end of the log at the start, if that log needs a
	// snapshot; 0 after the snapshot. Without it, a server that is killed again and again before
	// raft's interval has passed would never take a snapshot, and its log would grow.
	replayed uint64
	owed     bool // a snapshot is due, whatever the size of the log

	machine *machine
	took    time.Duration // by the last snapshot
	// failed is the time of the last failed snapshot. One that only shortens a replay is not retried at
	// once, because each attempt may fill the disk.
	failed time.Time
}

func newSnapshotter(c *Config, r *raft.Raft, m *machine, s *storage, ended <-chan struct{}) *snapshotter {
	return &snapshotter{cfg: c, raft: r, machine: m, store: s, ended: ended, replayed: snapshotAfterStart(c, r, s)}
}

// snapshotAfterStart returns the index after the end of the log if a snapshot is due after the start, and 0
// otherwise. raft takes no snapshot before it has applied an entry itself.
//
// One is due if the log has more entries after the newest snapshot than the threshold, or lacks that snapshot's
// last entry, as after the snapshot was received from a leader. raft knows only the [startingPoint] then. It
// would find no term for that entry, and send the snapshot to a new server again and again.
func snapshotAfterStart(c *Config, r *raft.Raft, s *storage) uint64 {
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

// take takes a snapshot now. It fails with raft.ErrNothingNewToSnapshot if nothing has changed
// since the last one.
func (s *snapshotter) take(ctx context.Context) error {
	return awaitThen(ctx, s.ended, s.raft.Snapshot(), func() {})
}

// try takes a snapshot and reports whether it succeeded. It logs errors.
func (s *snapshotter) try(ctx context.Context) bool {
	err := s.take(ctx)
	if err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) && ctx.Err() == nil {
		s.cfg.Logger.Warn("could not take a snapshot", logging.KeyError, err)
	}
	return err == nil
}

// run checks every second whether a snapshot is due, until ctx ends. It has its own goroutine, because
// a snapshot may take long, and waits for a stalled disk.
func (s *snapshotter) run(ctx context.Context) {
	t := time.NewTicker(time.Second)
	defer t.Stop()
	for {
		select {
		case <-t.C:
		case <-s.store.again:
			s.owed = true
		case <-ctx.Done():
			return
		}
		s.takeDue(ctx)
	}
}

// takeDue takes a snapshot if one is due. Only one goroutine may call it.
func (s *snapshotter) takeDue(ctx context.Context) {
	if s.replayed > 0 && s.cfg.Machine.AppliedIndex() >= s.replayed {
		s.replayed = 0
		s.try(ctx)
	}
	needed := s.owed || s.store.wantsSnapshot(s.raft)
	early := time.Duration(s.machine.replay.Load()) > max(maxReplay, 2*s.took) && time.Since(s.failed) > shrinkPause
	if !needed && !early {
		return
	}
	begun := time.Now()
	if s.try(ctx) {
		s.owed, s.took = false, time.Since(begun)
	} else {
		s.owed, s.failed = needed, time.Now()
	}
}
