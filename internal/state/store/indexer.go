package store

import (
	"fmt"
	"strings"
	"unsafe"
)

// Key returns an index on one string per row, compared byte by byte. Rows with the empty string are not indexed: a
// unique index rejects them, and other indexes need AllowMissing.
//
// The string is stored without a terminator, so prefix lookups work too.
func Key[Row any](keyOf func(*Row) string) *KeyIndexer[Row] { return &KeyIndexer[Row]{keyOf: keyOf} }

// FoldKey is like Key, but case-insensitive.
func FoldKey[Row any](keyOf func(*Row) string) *KeyIndexer[Row] {
	return &KeyIndexer[Row]{keyOf: keyOf, fold: true}
}

// PairKey returns an index on two strings. Rows can be found by both strings or, as a prefix, by the first one.
func PairKey[Row any](keyOf func(*Row) (string, string), fold bool) *PairIndexer[Row] {
	return &PairIndexer[Row]{keyOf: keyOf, fold: fold}
}

// KeyIndexer is the indexer returned by Key and FoldKey.
type KeyIndexer[Row any] struct {
	keyOf func(*Row) string
	fold  bool
}

// FromObject implements tables.SingleIndexer.
func (k *KeyIndexer[Row]) FromObject(raw any) (bool, []byte, error) {
	row, ok := raw.(*Row)
	if !ok {
		return false, nil, fmt.Errorf("row is a %T, not a %T", raw, row)
	}
	s := k.keyOf(row)
	if s == "" {
		return false, nil, nil
	}
	return true, k.encodeKey(s), nil
}

// FromArgs implements tables.Indexer; it takes one string.
func (k *KeyIndexer[Row]) FromArgs(args ...any) ([]byte, error) {
	if len(args) == 1 {
		if s, ok := args[0].(string); ok {
			return k.encodeKey(s), nil
		}
	}
	return nil, fmt.Errorf("the index takes one string, got %v", args)
}

// PrefixFromArgs implements tables.PrefixIndexer; the empty prefix matches every row.
func (k *KeyIndexer[Row]) PrefixFromArgs(args ...any) ([]byte, error) { return k.FromArgs(args...) }

// encodeKey returns the bytes of s without copying: index keys are never modified, and copying every key would take a
// tenth of a large state's memory.
func (k *KeyIndexer[Row]) encodeKey(s string) []byte {
	if k.fold {
		s = strings.ToLower(s)
	}
	return unsafe.Slice(unsafe.StringData(s), len(s))
}

// PairIndexer is the indexer returned by PairKey.
type PairIndexer[Row any] struct {
	keyOf func(*Row) (string, string)
	fold  bool
}

// FromObject implements tables.SingleIndexer.
func (p *PairIndexer[Row]) FromObject(raw any) (bool, []byte, error) {
	row, ok := raw.(*Row)
	if !ok {
		return false, nil, fmt.Errorf("row is a %T, not a %T", raw, row)
	}
	a, b := p.keyOf(row)
	return true, p.encodeKey(a, b), nil
}

// FromArgs implements tables.Indexer; it takes two strings.
func (p *PairIndexer[Row]) FromArgs(args ...any) ([]byte, error) {
	if len(args) == 2 {
		a, okA := args[0].(string)
		b, okB := args[1].(string)
		if okA && okB {
			return p.encodeKey(a, b), nil
		}
	}
	return nil, fmt.Errorf("the index takes two strings, got %v", args)
}

// PrefixFromArgs implements tables.PrefixIndexer. Without arguments it matches every row, with one string the rows
// with this first string.
func (p *PairIndexer[Row]) PrefixFromArgs(args ...any) ([]byte, error) {
	switch len(args) {
	case 0:
		return nil, nil
	case 1:
		if s, ok := args[0].(string); ok {
			return p.encodeKey(s, ""), nil
		}
	}
	return nil, fmt.Errorf("the prefix takes at most one string, got %v", args)
}

// encodeKey separates the strings by a zero byte, which names cannot contain.
func (p *PairIndexer[Row]) encodeKey(a, b string) []byte {
	if p.fold {
		a, b = strings.ToLower(a), strings.ToLower(b)
	}
	out := make([]byte, 0, len(a)+1+len(b))
	out = append(out, a...)
	out = append(out, 0)
	return append(out, b...)
}
