package loadgen

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/backoff"
	"github.com/ctl-sh/ctl/internal/e2e/agentproc"
	"github.com/ctl-sh/ctl/internal/loadgen/load"
)

// watchers sends many blocking queries for one key to one server, writes the key and measures
// the times of the answers. Then it closes all connections and compares the server's memory and
// goroutines with those before.
func watchers(ctx context.Context, c Config) ([]Measurement, error) {
	p, err := c.single(ctx, "watchers", false, map[string]any{"limits": map[string]any{"http_max_conns_per_client": 2 * c.Watchers}})
	if err != nil {
		return nil, err
	}
	defer p.Kill()
	a := &agents{procs: []*agentproc.Process{p}, servers: 1, http: &http.Client{}}
	w := keyWatch(a, c.Watchers)
	w.name = "watchers: " + strconv.Itoa(c.Watchers) + " blocking queries on one key"
	// The first round warms up: memory that the server keeps after it does not grow again.
	var out []Measurement
	for round := range 3 {
		rows, err := w.round(ctx)
		if err != nil {
			return nil, fmt.Errorf("watchers, round %d: %w", round+1, err)
		}
		for _, m := range rows {
			m.Case = "round " + strconv.Itoa(round+1) + ": " + m.Case
			out = append(out, m)
			fmt.Fprintf(c.Log, "%s: %s\n", m.Case, m.value())
		}
	}
	return out, nil
}

// watch sends n blocking queries for one path to one agent.
type watch struct {
	agents *agents // the first one receives the queries
	path   string  // without a query
	query  string  // more parameters, each with a leading &
	// change changes the data of path for the n-th time.
	change  func(ctx context.Context, n int) error
	n       int
	name    string
	changes int
}

// keyWatch watches a key.
func keyWatch(a *agents, n int) watch {
	return watch{agents: a, path: "/v1/kv/watched", n: n, change: func(ctx context.Context, n int) error {
		if !a.procs[0].Put(ctx, a.http, "watched", strconv.Itoa(n)) {
			return fmt.Errorf("write %d of the watched key was not acknowledged", n)
		}
		return nil
	}}
}

func (w *watch) address() string { return w.agents.procs[0].Spec.HTTPAddr() }

// held has the blocking queries, the goroutines and the memory of a server at one moment.
type held struct {
	blocking   int64
	goroutines int64
	rss        int64
}

func (w *watch) held(ctx context.Context) (held, error) {
	n, err := w.agents.stat(ctx, 0, "runtime", "goroutines")
	if err != nil {
		return held{}, err
	}
	blocking, err := w.agents.stat(ctx, 0, "consul", "blocking_queries")
	if err != nil {
		return held{}, err
	}
	u, err := w.agents.procs[0].Usage()
	return held{blocking, n, u.RSS}, err
}

func (w *watch) write(ctx context.Context) error {
	w.changes++
	return w.change(ctx, w.changes)
}

func (w *watch) round(ctx context.Context) ([]Measurement, error) {
	if err := w.write(ctx); err != nil {
		return nil, err
	}
	before, err := w.held(ctx)
	if err != nil {
		return nil, err
	}
	index, err := w.index()
	if err != nil {
		return nil, err
	}
	conns := make([]*load.Conn, w.n)
	dials := make(chan struct{}, 64) // at the same time
	var wg sync.WaitGroup
	answers := make([]time.Time, w.n)
	errs := make([]error, w.n)
	request := load.Get(nil, w.address(), w.path+"?wait=60s&index="+strconv.FormatUint(index, 10)+w.query)
	for i := range conns {
		wg.Go(func() {
			dials <- struct{}{}
			c, err := load.Dial(w.address(), 1024)
			<-dials
			if err != nil {
				errs[i] = err
				return
			}
			conns[i] = c
			status, _, err := c.Do(request)
			if err == nil && (status != 200 || c.Index() <= index) {
				err = fmt.Errorf("status %d, index %d after %d", status, c.Index(), index)
			}
			answers[i], errs[i] = time.Now(), err
		})
	}
	parked, err := w.parked(ctx, before)
	if err != nil {
		return nil, err
	}
	began := time.Now()
	if err := w.write(ctx); err != nil {
		return nil, err
	}
	wg.Wait()
	defer func() {
		for _, c := range conns {
			if c != nil {
				c.Close()
			}
		}
	}()
	times := make([]time.Duration, 0, w.n)
	for i := range answers {
		if errs[i] != nil {
			return nil, fmt.Errorf("watcher %d: %w", i, errs[i])
		}
		times = append(times, answers[i].Sub(began))
	}
	for _, c := range conns {
		c.Close()
	}
	after, err := w.settled(ctx, before)
	if err != nil {
		return nil, err
	}
	return []Measurement{
		{Scenario: w.name, Case: "write to answer (the worst is the last watcher)", Times: times},
		{Scenario: w.name, Case: "resident before", Bytes: before.rss},
		{Scenario: w.name, Case: "resident while parked", Bytes: parked.rss},
		{Scenario: w.name, Case: "resident after", Bytes: after.rss},
		{Scenario: w.name, Case: "goroutines before", Count: before.goroutines},
		{Scenario: w.name, Case: "goroutines while parked", Count: parked.goroutines},
		{Scenario: w.name, Case: "goroutines after", Count: after.goroutines},
	}, nil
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
		backoff.Pause(ctx, 500*time.Millisecond)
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
