// Package lineage stores, for each datacenter that this cluster replicates from, which cluster the replicas came from.
//
// A datacenter that lost its data comes back under the same name, but as a new cluster with a new ID. Replicating from
// it would erase what may be the last copy of that data. A cluster's lineage is its ID and the IDs of the clusters from
// whose snapshots its data descends, so two lineages that intersect belong to the same data.
//
// A pin describes the replicas, not the running cluster, and so a restore replaces it together with them. Package
// lineageapi enforces the pins.
package lineage

import (
	"fmt"
	"slices"

	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// TypeChange is the command type of a Change in the log. Numbers are never reused.
const TypeChange uint8 = 170

// Format is the log format that introduced lineages. All servers of a cluster with this format report theirs.
const Format = 6

// Table is the name of the table of pins.
const Table = "lineage-pins"

// Module returns the table and the command.
func Module() store.Module {
	return store.Module{
		Name: "lineage",
		Tables: []store.Table{{
			Schema: &store.TableSchema{Name: Table, Indexes: map[string]*store.IndexSchema{
				store.IndexID: {Name: store.IndexID, Unique: true, Indexer: store.Key(func(p *Pin) string { return p.Datacenter })},
			}},
			New: func() codec.Message { return new(Pin) },
		}},
		Commands: []store.Command{store.NewCommand(TypeChange, "lineage.change", applyChange).WithFormat(Format)},
	}
}

// Matches reports whether a cluster with the lineage got may be the source of data that came from the lineage pinned.
// Every cluster matches an empty pinned.
func Matches(pinned, got []string) bool {
	return len(pinned) == 0 || slices.ContainsFunc(got, func(id string) bool { return slices.Contains(pinned, id) })
}

// applyChange applies a Change. It has no result. Without Accept, it fails with Conflict if the stored pin does not
// match, which happens if a restore has replaced the pin since the leader read it.
func applyChange(tx *store.WriteTxn, c *Change) (any, error) {
	old, err := GetPin(tx.Txn, c.Pin.Datacenter)
	if err != nil {
		return nil, err
	}
	if old != nil && !c.Accept && !Matches(old.Lineage, c.Pin.Lineage) {
		return nil, failure.Newf(failure.Conflict, "the existing replica of datacenter %s came from a different cluster", old.Datacenter)
	}
	return nil, tx.Put(Table, &c.Pin)
}

// GetPin returns the pin of a datacenter, whose name must be in lower case, or nil if there is none.
func GetPin(tx *store.Txn, datacenter string) (*Pin, error) {
	_, row, err := tx.FirstWatch(Table, store.IndexID, datacenter)
	if err != nil {
		return nil, fmt.Errorf("read table %s: %w", Table, err)
	}
	pin, _ := row.(*Pin)
	return pin, nil
}
