package kvapi

import (
	"context"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/leader"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/batch"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// minTTL and maxTTL bound the ttl parameter.
const (
	minTTL = 100 * time.Millisecond
	maxTTL = 10 * 365 * 24 * time.Hour
)

// expiryMillisFromTTLParam returns the time at which a written key expires: now plus the ttl parameter, rounded up so
// that the key never expires early. It returns 0 without the parameter.
func expiryMillisFromTTLParam(r *httpapi.Request) (int64, error) {
	if !r.Has("ttl") {
		return 0, nil
	}
	text := r.Query.Get("ttl")
	ttl, err := time.ParseDuration(text)
	switch {
	case err != nil:
		return 0, failure.Newf(failure.BadRequest, "Invalid ttl %q: use a duration such as 30s or 12h", text)
	case ttl < minTTL || ttl > maxTTL:
		return 0, failure.Newf(failure.BadRequest, "Invalid ttl %q: must be between %v and %v", text, minTTL, maxTTL)
	}
	return time.Now().Add(ttl + time.Millisecond - 1).UnixMilli(), nil
}

const (
	// expiryRetryDelay is the delay before a failed deletion is retried.
	expiryRetryDelay = 500 * time.Millisecond
	// expiryCheckInterval is the longest sleep while any key has a TTL. Timers do not notice that the clock was set or
	// that the host was suspended.
	expiryCheckInterval = time.Second
)

// expiryQueue is the leader's queue of keys with a TTL.
type expiryQueue struct {
	mu   sync.Mutex
	keys leader.DeadlineQueue[string, uint64] // with their ModifyIndex
	wake chan struct{}
}

// onCommit updates the queue from a commit. It runs on the goroutine that applies the log.
func (x *expiryQueue) onCommit(c store.Commit) {
	x.mu.Lock()
	defer x.mu.Unlock()
	changed := false
	for i := range c.Changes {
		change := &c.Changes[i]
		if change.Table != kv.TableEntries {
			continue
		}
		if e, _ := change.After.(*kv.Entry); e != nil && e.Expires != 0 {
			x.setDeadlineLocked(e)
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

// setDeadlineLocked sets the deadline of a key. mu must be held.
func (x *expiryQueue) setDeadlineLocked(e *kv.Entry) {
	x.keys.Set(e.Key, time.UnixMilli(e.Expires), e.ModifyIndex)
}

// loadExpiringKeys adds all keys with a TTL to the queue. It can be slow and must not delay commits. Keys that were
// changed or deleted in the meantime may stay in the queue; deleting them is then a no-op.
func (x *expiryQueue) loadExpiringKeys(ctx context.Context, tx *store.Txn) error {
	all, err := kv.ListExpiring(ctx, tx)
	if err != nil {
		return err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, e := range all {
		if _, newer := x.keys.Get(e.Key); !newer {
			x.setDeadlineLocked(e)
		}
	}
	return nil
}

// claimExpiredBatch returns as many expired keys as fit into one log entry, and the time until the next expiry.
func (x *expiryQueue) claimExpiredBatch(now time.Time) (keys []kv.ExpiredKey, untilNext time.Duration) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for bytes := 0; !batch.LogEntryLimit().Reached(len(keys), bytes); {
		key, index, ok := x.keys.PopExpired(now)
		if !ok {
			break
		}
		x.keys.Set(key, now.Add(expiryRetryDelay), index) // retry if the write fails
		keys = append(keys, kv.ExpiredKey{Key: key, Index: index})
		bytes += len(key)
	}
	untilNext = time.Hour
	if at, ok := x.keys.Next(); ok {
		untilNext = min(expiryCheckInterval, at.Sub(now))
	}
	return keys, untilNext
}

// removeDeleted removes deleted keys from the queue, including those that were deleted before they were added.
func (x *expiryQueue) removeDeleted(keys []kv.ExpiredKey) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, k := range keys {
		if index, _ := x.keys.Get(k.Key); index == k.Index {
			x.keys.Remove(k.Key)
		}
	}
}

// runKeyExpiry is the leader task that deletes expired keys.
func (a *kvAPI) runKeyExpiry(ctx context.Context) error {
	x := &expiryQueue{wake: make(chan struct{}, 1)}
	tx, stop := a.DB.Subscribe(x.onCommit)
	defer stop()
	if err := x.loadExpiringKeys(ctx, tx); err != nil {
		return nil // ctx is done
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
		now := time.Now()
		keys, next := x.claimExpiredBatch(now)
		if len(keys) > 0 {
			deleted, err := a.Applier.Apply(ctx, kv.TypeExpiry, &kv.Expiry{Now: now.UnixMilli(), Keys: keys})
			switch {
			case err == nil:
				x.removeDeleted(keys)
				a.CountExpired(deleted.(int))
			case ctx.Err() == nil && !failure.Is(err, failure.NoLeader):
				a.Logger.Warn("failed to delete expired keys, will retry", "count", len(keys), logging.KeyError, err)
			}
		}
		timer.Reset(next)
	}
}
