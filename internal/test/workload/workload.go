package workload

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// Round is one phase of a run, with its own keys and history, so that the histories to check stay small in a long run.
// Use NewRound to create one.
type Round struct {
	Number  int
	Keys    []string // the registers
	History *History
	ledger  *Ledger
	// opLock is held by each operation with weight 1, and exclusively by RunAfterAck. Unlike a mutex, it can be waited
	// for in fake time.
	opLock *semaphore.Weighted
}

const (
	keysPerRound    = 5
	exclusiveWeight = 1 << 20 // RunAfterAck's weight; no round has this many workers
)

// NewRound returns the round with the given number. It records acknowledged writes in ledger.
func NewRound(number int, ledger *Ledger) *Round {
	r := &Round{Number: number, History: &History{}, ledger: ledger, opLock: semaphore.NewWeighted(exclusiveWeight)}
	for i := range keysPerRound {
		r.Keys = append(r.Keys, fmt.Sprintf("%s%d", r.Prefix(), i))
	}
	return r
}

// Prefix returns the common prefix of Keys.
func (r *Round) Prefix() string { return fmt.Sprintf("register/%d/", r.Number) }

// LedgerPrefix returns the common prefix of the keys that are written once.
func (r *Round) LedgerPrefix() string { return fmt.Sprintf("ledger/%d/", r.Number) }

// Load configures the workers of a round.
type Load struct {
	Cluster Cluster
	Clock   func() time.Duration // time since the run began
	Workers int
	Seed    uint64        // for the workers' random choices
	Pace    time.Duration // mean delay between a worker's operations
	// Server returns the server for the next operation of a worker. If it is nil, each worker
	// always uses the same server, and the workers are spread over all servers.
	Server func(worker int, r *rand.Rand) int
}

// Start starts the workers and returns a function that stops them and waits for
// their last operation.
func (r *Round) Start(ctx context.Context, l Load) func() {
	stop := make(chan struct{})
	var wg sync.WaitGroup
	for i := range l.Workers {
		w := &worker{
			Client: &Client{Cluster: l.Cluster, ID: i, Server: i % l.Cluster.Len(), Clock: l.Clock},
			round:  r,
			rand:   rand.New(rand.NewPCG(l.Seed, uint64(r.Number)<<16|uint64(i))),
			load:   l,
			known:  map[string]Entry{},
		}
		wg.Go(func() { w.run(ctx, stop) })
	}
	return sync.OnceFunc(func() {
		close(stop)
		wg.Wait()
	})
}

// RunAfterAck calls inject as soon as a write to a server is acknowledged, while no other operation runs, or after
// three failed writes. The server is id modulo the number of servers. No worker may have the same id.
func (r *Round) RunAfterAck(ctx context.Context, c Cluster, clock func() time.Duration, id int, inject func()) {
	if err := r.opLock.Acquire(ctx, exclusiveWeight); err != nil {
		return
	}
	defer r.opLock.Release(exclusiveWeight)
	w := &worker{Client: &Client{Cluster: c, ID: id, Server: id % c.Len(), Clock: clock}, round: r}
	for range 3 {
		if w.writeLedgerKey(ctx) {
			break
		}
	}
	inject()
}

// worker is one sequential client of a round.
type worker struct {
	*Client
	round *Round
	rand  *rand.Rand
	load  Load
	seq   int
	// known holds the entry that the worker last read for each key, for CAS.
	known map[string]Entry
}

// run performs operations until stop is closed, and returns after the last one has finished.
func (w *worker) run(ctx context.Context, stop <-chan struct{}) {
	for {
		if w.load.Server != nil {
			w.Server = w.load.Server(w.ID, w.rand)
		}
		if err := w.round.opLock.Acquire(ctx, 1); err != nil {
			return
		}
		w.runRandomOp(ctx)
		w.round.opLock.Release(1)
		if backoff.SleepUntilSignal(ctx, stop, time.Duration(w.rand.Int64N(int64(2*w.load.Pace)+1))) || ctx.Err() != nil {
			return
		}
	}
}

// runRandomOp performs one random operation and records it.
func (w *worker) runRandomOp(ctx context.Context) {
	i := w.rand.IntN(len(w.round.Keys))
	key := w.round.Keys[i]
	switch n := w.rand.IntN(100); {
	case n < 20:
		w.round.History.Add(w.Put(ctx, key, w.nextValue()))
	case n < 32:
		w.round.History.Add(w.CAS(ctx, key, w.nextValue(), w.known[key]))
	case n < 35 && i == 0: // only one key is deleted: the checks of the others are stricter
		w.round.History.Add(w.Delete(ctx, key))
	case n < 50:
		w.writeLedgerKey(ctx)
	case n < 72:
		w.readKey(ctx, key, Default)
	case n < 82:
		w.readKey(ctx, key, Consistent)
	case n < 92:
		w.readKey(ctx, key, Stale)
	default:
		w.listKeys(ctx, []Mode{Default, Consistent, Stale}[n%3])
	}
}

// nextValue returns a new value, which is written only once.
func (w *worker) nextValue() string {
	w.seq++
	return fmt.Sprintf("%d.%d.%d", w.round.Number, w.ID, w.seq)
}

// writeLedgerKey writes a new write-once key and records it in the ledger if the write is acknowledged. It reports
// whether it was.
func (w *worker) writeLedgerKey(ctx context.Context) bool {
	value := w.nextValue()
	key := w.round.LedgerPrefix() + value
	op := w.Put(ctx, key, value)
	acknowledged := op.Outcome == Done && op.Swapped
	if acknowledged {
		w.round.ledger.Acknowledge(w.round.Number, key, value)
	}
	return acknowledged
}

func (w *worker) readKey(ctx context.Context, key string, mode Mode) {
	op, ok := w.Get(ctx, key, mode)
	if !ok {
		return
	}
	w.known[key] = op.Got
	w.round.History.Add(op)
}

func (w *worker) listKeys(ctx context.Context, mode Mode) {
	if op, ok := w.List(ctx, w.round.Prefix(), mode); ok {
		w.round.History.Add(op)
	}
}
