package query_test

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// fakeFreshness counts ReadBarrier calls.
type fakeFreshness struct {
	barriers   int
	err        error
	known      bool
	last       time.Duration
	incomplete bool // the state is incomplete
}

func (f *fakeFreshness) ReadBarrier(context.Context) error { f.barriers++; return f.err }
func (f *fakeFreshness) Contact() (bool, time.Duration)    { return f.known, f.last }
func (f *fakeFreshness) Complete() bool                    { return !f.incomplete }

func setKey(t *testing.T, db *store.DB, index uint64, key string) {
	t.Helper()
	storetest.Apply(t, db, index, kv.TypeChange, &kv.Change{Op: kv.Set, Key: key, Flags: index})
}

func readKey(key string) query.ReadFunc {
	return func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
		_, res, err := kv.Get(ws, tx, key)
		return res, err
	}
}

func TestReadBarrierPerMode(t *testing.T) {
	for _, c := range []struct {
		name     string
		options  query.Options
		known    bool
		last     time.Duration
		barriers int
	}{
		{"default", query.Options{}, true, 0, 1},
		{"consistent", query.Options{Mode: query.Consistent}, true, 0, 1},
		{"stale", query.Options{Mode: query.Stale}, false, time.Hour, 0},
		{"stale within its bound", query.Options{Mode: query.Stale, MaxStale: time.Second}, true, time.Second, 0},
		{"stale beyond its bound", query.Options{Mode: query.Stale, MaxStale: time.Second}, true, 2 * time.Second, 1},
		{"bounded stale without a leader", query.Options{Mode: query.Stale, MaxStale: time.Second}, false, 0, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := &fakeFreshness{known: c.known, last: c.last}
			e := query.New(query.Config{DB: storetest.Open(t, kv.Module()), Freshness: f})
			meta, err := e.Read(t.Context(), c.options, readKey("a"))
			if err != nil || f.barriers != c.barriers {
				t.Errorf("asked %d times, want %d; error %v", f.barriers, c.barriers, err)
			}
			want := query.Meta{Index: 1, KnownLeader: c.known, LastContact: c.last, Mode: c.options.Mode}
			if meta != want {
				t.Errorf("meta %+v, want %+v", meta, want)
			}
		})
	}
	t.Run("no leader", func(t *testing.T) {
		f := &fakeFreshness{err: failure.New(failure.NoLeader, failure.TextNoLeader)}
		e := query.New(query.Config{DB: storetest.Open(t, kv.Module()), Freshness: f})
		meta, err := e.Read(t.Context(), query.Options{}, readKey("a"))
		if !failure.Is(err, failure.NoLeader) || meta.Index != 1 || meta.KnownLeader {
			t.Errorf("meta %+v, error %v", meta, err)
		}
	})
}

// A server that is starting, or is new, lacks data that other servers have: it must not report that
// an object does not exist.
func TestAnIncompleteStateIsNotRead(t *testing.T) {
	noLeader := failure.New(failure.NoLeader, failure.TextNoLeader)
	for _, c := range []struct {
		name     string
		options  query.Options
		barrier  error
		barriers int
		want     failure.Kind // Internal means no error
	}{
		{"stale", query.Options{Mode: query.Stale}, nil, 0, failure.Unavailable},
		{"stale, and blocking", query.Options{Mode: query.Stale, MinIndex: 5}, nil, 0, failure.Unavailable},
		{"stale within its bound", query.Options{Mode: query.Stale, MaxStale: time.Second}, nil, 1, failure.Internal},
		{"stale within its bound, without a leader", query.Options{Mode: query.Stale, MaxStale: time.Second}, noLeader, 1, failure.NoLeader},
		{"default", query.Options{}, nil, 1, failure.Internal},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := &fakeFreshness{known: true, incomplete: true, err: c.barrier}
			e := query.New(query.Config{DB: storetest.Open(t, kv.Module()), Freshness: f})
			_, err := e.Read(t.Context(), c.options, readKey("a"))
			if failure.KindOf(err) != c.want || f.barriers != c.barriers {
				t.Errorf("asked %d times, want %d; error %v, want %v", f.barriers, c.barriers, err, c.want)
			}
		})
	}
}

