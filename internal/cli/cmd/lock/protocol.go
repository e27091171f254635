package lock

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"strings"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/hashicorp/consul/api"
)

// lockState is the state of a mutex or semaphore at one index, as seen by one session.
type lockState interface {
	// isHeld reports whether the session holds the lock.
	isHeld() bool
	// isFull reports whether other live sessions hold all slots.
	isFull() bool
	// tryAcquire tries to acquire a lock that is not full. It returns false if another session won the race, or during
	// a lock-delay.
	tryAcquire(context.Context) (bool, error)
	// tryRelease performs the next step of releasing the lock and deleting unused keys. If it returns false, it must be
	// called again on a newer state.
	tryRelease(context.Context) (done bool, err error)
}

// conflictError reports that the keys are in use in an incompatible way. Retrying does not help.
type conflictError struct{ error }

// lockKeys identifies a lock and a session that competes for it.
type lockKeys struct {
	kv      *api.KV
	conn    *cli.Conn
	dir     string // empty, or ends with a slash
	session string
	limit   int // 1 is a mutex
}

func (k lockKeys) lockKey() string { return k.dir + api.DefaultSemaphoreKey }

// readLockState returns the state of the lock and its index.
func (k lockKeys) readLockState(q *api.QueryOptions) (lockState, uint64, error) {
	if k.limit == 1 {
		return k.readMutex(q)
	}
	return k.readSemaphore(q)
}

// mutex is the key PREFIX/.lock, which the holder's session has locked.
type mutex struct {
	lockKeys
	pair *api.KVPair // nil if the key does not exist
}

func (k lockKeys) readMutex(q *api.QueryOptions) (lockState, uint64, error) {
	pair, meta, err := k.kv.Get(k.lockKey(), q)
	if err != nil {
		return nil, 0, fmt.Errorf("failed to read lock: %w", err)
	}
	m := mutex{k, pair}
	// A write without flags resets them, but leaves the key locked.
	if pair != nil && pair.Flags != api.LockFlagValue && !m.isHeld() {
		return nil, 0, conflictError{api.ErrLockConflict}
	}
	return m, meta.LastIndex, nil
}

func (m mutex) isHeld() bool { return m.pair != nil && m.pair.Session == m.session }
func (m mutex) isFull() bool { return m.pair != nil && m.pair.Session != "" && !m.isHeld() }

func (m mutex) lockPair() *api.KVPair {
	return &api.KVPair{Key: m.lockKey(), Session: m.session, Flags: api.LockFlagValue}
}

func (m mutex) tryAcquire(ctx context.Context) (bool, error) {
	ok, _, err := m.kv.Acquire(m.lockPair(), m.conn.WriteOptions(ctx))
	return ok, err
}

func (m mutex) tryRelease(ctx context.Context) (done bool, err error) {
	if m.isHeld() {
		_, _, err = m.kv.Release(m.lockPair(), m.conn.WriteOptions(ctx))
		return false, err
	}
	if m.pair != nil && !m.isFull() {
		_, _, err = m.kv.DeleteCAS(m.pair, m.conn.WriteOptions(ctx)) // false if the next holder won the race
	}
	return err == nil, err
}

// semaphore is the key PREFIX/.lock, which lists the holders, and a contender key PREFIX/SESSION that each holder's
// session has locked. A holder without a locked key is dead.
type semaphore struct {
	lockKeys
	index uint64 // ModifyIndex of PREFIX/.lock; 0 if it does not exist
	value semaphoreValue
	alive map[string]bool // sessions that have locked a key
	// hasContenderKey is set if this session has locked its contender key.
	hasContenderKey bool
}

// semaphoreValue is the JSON value of PREFIX/.lock.
type semaphoreValue struct {
	Limit   int
	Holders map[string]bool // by session ID
}

