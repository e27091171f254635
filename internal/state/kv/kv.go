// Package kv holds the KV store's state: its rows, the commands that change them, and reads that can be watched.
//
// Keys are arbitrary bytes in byte order; "/" has no meaning except as a separator. Every change bumps only the indexes
// of what it changed: a key has its own ModifyIndex, and the index of a prefix is the highest ModifyIndex or tombstone
// below it, so a blocking query wakes only for its own keys. A write that changes nothing bumps no index. Indexes never
// go backwards, even when tombstones are reaped: the highest reaped index is kept as a lower bound.
//
// Sessions lock keys: package session decides which sessions exist and calls Acquire, Unlock and ReleaseSessionLocks.
// Other writes and deletions do not need the lock.
//
// The package does not use the network, HTTP or a clock.
//
// Source: the public documentation of the KV store and of blocking queries.
package kv

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// KV command types in the log. Numbers are never reused.
const (
	TypeChange           uint8 = 10
	TypeReap             uint8 = 11
	TypeExpireLockDelays uint8 = 12
	TypeExpiring         uint8 = 13 // a Change with Expires
	TypeExpiry           uint8 = 14
	TypeSetRetention     uint8 = 15
	TypePurge            uint8 = 16

	TypeSetBoundedRetention uint8 = 175 // a Retention with KeyBytes
)

// Table and index names.
const (
	TableEntries    = "kvs"
	TableTombstones = "tombstones"
	// indexReaped names the highest index whose tombstones were reaped.
	indexReaped = "tombstones.reaped"
)

// Module returns the KV tables and commands.
func Module() store.Module {
	return store.Module{
		Name: "kv",
		Tables: append(historyTables(), []store.Table{
			{
				Schema: &store.TableSchema{Name: TableEntries, Indexes: map[string]*store.IndexSchema{
					store.IndexID: {Name: store.IndexID, Unique: true, Indexer: store.Key(func(e *Entry) string { return e.Key })},
					bySession:     {Name: bySession, AllowMissing: true, Indexer: store.Key(func(e *Entry) string { return e.Session })},
				}},
				New: func() codec.Message { return new(Entry) },
			},
			{
				// Like an entry's key, a tombstone's key must not be empty.
				Schema: &store.TableSchema{Name: TableTombstones, Indexes: map[string]*store.IndexSchema{
					store.IndexID: {Name: store.IndexID, Unique: true, Indexer: store.Key(func(t *Tombstone) string { return t.Key })},
				}},
				New: func() codec.Message { return new(Tombstone) },
			},
			{
				Schema: &store.TableSchema{Name: TableLocks, Indexes: map[string]*store.IndexSchema{
					store.IndexID: {Name: store.IndexID, Unique: true, Indexer: store.Key(func(l *Lock) string { return l.Key })},
					bySession:     {Name: bySession, Indexer: store.Key(func(l *Lock) string { return l.Session })},
				}},
				New: func() codec.Message { return new(Lock) },
			},
			{
				Schema: &store.TableSchema{Name: TableLockDelays, Indexes: map[string]*store.IndexSchema{
					store.IndexID: {Name: store.IndexID, Unique: true, Indexer: store.Key(func(d *LockDelay) string { return d.Key })},
				}},
				New: func() codec.Message { return new(LockDelay) },
			},
			{
				Schema: &store.TableSchema{Name: tableReapedLockIndex, Indexes: map[string]*store.IndexSchema{
					store.IndexID: {Name: store.IndexID, Unique: true, Indexer: store.Key(func(*ReapedLockIndex) string { return reapedLockIndexKey })},
				}},
				New: func() codec.Message { return new(ReapedLockIndex) },
			},
		}...),
		Commands: []store.Command{
			store.NewCommand(TypeChange, "kv.change", applyChange),
			store.NewCommand(TypeReap, "kv.reap", applyReapTombstones),
			store.NewCommand(TypeExpireLockDelays, "kv.end-delays", applyExpireLockDelays).WithFormat(2),
			store.NewCommand(TypeExpiring, "kv.change-expiring", applyChange).WithFormat(2),
			store.NewCommand(TypeExpiry, "kv.expire", applyExpiry).WithFormat(2),
			store.NewCommand(TypeSetRetention, "kv.keep", applyHistoryRetention).WithFormat(2),
			store.NewCommand(TypePurge, "kv.purge", applyPurgeHistory).WithFormat(5),
			store.NewCommand(TypeSetBoundedRetention, "kv.keep-bounded", applyHistoryRetention).WithFormat(6),
		},
	}
}

// applyChange applies a Change. Its result is a bool: whether a check-and-set matched; true for all
// other operations.
func applyChange(tx *store.WriteTxn, c *Change) (any, error) {
	return c.Apply(tx)
}

// Apply applies the change. It returns false if the index of a check-and-set does not match.
func (c *Change) Apply(tx *store.WriteTxn) (bool, error) {
	if c.Op == DeleteTree {
		return true, deleteTree(tx, c.Key, c.Time)
	}
	if c.Key == "" {
		return false, failure.New(failure.Invalid, failure.TextMissingKey)
	}
	old, err := getEntry(tx.Txn, c.Key)
	if err != nil {
		return false, err
	}
	switch c.Op {
	case Set:
		return true, setEntry(tx, old, c)
	case SetCAS:
		if c.Index != modifyIndexOrZero(old) {
			return false, nil
		}
		return true, setEntry(tx, old, c)
	case Delete:
		return true, deleteIfExists(tx, old, c.Time)
	case DeleteCAS:
		// Deleting a key that does not exist succeeds.
		if old != nil && c.Index != old.ModifyIndex {
			return false, nil
		}
		return true, deleteIfExists(tx, old, c.Time)
	default:
		return false, failure.Newf(failure.Unsupported, "unknown kv operation %d", c.Op)
	}
}

