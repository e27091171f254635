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

// snapshot is the state of a mutex or semaphore at one index, from the view of one session.
type snapshot interface {
	// held reports whether the session holds the lock.
	held() bool
	// full reports whether other live sessions hold all slots.
	full() bool
	// take tries to acquire a lock that is not full. It returns false if another session was faster, or during a lock-delay.
	take(context.Context) (bool, error)
	// release does the next step of releasing the lock and deleting unused keys. If it returns false, it must be called
	// again on a newer snapshot.
	release(context.Context) (done bool, err error)
}

// conflictError reports that the keys are used in another way. Retrying does not help.
type conflictError struct{ error }

// keys identifies a lock and a session that competes for it.
type keys struct {
	kv      *api.KV
	conn    *cli.Conn
	dir     string // empty, or ends with a slash
	session string
	limit   int // 1 is a mutex
}

func (k keys) lockKey() string { return k.dir + api.DefaultSemaphoreKey }

// read returns the state of the lock and its index.
func (k keys) read(q *api.QueryOptions) (snapshot, uint64, error) {
	if k.limit == 1 {
		return k.readMutex(q)
	}
	return k.readSemaphore(q)
}

// mutex is the key PREFIX/.lock, which the holder's session has locked.
type mutex struct {
	keys
	pair *api.KVPair // nil if the key does not exist
}

func (k keys) readMutex(q *api.QueryOptions) (snapshot, uint64, error) {
	pair, meta, err := k.kv.Get(k.lockKey(), q)
	if err != nil {
		return nil, 0, fmt.Errorf("failed to read lock: %w", err)
	}
	m := mutex{k, pair}
	// A write without flags resets them, but leaves the key locked.
	if pair != nil && pair.Flags != api.LockFlagValue && !m.held() {
		return nil, 0, conflictError{api.ErrLockConflict}
	}
	return m, meta.LastIndex, nil
}

func (m mutex) held() bool { return m.pair != nil && m.pair.Session == m.session }
func (m mutex) full() bool { return m.pair != nil && m.pair.Session != "" && !m.held() }

func (m mutex) entry() *api.KVPair {
	return &api.KVPair{Key: m.lockKey(), Session: m.session, Flags: api.LockFlagValue}
}

func (m mutex) take(ctx context.Context) (bool, error) {
	ok, _, err := m.kv.Acquire(m.entry(), m.conn.Write(ctx))
	return ok, err
}

func (m mutex) release(ctx context.Context) (done bool, err error) {
	if m.held() {
		_, _, err = m.kv.Release(m.entry(), m.conn.Write(ctx))
		return false, err
	}
	if m.pair != nil && !m.full() {
		_, _, err = m.kv.DeleteCAS(m.pair, m.conn.Write(ctx)) // false if the next holder was faster
	}
	return err == nil, err
}

// semaphore is the key PREFIX/.lock, which lists the holders, and a contender key PREFIX/SESSION that each holder's
// session has locked. A holder without a locked key is dead.
type semaphore struct {
	keys
	index uint64 // ModifyIndex of PREFIX/.lock; 0 if it does not exist
	value semaphoreValue
	alive map[string]bool // sessions that have locked a key
	// contends is set if this session has locked its contender key.
	contends bool
}

// semaphoreValue is the JSON value of PREFIX/.lock.
type semaphoreValue struct {
	Limit   int
	Holders map[string]bool // by session ID
}

func (k keys) readSemaphore(q *api.QueryOptions) (snapshot, uint64, error) {
	pairs, meta, err := k.kv.List(k.dir, q)
	if err != nil {
		return nil, 0, fmt.Errorf("failed to read prefix: %w", err)
	}
	s := semaphore{keys: k, value: semaphoreValue{Limit: k.limit}, alive: map[string]bool{}}
	for _, pair := range pairs {
		s.alive[pair.Session] = pair.Session != ""
		s.contends = s.contends || pair.Key == k.dir+k.session && pair.Session == k.session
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

func (s semaphore) held() bool { return s.contends && s.value.Holders[s.session] }

// others returns the holders except this session, in a new map.
func (s semaphore) others() map[string]bool {
	holders := map[string]bool{}
	maps.Copy(holders, s.value.Holders)
	delete(holders, s.session)
	return holders
}

func (s semaphore) full() bool {
	live := s.others()
	maps.DeleteFunc(live, func(id string, _ bool) bool { return !s.alive[id] })
	return len(live) >= s.limit
}

func (s semaphore) take(ctx context.Context) (bool, error) {
	if !s.contends {
		if ok, err := s.lockContenderKey(ctx, s.session); !ok {
			return false, err
		}
	}
	holders := s.others()
	for id := range holders {
		if s.alive[id] {
			continue
		}
		over, err := s.lockDelayOver(ctx, id)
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
	return s.store(ctx, holders)
}

// lockDelayOver reports whether the slot of a dead holder may be reused.
//
// The slot has no lock-delay, although the holder's program may still run. But the contender key has one, which the
// servers enforce, so it is over when that key can be locked.
func (s semaphore) lockDelayOver(ctx context.Context, holder string) (bool, error) {
	if len(holder) != len(s.session) || strings.Trim(holder, "0123456789abcdef-") != "" {
		return true, nil // not a session ID, so it must not select a key to overwrite
	}
	if ok, err := s.lockContenderKey(ctx, holder); !ok {
		return false, err
	}
	_, err := s.kv.Delete(s.dir+holder, s.conn.Write(ctx))
	return err == nil, err
}

// lockContenderKey locks the contender key of the session id with this session.
func (s semaphore) lockContenderKey(ctx context.Context, id string) (bool, error) {
	ok, _, err := s.kv.Acquire(&api.KVPair{Key: s.dir + id, Session: s.session, Flags: api.SemaphoreFlagValue}, s.conn.Write(ctx))
	return ok, err
}

// store replaces the holders, or deletes the key if there are none. It returns false if the key has changed.
func (s semaphore) store(ctx context.Context, holders map[string]bool) (ok bool, err error) {
	pair := &api.KVPair{Key: s.lockKey(), Flags: api.SemaphoreFlagValue, ModifyIndex: s.index}
	if len(holders) == 0 {
		ok, _, err = s.kv.DeleteCAS(pair, s.conn.Write(ctx))
		return ok, err
	}
	if pair.Value, err = json.Marshal(semaphoreValue{s.limit, holders}); err != nil {
		return false, err
	}
	ok, _, err = s.kv.CAS(pair, s.conn.Write(ctx))
	return ok, err
}

func (s semaphore) release(ctx context.Context) (done bool, err error) {
	if s.value.Holders[s.session] {
		if ok, err := s.store(ctx, s.others()); !ok {
			return false, err
		}
	}
	if s.contends {
		_, err = s.kv.Delete(s.dir+s.session, s.conn.Write(ctx))
	}
	return err == nil, err
}
