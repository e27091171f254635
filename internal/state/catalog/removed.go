package catalog

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// objectKey returns the key that identifies a removed service or check of a node. The prefix has one
// byte, so that the key is not longer than those of the object itself: the store limits their length.
func (r *Removed) objectKey() string {
	if r.ServiceID != "" {
		return "s" + r.ServiceID
	}
	return "c" + r.CheckID
}

// recordRemovalForAgent records a removal for the node's agent, and reports whether there is such an agent. A node that
// is unknown to gossip and has no serfHealth check has none.
func recordRemovalForAgent(tx *store.WriteTxn, r *Removal) (bool, error) {
	health, err := CheckByID(tx.Txn, r.Node, api.SerfHealthCheckID)
	if err != nil || health == nil && !r.Member || r.CheckID == api.SerfHealthCheckID {
		return false, err
	}
	return true, tx.Put(TableRemoved, &Removed{Node: r.Node, ServiceID: r.ServiceID, CheckID: r.CheckID, At: r.At})
}

// deleteRemovalRecord deletes the record of a removal, because the object was registered again.
func deleteRemovalRecord(tx *store.WriteTxn, r *Removed) error {
	row, err := tx.First(TableRemoved, store.IndexID, strings.ToLower(r.Node), r.objectKey())
	if err != nil {
		return fmt.Errorf("get deregistration record for %s on %s: %w", cmp.Or(r.ServiceID, r.CheckID), r.Node, err)
	}
	if row == nil {
		return nil
	}
	return tx.Remove(TableRemoved, row)
}

// applyPruneRemovals applies a RemovalPrune. It has no result.
func applyPruneRemovals(tx *store.WriteTxn, f *RemovalPrune) (any, error) {
	rows, err := listRows[Removed](nil, tx.Txn, TableRemoved)
	if err != nil {
		return nil, err
	}
	for _, r := range rows {
		if r.At >= f.Before {
			continue
		}
		if err := tx.Remove(TableRemoved, r); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// NodeRemovals returns the services and checks that were removed from a node and not registered again, sorted by ID,
// and the table's index.
func NodeRemovals(ws store.WatchSet, tx *store.Txn, node string) ([]*Removed, query.Result, error) {
	rows, err := listRowsOnNode[Removed](ws, tx, TableRemoved, node)
	return rows, query.Result{Index: store.MaxIndex(tx, TableRemoved), Found: true}, err
}

// HasRemovalsBefore reports whether there are removal records older than before, in Unix seconds.
func HasRemovalsBefore(tx *store.Txn, before int64) (bool, error) {
	rows, err := listRows[Removed](nil, tx, TableRemoved)
	for _, r := range rows {
		if r.At < before {
			return true, err
		}
	}
	return false, err
}
