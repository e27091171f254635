package kv

import (
	"context"
	"fmt"
	"strings"

	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
)

func getEntry(tx *store.Txn, key string) (*Entry, error) {
	row, err := tx.First(TableEntries, store.IndexID, key)
	if err != nil {
		return nil, fmt.Errorf("get kv %q: %w", key, err)
	}
	if row == nil {
		return nil, nil
	}
	return row.(*Entry), nil
}

// Get returns the entry for key, or nil, and the index to wait on: the entry's ModifyIndex or, if the key does not
// exist, the table's index. ws may be nil.
func Get(ws store.WatchSet, tx *store.Txn, key string) (*Entry, query.Result, error) {
	if ws != nil { // avoid allocating a channel that nobody watches
		watch, _, err := tx.FirstWatch(TableEntries, store.IndexID, key)
		if err != nil {
			return nil, query.Result{}, fmt.Errorf("watch kv %q: %w", key, err)
		}
		ws.Add(watch)
	}
	e, err := getEntry(tx, key)
	if err != nil {
		return nil, query.Result{}, err
	}
	if e == nil {
		return nil, query.Result{Index: lastKVChangeIndex(tx)}, nil
	}
	return e, query.Result{Index: e.ModifyIndex, Found: true}, nil
}

func lastKVChangeIndex(tx *store.Txn) uint64 {
	return store.MaxIndex(tx, TableEntries, TableTombstones)
}

// List returns the entries whose key begins with prefix, in byte order, and the index to wait on: the highest index of
// existing and deleted keys below the prefix or, if there are none, the table's index. A long list waits for a CPU slot
// (see package cpulimit), and fails if ctx is done first.
func List(ctx context.Context, ws store.WatchSet, tx *store.Txn, prefix string) ([]*Entry, query.Result, error) {
	var entries []*Entry
	res, err := walkPrefix(ctx, ws, tx, prefix, func(e *Entry) { entries = append(entries, e) })
	return entries, res, err
}

// ListKeys returns the keys that begin with prefix, in byte order, truncated after the first separator that follows the
// prefix, without duplicates. With an empty separator keys are not truncated. Keys for which visible returns false are
// omitted before truncation; nil shows all. The index and the effect of ctx are as for List.
func ListKeys(ctx context.Context, ws store.WatchSet, tx *store.Txn, prefix, separator string, visible func(key string) bool) ([]string, query.Result, error) {
	var keys []string
	res, err := walkPrefix(ctx, ws, tx, prefix, func(e *Entry) {
		if visible != nil && !visible(e.Key) {
			return
		}
		key := truncateAtSeparator(e.Key, len(prefix), separator)
		if n := len(keys); n == 0 || keys[n-1] != key {
			keys = append(keys, key)
		}
	})
	return keys, res, err
}

// maxPageBytes is the total value size at which a page is cut off.
const maxPageBytes = 4 << 20

// ListPage returns up to limit entries below prefix that sort after the key after, and whether there are more. It
// returns fewer if their values are large. A client that reads page by page gets each key exactly once if it exists all
// the time. With a separator, keys are truncated as by ListKeys, and only their names are set; after is then the last
// name. visible and the effect of ctx are as for ListKeys.
//
// The index is the table's, so a blocking read may return although the page has not changed.
func ListPage(ctx context.Context, ws store.WatchSet, tx *store.Txn, prefix, separator, after string, limit int, visible func(key string) bool) (page []*Entry, more bool, res query.Result, err error) {
	below, err := tx.Get(TableEntries, store.IndexID+"_prefix", prefix)
	if err != nil {
		return nil, false, res, fmt.Errorf("list kv under %q: %w", prefix, err)
	}
	if ws != nil {
		ws.Add(below.WatchCh())
	}
	start, ok := nextSeekKey(after, prefix, separator)
	if !ok {
		return nil, false, query.Result{Index: lastKVChangeIndex(tx)}, nil
	}
	first, err := iterateFrom(tx, max(prefix, start))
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
			e = &Entry{Key: truncateAtSeparator(e.Key, len(prefix), separator)}
		}
		page, size = append(page, e), size+len(e.Value)
		if separator != "" && strings.HasSuffix(e.Key, separator) { // skip the keys below it
			if start, ok = nextSeekKey(e.Key, prefix, separator); !ok {
				break
			}
			if it.Iterator, err = iterateFrom(tx, start); err != nil {
				return nil, false, res, err
			}
		}
	}
	if ctx.Err() != nil {
		return nil, false, res, context.Cause(ctx)
	}
	return page, more, query.Result{Index: lastKVChangeIndex(tx), Found: len(page) > 0}, nil
}

