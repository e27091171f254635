package workload

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"
)

// The session and lock invariants.
const (
	InvariantLockIndex      = "the number of a lock never repeats and never decreases"
	InvariantOneHolder      = "a lock has one holder at a time"
	InvariantOneWriter      = "a store that refuses the numbers of earlier locks has one writer at a time"
	InvariantSessionLives   = "a session lives for at least its TTL after each renewal"
	InvariantSessionExpires = "a session ends at most twice its TTL after its last renewal"
	InvariantLockDelay      = "a key cannot be locked during the lock-delay"
	InvariantLockFree       = "a key can be locked after its holder has ended"
)

// sessionTTLs is the number of TTLs after which an unrenewed session must have expired.
const sessionTTLs = 2

// lockSession is a client's session. All times are on the harness clock.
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
	// notFound is the time of the first response that the session does not exist, or 0.
	notFound time.Duration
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

// lockHold is one period during which a session holds a key.
type lockHold struct {
	lockIndex uint64
	session   *lockSession
	// firstSeen is the time of the first response with this holder: it held the key then or earlier.
	firstSeen time.Duration
	// lastSeen is the time just before the last request whose response had this holder: it held the key then or later.
	lastSeen time.Duration
}

// lockedKey is what the clients know about a key.
type lockedKey struct {
	holds []*lockHold // sorted by lock index
	// newest is the highest lock index seen, and newestAt is the time of that response.
	newest   uint64
	newestAt time.Duration
	// lastWriter is the lock whose write the external store accepted last.
	lastWriter lockRow
}

// lockRecord records what the clients know about sessions and locks. Safe for concurrent use.
type lockRecord struct {
	mu         sync.Mutex
	sessions   map[string]*lockSession
	keys       map[string]*lockedKey
	outages    []outage
	writes     LockWrites
	violations []Violation
}

// LockWrites counts the writes to the external store, which uses the lock index as a fencing token.
type LockWrites struct{ Accepted, Refused int }

func newLockRecord() *lockRecord {
	return &lockRecord{sessions: map[string]*lockSession{}, keys: map[string]*lockedKey{}}
}

// keyState returns the record of a key. mu must be held.
func (r *lockRecord) keyState(key string) *lockedKey {
	if r.keys[key] == nil {
		r.keys[key] = &lockedKey{}
	}
	return r.keys[key]
}

// RecordOutage records a period during which no server ran.
func (r *lockRecord) RecordOutage(from, until time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.outages = append(r.outages, outage{from, until})
}

func (r *lockRecord) recordSession(s lockSession) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sessions[s.id] = &s
}

// recordRenewal records that a request sent at the given time renewed a session.
func (r *lockRecord) recordRenewal(id string, sent time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sessions[id].renewed = sent
}

// recordRelease records that the client is about to release a session's lock, by unlocking the key or destroying the
// session.
func (r *lockRecord) recordRelease(id string, now time.Duration, unlocked bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sessions[id].closed, r.sessions[id].unlocked = now, unlocked
}

func (r *lockRecord) recordSessionNotFound(id string, now time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sessions[id].notFound = now
}

// recordRead records the response to a read that started at sent and completed at now.
func (r *lockRecord) recordRead(row lockRow, sent, now time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	k := r.keyState(row.Key)
	if row.LockIndex < k.newest && k.newestAt < sent {
		r.violations = append(r.violations, Violation{InvariantLockIndex,
			fmt.Sprintf("%s has the number %d at %v, and had %d at %v", row.Key, row.LockIndex, now, k.newest, k.newestAt)})
	}
	if row.LockIndex > k.newest {
		k.newest, k.newestAt = row.LockIndex, now
	}
	s := r.sessions[row.Session]
	if s == nil {
		return // not locked
	}
	i, known := slices.BinarySearchFunc(k.holds, row.LockIndex, func(h *lockHold, n uint64) int { return cmp.Compare(h.lockIndex, n) })
	switch {
	case !known:
		k.holds = slices.Insert(k.holds, i, &lockHold{lockIndex: row.LockIndex, session: s, firstSeen: now, lastSeen: sent})
	case k.holds[i].session != s:
		r.violations = append(r.violations, Violation{InvariantLockIndex,
			fmt.Sprintf("%s has the number %d with session %s, and had it with %s", row.Key, row.LockIndex, s.id, k.holds[i].session.id)})
	default:
		k.holds[i].firstSeen = min(k.holds[i].firstSeen, now)
		k.holds[i].lastSeen = max(k.holds[i].lastSeen, sent)
	}
}

// recordFencedWrite records a client's write to the external store, fenced by its lock index.
func (r *lockRecord) recordFencedWrite(row lockRow) {
	r.mu.Lock()
	defer r.mu.Unlock()
	last := &r.keyState(row.Key).lastWriter
	if row.LockIndex < last.LockIndex {
		r.writes.Refused++
		return
	}
	if row.LockIndex == last.LockIndex && row.Session != last.Session {
		r.violations = append(r.violations, Violation{InvariantOneWriter,
			fmt.Sprintf("sessions %s and %s both write to %s with the number %d", last.Session, row.Session, row.Key, row.LockIndex)})
	}
	r.writes.Accepted++
	*last = row
}

// WriteCounts returns the number of writes to the external store.
func (r *lockRecord) WriteCounts() LockWrites {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.writes
}

// CountHandovers returns how often a client locked a key whose last holder had neither unlocked it nor
// destroyed its session.
func (r *lockRecord) CountHandovers() (n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, k := range r.keys {
		for i := range k.holds[:max(0, len(k.holds)-1)] {
			if k.holds[i].session.closed == 0 {
				n++
			}
		}
	}
	return n
}

// Check checks all client observations against the invariants.
func (r *lockRecord) Check() []Violation {
	r.mu.Lock()
	defer r.mu.Unlock()
	violations := slices.Clone(r.violations)
	for _, s := range r.sessions {
		if until := s.livesUntil(r.outages); s.notFound > 0 && s.notFound < until {
			violations = append(violations, Violation{InvariantSessionLives,
				fmt.Sprintf("session %s was missing at %v; it was renewed at %v and must live until %v", s.id, s.notFound, s.renewed, until)})
		}
	}
	for key, k := range r.keys {
		for i, next := range k.holds {
			for _, h := range k.holds[:i] {
				if v, violated := r.checkOverlap(h, next); violated {
					v.Detail = key + ": " + v.Detail
					violations = append(violations, v)
				}
			}
		}
	}
	return violations
}

// checkOverlap checks that next began after h and its lock-delay were over. mu must be held.
func (r *lockRecord) checkOverlap(h, next *lockHold) (Violation, bool) {
	s := h.session
	if s == next.session {
		return Violation{}, false
	}
	until := s.livesUntil(r.outages)
	if next.firstSeen < until {
		return Violation{InvariantOneHolder, fmt.Sprintf("session %s held lock %d at %v, while session %s with lock %d had to live until %v",
			next.session.id, next.lockIndex, next.firstSeen, s.id, h.lockIndex, until)}, true
	}
	free := max(h.lastSeen, until) + s.delay
	if !s.unlocked && next.firstSeen < free {
		return Violation{InvariantLockDelay, fmt.Sprintf("session %s held lock %d at %v; after session %s with lock %d it was delayed until %v",
			next.session.id, next.lockIndex, next.firstSeen, s.id, h.lockIndex, free)}, true
	}
	return Violation{}, false
}
