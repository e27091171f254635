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
	// settleTime is the time for which the first update waits for others.
	settleTime = 100 * time.Millisecond
	// flushEvery is the minimum time between two rounds of writing.
	flushEvery = 5 * time.Second
	// batchEntries is the number of updates per log entry, roundBatches the number of log entries
	// per round.
	batchEntries = 128
	roundBatches = 5
	// maxPending limits the number of waiting updates.
	maxPending = batchEntries * roundBatches
)

// take queues an update, replacing an older one for the same node. It never blocks.
func (a *api) take(e *coordinate.Entry) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.pending == nil {
		return failure.New(failure.NoLeader, failure.TextNoLeader)
	}
	at := place{strings.ToLower(e.Node), e.Segment}
	if _, waits := a.pending[at]; !waits && len(a.pending) >= maxPending {
		return failure.Newf(failure.RateLimited, "%d coordinates are already waiting to be written; send this one again in %v", maxPending, flushEvery)
	}
	a.pending[at] = e
	select {
	case a.arrived <- struct{}{}:
	default: // already signalled
	}
	return nil
}

// write is the leader's duty to write queued updates to the log.
func (a *api) write(ctx context.Context) error {
	arrived := a.open()
	defer a.close()
	pause := time.NewTimer(0)
	defer pause.Stop()
	sleep := func(d time.Duration) {
		pause.Reset(d)
		select {
		case <-pause.C:
		case <-ctx.Done():
		}
	}
	for {
		select {
		case <-arrived:
		case <-ctx.Done():
			return nil
		}
		sleep(settleTime)
		if ctx.Err() != nil {
			return nil
		}
		if err := a.flush(ctx); err != nil {
			return err
		}
		sleep(flushEvery - settleTime)
	}
}

// open starts to accept updates. close discards those that were not written, because another server
// may become leader and store newer ones.
func (a *api) open() <-chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.pending, a.arrived = map[place]*coordinate.Entry{}, make(chan struct{}, 1)
	return a.arrived
}

func (a *api) close() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if n := len(a.pending); n > 0 {
		a.Logger.Debug("coordinates were not written before leadership ended; agents will send them again", "count", n)
	}
	a.pending, a.arrived = nil, nil
}

// flush writes the queued updates that would change the state.
func (a *api) flush(ctx context.Context) error {
	news, err := news(a.DB, a.drain())
	if err != nil {
		return err
	}
	for batch := range slices.Chunk(news, batchEntries) {
		_, err := a.Applier.Apply(ctx, coordinate.TypeUpdate, &coordinate.Update{Entries: batch})
		switch {
		case ctx.Err() != nil || failure.Is(err, failure.NoLeader):
			return nil // this server is no longer the leader
		case failure.Is(err, failure.NotStored):
			return nil // consensus logs a full disk; agents send their coordinates again
		case err != nil:
			a.Logger.Warn("coordinates were not written; agents will send them again", "count", len(batch), logging.KeyError, err)
		}
	}
	return nil
}

func (a *api) drain() map[place]*coordinate.Entry {
	a.mu.Lock()
	defer a.mu.Unlock()
	taken := a.pending
	a.pending = map[place]*coordinate.Entry{}
	return taken
}

// news returns the updates that would change the state, sorted by node.
func news(db *store.DB, updates map[place]*coordinate.Entry) ([]*coordinate.Entry, error) {
	tx, _ := db.Read()
	var out []*coordinate.Entry
	for _, e := range updates {
		fresh, err := coordinate.News(tx, e)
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
