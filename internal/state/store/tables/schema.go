package tables

import (
	"errors"
	"fmt"
	"slices"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// IndexID is the name of the unique index that every table has.
const IndexID = "id"

// prefixSuffix after the name of an index means a search by prefix.
const prefixSuffix = "_prefix"

// MaxKeyBytes is the maximum length of a key in an index, a limit of the trees.
const MaxKeyBytes = 1<<16 - 1

// Table declares the indexes of a table.
type Table struct {
	Name    string
	Indexes map[string]*Index
}

// Index declares an index of a table.
type Index struct {
	Name string
	// AllowMissing permits rows without a key. The index does not contain them.
	AllowMissing bool
	// Unique means that no two rows have the same key.
	Unique bool
	// Grouped means that the index contains one *Group for each key instead of the rows, so that listing the distinct
	// keys does not depend on the number of rows. Each row has exactly one key. The channel of an iterator over groups
	// is closed when any group is added or removed, but not when a count changes.
	Grouped bool
	// Indexer returns the keys. It is a SingleIndexer or a MultiIndexer, and also a PrefixIndexer if rows are searched
	// by prefix.
	Indexer Indexer
}

// Indexer returns the key with which an index is searched.
type Indexer interface {
	FromArgs(args ...any) ([]byte, error)
}

// SingleIndexer returns the key of a row, and false if it has none. The keys must not be changed afterwards.
type SingleIndexer interface {
	FromObject(row any) (bool, []byte, error)
}

// MultiIndexer returns the keys of a row, and false if it has none. The keys must not be changed afterwards.
type MultiIndexer interface {
	FromObject(row any) (bool, [][]byte, error)
}

// PrefixIndexer returns the key prefix for which an index is searched.
type PrefixIndexer interface {
	PrefixFromArgs(args ...any) ([]byte, error)
}

// table is a checked Table.
type table struct {
	name    string
	id      *index
	indexes []*index
	trees   int // number of trees of all indexes
	// lookups contains each index by its name and, for prefix searches, by its name with prefixSuffix.
	lookups map[string]indexLookup
}

// index is an Index with the position of its tree.
type index struct {
	*Index
	tree int
}

// versionTree returns the position of the second tree of a Grouped index; see versionKey.
func (x *index) versionTree() int { return x.tree + 1 }

type indexLookup struct {
	*index
	byPrefix bool
}

func (s indexLookup) keyFromArgs(args []any) ([]byte, error) {
	if len(args) == 0 {
		return nil, nil
	}
	if !s.byPrefix {
		return s.Indexer.FromArgs(args...)
	}
	indexer, ok := s.Indexer.(PrefixIndexer)
	if !ok {
		return nil, errors.New("prefix lookups are not supported")
	}
	return indexer.PrefixFromArgs(args...)
}

// newTable checks the declaration of a table whose first index has the tree at position firstTree.
func newTable(t *Table, firstTree int) (*table, error) {
	c := &table{name: t.Name, lookups: map[string]indexLookup{}}
	for name, x := range t.Indexes {
		idx := &index{Index: x, tree: firstTree + c.trees}
		if c.trees++; x.Grouped {
			c.trees++
		}
		_, single := x.Indexer.(SingleIndexer)
		_, multi := x.Indexer.(MultiIndexer)
		switch {
		case x.Name != name:
			return nil, fmt.Errorf("table %s: index %q has the name %q", t.Name, name, x.Name)
		case !single && !multi:
			return nil, fmt.Errorf("table %s: the indexer of index %s returns no keys", t.Name, name)
		case name == IndexID && (!single || !x.Unique || x.AllowMissing):
			return nil, fmt.Errorf("table %s: index %s must be unique, with one key for each row", t.Name, name)
		case x.Grouped && (!single || x.Unique || x.AllowMissing):
			return nil, fmt.Errorf("table %s: grouped index %s must have one key for each row, and not be unique", t.Name, name)
		case name == IndexID:
			c.id = idx
		}
		c.indexes = append(c.indexes, idx)
		c.lookups[name], c.lookups[name+prefixSuffix] = indexLookup{idx, false}, indexLookup{idx, true}
	}
	if c.id == nil {
		return nil, fmt.Errorf("table %s has no index %s", t.Name, IndexID)
	}
	return c, nil
}

// rowKeys returns the keys of a row in an index. Those of an index that is not unique end in the row's id, so that each
// key in the tree belongs to one row.
func (x *index) rowKeys(row any, id []byte) (keys [][]byte, err error) {
	var ok bool
	switch indexer := x.Indexer.(type) {
	case SingleIndexer:
		var key []byte
		if ok, key, err = indexer.FromObject(row); ok {
			keys = [][]byte{key}
		}
	case MultiIndexer:
		ok, keys, err = indexer.FromObject(row)
	}
	if err != nil {
		return nil, fmt.Errorf("index %s: %w", x.Name, err)
	}
	if !ok {
		if !x.AllowMissing {
			return nil, failure.Newf(failure.Invalid, "index %s: the row has no value", x.Name)
		}
		return nil, nil
	}
	for i, key := range keys {
		if !x.Unique && !x.Grouped {
			keys[i] = append(slices.Clip(key), id...)
		}
		if n := len(keys[i]); n > MaxKeyBytes {
			return nil, failure.Newf(failure.Invalid, "index %s: a key of %d bytes is longer than the maximum of %d", x.Name, n, MaxKeyBytes)
		}
	}
	return keys, nil
}
