package sessionapi

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/server/leader"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/session"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/batch"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failpoint"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

const (
	// A session expires after ttlMultiplier times its TTL without a renewal. The TTL is its minimum lifetime as the
	// client sees it; the rest allows for slow requests and clocks.
	ttlMultiplier = 2
	// expiryRetryDelay is the delay before a failed write that expires sessions or lock-delays is retried.
	expiryRetryDelay = time.Second
)

// expiryTracker holds the deadlines of sessions and lock-delays on the leader. They are not stored: each leader counts
// from the start of its term, so that a session never expires early.
type expiryTracker struct {
	mu       sync.Mutex
	isLeader bool
	sessions leader.DeadlineQueue[string, time.Duration] // by ID, with the TTL
	delays   leader.DeadlineQueue[string, kv.LockDelay]  // by key
	// expiring contains the sessions whose expiry is being written. They cannot be renewed.
	expiring map[string]bool
	wake     chan struct{} // signals that the next deadline may be earlier
}

// start loads the deadlines and watches for changes until stop is called.
func (e *expiryTracker) start(db *store.DB) (stop func(), err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	tx, unwatch := db.Subscribe(e.onCommit)
	e.expiring, e.wake = map[string]bool{}, make(chan struct{}, 1)
	now := time.Now()
	if failpoint.On(failpoint.InheritedDeadline) {
		now = now.Add(-time.Minute)
	}
	if err := e.loadDeadlines(tx, now); err != nil {
		unwatch()
		return nil, err
	}
	e.isLeader = true
	return func() {
		unwatch()
		e.mu.Lock()
		defer e.mu.Unlock()
		e.isLeader = false
	}, nil
}

// loadDeadlines rebuilds all deadlines from tx. mu must be held.
func (e *expiryTracker) loadDeadlines(tx *store.Txn, now time.Time) error {
	e.sessions = leader.DeadlineQueue[string, time.Duration]{}
	e.delays = leader.DeadlineQueue[string, kv.LockDelay]{}
	sessions, _, err := session.List(nil, tx)
	if err != nil {
		return err
	}
	for _, s := range sessions {
		e.setSessionDeadline(s, now)
	}
	delays, err := kv.LockDelays(nil, tx)
	for _, d := range delays {
		e.delays.Set(d.Key, now.Add(d.Time), *d)
	}
	return err
}

// setSessionDeadline sets the deadline of a session, if it has a TTL.
func (e *expiryTracker) setSessionDeadline(s *session.Session, now time.Time) {
	if ttl, err := parseSessionTTL(s); err == nil && ttl > 0 {
		e.sessions.Set(s.ID, now.Add(ttlMultiplier*ttl), ttl)
	}
}

// onCommit updates the deadlines from a commit. It runs on the goroutine that applies the log.
func (e *expiryTracker) onCommit(c store.Commit) {
	e.mu.Lock()
	defer e.mu.Unlock()
	now := time.Now()
	changed := false
	for i := range c.Changes {
		change := &c.Changes[i]
		switch change.Table {
		case session.Table:
			if change.After == nil {
				id := change.Before.(*session.Session).ID
				e.sessions.Remove(id)
				delete(e.expiring, id)
				continue
			}
			e.setSessionDeadline(change.After.(*session.Session), now)
			changed = true
		case kv.TableLockDelays:
			if change.After == nil {
				e.delays.Remove(change.Before.(*kv.LockDelay).Key)
				continue
			}
			d := change.After.(*kv.LockDelay)
			e.delays.Set(d.Key, now.Add(d.Time), *d)
			changed = true
		}
	}
	if changed {
		select {
		case e.wake <- struct{}{}:
		default:
		}
	}
}

// renewSession restarts a session's TTL from now. found is false if the session is expiring. It fails if this server is
// not the leader: only the leader expires sessions.
func (e *expiryTracker) renewSession(s *session.Session, now time.Time) (found bool, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.isLeader {
		return false, failure.New(failure.NoLeader, failure.TextNoLeader)
	}
	if e.expiring[s.ID] {
		return false, nil
	}
	e.setSessionDeadline(s, now)
	return true, nil
}

