package catalog

import (
	"cmp"
	"fmt"
	"strings"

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

// rememberRemoved records a removal for the agent of the node, and reports whether there is such an
// agent. A node that is unknown to gossip and has no check serfHealth has none.
func rememberRemoved(tx *store.WriteTxn, r *Removal) (bool, error) {
	health, err := CheckOn(tx.Txn, r.Node, SerfHealth)
	if err != nil || health == nil && !r.Member || r.CheckID == SerfHealth {
		return false, err
	}
	return true, tx.Put(TableRemoved, &Removed{Node: r.Node, ServiceID: r.ServiceID, CheckID: r.CheckID, At: r.At})
}

// forgetRemoved deletes the record of a removal, because the object was registered again.
func forgetRemoved(tx *store.WriteTxn, r *Removed) error {
	row, err := tx.First(TableRemoved, store.IndexID, strings.ToLower(r.Node), r.objectKey())
	if err != nil {
		return fmt.Errorf("get the removal of %s on %s: %w", cmp.Or(r.ServiceID, r.CheckID), r.Node, err)
	}
	if row == nil {
		return nil
	}
	return tx.Remove(TableRemoved, row)
}

// applyForget applies a Forgetting. It has no result.
func applyForget(tx *store.WriteTxn, f *Forgetting) (any, error) {
	rows, err := all[Removed](nil, tx.Txn, TableRemoved)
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

// RemovedOf returns the services and checks that were removed from a node and not registered again,
// sorted by id. The index is that of the table.
func RemovedOf(ws store.WatchSet, tx *store.Txn, node string) ([]*Removed, query.Result, error) {
	rows, err := allOf[Removed](ws, tx, TableRemoved, node)
	return rows, query.Result{Index: store.MaxIndex(tx, TableRemoved), Found: true}, err
}

// RemovedBefore reports whether there are records of removals before a time, in seconds of Unix
// time.
func RemovedBefore(tx *store.Txn, before int64) (bool, error) {
	rows, err := all[Removed](nil, tx, TableRemoved)
	for _, r := range rows {
		if r.At < before {
			return true, err
		}
	}
	return false, err
}
