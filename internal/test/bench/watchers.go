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

// benchWatchers sends many blocking queries for one key to one server, writes the key, and measures the response times
// and the memory while the queries wait.
func benchWatchers(ctx context.Context, c Config) ([]Measurement, error) {
	p, err := c.startSingleAgent(ctx, "watchers", false, connLimitSettings(c.Watchers*3/2)) // Consul rejects a limit above the open file limit
	if err != nil {
		return nil, err
	}
	defer p.Kill()
	w := newKeyWatchLoad(c.singleAgentSet(p), c.Watchers)
	name := "watchers: " + strconv.Itoa(c.Watchers) + " blocking queries on one key"
	last := Measurement{Scenario: name, Case: "time from write to last response"}
	rest := min(3*c.Duration, time.Minute) // the queries time out after five minutes
	arrived := Measurement{Scenario: name, Case: "RSS per query, once all are waiting", Each: true}
	rested := Measurement{Scenario: name, Case: "RSS per query, " + rest.String() + " later", Each: true}
	w.waiting = func(r roundResult) error { // for the first round; later ones use the memory that a server has kept
		w.waiting = nil
		backoff.Sleep(ctx, rest)
		u, err := p.Usage()
		arrived.Bytes = max(1, (r.waiting.rss-r.before.rss)/int64(c.Watchers))
		rested.Bytes = max(1, (u.RSS-r.before.rss)/int64(c.Watchers))
		return cmp.Or(err, w.agents.profileHeap(ctx, c, "watchers"))
	}
	for i := range 3 {
		r, err := w.runRound(ctx)
		if err != nil {
			return nil, fmt.Errorf("change %d: %w", i+1, err)
		}
		fmt.Fprintf(c.Log, "change %d: %s\n", i+1, r)
		last.Times = append(last.Times, slices.Max(r.times))
	}
	return []Measurement{last, arrived, rested}, nil
}

// watchLoad sends n blocking queries for one path to one agent.
type watchLoad struct {
	agents *agentSet // the first one receives the queries
	path   string    // without a query
	query  string    // more parameters, each with a leading &
	// change changes the data of path for the n-th time.
	change  func(ctx context.Context, n int) error
	waiting func(roundResult) error // called while all queries wait; may be nil
	n       int
	changes int
}

func newKeyWatchLoad(a *agentSet, n int) watchLoad {
	return watchLoad{agents: a, path: "/v1/kv/watched", n: n, change: func(context.Context, int) error {
		return writeKey(a.kind, a.procs[0].Spec.HTTPAddr(), "watched", time.Minute)
	}}
}

func (w *watchLoad) agentAddr() string { return w.agents.procs[0].Spec.HTTPAddr() }

// serverStats is a server's resource usage at one moment. Only ctl reports its blocking queries and goroutines.
type serverStats struct {
	blocking   int64
	goroutines int64
	rss        int64
	cpu        time.Duration
}

func (w *watchLoad) readServerStats(ctx context.Context) (serverStats, error) {
	u, err := w.agents.procs[0].Usage()
	h := serverStats{rss: u.RSS, cpu: u.CPU}
	if err != nil || w.agents.kind != Ctl {
		return h, err
	}
	if h.goroutines, err = w.agents.readStat(ctx, 0, "runtime", "goroutines"); err != nil {
		return h, err
	}
	h.blocking, err = w.agents.readStat(ctx, 0, "consul", "blocking_queries")
	return h, err
}

func (w *watchLoad) makeChange(ctx context.Context) error {
	w.changes++
	return w.change(ctx, w.changes)
}

// roundResult is the result of one change.
type roundResult struct {
	times                  []time.Duration // from the change to each response
	before, waiting, after serverStats
}

func (r roundResult) String() string {
	return fmt.Sprintf("%s; before, while waiting and after: %d, %d and %d MiB, %d, %d and %d goroutines",
		Measurement{Times: r.times}.formatValue(),
		r.before.rss>>20, r.waiting.rss>>20, r.after.rss>>20, r.before.goroutines, r.waiting.goroutines, r.after.goroutines)
}

