package workload

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"
)

// The promises of sessions and locks.
const (
	PromiseLockNumber   = "the number of a lock never repeats and never decreases"
	PromiseOneHolder    = "a lock has one holder at a time"
	PromiseOneWriter    = "a store that refuses the numbers of earlier locks has one writer at a time"
	PromiseSessionLives = "a session lives for at least its TTL after each renewal"
	PromiseSessionEnds  = "a session ends at most twice its TTL after its last renewal"
	PromiseLockDelay    = "a key cannot be locked during the lock-delay"
	PromiseLockFree     = "a key can be locked after its holder has ended"
)

// sessionTTLs is the number of TTLs after which a session without a renewal has ended.
const sessionTTLs = 2

// lockSession is a session of a client. All times are those of the harness.
type lockSession struct {
	id    string
	ttl   time.Duration
	delay time.Duration
	// renewed is the time just before the newest successful renewal was sent, or the creation.
	renewed time.Duration
	// closed is the time just before the client unlocked the key or destroyed the session; 0 if it
	// did neither.
	closed time.Duration
	// unlocked is set if the client unlocked the key: then there is no lock-delay.
	unlocked bool
	// missing is the time of the first answer that the session does not exist, or 0.
	missing time.Duration
}

// outage is a time during which no server ran.
type outage struct{ from, until time.Duration }

// livesUntil returns the time until which the session must exist. A new leader counts the TTL
// from its own start, so that sessions survive an outage of any length.
func (s *lockSession) livesUntil(outages []outage) time.Duration {
	until := s.renewed + s.ttl
	for _, o := range outages {
		if o.from < until {
			until = max(until, o.until+s.ttl)
		}
	}
	if s.closed > 0 {
		until = min(until, s.closed)
	}
	return until
}

// holding is one time during which a session holds a key.
type holding struct {
	number  uint64 // LockIndex
	session *lockSession
	// held is the time of the first answer with this holder: it held the key then or earlier.
	held time.Duration
	// still is the time just before the last request whose answer had this holder: it held the key
	// then or later.
	still time.Duration
}

// lockedKey is the clients' knowledge of a key.
type lockedKey struct {
	holdings []*holding // by number
	// newest is the highest number that was seen, and at is the time of that answer.
	newest uint64
	at     time.Duration
	// written is the lock whose writes the store outside the cluster accepted last.
	written lockRow
}

// lockRecord records the clients' knowledge of sessions and locks. Safe for concurrent use.
type lockRecord struct {
	mu       sync.Mutex
	sessions map[string]*lockSession
	keys     map[string]*lockedKey
	outages  []outage
	writes   LockWrites
	bad      []Violation
}

// LockWrites counts the writes to the store that refuses the numbers of earlier locks.
type LockWrites struct{ Accepted, Refused int }

func newLockRecord() *lockRecord {
	return &lockRecord{sessions: map[string]*lockSession{}, keys: map[string]*lockedKey{}}
}

// key returns the record of a key. mu must be held.
func (r *lockRecord) key(key string) *lockedKey {
	if r.keys[key] == nil {
		r.keys[key] = &lockedKey{}
	}
	return r.keys[key]
}

// Outage records that no server ran during some time.
func (r *lockRecord) Outage(from, until time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.outages = append(r.outages, outage{from, until})
}

// created records a new session.
func (r *lockRecord) created(s lockSession) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sessions[s.id] = &s
}

// renewed records that a request which was sent at call has renewed a session.
func (r *lockRecord) renewed(id string, call time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sessions[id].renewed = call
}

// closed records that the client is about to end the lock of a session, by unlocking the key or by
// destroying the session.
func (r *lockRecord) closed(id string, now time.Duration, unlocked bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sessions[id].closed, r.sessions[id].unlocked = now, unlocked
}

// missing records that a session does not exist.
func (r *lockRecord) missing(id string, now time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sessions[id].missing = now
}

