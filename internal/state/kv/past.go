package kv

import (
	"context"
	"fmt"
	"slices"

	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/codec"
)

// Earlier versions are stored in the row of their key, because every row costs time to write, and in their
// own table only while the key does not exist.

// TablePast is the name of the table with the versions of deleted keys.
const TablePast = "kvs.past"

// TableSettings is the name of the table with the setting of this noun. The leader of every cluster writes it.
const TableSettings = "kvs.kept"

// Names of the only row of TableSettings, and of the total size of all earlier versions.
const (
	theKept  = "all"
	pastSize = "kvs.past-size"
)

// MaxKeyHistoryBytes is the value for Keep.KeyBytes. With it, a row with the largest value and its earlier versions fits
// into the log entry of a restore.
const MaxKeyHistoryBytes = 16 << 20

// searched is the number of keys among which a write looks for old versions to delete, if all together are
// too large.
const searched = 16

func pastTables() []store.Table {
	return []store.Table{
		{
			Schema: &store.TableSchema{Name: TablePast, Indexes: map[string]*store.IndexSchema{
				store.IndexID: {Name: store.IndexID, Unique: true, Indexer: store.Key(func(p *Past) string { return p.Key })},
			}},
			New: func() codec.Message { return new(Past) },
		},
		{
			Schema: &store.TableSchema{Name: TableSettings, Indexes: map[string]*store.IndexSchema{
				store.IndexID: {Name: store.IndexID, Unique: true, Indexer: store.Key(func(*kept) string { return theKept })},
			}},
			New: func() codec.Message { return new(kept) },
		},
	}
}

// sizeOf returns the number of bytes for which versions count, including their overhead.
func sizeOf(versions ...*Version) (n int64) {
	for _, v := range versions {
		n += int64(len(v.Value)) + 100
	}
	return n
}

// keeping returns the setting, or nil if no versions are kept.
func keeping(tx *store.Txn) (*kept, error) {
	row, err := tx.First(TableSettings, store.IndexID, theKept)
	if err != nil {
		return nil, fmt.Errorf("get the number of versions to keep: %w", err)
	}
	if row == nil || row.(*kept).Keep.Versions == 0 {
		return nil, nil
	}
	return row.(*kept), nil
}

func pastOf(tx *store.Txn, key string) (*Past, error) {
	row, err := tx.First(TablePast, store.IndexID, key)
	if err != nil {
		return nil, fmt.Errorf("get the versions of %q: %w", key, err)
	}
	if row == nil {
		return nil, nil
	}
	return row.(*Past), nil
}

// version returns the current version of an entry.
func (e *Entry) version() *Version {
	return &Version{ModifyIndex: e.ModifyIndex, Value: e.Value, Flags: e.Flags, Time: e.Time}
}

// after returns versions with more at the end, without the oldest ones above the maximum number and size.
func (k *kept) after(versions []*Version, more ...*Version) []*Version {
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
	for size := sizeOf(list...); size > k.Keep.KeyBytes; drop++ {
		size -= sizeOf(list[drop])
	}
	return slices.Delete(list, 0, drop)
}

// replace puts a new version of a key and keeps old, which may be nil. now is the time of the proposal, or 0.
func replace(tx *store.WriteTxn, old, e *Entry, now int64) error {
	k, err := keeping(tx.Txn)
	if err != nil || k == nil {
		if err == nil {
			err = tx.Put(TableEntries, e)
		}
		return err
	}
	var grown int64 // by how much the size of all earlier versions grows
	if old != nil {
		e.Past = k.after(old.Past, old.version())
		grown = sizeOf(e.Past...) - sizeOf(old.Past...)
	} else {
		p, err := pastOf(tx.Txn, e.Key)
		if err != nil {
			return err
		}
		if p != nil {
			e.Past = p.Versions
			if err := tx.Remove(TablePast, p); err != nil {
				return err
			}
		}
	}
	e.Time = now
	total := tx.AddToCounter(pastSize, grown)
	if total > k.Keep.Bytes {
		total = tx.AddToCounter(pastSize, -sizeOf(e.Past...))
		e.Past = nil
	}
	if err := tx.Put(TableEntries, e); err != nil {
		return err
	}
	if total > k.Keep.Bytes*3/4 {
		return k.shrink(tx)
	}
	return nil
}

// keepDeleted keeps the last version of a deleted key.
func keepDeleted(tx *store.WriteTxn, old *Entry, now int64) error {
	k, err := keeping(tx.Txn)
	if err != nil || k == nil {
		return err
	}
	p := &Past{Key: old.Key, Versions: k.after(old.Past, old.version(), &Version{ModifyIndex: tx.Index, Deleted: true, Time: now})}
	total := tx.AddToCounter(pastSize, sizeOf(p.Versions...)-sizeOf(old.Past...))
	if total > k.Keep.Bytes {
		tx.AddToCounter(pastSize, -sizeOf(p.Versions...))
		return k.shrink(tx)
	}
	return tx.Put(TablePast, p)
}

