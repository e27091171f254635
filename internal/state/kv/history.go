package kv

import (
	"context"
	"fmt"
	"slices"

	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/codec"
)

// A key's history is stored in the key's row, because every extra row costs time to write, and in a separate table only
// while the key does not exist.

// TableDeletedKeys is the name of the table with the versions of deleted keys.
const TableDeletedKeys = "kvs.past"

// TableRetention is the name of the table with the history retention setting. The leader of every cluster writes it.
const TableRetention = "kvs.kept"

// The key of TableRetention's only row, and the name of the counter for the total history size.
const (
	retentionKey       = "all"
	historySizeCounter = "kvs.past-size"
)

// MaxKeyHistoryBytes is the value for Retention.KeyBytes. With it, a row with the largest value and its history fits
// into a restore's log entry.
const MaxKeyHistoryBytes = 16 << 20

// trimBatchSize is the number of keys whose history one write trims if the total history is too large.
const trimBatchSize = 16

func historyTables() []store.Table {
	return []store.Table{
		{
			Schema: &store.TableSchema{Name: TableDeletedKeys, Indexes: map[string]*store.IndexSchema{
				store.IndexID: {Name: store.IndexID, Unique: true, Indexer: store.Key(func(p *DeletedKey) string { return p.Key })},
			}},
			New: func() codec.Message { return new(DeletedKey) },
		},
		{
			Schema: &store.TableSchema{Name: TableRetention, Indexes: map[string]*store.IndexSchema{
				store.IndexID: {Name: store.IndexID, Unique: true, Indexer: store.Key(func(*retentionRow) string { return retentionKey })},
			}},
			New: func() codec.Message { return new(retentionRow) },
		},
	}
}

// versionsSize returns the size of versions in bytes, including their overhead.
func versionsSize(versions ...*Version) (n int64) {
	for _, v := range versions {
		n += int64(len(v.Value)) + 100
	}
	return n
}

// loadHistoryRetention returns the retention setting, or nil if history is disabled.
func loadHistoryRetention(tx *store.Txn) (*retentionRow, error) {
	row, err := tx.First(TableRetention, store.IndexID, retentionKey)
	if err != nil {
		return nil, fmt.Errorf("get history retention: %w", err)
	}
	if row == nil || row.(*retentionRow).Keep.Versions == 0 {
		return nil, nil
	}
	return row.(*retentionRow), nil
}

func getDeletedKeyHistory(tx *store.Txn, key string) (*DeletedKey, error) {
	row, err := tx.First(TableDeletedKeys, store.IndexID, key)
	if err != nil {
		return nil, fmt.Errorf("get the versions of %q: %w", key, err)
	}
	if row == nil {
		return nil, nil
	}
	return row.(*DeletedKey), nil
}

func (e *Entry) currentVersion() *Version {
	return &Version{ModifyIndex: e.ModifyIndex, Value: e.Value, Flags: e.Flags, Time: e.Time}
}

// appendAndTrimVersions returns versions with more appended, dropping the oldest ones that exceed the count and size
// limits.
func (k *retentionRow) appendAndTrimVersions(versions []*Version, more ...*Version) []*Version {
	n := min(len(versions)+len(more), k.Keep.Versions)
	list := make([]*Version, 0, n)
	if old := n - len(more); old > 0 {
		list = append(list, versions[len(versions)-old:]...)
	}
	list = append(list, more[max(0, len(more)-n):]...)
	if k.Keep.KeyBytes == 0 {
		return list
	}
	drop := 0
	for size := versionsSize(list...); size > k.Keep.KeyBytes; drop++ {
		size -= versionsSize(list[drop])
	}
	return slices.Delete(list, 0, drop)
}

