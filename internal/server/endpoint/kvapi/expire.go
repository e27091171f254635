package kvapi

import (
	"context"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/deadline"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/batch"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// The range of the parameter ttl.
const (
	minTTL = 100 * time.Millisecond
	maxTTL = 10 * 365 * 24 * time.Hour
)

// expires returns the time at which a written key expires: now and the parameter ttl, rounded up, because a key
// must not end early; or 0 without the parameter.
func expires(r *httpapi.Request) (int64, error) {
	if !r.Has("ttl") {
		return 0, nil
	}
	text := r.Query.Get("ttl")
	ttl, err := time.ParseDuration(text)
	switch {
	case err != nil:
		return 0, failure.Newf(failure.BadRequest, "Invalid ttl %q: use a duration such as 30s or 12h", text)
	case ttl < minTTL || ttl > maxTTL:
		return 0, failure.Newf(failure.BadRequest, "Invalid ttl %q: it must be between %v and %v", text, minTTL, maxTTL)
	}
	return time.Now().Add(ttl + time.Millisecond - 1).UnixMilli(), nil
}

const (
	// expireAgain is the pause before a deletion is written again after a failure.
	expireAgain = 500 * time.Millisecond
	// expireCheck is the longest sleep while there are keys that expire. Timers do not notice that the clock
	// was set, or that the machine was suspended.
	expireCheck = time.Second
)

// expiring contains the keys that expire, on the leader.
type expiring struct {
	mu   sync.Mutex
	keys deadline.Queue[string, uint64] // with their ModifyIndex
	// stale is true if a restore has replaced the state, until all keys are read again.
	stale bool
	wake  chan struct{}
}

// commit follows the state. It runs on the goroutine that applies the log.
func (x *expiring) commit(c store.Commit) {
	x.mu.Lock()
	defer x.mu.Unlock()
	changed := c.Restored
	if c.Restored {
		x.keys, x.stale = deadline.Queue[string, uint64]{}, true
	}
	for i := range c.Changes {
		change := &c.Changes[i]
		if change.Table != kv.TableEntries {
			continue
		}
		if e, _ := change.After.(*kv.Entry); e != nil && e.Expires != 0 {
			x.set(e)
			changed = true
		} else if e, _ := change.Before.(*kv.Entry); e != nil && e.Expires != 0 {
			x.keys.Remove(e.Key)
		}
	}
	if changed {
		select {
		case x.wake <- struct{}{}:
		default:
		}
	}
}

// set sets the deadline of a key. mu must be held.
func (x *expiring) set(e *kv.Entry) { x.keys.Set(e.Key, time.UnixMilli(e.Expires), e.ModifyIndex) }

// read reads all keys that expire. It may take long, and must not delay commits. Keys that have changed or
// were deleted meanwhile may stay in the queue; their deletion has no effect then.
func (x *expiring) read(ctx context.Context, tx *store.Txn) error {
	all, err := kv.Expiring(ctx, tx)
	if err != nil {
		return err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, e := range all {
		if _, newer := x.keys.Get(e.Key); !newer {
			x.set(e)
		}
	}
	return nil
}

// replaced reports, once, whether a restore has replaced the state.
func (x *expiring) replaced() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	was := x.stale
	x.stale = false
	return was
}

// due returns keys whose time has come, as many as fit into one log entry, and the time until the next one.
func (x *expiring) due(now time.Time) (keys []kv.Expired, next time.Duration) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for bytes := 0; !batch.LogEntry().Reached(len(keys), bytes); {
		key, index, ok := x.keys.Pop(now)
		if !ok {
			break
		}
		x.keys.Set(key, now.Add(expireAgain), index) // in case that writing fails
		keys = append(keys, kv.Expired{Key: key, Index: index})
		bytes += len(key)
	}
	next = time.Hour
	if at, ok := x.keys.Next(); ok {
		next = min(expireCheck, at.Sub(now))
	}
	return keys, next
}

// done removes keys that were deleted, also those that were deleted before they were added.
func (x *expiring) done(keys []kv.Expired) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, k := range keys {
		if index, _ := x.keys.Get(k.Key); index == k.Index {
			x.keys.Remove(k.Key)
		}
	}
}

// expire is the leader's duty to delete keys that have expired.
func (a *api) expire(ctx context.Context) error {
	x := &expiring{wake: make(chan struct{}, 1)}
	tx, stop := a.DB.Subscribe(x.commit)
	defer stop()
	if err := x.read(ctx, tx); err != nil {
		return nil //nolint:nilerr // ctx has ended
	}
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-x.wake:
		case <-ctx.Done():
			return nil
		}
		if x.replaced() {
			tx, _ := a.DB.Read()
			if err := x.read(ctx, tx); err != nil {
				return nil //nolint:nilerr // ctx has ended
			}
		}
		now := time.Now()
		keys, next := x.due(now)
		if len(keys) > 0 {
			deleted, err := a.Applier.Apply(ctx, kv.TypeExpiry, &kv.Expiry{Now: now.UnixMilli(), Keys: keys})
			switch {
			case err == nil:
				x.done(keys)
				a.CountExpired(deleted.(int))
			case ctx.Err() == nil && !failure.Is(err, failure.NoLeader):
				a.Logger.Warn("expired keys could not be deleted; trying again", "count", len(keys), logging.KeyError, err)
			}
		}
		timer.Reset(next)
	}
}
