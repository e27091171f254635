package store

import (
	"fmt"
	"strings"
	"unsafe"
)

// Key returns an index on one string per row, compared byte by byte. Rows with the empty string are not in the
// index: a unique index refuses them, and other indexes need AllowMissing.
//
// Nothing is added to the string, so the rows whose strings begin with a prefix can be found, too.
func Key[Row any](of func(*Row) string) *KeyIndexer[Row] { return &KeyIndexer[Row]{of: of} }

// FoldKey is like Key, but ignores letter case.
func FoldKey[Row any](of func(*Row) string) *KeyIndexer[Row] {
	return &KeyIndexer[Row]{of: of, fold: true}
}

// PairKey returns an index on two strings. Rows can be found by both strings or, as a prefix, by the first one.
func PairKey[Row any](of func(*Row) (string, string), fold bool) *PairIndexer[Row] {
	return &PairIndexer[Row]{of: of, fold: fold}
}

// KeyIndexer is the index of Key and FoldKey.
type KeyIndexer[Row any] struct {
	of   func(*Row) string
	fold bool
}

// FromObject implements tables.SingleIndexer.
func (k *KeyIndexer[Row]) FromObject(raw any) (bool, []byte, error) {
	row, ok := raw.(*Row)
	if !ok {
		return false, nil, fmt.Errorf("row is a %T, not a %T", raw, row)
	}
	s := k.of(row)
	if s == "" {
		return false, nil, nil
	}
	return true, k.bytes(s), nil
}

// FromArgs implements tables.Indexer; it takes one string.
func (k *KeyIndexer[Row]) FromArgs(args ...any) ([]byte, error) {
	if len(args) == 1 {
		if s, ok := args[0].(string); ok {
			return k.bytes(s), nil
		}
	}
	return nil, fmt.Errorf("the index takes one string, got %v", args)
}

// PrefixFromArgs implements tables.PrefixIndexer; the empty prefix matches every row.
func (k *KeyIndexer[Row]) PrefixFromArgs(args ...any) ([]byte, error) { return k.FromArgs(args...) }

// bytes returns the memory of s without copying it: the keys of an index are never changed, and a copy of every key would
// take a tenth of the memory of a large state.
func (k *KeyIndexer[Row]) bytes(s string) []byte {
	if k.fold {
		s = strings.ToLower(s)
	}
	return unsafe.Slice(unsafe.StringData(s), len(s))
}

// PairIndexer is the index of PairKey.
type PairIndexer[Row any] struct {
	of   func(*Row) (string, string)
	fold bool
}

// FromObject implements tables.SingleIndexer.
func (p *PairIndexer[Row]) FromObject(raw any) (bool, []byte, error) {
	row, ok := raw.(*Row)
	if !ok {
		return false, nil, fmt.Errorf("row is a %T, not a %T", raw, row)
	}
	a, b := p.of(row)
	return true, p.bytes(a, b), nil
}

// FromArgs implements tables.Indexer; it takes two strings.
func (p *PairIndexer[Row]) FromArgs(args ...any) ([]byte, error) {
	if len(args) == 2 {
		a, okA := args[0].(string)
		b, okB := args[1].(string)
		if okA && okB {
			return p.bytes(a, b), nil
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
			return p.bytes(s, ""), nil
		}
	}
	return nil, fmt.Errorf("the prefix takes at most one string, got %v", args)
}

// bytes separates the strings by a zero byte, which names cannot contain.
func (p *PairIndexer[Row]) bytes(a, b string) []byte {
	if p.fold {
		a, b = strings.ToLower(a), strings.ToLower(b)
	}
	out := make([]byte, 0, len(a)+1+len(b))
	out = append(out, a...)
	out = append(out, 0)
	return append(out, b...)
}