// putEntryWithHistory stores e and adds old, which may be nil, to its history. now is the time of the proposal, or 0.
func putEntryWithHistory(tx *store.WriteTxn, old, e *Entry, now int64) error {
	k, err := loadHistoryRetention(tx.Txn)
	if err != nil || k == nil {
		if err == nil {
			err = tx.Put(TableEntries, e)
		}
		return err
	}
	var delta int64 // change in the total history size
	if old != nil {
		e.Past = k.appendAndTrimVersions(old.Past, old.currentVersion())
		delta = versionsSize(e.Past...) - versionsSize(old.Past...)
	} else {
		p, err := getDeletedKeyHistory(tx.Txn, e.Key)
		if err != nil {
			return err
		}
		if p != nil {
			e.Past = p.Versions
			if err := tx.Remove(TableDeletedKeys, p); err != nil {
				return err
			}
		}
	}
	e.Time = now
	total := tx.AddToCounter(historySizeCounter, delta)
	if total > k.Keep.Bytes {
		total = tx.AddToCounter(historySizeCounter, -versionsSize(e.Past...))
		e.Past = nil
	}
	if err := tx.Put(TableEntries, e); err != nil {
		return err
	}
	if total > k.Keep.Bytes*3/4 {
		return k.evictHistoryBatch(tx)
	}
	return nil
}

// recordDeletionInHistory keeps the last version of a deleted key, followed by a deletion marker.
func recordDeletionInHistory(tx *store.WriteTxn, old *Entry, now int64) error {
	k, err := loadHistoryRetention(tx.Txn)
	if err != nil || k == nil {
		return err
	}
	p := &DeletedKey{Key: old.Key, Versions: k.appendAndTrimVersions(old.Past, old.currentVersion(), &Version{ModifyIndex: tx.Index, Deleted: true, Time: now})}
	total := tx.AddToCounter(historySizeCounter, versionsSize(p.Versions...)-versionsSize(old.Past...))
	if total > k.Keep.Bytes {
		tx.AddToCounter(historySizeCounter, -versionsSize(p.Versions...))
		return k.evictHistoryBatch(tx)
	}
	return tx.Put(TableDeletedKeys, p)
}

// evictHistoryBatch deletes the history of the next few keys. Every write that finds the total history too large calls
// it, so history that no write has renewed is evicted gradually.
func (k *retentionRow) evictHistoryBatch(tx *store.WriteTxn) error {
	it, err := tx.LowerBound(TableEntries, store.IndexID, k.Next)
	if err != nil {
		return fmt.Errorf("list keys: %w", err)
	}
	deleted, err := tx.LowerBound(TableDeletedKeys, store.IndexID, k.Next)
	if err != nil {
		return fmt.Errorf("list deleted keys: %w", err)
	}
	next := &retentionRow{Keep: k.Keep}
	var entries []*Entry
	for len(entries) < trimBatchSize {
		row := it.Next()
		if row == nil {
			break
		}
		entries = append(entries, row.(*Entry))
	}
	if len(entries) == trimBatchSize {
		next.Next = entries[trimBatchSize-1].Key + "\x00"
	}
	for _, e := range entries {
		if len(e.Past) == 0 {
			continue
		}
		without := *e
		without.Past = nil
		tx.AddToCounter(historySizeCounter, -versionsSize(e.Past...))
		if err := tx.Insert(TableEntries, &without); err != nil { // no change for readers
			return fmt.Errorf("delete earlier versions of %q: %w", e.Key, err)
		}
	}
	var evicted []*DeletedKey
	for row := deleted.Next(); row != nil && len(evicted) < trimBatchSize; row = deleted.Next() {
		if p := row.(*DeletedKey); next.Next == "" || p.Key < next.Next {
			evicted = append(evicted, p)
		} else {
			break
		}
	}
	for _, p := range evicted {
		tx.AddToCounter(historySizeCounter, -versionsSize(p.Versions...))
		if err := tx.Remove(TableDeletedKeys, p); err != nil {
			return err
		}
	}
	return tx.Put(TableRetention, next)
}

