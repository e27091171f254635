package tokenuseapi

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

const (
	// The use of an idle token is sent after at most minFlushInterval. Others are collected for maxFlushInterval.
	minFlushInterval = time.Second
	maxFlushInterval = time.Minute
	// retryInterval is the delay after a failure. While older servers remain, every attempt fails.
	retryInterval = 10 * time.Second
	// stopTimeout is how long a stopping server tries to send its last uses.
	stopTimeout = 500 * time.Millisecond
	// maxBatch is the number of uses in one request and log entry, of about 30 KB.
	maxBatch = 512
)

// Recorder collects the token uses that one server sees, and sends them to the leader, and to the leader of the
// primary datacenter. It holds at most one per token. It is safe for concurrent use.
type Recorder struct {
	db          *store.DB
	api         *client.Client
	datacenters []string // that receive the uses
	log         *slog.Logger
	urgent      chan struct{} // size 1

	mu      sync.Mutex
	pending map[string]int64 // Unix times in nanoseconds, by accessor
}

// NewRecorder returns a Recorder for a server in datacenter, with the state db and the HTTP API api.
func NewRecorder(db *store.DB, api *client.Client, datacenter, primary string, log *slog.Logger) *Recorder {
	return &Recorder{
		db:          db,
		api:         api,
		datacenters: slices.Compact([]string{datacenter, cmp.Or(primary, datacenter)}),
		log:         log,
		urgent:      make(chan struct{}, 1),
		pending:     map[string]int64{},
	}
}

// Record notes that a token was used. It does not block.
func (r *Recorder) Record(accessor string, at time.Time) {
	// The leader checks again, so after an error it is safe to send the use.
	tx, _ := r.db.Read()
	due, err := acl.IsUseDue(tx, acl.TokenUse{Accessor: accessor, At: at.UnixNano()})
	since, _ := acl.UsesTrackedSince(tx)
	if !due && err == nil && since != 0 {
		return
	}
	r.mu.Lock()
	r.pending[accessor] = at.UnixNano()
	r.mu.Unlock()
	// Don't wait if the token would be reported as unused in the meantime.
	if last, _ := acl.LastUse(tx, accessor); at.UnixNano()-last > int64(maxUnrecorded-2*maxFlushInterval) {
		select {
		case r.urgent <- struct{}{}:
		default: // already signaled
		}
	}
}

// Run sends the uses until ctx is canceled. It keeps those that it cannot send.
func (r *Recorder) Run(ctx context.Context, ready func()) error {
	ready()
	backoff.SleepUntilSignal(ctx, r.urgent, maxFlushInterval)
	for ctx.Err() == nil {
		if err := r.sendPending(ctx); err != nil {
			r.log.Debug("failed to record when tokens were last used, will retry", logging.KeyError, err)
			backoff.Sleep(ctx, retryInterval)
			continue
		}
		backoff.Sleep(ctx, minFlushInterval)
		backoff.SleepUntilSignal(ctx, r.urgent, maxFlushInterval)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
	defer cancel()
	if err := r.sendPending(ctx); err != nil {
		r.log.Debug("failed to record when tokens were last used", logging.KeyError, err)
	}
	return nil
}

func (r *Recorder) sendPending(ctx context.Context) error {
	tx, _ := r.db.Read()
	r.mu.Lock()
	maps.DeleteFunc(r.pending, func(accessor string, _ int64) bool {
		t, _, err := acl.TokenByAccessor(nil, tx, accessor)
		return t == nil && err == nil // deleted tokens must not accumulate while sending fails
	})
	uses := maps.Clone(r.pending)
	r.mu.Unlock()
	for _, dc := range r.datacenters { // a leader ignores the uses that it already has, and tokens that it does not know
		for chunk := range slices.Chunk(slices.Collect(maps.Keys(uses)), maxBatch) {
			batch := make(map[string]int64, len(chunk))
			for _, accessor := range chunk {
				batch[accessor] = uses[accessor]
			}
			if _, err := r.api.Put(ctx, usesPath, client.Options{Datacenter: dc}, batch, nil); err != nil {
				return err
			}
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.pending, func(accessor string, at int64) bool { return at == uses[accessor] })
	return nil
}
