package kv

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"github.com/ctl-sh/ctl/internal/state/store"
)

// Names of the index of entries and locks by the session that holds them, and of tables.
const (
	bySession      = "session"
	TableLocks     = "kvs.locks"
	TableDelays    = "kvs.delays"
	tableForgotten = "kvs.forgotten"
	theForgotten   = "all" // id of its only row
)

// Refusal is the reason why a lock was refused.
type Refusal uint8

// The reasons.
const (
	Accepted Refusal = iota
	Held             // another session holds the key
	Delayed          // the session that held the key has ended a short time ago
	NotHeld          // the session does not hold the key
)

// Acquire locks a key for a session and writes its value. If the session holds the key already, only
// the value is written. The caller has checked that the session exists. now is the time of the proposal, or 0.
func Acquire(tx *store.WriteTxn, session, key string, value []byte, flags uint64, now int64) (Refusal, error) {
	old, err := entry(tx.Txn, key)
	if err != nil {
		return Accepted, err
	}
	e := &Entry{Key: key, Value: value, Flags: flags, Session: session, CreateIndex: tx.Index, ModifyIndex: tx.Index}
	if old != nil {
		e.Key, e.CreateIndex, e.LockIndex = old.Key, old.CreateIndex, old.LockIndex
	}
	switch {
	case old != nil && old.Session == session:
		if old.Flags == flags && bytes.Equal(old.Value, value) {
			return Accepted, nil
		}
		return Accepted, replace(tx, old, e, now)
	case old != nil && old.Session != "":
		return Held, nil
	}
	delay, err := tx.First(TableDelays, store.IndexID, key)
	if err != nil {
		return Accepted, fmt.Errorf("get lock-delay of %q: %w", key, err)
	}
	if delay != nil {
		return Delayed, nil
	}
	if e.LockIndex == 0 {
		if e.LockIndex, err = lastLockIndex(tx, key); err != nil {
			return Accepted, err
		}
	}
	e.LockIndex++
	if err := tx.Put(TableLocks, &Lock{Key: e.Key, Session: session, Time: now}); err != nil {
		return Accepted, err
	}
	return Accepted, replace(tx, old, e, now)
}

// lastLockIndex returns at least the LockIndex that a key had before it was deleted, so that the
// number of a lock never repeats: clients use it to refuse writes of earlier holders.
func lastLockIndex(tx *store.WriteTxn, key string) (uint64, error) {
	row, err := tx.First(TableTombstones, store.IndexID, key)
	if err != nil {
		return 0, fmt.Errorf("get tombstone of %q: %w", key, err)
	}
	last, err := forgotten(tx)
	if row != nil {
		last = max(last, row.(*Tombstone).LockIndex)
	}
	return last, err
}

// forgotten returns the highest LockIndex of the tombstones that were deleted.
func forgotten(tx *store.WriteTxn) (uint64, error) {
	row, err := tx.First(tableForgotten, store.IndexID, theForgotten)
	if err != nil || row == nil {
		return 0, err
	}
	return row.(*Forgotten).LockIndex, nil
}

// forget keeps the LockIndex of a tombstone that is deleted.
func forget(tx *store.WriteTxn, t *Tombstone) error {
	last, err := forgotten(tx)
	if err != nil || t.LockIndex <= last {
		return err
	}
	return tx.Put(tableForgotten, &Forgotten{LockIndex: t.LockIndex})
}

// Unlock ends the lock of a session on a key and writes its value. Like every write without a time, it removes that at
// which the key expires.
func Unlock(tx *store.WriteTxn, session, key string, value []byte, flags uint64, now int64) (Refusal, error) {
	old, err := entry(tx.Txn, key)
	if err != nil {
		return Accepted, err
	}
	if old == nil || session == "" || old.Session != session {
		return NotHeld, nil
	}
	if err := unlocked(tx, old); err != nil {
		return Accepted, err
	}
	e := *old
	e.Session, e.Value, e.Flags, e.Expires, e.ModifyIndex = "", value, flags, 0, tx.Index
	return Accepted, replace(tx, old, &e, now)
}

// unlocked deletes the row about the lock of an entry, if it is locked.
func unlocked(tx *store.WriteTxn, old *Entry) error {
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

// EndLocks ends all locks of a session that has ended: it unlocks its keys or, if remove is set,
// deletes them. They cannot be locked again for the duration of the delay; 0 is none.
func EndLocks(tx *store.WriteTxn, session string, remove bool, delay time.Duration) error {
	it, err := tx.Get(TableEntries, bySession, session)
	if err != nil {
		return fmt.Errorf("list keys of session %s: %w", session, err)
	}
	for _, old := range store.Collect[Entry](it) {
		if remove {
			err = removeEntry(tx, old, 0)
		} else {
			e := *old
			e.Session, e.ModifyIndex = "", tx.Index
			err = errors.Join(unlocked(tx, old), replace(tx, old, &e, old.Time))
		}
		if err != nil {
			return err
		}
		if delay <= 0 {
			continue
		}
		if err := tx.Put(TableDelays, &Delay{Key: old.Key, Index: tx.Index, Time: delay}); err != nil {
			return err
		}
	}
	return nil
}

// applyEndDelays ends lock-delays. It has no result.
func applyEndDelays(tx *store.WriteTxn, e *EndDelays) (any, error) {
	for _, d := range e.Delays {
		row, err := tx.First(TableDelays, store.IndexID, d.Key)
		if err != nil {
			return nil, fmt.Errorf("get lock-delay of %q: %w", d.Key, err)
		}
		if row == nil || row.(*Delay).Index != d.Index {
			continue // ended, or followed by another one
		}
		if err := tx.Remove(TableDelays, row); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// Delays returns all lock-delays that have not ended.
func Delays(ws store.WatchSet, tx *store.Txn) ([]*Delay, error) {
	it, err := tx.Get(TableDelays, store.IndexID)
	if err != nil {
		return nil, fmt.Errorf("list lock-delays: %w", err)
	}
	ws.Add(it.WatchCh())
	return store.Collect[Delay](it), nil
}