// iterateFrom returns an iterator over the entries whose key is not before first.
func iterateFrom(tx *store.Txn, startKey string) (store.Iterator, error) {
	it, err := tx.LowerBound(TableEntries, store.IndexID, startKey)
	if err != nil {
		return nil, fmt.Errorf("list kv from %q: %w", startKey, err)
	}
	return it, nil
}

// nextSeekKey returns the first possible key after one that was listed: after all keys below it, if it was
// truncated after the separator. It reports false if no key can follow.
func nextSeekKey(lastListed, prefix, separator string) (string, bool) {
	switch {
	case lastListed == "":
		return "", true
	case separator == "" || !strings.HasSuffix(strings.TrimPrefix(lastListed, prefix), separator):
		return lastListed + "\x00", true
	}
	for last := len(lastListed) - 1; last >= 0; last-- {
		if lastListed[last] < 0xff {
			return lastListed[:last] + string([]byte{lastListed[last] + 1}), true
		}
	}
	return "", false
}

// truncateAtSeparator truncates key after the first separator at or after byte start.
func truncateAtSeparator(key string, start int, separator string) string {
	if separator == "" {
		return key
	}
	if i := strings.Index(key[start:], separator); i >= 0 {
		return key[:start+i+len(separator)]
	}
	return key
}

// walkPrefix calls visit for every entry below prefix and returns the prefix's index.
func walkPrefix(ctx context.Context, ws store.WatchSet, tx *store.Txn, prefix string, visit func(*Entry)) (query.Result, error) {
	it, err := tx.Get(TableEntries, store.IndexID+"_prefix", prefix)
	if err != nil {
		return query.Result{}, fmt.Errorf("list kv under %q: %w", prefix, err)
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
	return raiseIndexForDeletions(tx, prefix, res)
}

// raiseIndexForDeletions adjusts res, which has the highest index of the listed entries, for deletions below prefix.
func raiseIndexForDeletions(tx *store.Txn, prefix string, res query.Result) (query.Result, error) {
	if prefix == "" || !res.Found {
		// A prefix without keys uses the index of the table, which is at least that of the deletion
		// that emptied it, even if a shorter prefix was deleted.
		res.Index = lastKVChangeIndex(tx)
		return res, nil
	}
	deleted, err := lastDeletionIndex(tx, prefix)
	res.Index = max(res.Index, deleted)
	return res, err
}

// PrefixVersion identifies the entries below a prefix: two states with equal values have the same entries there. The
// converse does not hold.
type PrefixVersion <-chan struct{}

// VersionOfPrefix returns the PrefixVersion of prefix.
func VersionOfPrefix(tx *store.Txn, prefix string) (PrefixVersion, error) {
	it, err := tx.Get(TableEntries, store.IndexID+"_prefix", prefix)
	if err != nil {
		return nil, fmt.Errorf("find kv under %q: %w", prefix, err)
	}
	return it.WatchCh(), nil
}

// RefreshListResult returns the result of [List] and [ListKeys] for a prefix that still has the version c, given the
// previous result. It reads no entries.
func RefreshListResult(ws store.WatchSet, tx *store.Txn, prefix string, c PrefixVersion, prev query.Result) (query.Result, error) {
	ws.Add(c)
	return raiseIndexForDeletions(tx, prefix, prev) // indexes of deletions only increase
}

// lastDeletionIndex returns the index of the last deletion below prefix, or the highest index whose tombstones were
// reaped, because such a deletion may have been below prefix.
func lastDeletionIndex(tx *store.Txn, prefix string) (uint64, error) {
	it, err := tx.Get(TableTombstones, store.IndexID+"_prefix", prefix)
	if err != nil {
		return 0, fmt.Errorf("list tombstones under %q: %w", prefix, err)
	}
	index := store.MaxIndex(tx, indexReaped)
	for r := it.Next(); r != nil; r = it.Next() {
		index = max(index, r.(*Tombstone).Index)
	}
	return index, nil
}

// ListExpiring returns all keys that expire. It reads the whole table.
func ListExpiring(ctx context.Context, tx *store.Txn) (list []*Entry, err error) {
	_, err = walkPrefix(ctx, nil, tx, "", func(e *Entry) {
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