func modifyIndexOrZero(e *Entry) uint64 {
	if e == nil {
		return 0
	}
	return e.ModifyIndex
}

// setEntry replaces old, which may be nil, with c. A lock and its holder are kept, but not the expiration time. A write
// that changes nothing bumps no index.
func setEntry(tx *store.WriteTxn, old *Entry, c *Change) error {
	e := &Entry{Key: c.Key, Value: c.Value, Flags: c.Flags, Expires: c.Expires, CreateIndex: tx.Index, ModifyIndex: tx.Index}
	if old != nil && old.Session != "" && c.Expires != 0 {
		return failure.Newf(failure.Invalid, "cannot set a ttl on locked key %q: the lock holder would lose the lock without "+
			"notice when the key expires", c.Key)
	}
	if old != nil {
		if old.Flags == c.Flags && old.Expires == c.Expires && bytes.Equal(old.Value, c.Value) {
			return nil
		}
		e.Key, e.CreateIndex, e.LockIndex, e.Session = old.Key, old.CreateIndex, old.LockIndex, old.Session
	}
	return putEntryWithHistory(tx, old, e, c.Time)
}

func deleteIfExists(tx *store.WriteTxn, old *Entry, now int64) error {
	if old == nil {
		return nil
	}
	return deleteWithTombstone(tx, old, now)
}

// deleteWithoutTombstone deletes a key and records the deletion in its history. now is the time of the proposal, or 0.
func deleteWithoutTombstone(tx *store.WriteTxn, old *Entry, now int64) error {
	if err := errors.Join(recordDeletionInHistory(tx, old, now), removeLockRow(tx, old)); err != nil {
		return err
	}
	return tx.Remove(TableEntries, old)
}

func deleteWithTombstone(tx *store.WriteTxn, old *Entry, now int64) error {
	if err := deleteWithoutTombstone(tx, old, now); err != nil {
		return err
	}
	return writeTombstone(tx, old.Key, old.LockIndex)
}

// writeTombstone writes the tombstone for a key or prefix. It keeps an existing tombstone's LockIndex, because the key
// may have been recreated without a lock.
func writeTombstone(tx *store.WriteTxn, key string, lockIndex uint64) error {
	row, err := tx.First(TableTombstones, store.IndexID, key)
	if err != nil {
		return fmt.Errorf("get tombstone of %q: %w", key, err)
	}
	if row != nil {
		lockIndex = max(lockIndex, row.(*Tombstone).LockIndex)
	}
	return tx.Put(TableTombstones, &Tombstone{Key: key, Index: tx.Index, LockIndex: lockIndex})
}

// deleteTree deletes all keys below prefix and writes one tombstone for all of them, and one for each
// key that was ever locked. The empty prefix needs none: its index is that of the table.
func deleteTree(tx *store.WriteTxn, prefix string, now int64) error {
	it, err := tx.Get(TableEntries, store.IndexID+"_prefix", prefix)
	if err != nil {
		return fmt.Errorf("list kv under %q: %w", prefix, err)
	}
	entries := store.Collect[Entry](it)
	if len(entries) == 0 {
		return nil
	}
	covered := prefix == ""
	for _, e := range entries {
		if e.LockIndex == 0 {
			err = deleteWithoutTombstone(tx, e, now)
		} else {
			err = deleteWithTombstone(tx, e, now)
			covered = covered || e.Key == prefix
		}
		if err != nil {
			return err
		}
	}
	if covered {
		return nil
	}
	return writeTombstone(tx, prefix, 0)
}

// applyExpiry deletes keys that have expired. Its result is the number of deleted keys.
func applyExpiry(tx *store.WriteTxn, x *Expiry) (any, error) {
	deleted := 0
	for _, k := range x.Keys {
		e, err := getEntry(tx.Txn, k.Key)
		if err != nil {
			return nil, err
		}
		if e == nil || e.ModifyIndex != k.Index || e.Expires == 0 || e.Expires > x.Now {
			continue // written in the meantime
		}
		if err := deleteWithTombstone(tx, e, e.Expires/1000); err != nil {
			return nil, err
		}
		deleted++
	}
	return deleted, nil
}

// applyReapTombstones deletes tombstones up to an index and keeps that index as the lower bound for every
// prefix. Its result is the number of deleted tombstones.
func applyReapTombstones(tx *store.WriteTxn, r *Reap) (any, error) {
	it, err := tx.Get(TableTombstones, store.IndexID)
	if err != nil {
		return nil, fmt.Errorf("list tombstones: %w", err)
	}
	reaped := 0
	for _, t := range store.Collect[Tombstone](it) {
		if t.Index > r.Index {
			continue
		}
		if err := tx.Remove(TableTombstones, t); err != nil {
			return nil, err
		}
		tx.TouchAt(indexReaped, t.Index)
		if err := recordReapedLockIndex(tx, t); err != nil {
			return nil, err
		}
		reaped++
	}
	return reaped, nil
}
