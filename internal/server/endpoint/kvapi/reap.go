package kvapi

import (
	"context"
	"time"

	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// Time for which the deletion of a key is remembered, in steps of reapStep. A watcher that repeats
// its query within that time gets the exact index of the deletion; later it only knows that keys
// may have been deleted.
const (
	tombstoneTime = 15 * time.Minute
	reapStep      = 30 * time.Second
)

// reap is the leader's duty to delete tombstones. It records the newest index at every step, and
// deletes tombstones up to the index recorded one lifetime ago. A new leader starts without
// records, so tombstones may live longer but never shorter.
func (a *api) reap(ctx context.Context) error {
	notes := make([]uint64, 0, tombstoneTime/reapStep)
	tick := time.NewTicker(reapStep)
	defer tick.Stop()
	for {
		tx, _ := a.DB.Read()
		notes = append(notes, store.LatestIndex(tx))
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
		if len(notes) < cap(notes) {
			continue
		}
		index := notes[0]
		notes = append(notes[:0], notes[1:]...)
		if tx, _ := a.DB.Read(); !kv.HasTombstones(tx, index) {
			continue
		}
		if _, err := a.Applier.Apply(ctx, kv.TypeReap, &kv.Reap{Index: index}); err != nil {
			return err
		}
	}
}
