package store

import (
	"crypto/sha256"
	"fmt"
	"slices"
)

// The indexes in this file accept every row, however long its fields are. They can therefore be added to a table that
// earlier versions have written: an index that rejected a row would make servers diverge, and snapshots unreadable.

// maxPlainKeyBytes is the length above which the end of a key is replaced by a hash.
const maxPlainKeyBytes = 1024

// shortenKey returns key or, if it is long, a unique replacement with the same beginning.
func shortenKey(key []byte) []byte {
	if len(key) <= maxPlainKeyBytes {
		return key
	}
	sum := sha256.Sum256(key)
	return slices.Concat(key[:maxPlainKeyBytes], sum[:])
}

// GroupIndex returns an index with one [Group] for each distinct result of keyOf. The groups are sorted by the first
// kilobyte of their keys. [Txn.Get] accepts a key prefix, of which it ignores anything after that kilobyte.
func GroupIndex[Row any](name string, keyOf func(*Row) []byte) *IndexSchema {
	return &IndexSchema{Name: name, Grouped: true, Indexer: groupIndexer[Row](keyOf)}
}

type groupIndexer[Row any] func(*Row) []byte

// FromObject implements tables.SingleIndexer.
func (keyOf groupIndexer[Row]) FromObject(raw any) (bool, []byte, error) {
	row, ok := raw.(*Row)
	if !ok {
		return false, nil, fmt.Errorf("row is a %T, not a %T", raw, row)
	}
	return true, shortenKey(keyOf(row)), nil
}

// FromArgs implements tables.Indexer; it takes one string.
func (groupIndexer[Row]) FromArgs(args ...any) ([]byte, error) {
	if len(args) == 1 {
		if prefix, ok := args[0].(string); ok {
			return []byte(prefix[:min(len(prefix), maxPlainKeyBytes)]), nil
		}
	}
	return nil, fmt.Errorf("the index takes one string, got %v", args)
}

// ValueIndex returns an index in which [Txn.Get] finds the rows that have a value, sorted by the first kilobyte of their
// IDs. valuesOf returns any number of arbitrary strings for a row, and idOf the row's key in the index "id".
func ValueIndex[Row any](name string, valuesOf func(*Row) []string, idOf func(*Row) string) *IndexSchema {
	return &IndexSchema{
		Name:         name,
		Unique:       true,
		AllowMissing: true,
		Indexer:      valueIndexer[Row]{valuesOf, idOf},
	}
}

type valueIndexer[Row any] struct {
	valuesOf func(*Row) []string
	idOf     func(*Row) string
}

// hashValue returns the beginning of the keys for a value. Its fixed length keeps values apart, whatever they contain.
func hashValue(value string) []byte {
	sum := sha256.Sum256([]byte(value))
	return sum[:16:16]
}

// FromObject implements tables.MultiIndexer.
func (v valueIndexer[Row]) FromObject(raw any) (bool, [][]byte, error) {
	row, ok := raw.(*Row)
	if !ok {
		return false, nil, fmt.Errorf("row is a %T, not a %T", raw, row)
	}
	var keys [][]byte
	for _, value := range v.valuesOf(row) {
		keys = append(keys, slices.Concat(hashValue(value), shortenKey([]byte(v.idOf(row)))))
	}
	return len(keys) > 0, keys, nil
}

// FromArgs implements tables.Indexer; it takes one string.
func (valueIndexer[Row]) FromArgs(args ...any) ([]byte, error) {
	if len(args) == 1 {
		if s, ok := args[0].(string); ok {
			return hashValue(s), nil
		}
	}
	return nil, fmt.Errorf("the index takes one string, got %v", args)
}
