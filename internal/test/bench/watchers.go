package bench

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/test/bench/etcd"
	"github.com/ctl-sh/ctl/internal/test/bench/load"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// watchers sends many blocking queries for one key to one server, writes the key and measures
// the times of the answers, and the memory while the queries wait.
func watchers(ctx context.Context, c Config) ([]Measurement, error) {
	p, err := c.single(ctx, "watchers", false, manyConns(c.Watchers*3/2)) // Consul refuses a limit above that of open files
	if err != nil {
		return nil, err
	}
	defer p.Kill()
	w := keyWatch(c.alone(p), c.Watchers)
	name := "watchers: " + strconv.Itoa(c.Watchers) + " blocking queries on one key"
	last := Measurement{Scenario: name, Case: "write to the last answer"}
	rest := min(3*c.Duration, time.Minute) // the queries end after five
	arrived := Measurement{Scenario: name, Case: "resident memory for each, when all have arrived", Each: true}
	rested := Measurement{Scenario: name, Case: "resident memory for each, " + rest.String() + " later", Each: true}
	w.waiting = func(r round) error { // for the first round; later ones use the memory that a server has kept
		w.waiting = nil
		backoff.Sleep(ctx, rest)
		u, err := p.Usage()
		arrived.Bytes = max(1, (r.waiting.rss-r.before.rss)/int64(c.Watchers))
		rested.Bytes = max(1, (u.RSS-r.before.rss)/int64(c.Watchers))
		return cmp.Or(err, w.agents.profileHeap(ctx, c, "watchers"))
	}
	for i := range 3 {
		r, err := w.round(ctx)
		if err != nil {
			return nil, fmt.Errorf("change %d: %w", i+1, err)
		}
		fmt.Fprintf(c.Log, "change %d: %s\n", i+1, r)
		last.Times = append(last.Times, slices.Max(r.times))
	}
	return []Measurement{last, arrived, rested}, nil
}

// watch sends n blocking queries for one path to one agent.
type watch struct {
	agents *agents // the first one receives the queries
	path   string  // without a query
	query  string  // more parameters, each with a leading &
	// change changes the data of path for the n-th time.
	change  func(ctx context.Context, n int) error
	waiting func(round) error // called while all queries wait; may be nil
	n       int
	changes int
}

// keyWatch watches a key.
func keyWatch(a *agents, n int) watch {
	return watch{agents: a, path: "/v1/kv/watched", n: n, change: func(context.Context, int) error {
		return writeKey(a.kind, a.procs[0].Spec.HTTPAddr(), "watched", time.Minute)
	}}
}

func (w *watch) address() string { return w.agents.procs[0].Spec.HTTPAddr() }

// held has the state of a server at one moment. Only ctl reports its blocking queries and goroutines.
type held struct {
	blocking   int64
	goroutines int64
	rss        int64
	cpu        time.Duration
}

func (w *watch) held(ctx context.Context) (held, error) {
	u, err := w.agents.procs[0].Usage()
	h := held{rss: u.RSS, cpu: u.CPU}
	if err != nil || w.agents.kind != Ctl {
		return h, err
	}
	if h.goroutines, err = w.agents.stat(ctx, 0, "runtime", "goroutines"); err != nil {
		return h, err
	}
	h.blocking, err = w.agents.stat(ctx, 0, "consul", "blocking_queries")
	return h, err
}

func (w *watch) write(ctx context.Context) error {
	w.changes++
	return w.change(ctx, w.changes)
}

// round is the result of one change.
type round struct {
	times                  []time.Duration // from the change to each answer
	before, waiting, after held
}

func (r round) String() string {
	return fmt.Sprintf("%s; before, while waiting and after: %d, %d and %d MiB, %d, %d and %d goroutines",
		Measurement{Times: r.times}.value(),
		r.before.rss>>20, r.waiting.rss>>20, r.after.rss>>20, r.before.goroutines, r.waiting.goroutines, r.after.goroutines)
}

