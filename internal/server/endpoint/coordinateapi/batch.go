package coordinateapi

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/state/coordinate"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// Limits for batching updates into log entries. Together they limit coordinates to one log entry
// per second, of about 20 KB.
const (
	// batchDelay is how long the first update waits for others.
	batchDelay = 100 * time.Millisecond
	// flushInterval is the minimum time between two flushes of the queue.
	flushInterval = 5 * time.Second
	// maxBatchSize is the number of updates per log entry, maxBatchesPerFlush the number of log entries per flush.
	maxBatchSize       = 128
	maxBatchesPerFlush = 5
	// maxPending limits the number of queued updates.
	maxPending = maxBatchSize * maxBatchesPerFlush
)

// enqueueUpdate queues an update, replacing an older one for the same node. It never blocks.
func (a *coordinateAPI) enqueueUpdate(e *coordinate.Entry) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.pending == nil {
		return failure.New(failure.NoLeader, failure.TextNoLeader)
	}
	key := coordinateKey{strings.ToLower(e.Node), e.Segment}
	if _, queued := a.pending[key]; !queued && len(a.pending) >= maxPending {
		return failure.Newf(failure.RateLimited, "%d coordinate updates are already pending; retry in %v", maxPending, flushInterval)
	}
	a.pending[key] = e
	select {
	case a.arrived <- struct{}{}:
	default: // already signaled
	}
	return nil
}

// runBatchWriter is the leader task that writes queued updates to the log.
func (a *coordinateAPI) runBatchWriter(ctx context.Context) error {
	arrived := a.openQueue()
	defer a.closeAndDiscardQueue()
	timer := time.NewTimer(0)
	defer timer.Stop()
	sleep := func(d time.Duration) {
		timer.Reset(d)
		select {
		case <-timer.C:
		case <-ctx.Done():
		}
	}
	for {
		select {
		case <-arrived:
		case <-ctx.Done():
			return nil
		}
		sleep(batchDelay)
		if ctx.Err() != nil {
			return nil
		}
		if err := a.flushUpdates(ctx); err != nil {
			return err
		}
		sleep(flushInterval - batchDelay)
	}
}

// openQueue starts accepting updates. closeAndDiscardQueue discards the unwritten ones, because another server may
// become leader and store newer ones.
func (a *coordinateAPI) openQueue() <-chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.pending, a.arrived = map[coordinateKey]*coordinate.Entry{}, make(chan struct{}, 1)
	return a.arrived
}

func (a *coordinateAPI) closeAndDiscardQueue() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if n := len(a.pending); n > 0 {
		a.Logger.Debug("dropped pending coordinate updates after losing leadership; agents will resend them", "count", n)
	}
	a.pending, a.arrived = nil, nil
}

// flushUpdates writes the queued updates that would change the state.
func (a *coordinateAPI) flushUpdates(ctx context.Context) error {
	changed, err := filterChangedEntries(a.DB, a.drainQueue())
	if err != nil {
		return err
	}
	for batch := range slices.Chunk(changed, maxBatchSize) {
		_, err := a.Applier.Apply(ctx, coordinate.TypeUpdate, &coordinate.Update{Entries: batch})
		switch {
		case ctx.Err() != nil || failure.Is(err, failure.NoLeader):
			return nil // this server is no longer the leader
		case failure.Is(err, failure.NotStored):
			return nil // consensus logs a full disk; agents send their coordinates again
		case err != nil:
			a.Logger.Warn("failed to write coordinate updates; agents will resend them", "count", len(batch), logging.KeyError, err)
		}
	}
	return nil
}

func (a *coordinateAPI) drainQueue() map[coordinateKey]*coordinate.Entry {
	a.mu.Lock()
	defer a.mu.Unlock()
	updates := a.pending
	a.pending = map[coordinateKey]*coordinate.Entry{}
	return updates
}

// filterChangedEntries returns the updates that would change the state, sorted by node.
func filterChangedEntries(db *store.DB, updates map[coordinateKey]*coordinate.Entry) ([]*coordinate.Entry, error) {
	tx, _ := db.Read()
	var out []*coordinate.Entry
	for _, e := range updates {
		fresh, err := coordinate.WouldChangeState(tx, e)
		if err != nil {
			return nil, err
		}
		if fresh {
			out = append(out, e)
		}
	}
	slices.SortFunc(out, func(a, b *coordinate.Entry) int {
		if c := strings.Compare(a.Node, b.Node); c != 0 {
			return c
		}
		return strings.Compare(a.Segment, b.Segment)
	})
	return out, nil
}
