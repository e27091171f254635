package tables

import (
	"fmt"

	"github.com/cilium/statedb/part"
)

// Txn is a transaction. All its reads see the same state and, if it writes, its own changes. A read-only Txn is safe
// for concurrent use, and need not be committed or aborted.
type Txn struct {
	db    *DB
	trees []*tree // without the changes of this transaction

	writes   bool     // true while a write transaction is open
	touched  []int    // positions in db.changed
	inserted []bucket // of the new keys in unique indexes
	tracking bool
	changes  []Change
}

// Iterator iterates over rows. Changes of its transaction after its creation do not affect it.
type Iterator interface {
	// Next returns the next row, and nil at the end.
	Next() any
	// WatchCh returns a channel that is closed when the rows change over which the iterator was created. If it is the
	// same in two states, their rows are the same. It is nil for the iterators of LowerBound.
	WatchCh() <-chan struct{}
}

// resolveLookup returns the lookup for an index name, and the key for args.
func (tx *Txn) resolveLookup(table, indexName string, args []any) (indexLookup, []byte, error) {
	t := tx.db.tables[table]
	if t == nil {
		return indexLookup{}, nil, errNoTable(table)
	}
	s, ok := t.lookups[indexName]
	if !ok {
		return indexLookup{}, nil, fmt.Errorf("table %s has no index %q", table, indexName)
	}
	key, err := s.keyFromArgs(args)
	if err != nil {
		return indexLookup{}, nil, fmt.Errorf("search index %s of table %s: %w", indexName, table, err)
	}
	return s, key, nil
}

// treeForReading returns the current tree at a position.
func (tx *Txn) treeForReading(at int) *tree {
	if tx.writes {
		if changed := tx.db.changed[at]; changed != nil {
			cur := changed.Clone()
			return &cur
		}
	}
	return tx.trees[at]
}

// Len returns the number of rows in a table, in constant time.
func (tx *Txn) Len(table string) (int, error) { return tx.IndexLen(table, IndexID) }

// IndexLen returns the number of keys in an index, in constant time.
func (tx *Txn) IndexLen(table, index string) (int, error) {
	s, _, err := tx.resolveLookup(table, index, nil)
	if err != nil {
		return 0, err
	}
	return tx.treeForReading(s.tree).Len(), nil
}

// First returns the first row with the given key in an index, and nil if there is none. Without args it returns the
// first row of the index. A name that ends in "_prefix" searches for keys that begin with the given one.
func (tx *Txn) First(table, index string, args ...any) (any, error) {
	s, key, err := tx.resolveLookup(table, index, args)
	if err != nil {
		return nil, err
	}
	if s.isUniqueKeyLookup(args) {
		var row any
		if tx.writes && tx.db.changed[s.tree] != nil {
			row, _ = tx.db.changed[s.tree].Get(key)
		} else {
			row, _ = tx.trees[s.tree].Get(key)
		}
		return row, nil
	}
	return firstRow(tx.treeForReading(s.tree).Prefix(key)), nil
}

// isUniqueKeyLookup reports whether at most one row matches.
func (s indexLookup) isUniqueKeyLookup(args []any) bool {
	return s.Unique && !s.byPrefix && len(args) > 0
}

func firstRow(it part.Iterator[any]) any {
	for _, row := range it.All {
		return row
	}
	return nil
}

// FirstWatch is like First, and also returns a channel that is closed when the result changes.
func (tx *Txn) FirstWatch(table, index string, args ...any) (<-chan struct{}, any, error) {
	s, key, err := tx.resolveLookup(table, index, args)
	if err != nil {
		return nil, nil, err
	}
	if s.isUniqueKeyLookup(args) {
		row, watch, found := tx.treeForReading(s.tree).GetWatch(key)
		if !found {
			watch = tx.db.watchKeyInsertion(s.index, key)
		}
		return watch, row, nil
	}
	root := tx.treeForReading(s.tree)
	return watchPrefix(root, key), firstRow(root.Prefix(key)), nil
}

// Get returns the rows whose keys in an index begin with the given one, in the order of the keys. Without args it
// returns all.
func (tx *Txn) Get(table, index string, args ...any) (Iterator, error) {
	s, key, err := tx.resolveLookup(table, index, args)
	if err != nil {
		return nil, err
	}
	root := tx.treeForReading(s.tree)
	if s.Grouped {
		return &rowIterator{it: root.Prefix(key), tree: tx.treeForReading(s.versionTree())}, nil
	}
	return &rowIterator{it: root.Prefix(key), tree: root, prefix: key}, nil
}

// LowerBound returns the rows whose keys in an index are not lower than the given one, in the order of the keys.
func (tx *Txn) LowerBound(table, index string, args ...any) (Iterator, error) {
	s, key, err := tx.resolveLookup(table, index, args)
	if err != nil {
		return nil, err
	}
	return &rowIterator{it: tx.treeForReading(s.tree).LowerBound(key)}, nil
}

// LongestPrefix returns the row whose key in a unique index is the longest one with which the given key begins, and nil
// if there is none.
func (tx *Txn) LongestPrefix(table, index string, args ...any) (any, error) {
	s, key, err := tx.resolveLookup(table, index, args)
	if err != nil {
		return nil, err
	}
	root := tx.treeForReading(s.tree)
	for n := len(key); n >= 0; n-- {
		if row, ok := root.Get(key[:n]); ok {
			return row, nil
		}
	}
	return nil, nil
}

// rowIterator implements Iterator.
type rowIterator struct {
	it     part.Iterator[any]
	tree   *tree // nil if they cannot be watched
	prefix []byte
}

func (r *rowIterator) Next() any {
	_, row, _ := r.it.Next()
	return row
}

// WatchCh creates the channel lazily, because most readers do not wait.
func (r *rowIterator) WatchCh() <-chan struct{} {
	if r.tree == nil {
		return nil
	}
	watch := watchPrefix(r.tree, r.prefix)
	select {
	case <-watch: // part returns the same closed channel for all states before a change
		return newClosedChan()
	default:
		return watch
	}
}

// watchPrefix returns a channel that is closed when a row whose key begins with prefix changes. If there is only one
// such row, it is that row's channel, because the channels of the nodes above would also be closed by changes to its
// neighbors. Txn.insertIntoIndex closes it when a second row appears.
func watchPrefix(root *tree, prefix []byte) <-chan struct{} {
	var watch <-chan struct{}
	if key, ok := soleKey(root.Prefix(prefix)); ok {
		_, watch, _ = root.GetWatch(key)
	} else {
		_, watch = root.PrefixWatch(prefix)
	}
	return watch
}

// soleKey returns the key of the only row of an iterator, and false if it has none or several.
func soleKey(it part.Iterator[any]) (key []byte, ok bool) {
	for k := range it.All {
		if ok {
			return nil, false
		}
		key, ok = k, true
	}
	return key, ok
}
