package query

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failpoint"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// Freshness is the part of consensus that the engine needs.
type Freshness interface {
	// ReadBarrier returns when this server's state includes every write acknowledged anywhere before the call, or when
	// ctx is done. It fails with failure.NoLeader if this cannot be confirmed.
	ReadBarrier(ctx context.Context) error
	// Contact reports whether a leader is known, and the time since this server's last contact with
	// it; zero on the leader.
	Contact() (known bool, last time.Duration)
	// Complete reports whether stale reads may use this server's state. It is false while a server
	// starts or catches up for the first time and therefore lacks data. It never blocks.
	Complete() bool
}

// Result is the result of one evaluation of a read.
type Result struct {
	// Index is the index at which the requested data last changed.
	Index store.Index
	// Found is false if the requested object does not exist. Writes to other objects do not unblock a read that still
	// finds nothing.
	Found bool
}

// ReadFunc evaluates a read against one state and stores the result for its caller. It adds to ws
// the channels that are closed when the result may change, all taken from tx. It may be called
// several times; only the last result counts. It must not block.
type ReadFunc func(ws store.WatchSet, tx *store.Txn) (Result, error)

// Config configures an Engine. All fields except the waits are required.
type Config struct {
	DB        *store.DB
	Freshness Freshness
	// DefaultWait is the wait time of a blocking read that sets none; MaxWait is the upper limit. Zero means 300 s and
	// 600 s.
	DefaultWait, MaxWait time.Duration
}

// Engine executes reads. It is safe for concurrent use.
type Engine struct {
	cfg     Config
	blocked atomic.Int64
	reads   atomic.Uint64

	leaderLost watchable.Value[struct{}] // set by WatchLeader
}

// New returns an engine.
func New(cfg Config) *Engine {
	if cfg.DefaultWait == 0 {
		cfg.DefaultWait = 300 * time.Second
	}
	if cfg.MaxWait == 0 {
		cfg.MaxWait = 600 * time.Second
	}
	return &Engine{cfg: cfg}
}

// NumBlocked returns the number of reads that are waiting for a change.
func (e *Engine) NumBlocked() int64 { return e.blocked.Load() }

// NumReads returns the total number of reads since startup.
func (e *Engine) NumReads() uint64 { return e.reads.Load() }

// Read makes the state as fresh as o requires and evaluates read. If o blocks, it waits until the index is above
// o.MinIndex, the wait times out, or a restore replaces the state. A timeout is not an error: the last evaluation is
// the result. Read fails with failure.NoLeader if freshness cannot be confirmed or the leader is lost (see
// [Engine.WatchLeader]), with failure.Unavailable while this server's state is incomplete, with ctx's error if the
// caller has disconnected, with *Parked if ctx allows it, and with any error from read. In each case the Meta contains
// what is known.
func (e *Engine) Read(ctx context.Context, o Options, read ReadFunc) (Meta, error) {
	meta := Meta{Index: 1, Mode: o.Mode}
	var p Parking
	if o.MinIndex > 0 {
		p = TakeParking(ctx)
	}
	w, resumed := p.State.(blockingState)
	if !resumed {
		e.reads.Add(1)
		if err := e.ensureFreshness(ctx, o); err != nil {
			return meta, err
		}
		w = blockingState{deadline: time.Now().Add(e.jitteredWait(o.MaxWait)), minIndex: o.MinIndex}
		w.stale, w.leaderLost = o.Mode == Stale, e.leaderLostChan(ctx, o)
	}
	// Restored rows keep their low indexes, so a read reports at least the index of the restore.
	evaluate := func(ws store.WatchSet, tx *store.Txn) (Result, error) {
		res, err := read(ws, tx)
		meta.Restored = store.RestoreIndex(tx)
		res.Index = max(res.Index, meta.Restored, 1)
		return res, err
	}
	var err error
	if o.MinIndex == 0 {
		meta.Index, err = e.evaluateOnce(evaluate)
	} else {
		meta.Index, err = e.blockUntilChanged(ctx, w, evaluate, p)
	}
	meta.KnownLeader, meta.LastContact = e.cfg.Freshness.Contact()
	return meta, err
}

