package kv

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"github.com/ctl-sh/ctl/internal/state/store"
)

// Names of the session index and of the lock tables.
const (
	bySession            = "session"
	TableLocks           = "kvs.locks"
	TableLockDelays      = "kvs.delays"
	tableReapedLockIndex = "kvs.forgotten"
	reapedLockIndexKey   = "all" // id of its only row
)

// LockResult is the outcome of an attempt to acquire or release a lock.
type LockResult uint8

// The lock results.
const (
	LockOK      LockResult = iota
	LockHeld               // another session holds the key
	LockDelayed            // the key is in its lock-delay
	LockNotHeld            // the session does not hold the key
)

// Acquire locks a key for a session and writes its value. If the session holds the key already, only
// the value is written. The caller has checked that the session exists. now is the time of the proposal, or 0.
func Acquire(tx *store.WriteTxn, session, key string, value []byte, flags uint64, now int64) (LockResult, error) {
	old, err := getEntry(tx.Txn, key)
	if err != nil {
		return LockOK, err
	}
	e := &Entry{Key: key, Value: value, Flags: flags, Session: session, CreateIndex: tx.Index, ModifyIndex: tx.Index}
	if old != nil {
		e.Key, e.CreateIndex, e.LockIndex = old.Key, old.CreateIndex, old.LockIndex
	}
	switch {
	case old != nil && old.Session == session:
		if old.Flags == flags && bytes.Equal(old.Value, value) {
			return LockOK, nil
		}
		return LockOK, putEntryWithHistory(tx, old, e, now)
	case old != nil && old.Session != "":
		return LockHeld, nil
	}
	delay, err := tx.First(TableLockDelays, store.IndexID, key)
	if err != nil {
		return LockOK, fmt.Errorf("get lock-delay of %q: %w", key, err)
	}
	if delay != nil {
		return LockDelayed, nil
	}
	if e.LockIndex == 0 {
		if e.LockIndex, err = lockIndexBeforeDeletion(tx, key); err != nil {
			return LockOK, err
		}
	}
	e.LockIndex++
	if err := tx.Put(TableLocks, &Lock{Key: e.Key, Session: session, Time: now}); err != nil {
		return LockOK, err
	}
	return LockOK, putEntryWithHistory(tx, old, e, now)
}

// lockIndexBeforeDeletion returns at least the LockIndex that a key had before it was deleted, so that lock indexes
// never repeat: clients use them to reject writes from previous holders.
func lockIndexBeforeDeletion(tx *store.WriteTxn, key string) (uint64, error) {
	row, err := tx.First(TableTombstones, store.IndexID, key)
	if err != nil {
		return 0, fmt.Errorf("get tombstone of %q: %w", key, err)
	}
	last, err := maxReapedLockIndex(tx)
	if row != nil {
		last = max(last, row.(*Tombstone).LockIndex)
	}
	return last, err
}

// maxReapedLockIndex returns the highest LockIndex among the reaped tombstones.
func maxReapedLockIndex(tx *store.WriteTxn) (uint64, error) {
	row, err := tx.First(tableReapedLockIndex, store.IndexID, reapedLockIndexKey)
	if err != nil || row == nil {
		return 0, err
	}
	return row.(*ReapedLockIndex).LockIndex, nil
}

// recordReapedLockIndex preserves the LockIndex of a tombstone that is being reaped.
func recordReapedLockIndex(tx *store.WriteTxn, t *Tombstone) error {
	last, err := maxReapedLockIndex(tx)
	if err != nil || t.LockIndex <= last {
		return err
	}
	return tx.Put(tableReapedLockIndex, &ReapedLockIndex{LockIndex: t.LockIndex})
}

// Unlock releases a session's lock on a key and writes its value. Like every write without a TTL, it clears the key's
// expiration time.
func Unlock(tx *store.WriteTxn, session, key string, value []byte, flags uint64, now int64) (LockResult, error) {
	old, err := getEntry(tx.Txn, key)
	if err != nil {
		return LockOK, err
	}
	if old == nil || session == "" || old.Session != session {
		return LockNotHeld, nil
	}
	if err := removeLockRow(tx, old); err != nil {
		return LockOK, err
	}
	e := *old
	e.Session, e.Value, e.Flags, e.Expires, e.ModifyIndex = "", value, flags, 0, tx.Index
	return LockOK, putEntryWithHistory(tx, old, &e, now)
}

// removeLockRow deletes an entry's Lock row, if it is locked.
func removeLockRow(tx *store.WriteTxn, old *Entry) error {
	if old.Session == "" {
		return nil
	}
	row, err := tx.First(TableLocks, store.IndexID, old.Key)
	if err != nil || row == nil {
		return err
	}
	return tx.Remove(TableLocks, row)
}

// Locks returns the locks that a session holds, or all locks if session is "", by key, and the index to wait on.
func Locks(ws store.WatchSet, tx *store.Txn, session string) ([]*Lock, uint64, error) {
	index, args := store.IndexID, []any(nil)
	if session != "" {
		index, args = bySession, []any{session}
	}
	it, err := tx.Get(TableLocks, index, args...)
	if err != nil {
		return nil, 0, fmt.Errorf("list locks: %w", err)
	}
	ws.Add(it.WatchCh())
	return store.Collect[Lock](it), store.MaxIndex(tx, TableLocks), nil
}

// ReleaseSessionLocks releases all locks of an invalidated session: it unlocks its keys or, if deleteKeys is set,
// deletes them. They cannot be locked again for the duration of delay; 0 is none.
func ReleaseSessionLocks(tx *store.WriteTxn, session string, deleteKeys bool, delay time.Duration) error {
	it, err := tx.Get(TableEntries, bySession, session)
	if err != nil {
		return fmt.Errorf("list keys of session %s: %w", session, err)
	}
	for _, old := range store.Collect[Entry](it) {
		if deleteKeys {
			err = deleteWithTombstone(tx, old, 0)
		} else {
			e := *old
			e.Session, e.ModifyIndex = "", tx.Index
			err = errors.Join(removeLockRow(tx, old), putEntryWithHistory(tx, old, &e, old.Time))
		}
		if err != nil {
			return err
		}
		if delay <= 0 {
			continue
		}
		if err := tx.Put(TableLockDelays, &LockDelay{Key: old.Key, Index: tx.Index, Time: delay}); err != nil {
			return err
		}
	}
	return nil
}

// applyExpireLockDelays removes expired lock-delays. It has no result.
func applyExpireLockDelays(tx *store.WriteTxn, e *ExpireLockDelays) (any, error) {
	for _, d := range e.Delays {
		row, err := tx.First(TableLockDelays, store.IndexID, d.Key)
		if err != nil {
			return nil, fmt.Errorf("get lock-delay of %q: %w", d.Key, err)
		}
		if row == nil || row.(*LockDelay).Index != d.Index {
			continue // already expired, or replaced by a newer delay
		}
		if err := tx.Remove(TableLockDelays, row); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// LockDelays returns all lock-delays that have not expired.
func LockDelays(ws store.WatchSet, tx *store.Txn) ([]*LockDelay, error) {
	it, err := tx.Get(TableLockDelays, store.IndexID)
	if err != nil {
		return nil, fmt.Errorf("list lock-delays: %w", err)
	}
	ws.Add(it.WatchCh())
	return store.Collect[LockDelay](it), nil
}