func TestAwaitComplete(t *testing.T) {
	f := &fakeFreshness{}
	e := query.New(query.Config{DB: storetest.Open(t, kv.Module()), Freshness: f})
	if err := e.AwaitComplete(t.Context()); err != nil || f.barriers != 0 {
		t.Errorf("a complete state: asked %d times, %v", f.barriers, err)
	}
	f.incomplete, f.err = true, failure.New(failure.NoLeader, failure.TextNoLeader)
	if err := e.AwaitComplete(t.Context()); !failure.Is(err, failure.Unavailable) || f.barriers != 1 {
		t.Errorf("one that is not: asked %d times, %v", f.barriers, err)
	}
}

// pendingRead is a blocking read in a synctest bubble.
type pendingRead struct {
	done chan struct{}
	meta query.Meta
	err  error
	took time.Duration
}

const parkAfter = 200 * time.Millisecond

// runParkedAndUnparked runs a test in a synctest bubble, once with reads that wait on their goroutine and once with
// parked reads.
func runParkedAndUnparked(t *testing.T, test func(*testing.T, startFunc)) {
	t.Run("waiting", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { test(t, newStartFunc((*query.Engine).Read)) })
	})
	t.Run("parked", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			begin := newStartFunc(readWithParking)
			test(t, func(ctx context.Context, e *query.Engine, o query.Options, f query.ReadFunc) *pendingRead {
				b := begin(ctx, e, o, f)
				time.Sleep(parkAfter)
				synctest.Wait()
				return b
			})
		})
	})
}

// readWithParking reads like the HTTP server: while there is no change, the read has no goroutine.
//
//nolint:revive // same signature as (*query.Engine).Read
func readWithParking(e *query.Engine, ctx context.Context, o query.Options, f query.ReadFunc) (query.Meta, error) {
	var state any
	for {
		meta, err := e.Read(query.WithParking(ctx, query.Parking{Allowed: true, After: parkAfter, State: state}), o, f)
		p, ok := errors.AsType[*query.Parked](err)
		if !ok {
			return meta, err
		}
		state = p.State
		waitCtx, cancel := context.WithDeadline(ctx, p.Until)
		_ = p.Changes.WatchCtx(waitCtx) // the read determines what has happened
		cancel()
		p.End()
	}
}

type startFunc = func(context.Context, *query.Engine, query.Options, query.ReadFunc) *pendingRead

func newStartFunc(read func(*query.Engine, context.Context, query.Options, query.ReadFunc) (query.Meta, error)) startFunc {
	return func(ctx context.Context, e *query.Engine, o query.Options, f query.ReadFunc) *pendingRead {
		b := &pendingRead{done: make(chan struct{})}
		began := time.Now()
		go func() {
			defer close(b.done)
			b.meta, b.err = read(e, ctx, o, f)
			b.took = time.Since(began)
		}()
		synctest.Wait()
		return b
	}
}

func (b *pendingRead) isWaiting() bool {
	synctest.Wait()
	select {
	case <-b.done:
		return false
	default:
		return true
	}
}

