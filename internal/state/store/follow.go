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
	// Changes contains each changed row once, in no defined order. Changed indexes are included, as rows
	// of the table of indexes.
	Changes []Change
	// Restored is true if a snapshot replaced the whole state; Changes is then empty.
	Restored bool
	// Tx is the state after the transaction.
	Tx *Txn
}

// follower receives commits. It is a pointer so that stop finds it again.
type follower struct{ receive func(Commit) }

// Follow calls f with every following commit, in order, until stop is called, and returns the state before the
// first of them. There may be several followers, which share the commits and must not modify them. f runs on the
// goroutine that applies the log, so it must return quickly and must not call d or stop.
//
// Recording the changes costs time for each commit, so the store records them only while it has a follower.
func (d *DB) Follow(f func(Commit)) (tx *Txn, stop func()) {
	d.following.Lock()
	defer d.following.Unlock()
	own := &follower{f}
	d.followers = append(d.followers, own)
	return d.now.Load().data.Read(), func() {
		d.following.Lock()
		defer d.following.Unlock()
		d.followers = slices.DeleteFunc(d.followers, func(o *follower) bool { return o == own })
	}
}

// notify calls all followers. The lock following must be held.
func (d *DB) notify(c Commit) {
	for _, f := range d.followers {
		f.receive(c)
	}
}

// Newest returns the highest index in the state that tx reads. It can be lower than the last index of the log,
// because some entries change nothing.
func Newest(tx *Txn) Index {
	it, err := tx.Get(tableIndexes, IndexID)
	if err != nil {
		panic("store: walk the indexes: " + err.Error()) // the schema is ours: cannot happen
	}
	var newest Index
	for row := it.Next(); row != nil; row = it.Next() {
		newest = max(newest, row.(*IndexRow).Value)
	}
	return newest
}