// claimExpiredBatch returns the sessions and lock-delays whose deadline has passed, as many of each as fit into one log
// entry, and the time until the next deadline. They stay queued for a retry, and the sessions can no longer be renewed.
func (e *expiryTracker) claimExpiredBatch(now time.Time) (sessions []string, delays []kv.LockDelay, untilNext time.Duration) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for bytes := 0; !batch.LogEntryLimit().Reached(len(sessions), bytes); {
		id, ttl, ok := e.sessions.PopExpired(now)
		if !ok {
			break
		}
		e.expiring[id] = true
		e.sessions.Set(id, now.Add(expiryRetryDelay), ttl) // retry if the write fails
		sessions = append(sessions, id)
		bytes += len(id)
	}
	for bytes := 0; !batch.LogEntryLimit().Reached(len(delays), bytes); {
		key, d, ok := e.delays.PopExpired(now)
		if !ok {
			break
		}
		e.delays.Set(key, now.Add(expiryRetryDelay), d)
		delays = append(delays, d)
		bytes += len(key)
	}
	untilNext = time.Hour
	if at, ok := e.sessions.Next(); ok {
		untilNext = min(untilNext, at.Sub(now))
	}
	if at, ok := e.delays.Next(); ok {
		untilNext = min(untilNext, at.Sub(now))
	}
	return sessions, delays, untilNext
}

// removeExpired forgets expired sessions. The commit has removed most of them, but not a session that was destroyed
// just before it was renewed.
func (e *expiryTracker) removeExpired(sessions []string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, id := range sessions {
		if e.expiring[id] {
			e.sessions.Remove(id)
			delete(e.expiring, id)
		}
	}
}

// runSessionExpiry is the leader task that expires sessions and lock-delays.
func (a *sessionAPI) runSessionExpiry(ctx context.Context) error {
	stop, err := a.expiry.start(a.DB)
	if err != nil {
		return err
	}
	defer stop()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-a.expiry.wake:
		case <-ctx.Done():
			return nil
		}
		sessions, delays, next := a.expiry.claimExpiredBatch(time.Now())
		if len(sessions) > 0 {
			a.Logger.Info("invalidating sessions whose TTL expired", "count", len(sessions), "first", sessions[0])
			if failpoint.On(failpoint.SeparateUnlock) {
				a.unlockSessionKeys(ctx, sessions)
			}
			if a.tryApplyExpiry(ctx, session.TypeInvalidate, &session.Invalidation{IDs: sessions}) {
				a.expiry.removeExpired(sessions)
			}
		}
		if len(delays) > 0 {
			a.tryApplyExpiry(ctx, kv.TypeExpireLockDelays, &kv.ExpireLockDelays{Delays: delays})
		}
		timer.Reset(next)
	}
}

// unlockSessionKeys unlocks the keys of sessions, for [failpoint.SeparateUnlock].
func (a *sessionAPI) unlockSessionKeys(ctx context.Context, sessions []string) {
	tx, _ := a.DB.Read()
	entries, _, _ := kv.List(ctx, nil, tx, "") // fails only if ctx is canceled
	for _, e := range entries {
		if slices.Contains(sessions, e.Session) {
			a.tryApplyExpiry(ctx, session.TypeLock, &session.Lock{Op: session.Unlock, Session: e.Session, Key: e.Key, Value: e.Value})
		}
	}
}

// tryApplyExpiry applies a command that expires sessions or lock-delays, and reports whether it succeeded. After a
// failure, their deadlines fire again.
func (a *sessionAPI) tryApplyExpiry(ctx context.Context, typ uint8, body codec.Message) bool {
	_, err := a.Applier.Apply(ctx, typ, body)
	if err != nil && ctx.Err() == nil && !failure.Is(err, failure.NoLeader) {
		a.Logger.Warn("failed to expire sessions or lock-delays, will retry", logging.KeyError, err)
	}
	return err == nil
}
