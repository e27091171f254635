package kv

import (
	"context"
	"fmt"
	"strings"

	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
)

func entry(tx *store.Txn, key string) (*Entry, error) {
	row, err := tx.First(TableEntries, store.IndexID, key)
	if err != nil {
		return nil, fmt.Errorf("get kv %q: %w", key, err)
	}
	if row == nil {
		return nil, nil
	}
	return row.(*Entry), nil
}

// Get returns the entry of key, or nil, and the index to wait on: the entry's ModifyIndex or, if
// the key does not exist, that of the table. ws may be nil.
func Get(ws store.WatchSet, tx *store.Txn, key string) (*Entry, query.Result, error) {
	if ws != nil { // otherwise the channel would only need memory
		watch, _, err := tx.FirstWatch(TableEntries, store.IndexID, key)
		if err != nil {
			return nil, query.Result{}, fmt.Errorf("watch kv %q: %w", key, err)
		}
		ws.Add(watch)
	}
	e, err := entry(tx, key)
	if err != nil {
		return nil, query.Result{}, err
	}
	if e == nil {
		return nil, query.Result{Index: tableIndex(tx)}, nil
	}
	return e, query.Result{Index: e.ModifyIndex, Found: true}, nil
}

func tableIndex(tx *store.Txn) uint64 { return store.MaxIndex(tx, TableEntries, TableTombstones) }

// List returns the entries whose key begins with prefix, in byte order, and the index to wait on:
// the highest index of existing and deleted keys below the prefix or, if there are none, that of
// the table. A long list waits for a turn (see package longwork), and fails if ctx ends first.
func List(ctx context.Context, ws store.WatchSet, tx *store.Txn, prefix string) ([]*Entry, query.Result, error) {
	var entries []*Entry
	res, err := walk(ctx, ws, tx, prefix, func(e *Entry) { entries = append(entries, e) })
	return entries, res, err
}

// Keys returns the keys that begin with prefix, in byte order, truncated after the first separator
// that follows the prefix, without duplicates. With an empty separator keys are not truncated. Keys for
// which visible returns false are left out before that; nil shows all. The index and the effect of ctx
// are those of List.
func Keys(ctx context.Context, ws store.WatchSet, tx *store.Txn, prefix, separator string, visible func(key string) bool) ([]string, query.Result, error) {
	var keys []string
	res, err := walk(ctx, ws, tx, prefix, func(e *Entry) {
		if visible != nil && !visible(e.Key) {
			return
		}
		key := cut(e.Key, len(prefix), separator)
		if n := len(keys); n == 0 || keys[n-1] != key {
			keys = append(keys, key)
		}
	})
	return keys, res, err
}

// maxPageBytes is the size of values after which a page ends.
const maxPageBytes = 4 << 20

// Page returns the entries below prefix that follow the key after, at most limit, and whether there are
// more. It returns fewer if their values are large. A client that reads page by page gets each key
// exactly once if it exists all the time. With a separator, keys are truncated as by Keys, and only their
// names are set; after is then the last name. visible and the effect of ctx are those of Keys.
//
// The index is that of the table, so a blocking read may return without a change of the page.
func Page(ctx context.Context, ws store.WatchSet, tx *store.Txn, prefix, separator, after string, limit int, visible func(key string) bool) (page []*Entry, more bool, res query.Result, err error) {
	below, err := tx.Get(TableEntries, store.IndexID+"_prefix", prefix)
	if err != nil {
		return nil, false, res, fmt.Errorf("list kv below %q: %w", prefix, err)
	}
	if ws != nil {
		ws.Add(below.WatchCh())
	}
	first, err := from(tx, max(prefix, next(after, prefix, separator)))
	if err != nil {
		return nil, false, res, err
	}
	it, size := &struct{ store.Iterator }{first}, 0
	for e := range query.Rows[Entry](ctx, it) {
		if !strings.HasPrefix(e.Key, prefix) {
			break
		}
		if visible != nil && !visible(e.Key) {
			continue
		}
		if len(page) == limit || size > maxPageBytes {
			more = true
			break
		}
		if separator != "" {
			e = &Entry{Key: cut(e.Key, len(prefix), separator)}
			if strings.HasSuffix(e.Key, separator) { // skip the keys below it
				if it.Iterator, err = from(tx, next(e.Key, prefix, separator)); err != nil {
					return nil, false, res, err
				}
			}
		}
		page, size = append(page, e), size+len(e.Value)
	}
	if ctx.Err() != nil {
		return nil, false, res, context.Cause(ctx)
	}
	return page, more, query.Result{Index: tableIndex(tx), Found: len(page) > 0}, nil
}