// applyHistoryRetention stores the retention setting and deletes the history that exceeds it. It has no result.
func applyHistoryRetention(tx *store.WriteTxn, c *Retention) (any, error) {
	k := &retentionRow{Keep: *c}
	tx.AddToCounter(historySizeCounter, -tx.AddToCounter(historySizeCounter, 0))
	it, err := tx.Get(TableEntries, store.IndexID)
	if err != nil {
		return nil, fmt.Errorf("list keys: %w", err)
	}
	for _, e := range store.Collect[Entry](it) {
		if len(e.Past) > c.Versions || c.KeyBytes > 0 && versionsSize(e.Past...) > c.KeyBytes {
			shorter := *e
			shorter.Past = k.appendAndTrimVersions(e.Past)
			if err := tx.Insert(TableEntries, &shorter); err != nil { // no change for readers
				return nil, fmt.Errorf("delete earlier versions of %q: %w", e.Key, err)
			}
			e = &shorter
		}
		tx.AddToCounter(historySizeCounter, versionsSize(e.Past...))
	}
	if it, err = tx.Get(TableDeletedKeys, store.IndexID); err != nil {
		return nil, fmt.Errorf("list deleted keys: %w", err)
	}
	for _, p := range store.Collect[DeletedKey](it) {
		shorter := &DeletedKey{Key: p.Key, Versions: k.appendAndTrimVersions(p.Versions)}
		if len(shorter.Versions) == 0 {
			err = tx.Remove(TableDeletedKeys, p)
		} else {
			err = tx.Put(TableDeletedKeys, shorter)
		}
		if err != nil {
			return nil, err
		}
		tx.AddToCounter(historySizeCounter, versionsSize(shorter.Versions...))
	}
	return nil, tx.Put(TableRetention, k)
}

// applyPurgeHistory deletes the history of a key, which may itself be deleted. Its result is the number of deleted
// versions.
func applyPurgeHistory(tx *store.WriteTxn, c *Purge) (any, error) {
	e, err := getEntry(tx.Txn, c.Key)
	if err != nil {
		return nil, err
	}
	if e != nil {
		without := *e
		without.Past = nil
		tx.AddToCounter(historySizeCounter, -versionsSize(e.Past...))
		return len(e.Past), tx.Insert(TableEntries, &without) // no change for readers
	}
	p, err := getDeletedKeyHistory(tx.Txn, c.Key)
	if err != nil || p == nil {
		return 0, err
	}
	tx.AddToCounter(historySizeCounter, -versionsSize(p.Versions...))
	return len(p.Versions), tx.Remove(TableDeletedKeys, p)
}

// CurrentRetention returns the history retention setting.
func CurrentRetention(tx *store.Txn) (Retention, error) {
	k, err := loadHistoryRetention(tx)
	if k == nil {
		return Retention{}, err
	}
	return k.Keep, err
}

// History returns the versions of a key that are kept, the current one first. It is empty if the key has
// never existed, or its versions are no longer kept.
func History(tx *store.Txn, key string) ([]*Version, error) {
	e, err := getEntry(tx, key)
	if err != nil {
		return nil, err
	}
	var all, history []*Version
	if e != nil {
		all, history = append(all, e.currentVersion()), e.Past
	} else {
		p, err := getDeletedKeyHistory(tx, key)
		if err != nil || p == nil {
			return nil, err
		}
		history = p.Versions
	}
	for i := range history {
		all = append(all, history[len(history)-1-i])
	}
	return all, nil
}

// ListDeletedKeys returns the deleted keys below prefix that still have history, in byte order. A long list waits for a
// CPU slot (see package cpulimit), and fails if ctx is done first.
func ListDeletedKeys(ctx context.Context, tx *store.Txn, prefix string) ([]*DeletedKey, error) {
	it, err := tx.Get(TableDeletedKeys, store.IndexID+"_prefix", prefix)
	if err != nil {
		return nil, fmt.Errorf("list deleted keys under %q: %w", prefix, err)
	}
	var all []*DeletedKey
	for p := range query.Rows[DeletedKey](ctx, it) {
		all = append(all, p)
	}
	return all, context.Cause(ctx)
}

// VersionAt returns the version that a key had at an index, or nil if it is no longer kept.
func VersionAt(tx *store.Txn, key string, index uint64) (*Version, error) {
	all, err := History(tx, key)
	for _, v := range all {
		if v.ModifyIndex <= index {
			return v, err
		}
	}
	return nil, err
}
