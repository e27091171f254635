package consensus

import (
	"fmt"

	"github.com/hashicorp/raft"
)

// truncationGuard is a log store that stops the Node before it deletes committed entries that no snapshot covers.
// Within one cluster, Raft never deletes such entries. If it tries to, the leader belongs to another cluster or has
// stale data, and acknowledged writes would be lost.
type truncationGuard struct {
	raft.LogStore
	snapshots interface {
		List() ([]*raft.SnapshotMeta, error) // newest first
	}
	committed func() uint64
	stopNode  func(error) error // stops the Node and returns the error
}

// IsMonotonic implements raft.MonotonicLogStore if the wrapped store does.
func (g *truncationGuard) IsMonotonic() bool {
	m, ok := g.LogStore.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}

// DeleteRange implements raft.LogStore.
func (g *truncationGuard) DeleteRange(from, to uint64) error {
	committed := g.committed()
	if committed < from {
		return g.LogStore.DeleteRange(from, to)
	}
	covered := uint64(0)
	kept, err := g.snapshots.List()
	if err != nil {
		return err
	}
	first, err := g.FirstIndex()
	if err != nil {
		return err
	}
	// A snapshot only replaces the beginning of the log. Entries after that are deleted because a leader has others.
	if len(kept) > 0 && from <= first {
		covered = kept[0].Index
	}
	if lost := min(to, committed); lost > covered {
		return g.stopNode(fmt.Errorf("stopping to avoid data loss: another server's log conflicts with committed entries %d "+
			"to %d. Either the servers hold data from two different clusters, or one was restored from an old backup. "+
			"Compare `ctl operator raft list-peers` on all servers, and read docs/how-to/disaster-recovery.md before "+
			"moving any data_dir",
			max(from, covered+1), lost))
	}
	return g.LogStore.DeleteRange(from, to)
}