// round sends the queries, changes the data, and closes the connections after the answers.
func (w *watch) round(ctx context.Context) (r round, err error) {
	if err := w.write(ctx); err != nil {
		return r, err
	}
	if r.before, err = w.held(ctx); err != nil {
		return r, err
	}
	open := w.queries
	if w.agents.kind == Etcd {
		open = w.etcdWatches
	}
	connected, disconnect := context.WithCancel(ctx)
	defer disconnect()
	answers, err := open(connected)
	if err != nil {
		return r, err
	}
	if r.waiting, err = w.parked(ctx, r.before); err != nil {
		return r, err
	}
	if w.waiting != nil {
		if err := w.waiting(r); err != nil {
			return r, err
		}
	}
	began := time.Now()
	if err := w.write(ctx); err != nil {
		return r, err
	}
	arrivals, err := answers()
	if err != nil {
		return r, err
	}
	for _, at := range arrivals {
		r.times = append(r.times, at.Sub(began))
	}
	disconnect()
	r.after, err = w.settled(ctx, r.before)
	return r, err
}

// queries sends the blocking queries, each on a connection that is closed when ctx ends. The returned function waits for
// all answers, and returns the times of their arrival.
func (w *watch) queries(ctx context.Context) (answers func() ([]time.Time, error), err error) {
	index, err := w.index()
	if err != nil {
		return nil, err
	}
	var wg sync.WaitGroup
	arrivals, errs := make([]time.Time, w.n), make([]error, w.n)
	request := load.Get(nil, w.address(), w.path+"?wait=5m&index="+strconv.FormatUint(index, 10)+w.query)
	for i := range w.n {
		c, err := load.Dial(w.address(), 1024)
		if err != nil {
			return nil, fmt.Errorf("watcher %d: %w", i, err)
		}
		context.AfterFunc(ctx, c.Close)
		wg.Go(func() { // ends with the connection
			status, _, err := c.Do(request)
			if err == nil && (status != 200 || c.Index() <= index) {
				err = fmt.Errorf("status %d, index %d after %d", status, c.Index(), index)
			}
			arrivals[i], errs[i] = time.Now(), err
		})
	}
	return func() ([]time.Time, error) {
		wg.Wait()
		return arrivals, cmp.Or(errs...)
	}, nil
}

// etcdWatches is queries for etcd, which has only the key of keyWatch.
func (w *watch) etcdWatches(ctx context.Context) (answers func() ([]time.Time, error), err error) {
	c, err := etcd.Dial(w.address(), time.Now().Add(5*time.Minute))
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, c.Close)
	return c.Watch("watched", w.n)
}

// index returns the path's index.
func (w *watch) index() (uint64, error) {
	c, err := load.Dial(w.address(), 1024)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	status, body, err := c.Do(load.Get(nil, w.address(), w.path+"?"+strings.TrimPrefix(w.query, "&")))
	if err == nil && status != 200 {
		err = fmt.Errorf("status %d: %s", status, body)
	}
	return c.Index(), err
}

// parked waits until all queries have arrived, and the server no longer returns memory that it needed for their requests.
func (w *watch) parked(ctx context.Context, before held) (held, error) {
	return w.until(ctx, func(now, last held) bool {
		if w.agents.kind != Ctl { // the server has all queries when it has become idle
			return last.rss > 0 && now.cpu-last.cpu <= 30*time.Millisecond
		}
		return now.blocking >= before.blocking+int64(w.n) && now.goroutines >= last.goroutines-1 && now.rss > last.rss-last.rss/100
	}, "the queries are not all parked")
}

// settled waits until the server has as many goroutines as before.
func (w *watch) settled(ctx context.Context, before held) (held, error) {
	return w.until(ctx, func(now, _ held) bool {
		return now.goroutines <= before.goroutines+20 // keep-alive connections of the measuring client
	}, "goroutines of the queries still run")
}

func (w *watch) until(ctx context.Context, ok func(now, last held) bool, complaint string) (held, error) {
	var last held
	for range 120 {
		backoff.Sleep(ctx, 500*time.Millisecond)
		now, err := w.held(ctx)
		if err != nil {
			return now, err
		}
		if ok(now, last) {
			return now, nil
		}
		last = now
	}
	return last, fmt.Errorf("%s after a minute: %d goroutines", complaint, last.goroutines)
}