func (k lockKeys) readSemaphore(q *api.QueryOptions) (lockState, uint64, error) {
	pairs, meta, err := k.kv.List(k.dir, q)
	if err != nil {
		return nil, 0, fmt.Errorf("failed to read prefix: %w", err)
	}
	s := semaphore{lockKeys: k, value: semaphoreValue{Limit: k.limit}, alive: map[string]bool{}}
	for _, pair := range pairs {
		s.alive[pair.Session] = pair.Session != ""
		s.hasContenderKey = s.hasContenderKey || pair.Key == k.dir+k.session && pair.Session == k.session
		if pair.Key != k.lockKey() {
			continue
		}
		if pair.Flags != api.SemaphoreFlagValue {
			return nil, 0, conflictError{api.ErrSemaphoreConflict}
		}
		s.index = pair.ModifyIndex
		if err := json.Unmarshal(pair.Value, &s.value); err != nil && len(pair.Value) > 0 {
			return nil, 0, conflictError{fmt.Errorf("the value of %s is not a semaphore: %w", pair.Key, err)}
		}
	}
	if s.value.Limit != k.limit {
		return nil, 0, conflictError{fmt.Errorf("semaphore limit conflict (lock: %d, local: %d)", s.value.Limit, k.limit)}
	}
	return s, meta.LastIndex, nil
}

func (s semaphore) isHeld() bool { return s.hasContenderKey && s.value.Holders[s.session] }

// otherHolders returns the holders except this session, in a new map.
func (s semaphore) otherHolders() map[string]bool {
	holders := map[string]bool{}
	maps.Copy(holders, s.value.Holders)
	delete(holders, s.session)
	return holders
}

func (s semaphore) isFull() bool {
	live := s.otherHolders()
	maps.DeleteFunc(live, func(id string, _ bool) bool { return !s.alive[id] })
	return len(live) >= s.limit
}

func (s semaphore) tryAcquire(ctx context.Context) (bool, error) {
	if !s.hasContenderKey {
		if ok, err := s.lockContenderKey(ctx, s.session); !ok {
			return false, err
		}
	}
	holders := s.otherHolders()
	for id := range holders {
		if s.alive[id] {
			continue
		}
		over, err := s.tryReclaimSlot(ctx, id)
		if err != nil {
			return false, err
		}
		if over {
			delete(holders, id)
		}
	}
	if len(holders) >= s.limit {
		return false, nil
	}
	holders[s.session] = true
	return s.casHolders(ctx, holders)
}

// tryReclaimSlot reports whether a dead holder's slot may be reused. It finds out by locking and deleting the holder's
// contender key.
//
// The slot has no lock-delay, although the holder's child may still be running. But the contender key has one, which
// the servers enforce, so the delay is over when that key can be locked.
func (s semaphore) tryReclaimSlot(ctx context.Context, deadHolder string) (bool, error) {
	if len(deadHolder) != len(s.session) || strings.Trim(deadHolder, "0123456789abcdef-") != "" {
		return true, nil // not a session ID, so it must not select a key to overwrite
	}
	if ok, err := s.lockContenderKey(ctx, deadHolder); !ok {
		return false, err
	}
	_, err := s.kv.Delete(s.dir+deadHolder, s.conn.WriteOptions(ctx))
	return err == nil, err
}

// lockContenderKey locks the contender key of sessionID with this session.
func (s semaphore) lockContenderKey(ctx context.Context, sessionID string) (bool, error) {
	ok, _, err := s.kv.Acquire(&api.KVPair{Key: s.dir + sessionID, Session: s.session, Flags: api.SemaphoreFlagValue}, s.conn.WriteOptions(ctx))
	return ok, err
}

// casHolders replaces the holders, or deletes the key if there are none. It returns false if the key has changed.
func (s semaphore) casHolders(ctx context.Context, holders map[string]bool) (ok bool, err error) {
	pair := &api.KVPair{Key: s.lockKey(), Flags: api.SemaphoreFlagValue, ModifyIndex: s.index}
	if len(holders) == 0 {
		ok, _, err = s.kv.DeleteCAS(pair, s.conn.WriteOptions(ctx))
		return ok, err
	}
	if pair.Value, err = json.Marshal(semaphoreValue{s.limit, holders}); err != nil {
		return false, err
	}
	ok, _, err = s.kv.CAS(pair, s.conn.WriteOptions(ctx))
	return ok, err
}

func (s semaphore) tryRelease(ctx context.Context) (done bool, err error) {
	if s.value.Holders[s.session] {
		if ok, err := s.casHolders(ctx, s.otherHolders()); !ok {
			return false, err
		}
	}
	if s.hasContenderKey {
		_, err = s.kv.Delete(s.dir+s.session, s.conn.WriteOptions(ctx))
	}
	return err == nil, err
}
