package kvapi

import (
	"context"
	"time"

	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// Tombstones are kept for tombstoneTTL, with a granularity of reapInterval. A watcher that repeats its query within
// that time gets the exact index of the deletion; later it only knows that keys may have been deleted.
const (
	tombstoneTTL = 15 * time.Minute
	reapInterval = 30 * time.Second
)

// reapTombstones is the leader task that deletes tombstones. It records the latest index at every tick, and deletes
// tombstones up to the index recorded one TTL ago. A new leader starts without records, so tombstones may live longer
// but never shorter.
func (a *kvAPI) reapTombstones(ctx context.Context) error {
	indexes := make([]uint64, 0, tombstoneTTL/reapInterval)
	tick := time.NewTicker(reapInterval)
	defer tick.Stop()
	for {
		tx, _ := a.DB.Read()
		indexes = append(indexes, store.LatestIndex(tx))
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
		if len(indexes) < cap(indexes) {
			continue
		}
		index := indexes[0]
		indexes = append(indexes[:0], indexes[1:]...)
		if tx, _ := a.DB.Read(); !kv.HasTombstones(tx, index) {
			continue
		}
		if _, err := a.Applier.Apply(ctx, kv.TypeReap, &kv.Reap{Index: index}); err != nil {
			return err
		}
	}
}