// shrink deletes the earlier versions of the next few keys. Each write that finds too many calls it, and so
// the versions that no write has renewed disappear one after the other.
func (k *kept) shrink(tx *store.WriteTxn) error {
	it, err := tx.LowerBound(TableEntries, store.IndexID, k.Next)
	if err != nil {
		return fmt.Errorf("list keys: %w", err)
	}
	deleted, err := tx.LowerBound(TablePast, store.IndexID, k.Next)
	if err != nil {
		return fmt.Errorf("list deleted keys: %w", err)
	}
	next := &kept{Keep: k.Keep}
	var entries []*Entry
	for len(entries) < searched {
		row := it.Next()
		if row == nil {
			break
		}
		entries = append(entries, row.(*Entry))
	}
	if len(entries) == searched {
		next.Next = entries[searched-1].Key + "\x00"
	}
	for _, e := range entries {
		if len(e.Past) == 0 {
			continue
		}
		without := *e
		without.Past = nil
		tx.AddToCounter(pastSize, -sizeOf(e.Past...))
		if err := tx.Insert(TableEntries, &without); err != nil { // no change for readers
			return fmt.Errorf("delete earlier versions of %q: %w", e.Key, err)
		}
	}
	var gone []*Past
	for row := deleted.Next(); row != nil && len(gone) < searched; row = deleted.Next() {
		if p := row.(*Past); next.Next == "" || p.Key < next.Next {
			gone = append(gone, p)
		} else {
			break
		}
	}
	for _, p := range gone {
		tx.AddToCounter(pastSize, -sizeOf(p.Versions...))
		if err := tx.Remove(TablePast, p); err != nil {
			return err
		}
	}
	return tx.Put(TableSettings, next)
}

// applyKeep sets how many versions are kept, and deletes those above. It has no result.
func applyKeep(tx *store.WriteTxn, c *Keep) (any, error) {
	k := &kept{Keep: *c}
	tx.AddToCounter(pastSize, -tx.AddToCounter(pastSize, 0))
	it, err := tx.Get(TableEntries, store.IndexID)
	if err != nil {
		return nil, fmt.Errorf("list keys: %w", err)
	}
	for _, e := range store.Collect[Entry](it) {
		if len(e.Past) > c.Versions || c.KeyBytes > 0 && sizeOf(e.Past...) > c.KeyBytes {
			shorter := *e
			shorter.Past = k.after(e.Past)
			if err := tx.Insert(TableEntries, &shorter); err != nil { // no change for readers
				return nil, fmt.Errorf("delete earlier versions of %q: %w", e.Key, err)
			}
			e = &shorter
		}
		tx.AddToCounter(pastSize, sizeOf(e.Past...))
	}
	if it, err = tx.Get(TablePast, store.IndexID); err != nil {
		return nil, fmt.Errorf("list deleted keys: %w", err)
	}
	for _, p := range store.Collect[Past](it) {
		shorter := &Past{Key: p.Key, Versions: k.after(p.Versions)}
		if len(shorter.Versions) == 0 {
			err = tx.Remove(TablePast, p)
		} else {
			err = tx.Put(TablePast, shorter)
		}
		if err != nil {
			return nil, err
		}
		tx.AddToCounter(pastSize, sizeOf(shorter.Versions...))
	}
	return nil, tx.Put(TableSettings, k)
}

// applyPurge deletes the earlier versions of a key, which may be deleted itself. Its result is their number.
func applyPurge(tx *store.WriteTxn, c *Purge) (any, error) {
	e, err := entry(tx.Txn, c.Key)
	if err != nil {
		return nil, err
	}
	if e != nil {
		without := *e
		without.Past = nil
		tx.AddToCounter(pastSize, -sizeOf(e.Past...))
		return len(e.Past), tx.Insert(TableEntries, &without) // no change for readers
	}
	p, err := pastOf(tx.Txn, c.Key)
	if err != nil || p == nil {
		return 0, err
	}
	tx.AddToCounter(pastSize, -sizeOf(p.Versions...))
	return len(p.Versions), tx.Remove(TablePast, p)
}

// Kept returns how many versions are kept.
func Kept(tx *store.Txn) (Keep, error) {
	k, err := keeping(tx)
	if k == nil {
		return Keep{}, err
	}
	return k.Keep, err
}

// History returns the versions of a key that are kept, the current one first. It is empty if the key has
// never existed, or its versions are no longer kept.
func History(tx *store.Txn, key string) ([]*Version, error) {
	e, err := entry(tx, key)
	if err != nil {
		return nil, err
	}
	var all, past []*Version
	if e != nil {
		all, past = append(all, e.version()), e.Past
	} else {
		p, err := pastOf(tx, key)
		if err != nil || p == nil {
			return nil, err
		}
		past = p.Versions
	}
	for i := range past {
		all = append(all, past[len(past)-1-i])
	}
	return all, nil
}

// Deleted returns the deleted keys below prefix of which versions are kept, in byte order. A long list waits for a turn (see
// package longwork), and fails if ctx ends first.
func Deleted(ctx context.Context, tx *store.Txn, prefix string) ([]*Past, error) {
	it, err := tx.Get(TablePast, store.IndexID+"_prefix", prefix)
	if err != nil {
		return nil, fmt.Errorf("list deleted keys below %q: %w", prefix, err)
	}
	var all []*Past
	for p := range query.Rows[Past](ctx, it) {
		all = append(all, p)
	}
	return all, context.Cause(ctx)
}

// At returns the version that a key had at an index, or nil if it is no longer kept.
func At(tx *store.Txn, key string, index uint64) (*Version, error) {
	all, err := History(tx, key)
	for _, v := range all {
		if v.ModifyIndex <= index {
			return v, err
		}
	}
	return nil, err
}