func TestBlocking(t *testing.T) {
	wait := query.Options{MinIndex: 5}
	for _, c := range []struct {
		name    string
		options query.Options
		key     string
		do      func(t *testing.T, db *store.DB)
		waiting bool
		index   uint64
	}{
		{"index already above", query.Options{MinIndex: 4}, "a", func(*testing.T, *store.DB) {}, false, 5},
		{"nothing happens", wait, "a", func(*testing.T, *store.DB) {}, true, 0},
		{"the key changes", wait, "a", func(t *testing.T, db *store.DB) { setKey(t, db, 9, "a") }, false, 9},
		{"another key changes", wait, "a", func(t *testing.T, db *store.DB) { setKey(t, db, 9, "ab") }, true, 0},
		{"the key goes", wait, "a", func(t *testing.T, db *store.DB) {
			storetest.Apply(t, db, 9, kv.TypeChange, &kv.Change{Op: kv.Delete, Key: "a"})
		}, false, 9},
		{"its tree goes", wait, "a", func(t *testing.T, db *store.DB) {
			storetest.Apply(t, db, 9, kv.TypeChange, &kv.Change{Op: kv.DeleteTree})
		}, false, 9},
		{"an absent key, others change", wait, "b", func(t *testing.T, db *store.DB) { setKey(t, db, 9, "a"); setKey(t, db, 10, "c") }, true, 0},
		{"an absent key appears", wait, "b", func(t *testing.T, db *store.DB) { setKey(t, db, 9, "c"); setKey(t, db, 10, "b") }, false, 10},
		{"an index ahead of the state", query.Options{MinIndex: 99}, "a", func(t *testing.T, db *store.DB) { setKey(t, db, 9, "a") }, true, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			runParkedAndUnparked(t, func(t *testing.T, start startFunc) {
				db := storetest.Open(t, kv.Module())
				setKey(t, db, 5, "a")
				e := query.New(query.Config{DB: db, Freshness: &fakeFreshness{known: true}})
				ctx, cancel := context.WithCancel(t.Context())
				b := start(ctx, e, c.options, readKey(c.key))
				c.do(t, db)
				if got := b.isWaiting(); got != c.waiting {
					t.Fatalf("waiting is %v, want %v", got, c.waiting)
				}
				if !c.waiting && (b.err != nil || b.meta.Index != c.index) {
					t.Errorf("meta %+v, error %v, want index %d", b.meta, b.err, c.index)
				}
				cancel()
				<-b.done
				if c.waiting && !errors.Is(b.err, context.Canceled) {
					t.Errorf("a caller that left got %v", b.err)
				}
				if e.NumBlocked() != 0 {
					t.Errorf("%d reads still count as blocked", e.NumBlocked())
				}
			})
		})
	}
}

func TestWaitIsBounded(t *testing.T) {
	for _, c := range []struct {
		name string
		wait time.Duration
		want time.Duration
	}{
		{"asked", time.Minute, time.Minute},
		{"default", 0, 5 * time.Minute},
		{"capped", time.Hour, 10 * time.Minute},
		{"a fraction of a second", 10 * time.Millisecond, 10 * time.Millisecond},
	} {
		t.Run(c.name, func(t *testing.T) {
			runParkedAndUnparked(t, func(t *testing.T, start startFunc) {
				db := storetest.Open(t, kv.Module())
				setKey(t, db, 5, "a")
				e := query.New(query.Config{DB: db, Freshness: &fakeFreshness{}})
				b := start(t.Context(), e, query.Options{MinIndex: 5, MaxWait: c.wait}, readKey("a"))
				<-b.done
				if b.err != nil || b.meta.Index != 5 {
					t.Errorf("meta %+v, error %v", b.meta, b.err)
				}
				if b.took < c.want || b.took > c.want+c.want/16 {
					t.Errorf("waited %v, want %v and at most a sixteenth more", b.took, c.want)
				}
			})
		})
	}
}

func TestRestoreWakesReaders(t *testing.T) {
	runParkedAndUnparked(t, func(t *testing.T, start startFunc) {
		db, other := storetest.Open(t, kv.Module()), storetest.Open(t, kv.Module())
		setKey(t, db, 5, "a")
		setKey(t, other, 3, "a")
		e := query.New(query.Config{DB: db, Freshness: &fakeFreshness{}})
		b := start(t.Context(), e, query.Options{MinIndex: 5}, readKey("a"))
		if err := db.Load(bytes.NewReader(storetest.Dump(t, other))); err != nil {
			t.Fatal(err)
		}
		if b.isWaiting() || b.err != nil || b.meta.Index != 3 {
			t.Errorf("meta %+v, error %v", b.meta, b.err)
		}
	})
}