// from returns an iterator over the entries whose key is not before first.
func from(tx *store.Txn, first string) (store.Iterator, error) {
	it, err := tx.LowerBound(TableEntries, store.IndexID, first)
	if err != nil {
		return nil, fmt.Errorf("list kv from %q: %w", first, err)
	}
	return it, nil
}

// next returns the first possible key after one that was listed: after all keys below it, if it was
// truncated after the separator.
func next(key, prefix, separator string) string {
	if key == "" {
		return ""
	}
	if last := len(key) - 1; separator != "" && key != prefix && strings.HasSuffix(key, separator) && key[last] < 0xff {
		return key[:last] + string([]byte{key[last] + 1})
	}
	return key + "\x00"
}

// cut truncates key after the first separator at or after byte from.
func cut(key string, from int, separator string) string {
	if separator == "" {
		return key
	}
	if i := strings.Index(key[from:], separator); i >= 0 {
		return key[:from+i+len(separator)]
	}
	return key
}

// walk calls visit for every entry below prefix and returns the prefix's index.
func walk(ctx context.Context, ws store.WatchSet, tx *store.Txn, prefix string, visit func(*Entry)) (query.Result, error) {
	it, err := tx.Get(TableEntries, store.IndexID+"_prefix", prefix)
	if err != nil {
		return query.Result{}, fmt.Errorf("list kv below %q: %w", prefix, err)
	}
	if ws != nil {
		ws.Add(it.WatchCh())
	}
	var res query.Result
	for e := range query.Rows[Entry](ctx, it) {
		res.Found, res.Index = true, max(res.Index, e.ModifyIndex)
		visit(e)
	}
	if ctx.Err() != nil {
		return query.Result{}, context.Cause(ctx)
	}
	return listed(tx, prefix, res)
}

// listed returns the result of a list of entries of which res contains the highest index.
func listed(tx *store.Txn, prefix string, res query.Result) (query.Result, error) {
	if prefix == "" || !res.Found {
		// A prefix without keys uses the index of the table, which is at least that of the deletion
		// that emptied it, even if a shorter prefix was deleted.
		res.Index = tableIndex(tx)
		return res, nil
	}
	deleted, err := deletedIndex(tx, prefix)
	res.Index = max(res.Index, deleted)
	return res, err
}

// Content identifies the entries below a prefix: if it is the same in two states, they have the same entries there. The reverse
// is not certain.
type Content <-chan struct{}

// ContentOf returns the Content of prefix.
func ContentOf(tx *store.Txn, prefix string) (Content, error) {
	it, err := tx.Get(TableEntries, store.IndexID+"_prefix", prefix)
	if err != nil {
		return nil, fmt.Errorf("find kv below %q: %w", prefix, err)
	}
	return it.WatchCh(), nil
}

// Relisted returns the result of [List] and [Keys] for a prefix that still has the content c, from an earlier result. It reads
// no entries.
func Relisted(ws store.WatchSet, tx *store.Txn, prefix string, c Content, earlier query.Result) (query.Result, error) {
	ws.Add(c)
	return listed(tx, prefix, earlier) // indexes of deletions only increase
}

// deletedIndex returns the index of the last deletion below prefix, or the highest index whose
// tombstones were deleted, because such a deletion may have been below prefix.
func deletedIndex(tx *store.Txn, prefix string) (uint64, error) {
	it, err := tx.Get(TableTombstones, store.IndexID+"_prefix", prefix)
	if err != nil {
		return 0, fmt.Errorf("list tombstones below %q: %w", prefix, err)
	}
	index := store.MaxIndex(tx, indexReaped)
	for r := it.Next(); r != nil; r = it.Next() {
		index = max(index, r.(*Tombstone).Index)
	}
	return index, nil
}

// Expiring returns all keys that expire. It reads the whole table.
func Expiring(ctx context.Context, tx *store.Txn) (list []*Entry, err error) {
	_, err = walk(ctx, nil, tx, "", func(e *Entry) {
		if e.Expires != 0 {
			list = append(list, e)
		}
	})
	return list, err
}

// HasTombstones reports whether there are tombstones up to index. If there are none, the leader
// writes no log entry.
func HasTombstones(tx *store.Txn, index uint64) bool {
	it, err := tx.Get(TableTombstones, store.IndexID)
	if err != nil {
		return false
	}
	for r := it.Next(); r != nil; r = it.Next() {
		if r.(*Tombstone).Index <= index {
			return true
		}
	}
	return false
}
