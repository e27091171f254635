package tables

import (
	"fmt"

	"github.com/cilium/statedb/part"
)

// Txn is a transaction. All its reads see the same state and, if it writes, its own changes. One that only reads may be used
// concurrently, and needs no end.
type Txn struct {
	db    *DB
	trees []*tree // without the changes of this transaction

	writes   bool     // until the end of a transaction that may change rows
	touched  []int    // positions in db.changed
	inserted []bucket // of the new keys in unique indexes
	tracking bool
	changes  []Change
}

// Iterator iterates over rows. Changes of its transaction after its creation do not affect it.
type Iterator interface {
	// Next returns the next row, and nil at the end.
	Next() any
	// WatchCh returns a channel that is closed when the rows change over which the iterator was created. If it is the same in two
	// states, their rows are the same. It is nil for the iterators of LowerBound.
	WatchCh() <-chan struct{}
}

// search returns how to search an index, and the key for args.
func (tx *Txn) search(table, name string, args []any) (search, []byte, error) {
	t := tx.db.tables[table]
	if t == nil {
		return search{}, nil, errNoTable(table)
	}
	s, ok := t.searches[name]
	if !ok {
		return search{}, nil, fmt.Errorf("table %s has no index %q", table, name)
	}
	key, err := s.key(args)
	if err != nil {
		return search{}, nil, fmt.Errorf("search index %s of table %s: %w", name, table, err)
	}
	return s, key, nil
}

// read returns the current tree of an index.
func (tx *Txn) read(x *index) *tree {
	if tx.writes {
		if changed := tx.db.changed[x.tree]; changed != nil {
			now := changed.Clone()
			return &now
		}
	}
	return tx.trees[x.tree]
}

// First returns the first row with the given key in an index, and nil if there is none. Without args it returns the first row of the
// index. A name that ends in "_prefix" searches for keys that begin with the given one.
func (tx *Txn) First(table, index string, args ...any) (any, error) {
	s, key, err := tx.search(table, index, args)
	if err != nil {
		return nil, err
	}
	if s.exact(args) {
		var row any
		if tx.writes && tx.db.changed[s.tree] != nil {
			row, _ = tx.db.changed[s.tree].Get(key)
		} else {
			row, _ = tx.trees[s.tree].Get(key)
		}
		return row, nil
	}
	return first(tx.read(s.index).Prefix(key)), nil
}

// exact reports whether at most one row matches.
func (s search) exact(args []any) bool { return s.Unique && !s.byPrefix && len(args) > 0 }

func first(it part.Iterator[any]) any {
	for _, row := range it.All {
		return row
	}
	return nil
}

// FirstWatch is like First, and also returns a channel that is closed when the result changes.
func (tx *Txn) FirstWatch(table, index string, args ...any) (<-chan struct{}, any, error) {
	s, key, err := tx.search(table, index, args)
	if err != nil {
		return nil, nil, err
	}
	if s.exact(args) {
		row, watch, found := tx.read(s.index).GetWatch(key)
		if !found {
			watch = tx.db.watchAbsent(s.index, key)
		}
		return watch, row, nil
	}
	of := tx.read(s.index)
	return watchPrefix(of, key), first(of.Prefix(key)), nil
}

// Get returns the rows whose keys in an index begin with the given one, in the order of the keys. Without args it returns all.
func (tx *Txn) Get(table, index string, args ...any) (Iterator, error) {
	s, key, err := tx.search(table, index, args)
	if err != nil {
		return nil, err
	}
	of := tx.read(s.index)
	return &rows{it: of.Prefix(key), of: of, prefix: key}, nil
}

// LowerBound returns the rows whose keys in an index are not lower than the given one, in the order of the keys.
func (tx *Txn) LowerBound(table, index string, args ...any) (Iterator, error) {
	s, key, err := tx.search(table, index, args)
	if err != nil {
		return nil, err
	}
	return &rows{it: tx.read(s.index).LowerBound(key)}, nil
}

// LongestPrefix returns the row whose key in a unique index is the longest one with which the given key begins, and nil if there is
// none.
func (tx *Txn) LongestPrefix(table, index string, args ...any) (any, error) {
	s, key, err := tx.search(table, index, args)
	if err != nil {
		return nil, err
	}
	of := tx.read(s.index)
	for n := len(key); n >= 0; n-- {
		if row, ok := of.Get(key[:n]); ok {
			return row, nil
		}
	}
	return nil, nil
}

// rows implements Iterator.
type rows struct {
	it     part.Iterator[any]
	of     *tree // nil if they cannot be watched
	prefix []byte
}

func (r *rows) Next() any {
	_, row, _ := r.it.Next()
	return row
}

// WatchCh creates the channel only now, because most readers do not wait.
func (r *rows) WatchCh() <-chan struct{} {
	if r.of == nil {
		return nil
	}
	watch := watchPrefix(r.of, r.prefix)
	select {
	case <-watch: // part returns the same closed channel for all states before a change
		return newClosed()
	default:
		return watch
	}
}

// watchPrefix returns a channel that is closed when the rows change whose keys begin with prefix. If there is only one, the channel
// is that of this row, because those of the nodes above would also be closed by changes of its neighbours. Txn.insert closes it when
// a second row appears.
func watchPrefix(of *tree, prefix []byte) <-chan struct{} {
	var watch <-chan struct{}
	if key, ok := only(of.Prefix(prefix)); ok {
		_, watch, _ = of.GetWatch(key)
	} else {
		_, watch = of.PrefixWatch(prefix)
	}
	return watch
}

// only returns the key of the only row of an iterator, and false if it has none or several.
func only(it part.Iterator[any]) (key []byte, ok bool) {
	for k := range it.All {
		if ok {
			return nil, false
		}
		key, ok = k, true
	}
	return key, ok
}
