package tables

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"sort"

	"github.com/cilium/statedb/part"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

var errTxnNotWritable = errors.New("the transaction is read-only or has finished")

// Change is a row that a transaction inserted, changed or deleted. Before is nil for a new row, After for a deleted
// one.
type Change struct {
	Table         string
	Before, After any
	id            string
}

// treeForWriting returns the tree at a position for modification.
func (tx *Txn) treeForWriting(at int) *part.Txn[any] {
	if tx.db.changed[at] == nil {
		tx.db.changed[at] = tx.trees[at].Txn()
		tx.touched = append(tx.touched, at)
	}
	return tx.db.changed[at]
}

// writableTable returns the named table, and fails unless tx is an open write transaction.
func (tx *Txn) writableTable(name string) (*table, error) {
	if !tx.writes {
		return nil, errTxnNotWritable
	}
	if t := tx.db.tables[name]; t != nil {
		return t, nil
	}
	return nil, errNoTable(name)
}

func (t *table) rowID(row any) ([]byte, error) {
	keys, err := t.id.rowKeys(row, nil)
	if err != nil {
		return nil, err
	}
	return keys[0], nil
}

// Insert inserts a row, or replaces the row with the same id. The row must not be changed afterwards. If Insert fails,
// the transaction must be aborted.
func (tx *Txn) Insert(table string, row any) error {
	t, err := tx.writableTable(table)
	if err != nil {
		return err
	}
	id, err := t.rowID(row)
	if err != nil {
		return err
	}
	before := tx.insertIntoIndex(t.id, id, row)
	for _, x := range t.indexes {
		if x == t.id {
			continue
		}
		if x.Grouped {
			if err := tx.regroup(x, before, row); err != nil {
				return err
			}
			continue
		}
		keys, err := x.rowKeys(row, id)
		if err != nil {
			return err
		}
		if before != nil {
			if err := tx.removeFromIndex(x, before, id, keys); err != nil {
				return err
			}
		}
		for _, key := range keys {
			tx.insertIntoIndex(x, key, row)
		}
	}
	tx.recordChange(table, id, before, row)
	return nil
}

// insertIntoIndex adds a row to an index, and returns the one that it replaces, or nil. Readers who wait for a prefix
// with one row watch only this row (see watchPrefix). If a new key has the same prefix, the other row is written again,
// so that they wake.
func (tx *Txn) insertIntoIndex(x *index, key []byte, row any) (replacedRow any) {
	to := tx.treeForWriting(x.tree)
	replacedRow, replaced := to.Insert(key, row)
	if replaced {
		return replacedRow
	}
	if x.Unique {
		tx.inserted = append(tx.inserted, bucketOf(x, key))
	}
	read := tx.trees[x.tree] // what readers may watch
	if read.Len() == 0 {
		return nil
	}
	shared := sort.Search(len(key), func(n int) bool { return firstRow(read.Prefix(key[:n+1])) == nil })
	if sole, ok := soleKey(read.Prefix(key[:shared])); ok {
		if other, ok := to.Get(sole); ok {
			to.Insert(sole, other)
		}
	}
	return nil
}

// removeFromIndex removes a row from an index, except for the keys that are kept.
func (tx *Txn) removeFromIndex(x *index, row any, id []byte, keepKeys [][]byte) error {
	if x.Grouped {
		return tx.regroup(x, row, nil)
	}
	keys, err := x.rowKeys(row, id)
	if err != nil {
		return err
	}
	for _, key := range keys {
		if !slices.ContainsFunc(keepKeys, func(k []byte) bool { return bytes.Equal(k, key) }) {
			tx.treeForWriting(x.tree).Delete(key)
		}
	}
	return nil
}

// Delete deletes the row with the id of the given one. It fails with failure.NotFound if there is none.
func (tx *Txn) Delete(table string, row any) error {
	t, err := tx.writableTable(table)
	if err != nil {
		return err
	}
	id, err := t.rowID(row)
	if err != nil {
		return err
	}
	before, ok := tx.treeForWriting(t.id.tree).Delete(id)
	if !ok {
		return failure.Newf(failure.NotFound, "row %q not found", id)
	}
	for _, x := range t.indexes {
		if x == t.id {
			continue
		}
		if err := tx.removeFromIndex(x, before, id, nil); err != nil {
			return fmt.Errorf("row %q: %w", id, err)
		}
	}
	tx.recordChange(table, id, before, nil)
	return nil
}

// TrackChanges makes the transaction record its changes from now on.
func (tx *Txn) TrackChanges() { tx.tracking = true }

func (tx *Txn) recordChange(table string, id []byte, before, after any) {
	if tx.tracking {
		tx.changes = append(tx.changes, Change{Table: table, Before: before, After: after, id: string(id)})
	}
}

// Changes returns the recorded changes: each row once, in no defined order.
func (tx *Txn) Changes() []Change {
	type rowID struct{ table, id string }
	seen := make(map[rowID]int, len(tx.changes))
	var changes []Change
	for _, c := range tx.changes {
		if i, ok := seen[rowID{c.Table, c.id}]; ok {
			changes[i].After = c.After
			continue
		}
		seen[rowID{c.Table, c.id}] = len(changes)
		changes = append(changes, c)
	}
	return slices.DeleteFunc(changes, func(c Change) bool { return c.Before == nil && c.After == nil })
}

// Commit makes the changes visible, and then closes the channels of readers that watch what has changed.
func (tx *Txn) Commit() {
	if !tx.writes {
		return
	}
	db, changed := tx.db, make([]*part.Txn[any], len(tx.touched))
	trees := slices.Clone(tx.trees)
	for i, at := range tx.touched {
		changed[i] = db.changed[at]
		cur := changed[i].Commit()
		trees[at] = &cur
	}
	db.trees.Store(&trees)
	for _, c := range changed {
		c.Notify()
	}
	db.absent.notifyInserted(tx.inserted)
	tx.Abort()
}

// Abort discards the changes. It does nothing after Commit.
func (tx *Txn) Abort() {
	if !tx.writes {
		return
	}
	for _, at := range tx.touched {
		tx.db.changed[at] = nil
	}
	tx.writes, tx.inserted = false, nil
	tx.db.writeMu.Unlock()
}
