package sessionapi

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/server/deadline"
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
	// A session ends after so many times its TTL without a renewal. The TTL is the time for which it
	// lives at least, as its client sees it; the rest is for requests and clocks that are slow.
	grace = 2
	// again is the pause before the end of a session or lock-delay is written again after a failure.
	again = time.Second
)

// expiry contains the deadlines of sessions and lock-delays on the leader. They are not stored: each
// leader counts from the time at which it begins, so that a session never ends early.
type expiry struct {
	mu       sync.Mutex
	leads    bool
	sessions deadline.Queue[string, time.Duration] // by id, with the TTL
	delays   deadline.Queue[string, kv.Delay]      // by key
	// ending contains the sessions whose end is being written. They cannot be renewed.
	ending map[string]bool
	wake   chan struct{} // signals that the next deadline may be earlier
}

// begin reads the deadlines and follows changes until stop is called.
func (e *expiry) begin(db *store.DB) (stop func(), err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	tx, unfollow := db.Subscribe(e.commit)
	e.ending, e.wake = map[string]bool{}, make(chan struct{}, 1)
	now := time.Now()
	if failpoint.On(failpoint.InheritedDeadline) {
		now = now.Add(-time.Minute)
	}
	if err := e.load(tx, now); err != nil {
		unfollow()
		return nil, err
	}
	e.leads = true
	return func() {
		unfollow()
		e.mu.Lock()
		defer e.mu.Unlock()
		e.leads = false
	}, nil
}

// load replaces all deadlines by those of a state. mu must be held.
func (e *expiry) load(tx *store.Txn, now time.Time) error {
	e.sessions, e.delays = deadline.Queue[string, time.Duration]{}, deadline.Queue[string, kv.Delay]{}
	sessions, _, err := session.All(nil, tx)
	if err != nil {
		return err
	}
	for _, s := range sessions {
		e.add(s, now)
	}
	delays, err := kv.Delays(nil, tx)
	for _, d := range delays {
		e.delays.Set(d.Key, now.Add(d.Time), *d)
	}
	return err
}

// add sets the deadline of a session, if it has a TTL.
func (e *expiry) add(s *session.Session, now time.Time) {
	if ttl, err := timeToLive(s); err == nil && ttl > 0 {
		e.sessions.Set(s.ID, now.Add(grace*ttl), ttl)
	}
}

// commit follows the state. It runs on the goroutine that applies the log.
func (e *expiry) commit(c store.Commit) {
	e.mu.Lock()
	defer e.mu.Unlock()
	now := time.Now()
	if c.Restored {
		_ = e.load(c.Tx, now) // fails only if the tables do not exist
		clear(e.ending)
	}
	changed := c.Restored
	for i := range c.Changes {
		change := &c.Changes[i]
		switch change.Table {
		case session.Table:
			if change.After == nil {
				id := change.Before.(*session.Session).ID
				e.sessions.Remove(id)
				delete(e.ending, id)
				continue
			}
			e.add(change.After.(*session.Session), now)
			changed = true
		case kv.TableDelays:
			if change.After == nil {
				e.delays.Remove(change.Before.(*kv.Delay).Key)
				continue
			}
			d := change.After.(*kv.Delay)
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

// renew counts the TTL of a session from now. found is false if the session is ending. It fails if
// this server does not lead: only the leader ends sessions.
func (e *expiry) renew(s *session.Session, now time.Time) (found bool, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.leads {
		return false, failure.New(failure.NoLeader, failure.TextNoLeader)
	}
	if e.ending[s.ID] {
		return false, nil
	}
	e.add(s, now)
	return true, nil
}

// due removes and returns the sessions and lock-delays whose deadline has passed, as many of each as fit
// into one log entry, and the time until the next one.
func (e *expiry) due(now time.Time) (sessions []string, delays []kv.Delay, next time.Duration) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for bytes := 0; !batch.LogEntry().Reached(len(sessions), bytes); {
		id, ttl, ok := e.sessions.Pop(now)
		if !ok {
			break
		}
		e.ending[id] = true
		e.sessions.Set(id, now.Add(again), ttl) // in case that writing fails
		sessions = append(sessions, id)
		bytes += len(id)
	}
	for bytes := 0; !batch.LogEntry().Reached(len(delays), bytes); {
		key, d, ok := e.delays.Pop(now)
		if !ok {
			break
		}
		e.delays.Set(key, now.Add(again), d)
		delays = append(delays, d)
		bytes += len(key)
	}
	next = time.Hour
	if at, ok := e.sessions.Next(); ok {
		next = min(next, at.Sub(now))
	}
	if at, ok := e.delays.Next(); ok {
		next = min(next, at.Sub(now))
	}
	return sessions, delays, next
}

// ended removes sessions that have ended. The commit has removed most of them, but not a session that was
// destroyed just before it was renewed.
func (e *expiry) ended(sessions []string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, id := range sessions {
		if e.ending[id] { // not if a restore has brought it back
			e.sessions.Remove(id)
			delete(e.ending, id)
		}
	}
}

// expire is the leader's duty to end sessions whose TTL has passed, and lock-delays.
func (a *api) expire(ctx context.Context) error {
	stop, err := a.ends.begin(a.DB)
	if err != nil {
		return err
	}
	defer stop()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-a.ends.wake:
		case <-ctx.Done():
			return nil
		}
		sessions, delays, next := a.ends.due(time.Now())
		if len(sessions) > 0 {
			a.Logger.Info("sessions end: they were not renewed within their TTL", "count", len(sessions), "first", sessions[0])
			if failpoint.On(failpoint.SeparateUnlock) {
				a.unlock(ctx, sessions)
			}
			if a.write(ctx, session.TypeEnd, &session.End{IDs: sessions}) {
				a.ends.ended(sessions)
			}
		}
		if len(delays) > 0 {
			a.write(ctx, kv.TypeEndDelays, &kv.EndDelays{Delays: delays})
		}
		timer.Reset(next)
	}
}

// unlock unlocks the keys of sessions, for [failpoint.SeparateUnlock].
func (a *api) unlock(ctx context.Context, sessions []string) {
	tx, _ := a.DB.Read()
	entries, _, _ := kv.List(ctx, nil, tx, "") // fails only if ctx ends
	for _, e := range entries {
		if slices.Contains(sessions, e.Session) {
			a.write(ctx, session.TypeLock, &session.Lock{Op: session.Unlock, Session: e.Session, Key: e.Key, Value: e.Value})
		}
	}
}

// write writes the end of sessions or lock-delays, and reports whether it was applied. After a failure,
// their deadlines pass again.
func (a *api) write(ctx context.Context, typ uint8, body codec.Message) bool {
	_, err := a.Applier.Apply(ctx, typ, body)
	if err != nil && ctx.Err() == nil && !failure.Is(err, failure.NoLeader) {
		a.Logger.Warn("the end of sessions or lock-delays could not be written, and is written again", logging.KeyError, err)
	}
	return err == nil
}
