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
	// ReadBarrier returns when this server's state includes every write acknowledged anywhere
	// before the call. It ends with ctx, and fails with failure.NoLeader if this cannot be
	// confirmed.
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
	// Index is the index of the last change of the requested data.
	Index store.Index
	// Found is false if the requested object does not exist. A blocking read that still finds
	// nothing is not answered because of writes to other objects.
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
	// DefaultWait is the duration of a blocking read that sets none; MaxWait is the upper limit.
	// Zero means 300 s and 600 s.
	DefaultWait, MaxWait time.Duration
}

// Engine performs reads. It may be used concurrently.
type Engine struct {
	cfg     Config
	blocked atomic.Int64
	reads   atomic.Uint64

	leaderless watchable.Value[struct{}] // set by WatchLeader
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

// Blocked returns the number of reads that are waiting for a change.
func (e *Engine) Blocked() int64 { return e.blocked.Load() }

// Reads returns the number of reads since the start.
func (e *Engine) Reads() uint64 { return e.reads.Load() }

// Read makes the state as fresh as o requires and evaluates read. If o blocks, it waits until the
// index is above o.MinIndex, the wait is over, or a restore has replaced the state. The end of the
// wait is not an error: the last evaluation is the result. It fails with failure.NoLeader if
// freshness cannot be confirmed or the leader is lost (see [Engine.WatchLeader]),
// with failure.Unavailable while this server's state is incomplete, with the error of ctx if the
// caller has disconnected, with *Parked if ctx allows it, and with errors of read. In each case
// the Meta contains what is known.
func (e *Engine) Read(ctx context.Context, o Options, read ReadFunc) (Meta, error) {
	meta := Meta{Index: 1, Mode: o.Mode}
	var p Parking
	if o.MinIndex > 0 {
		p = ParkingOf(ctx)
	}
	w, repeated := p.State.(waiting)
	if !repeated {
		e.reads.Add(1)
		if err := e.freshen(ctx, o); err != nil {
			return meta, err
		}
		w = waiting{until: time.Now().Add(e.wait(o.MaxWait)), least: o.MinIndex}
		w.stale, w.leaderless = o.Mode == Stale, e.leaderlessFor(ctx, o)
	}
	// Restored rows keep their low indexes, so a read reports at least the index of the restore.
	evaluate := func(ws store.WatchSet, tx *store.Txn) (Result, error) {
		res, err := read(ws, tx)
		meta.Restored = store.Restored(tx)
		res.Index = max(res.Index, meta.Restored, 1)
		return res, err
	}
	var err error
	if o.MinIndex == 0 {
		meta.Index, err = e.once(evaluate)
	} else {
		meta.Index, err = e.block(ctx, w, evaluate, p)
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

// freshen waits until a read of o's mode may use the local state.
func (e *Engine) freshen(ctx context.Context, o Options) error {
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

func (e *Engine) once(read ReadFunc) (store.Index, error) {
	tx, _ := e.cfg.DB.Read()
	res, err := read(nil, tx)
	return res.Index, err
}

// waiting is the state of a blocking read between two evaluations.
type waiting struct {
	until        time.Time
	least        store.Index     // the read ends when its index is above
	foundNothing bool            // by the last evaluation
	abandoned    <-chan struct{} // closed if a restore has replaced the evaluated state; nil before the first evaluation
	leaderless   <-chan struct{} // see leaderlessFor
	stale        bool
}

// block evaluates read until its index is above w.least.
func (e *Engine) block(ctx context.Context, w waiting, read ReadFunc, p Parking) (store.Index, error) {
	e.blocked.Add(1)
	blocked := true
	defer func() {
		if blocked {
			e.blocked.Add(-1)
		}
	}()
	end := w.until
	if p.Allowed {
		if soon := time.Now().Add(p.After); soon.Before(end) {
			end = soon
		}
	}
	pause, cancel := context.WithDeadline(ctx, end)
	defer cancel()
	for {
		select {
		case <-w.abandoned:
			return e.once(read)
		case <-w.leaderless:
			if !w.stale {
				return w.least, ErrLeaderLost
			}
			return e.once(read)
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
		if !res.Found && w.foundNothing {
			// The object still does not exist: the index only increased because of writes to other
			// objects, which does not concern this read.
			w.least = max(w.least, res.Index)
		}
		if res.Index > w.least {
			return res.Index, nil
		}
		w.foundNothing = !res.Found
		if failpoint.On(failpoint.LostWakeup) && rand.N(4) == 0 {
			ws = store.WatchSet{}
			ws.Add(abandoned)
		}
		if w.leaderless != nil {
			ws.Add(w.leaderless)
		}
		if ws.WatchCtx(pause) != nil {
			if ctx.Err() != nil || !end.Before(w.until) {
				return res.Index, ctx.Err() // nil if only the wait is over
			}
			blocked = false
			return res.Index, &Parked{Changes: ws, Until: w.until, State: w, End: func() { e.blocked.Add(-1) }}
		}
	}
}

// wait returns the duration of a blocking read that requested d: limited, plus up to a sixteenth at
// random, so that reads that began together do not end together.
func (e *Engine) wait(d time.Duration) time.Duration {
	if d <= 0 {
		d = e.cfg.DefaultWait
	}
	d = min(d, e.cfg.MaxWait)
	return d + rand.N(d/16+1)
}
