package store

import (
	"slices"

	"github.com/ctl-sh/ctl/internal/state/store/tables"
)

// Change is a row that a commit inserted, changed or deleted. Before is nil for a new row, After for a deleted one.
type Change = tables.Change

// Commit contains the changes of one transaction.
type Commit struct {
	// Index is the index of the last entry in the transaction, and 0 for a restore.
	Index Index
	// Changes contains each changed row once, in no defined order. Changed indexes are included, as rows of the indexes
	// table.
	Changes []Change
	// Restored is true if a snapshot replaced the whole state; Changes is then empty.
	Restored bool
	// Tx is the state after the transaction.
	Tx *Txn
}

// subscriber receives commits. It is held by pointer so that stop can identify it.
type subscriber struct{ receive func(Commit) }

// Subscribe calls f with every subsequent commit, in order, until stop is called, and returns the state before the
// first of them. Subscribers share the commits and must not modify them. f runs on the goroutine that applies the log,
// so it must return quickly and must not call d or stop.
//
// Tracking changes slows down every commit, so the store tracks them only while it has a subscriber.
func (d *DB) Subscribe(f func(Commit)) (tx *Txn, stop func()) {
	d.commitMu.Lock()
	defer d.commitMu.Unlock()
	sub := &subscriber{f}
	d.subscribers = append(d.subscribers, sub)
	return d.current.Load().data.Read(), func() {
		d.commitMu.Lock()
		defer d.commitMu.Unlock()
		d.subscribers = slices.DeleteFunc(d.subscribers, func(o *subscriber) bool { return o == sub })
	}
}

// notifySubscribers passes c to all subscribers. commitMu must be held.
func (d *DB) notifySubscribers(c Commit) {
	for _, f := range d.subscribers {
		f.receive(c)
	}
}

// LatestIndex returns the highest index in the state that tx reads. It can be lower than the last index of the log,
// because some entries change nothing.
func LatestIndex(tx *Txn) Index {
	it, err := tx.Get(tableIndexes, IndexID)
	if err != nil {
		panic("store: walk the indexes: " + err.Error()) // unreachable: the schema is static
	}
	var newest Index
	for row := it.Next(); row != nil; row = it.Next() {
		newest = max(newest, row.(*IndexRow).Value)
	}
	return newest
}