// seen records the answer to a read that was sent at call and answered at now.
func (r *lockRecord) seen(row lockRow, call, now time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	k := r.key(row.Key)
	if row.LockIndex < k.newest && k.at < call {
		r.bad = append(r.bad, Violation{PromiseLockNumber,
			fmt.Sprintf("%s has the number %d at %v, and had %d at %v", row.Key, row.LockIndex, now, k.newest, k.at)})
	}
	if row.LockIndex > k.newest {
		k.newest, k.at = row.LockIndex, now
	}
	s := r.sessions[row.Session]
	if s == nil {
		return // not locked
	}
	i, known := slices.BinarySearchFunc(k.holdings, row.LockIndex, func(h *holding, n uint64) int { return cmp.Compare(h.number, n) })
	switch {
	case !known:
		k.holdings = slices.Insert(k.holdings, i, &holding{number: row.LockIndex, session: s, held: now, still: call})
	case k.holdings[i].session != s:
		r.bad = append(r.bad, Violation{PromiseLockNumber,
			fmt.Sprintf("%s has the number %d with session %s, and had it with %s", row.Key, row.LockIndex, s.id, k.holdings[i].session.id)})
	default:
		k.holdings[i].held = min(k.holdings[i].held, now)
		k.holdings[i].still = max(k.holdings[i].still, call)
	}
}

// write is a write of a client to the store outside the cluster, with the number of its lock.
func (r *lockRecord) write(row lockRow) {
	r.mu.Lock()
	defer r.mu.Unlock()
	last := &r.key(row.Key).written
	if row.LockIndex < last.LockIndex {
		r.writes.Refused++
		return
	}
	if row.LockIndex == last.LockIndex && row.Session != last.Session {
		r.bad = append(r.bad, Violation{PromiseOneWriter,
			fmt.Sprintf("sessions %s and %s both write to %s with the number %d", last.Session, row.Session, row.Key, row.LockIndex)})
	}
	r.writes.Accepted++
	*last = row
}

// Writes returns the number of writes to the store outside the cluster.
func (r *lockRecord) Writes() LockWrites {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.writes
}

// HandOvers returns how often a client locked a key whose last holder had neither unlocked it nor
// destroyed its session.
func (r *lockRecord) HandOvers() (n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, k := range r.keys {
		for i := range k.holdings[:max(0, len(k.holdings)-1)] {
			if k.holdings[i].session.closed == 0 {
				n++
			}
		}
	}
	return n
}

// Check compares all that the clients have seen with the promises.
func (r *lockRecord) Check() []Violation {
	r.mu.Lock()
	defer r.mu.Unlock()
	bad := slices.Clone(r.bad)
	for _, s := range r.sessions {
		if until := s.livesUntil(r.outages); s.missing > 0 && s.missing < until {
			bad = append(bad, Violation{PromiseSessionLives,
				fmt.Sprintf("session %s was missing at %v; it was renewed at %v and must live until %v", s.id, s.missing, s.renewed, until)})
		}
	}
	for key, k := range r.keys {
		for i, next := range k.holdings {
			for _, h := range k.holdings[:i] {
				if v, broken := r.compare(h, next); broken {
					v.Detail = key + ": " + v.Detail
					bad = append(bad, v)
				}
			}
		}
	}
	return bad
}

// compare checks that a lock began after the end of an earlier one. mu must be held.
func (r *lockRecord) compare(h, next *holding) (Violation, bool) {
	s := h.session
	if s == next.session {
		return Violation{}, false
	}
	until := s.livesUntil(r.outages)
	if next.held < until {
		return Violation{PromiseOneHolder, fmt.Sprintf("session %s held lock %d at %v, while session %s with lock %d had to live until %v",
			next.session.id, next.number, next.held, s.id, h.number, until)}, true
	}
	free := max(h.still, until) + s.delay
	if !s.unlocked && next.held < free {
		return Violation{PromiseLockDelay, fmt.Sprintf("session %s held lock %d at %v; after session %s with lock %d it was delayed until %v",
			next.session.id, next.number, next.held, s.id, h.number, free)}, true
	}
	return Violation{}, false
}
