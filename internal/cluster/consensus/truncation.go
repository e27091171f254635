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
		return g.stopNode(fmt.Errorf("another server's log contradicts entries %d to %d, which are committed: this server stops "+
			"before it loses them; the servers have data of two clusters, or one was restored from an old copy "+
			"(compare `ctl operator raft list-peers` on all of them; before a data_dir is moved away, read "+
			"\"Writes that only the stopped server has\" in docs/how-to/disaster-recovery.md)",
			max(from, covered+1), lost))
	}
	return g.LogStore.DeleteRange(from, to)
}