// AwaitComplete returns when stale reads may use the state: immediately, except on a server that is
// starting or catching up. It fails with failure.Unavailable if no leader is found in the meantime,
// and with the error of ctx.
func (e *Engine) AwaitComplete(ctx context.Context) error {
	if e.cfg.Freshness.Complete() {
		return nil
	}
	err := e.cfg.Freshness.ReadBarrier(ctx)
	if failure.Is(err, failure.NoLeader) {
		return failure.Wrap(failure.Unavailable, err)
	}
	return err
}

// ensureFreshness waits until a read of o's mode may use the local state.
func (e *Engine) ensureFreshness(ctx context.Context, o Options) error {
	if o.Mode == Stale {
		complete := e.cfg.Freshness.Complete()
		if o.MaxStale == 0 {
			if !complete {
				// Fail immediately, so that a client agent tries another server.
				return failure.New(failure.Unavailable, failure.TextNoLeader)
			}
			return nil
		}
		if known, last := e.cfg.Freshness.Contact(); complete && known && last <= o.MaxStale {
			return nil
		}
	}
	if failpoint.On(failpoint.StaleRead) {
		return nil
	}
	return e.cfg.Freshness.ReadBarrier(ctx)
}

func (e *Engine) evaluateOnce(read ReadFunc) (store.Index, error) {
	tx, _ := e.cfg.DB.Read()
	res, err := read(nil, tx)
	return res.Index, err
}

// blockingState is the state of a blocking read between two evaluations.
type blockingState struct {
	deadline   time.Time
	minIndex   store.Index     // the read returns when its index exceeds this
	notFound   bool            // by the last evaluation
	abandoned  <-chan struct{} // closed if a restore has replaced the evaluated state; nil before the first evaluation
	leaderLost <-chan struct{} // see leaderLostChan
	stale      bool
}

// blockUntilChanged evaluates read until its index is above w.minIndex.
func (e *Engine) blockUntilChanged(ctx context.Context, w blockingState, read ReadFunc, p Parking) (store.Index, error) {
	e.blocked.Add(1)
	blocked := true
	defer func() {
		if blocked {
			e.blocked.Add(-1)
		}
	}()
	deadline := w.deadline
	if p.Allowed {
		if parkAt := time.Now().Add(p.After); parkAt.Before(deadline) {
			deadline = parkAt
		}
	}
	waitCtx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	for {
		select {
		case <-w.abandoned:
			return e.evaluateOnce(read)
		case <-w.leaderLost:
			if !w.stale {
				return w.minIndex, ErrLeaderLost
			}
			return e.evaluateOnce(read)
		default:
		}
		tx, abandoned := e.cfg.DB.Read()
		w.abandoned = abandoned
		ws := store.WatchSet{}
		ws.Add(abandoned)
		res, err := read(ws, tx)
		if err != nil {
			return res.Index, err
		}
		if !res.Found && w.notFound {
			// The object still does not exist: the index only increased because of writes to other
			// objects, which does not concern this read.
			w.minIndex = max(w.minIndex, res.Index)
		}
		if res.Index > w.minIndex {
			return res.Index, nil
		}
		w.notFound = !res.Found
		if failpoint.On(failpoint.LostWakeup) && rand.N(4) == 0 {
			ws = store.WatchSet{}
			ws.Add(abandoned)
		}
		if w.leaderLost != nil {
			ws.Add(w.leaderLost)
		}
		if ws.WatchCtx(waitCtx) != nil {
			if ctx.Err() != nil || !deadline.Before(w.deadline) {
				return res.Index, ctx.Err() // nil if the wait merely timed out
			}
			blocked = false
			return res.Index, &Parked{Changes: ws, Until: w.deadline, State: w, End: func() { e.blocked.Add(-1) }}
		}
	}
}

// jitteredWait caps the requested wait time d and adds up to 1/16 of jitter, so that reads that started together do not
// time out together.
func (e *Engine) jitteredWait(d time.Duration) time.Duration {
	if d <= 0 {
		d = e.cfg.DefaultWait
	}
	d = min(d, e.cfg.MaxWait)
	return d + rand.N(d/16+1)
}