// runRound sends the queries, changes the data, and closes the connections after the responses.
func (w *watchLoad) runRound(ctx context.Context) (r roundResult, err error) {
	if err := w.makeChange(ctx); err != nil {
		return r, err
	}
	if r.before, err = w.readServerStats(ctx); err != nil {
		return r, err
	}
	open := w.startBlockingQueries
	if w.agents.kind == Etcd {
		open = w.startEtcdWatches
	}
	connected, disconnect := context.WithCancel(ctx)
	defer disconnect()
	awaitResponses, err := open(connected)
	if err != nil {
		return r, err
	}
	if r.waiting, err = w.awaitAllBlocked(ctx, r.before); err != nil {
		return r, err
	}
	if w.waiting != nil {
		if err := w.waiting(r); err != nil {
			return r, err
		}
	}
	began := time.Now()
	if err := w.makeChange(ctx); err != nil {
		return r, err
	}
	arrivals, err := awaitResponses()
	if err != nil {
		return r, err
	}
	for _, at := range arrivals {
		r.times = append(r.times, at.Sub(began))
	}
	disconnect()
	r.after, err = w.awaitGoroutinesReleased(ctx, r.before)
	return r, err
}

// startBlockingQueries sends the blocking queries, each on a connection that is closed when ctx is done. The returned
// function waits for all responses, and returns their arrival times.
func (w *watchLoad) startBlockingQueries(ctx context.Context) (awaitResponses func() ([]time.Time, error), err error) {
	index, err := w.currentIndex()
	if err != nil {
		return nil, err
	}
	var wg sync.WaitGroup
	arrivals, errs := make([]time.Time, w.n), make([]error, w.n)
	request := load.AppendGet(nil, w.agentAddr(), w.path+"?wait=5m&index="+strconv.FormatUint(index, 10)+w.query)
	for i := range w.n {
		c, err := load.Dial(w.agentAddr(), 1024)
		if err != nil {
			return nil, fmt.Errorf("watcher %d: %w", i, err)
		}
		context.AfterFunc(ctx, c.Close)
		wg.Go(func() { // exits when the connection is closed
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

// startEtcdWatches is startBlockingQueries for etcd. It supports only the key of newKeyWatchLoad.
func (w *watchLoad) startEtcdWatches(ctx context.Context) (awaitResponses func() ([]time.Time, error), err error) {
	c, err := etcd.Dial(w.agentAddr(), time.Now().Add(5*time.Minute))
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, c.Close)
	return c.Watch("watched", w.n)
}

// currentIndex returns the path's index.
func (w *watchLoad) currentIndex() (uint64, error) {
	c, err := load.Dial(w.agentAddr(), 1024)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	status, body, err := c.Do(load.AppendGet(nil, w.agentAddr(), w.path+"?"+strings.TrimPrefix(w.query, "&")))
	if err == nil && status != 200 {
		err = fmt.Errorf("status %d: %s", status, body)
	}
	return c.Index(), err
}

// awaitAllBlocked waits until all queries have arrived, and the server no longer returns memory that it needed for
// their requests.
func (w *watchLoad) awaitAllBlocked(ctx context.Context, before serverStats) (serverStats, error) {
	return w.pollStatsUntil(ctx, func(now, last serverStats) bool {
		if w.agents.kind != Ctl { // the server has all queries when it has become idle
			return last.rss > 0 && now.cpu-last.cpu <= 30*time.Millisecond
		}
		return now.blocking >= before.blocking+int64(w.n) && now.goroutines >= last.goroutines-1 && now.rss > last.rss-last.rss/100
	}, "not all queries are waiting")
}

// awaitGoroutinesReleased waits until the server has as many goroutines as before.
func (w *watchLoad) awaitGoroutinesReleased(ctx context.Context, before serverStats) (serverStats, error) {
	return w.pollStatsUntil(ctx, func(now, _ serverStats) bool {
		return now.goroutines <= before.goroutines+20 // keep-alive connections of the measuring client
	}, "query goroutines are still running")
}

func (w *watchLoad) pollStatsUntil(ctx context.Context, ok func(now, last serverStats) bool, errMsg string) (serverStats, error) {
	var last serverStats
	for range 120 {
		backoff.Sleep(ctx, 500*time.Millisecond)
		now, err := w.readServerStats(ctx)
		if err != nil {
			return now, err
		}
		if ok(now, last) {
			return now, nil
		}
		last = now
	}
	return last, fmt.Errorf("%s after one minute: %d goroutines", errMsg, last.goroutines)
}
