package fleet

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/server/endpoint/catalogapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint/streamapi"
	"github.com/ctl-sh/ctl/internal/server/stream"
	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// WatchConfig describes the service that all agents watch in RunWatch.
type WatchConfig struct {
	Instances int
	// ChangesPerSecond is the number of instances whose health changes each second.
	ChangesPerSecond int
	// Caches is the number of agents that cache the service. The others decode its updates and discard them.
	Caches int
}

const (
	largeService = "large"
	// writesPerSecond is the rate of the unrelated KV writes.
	writesPerSecond = 20
	// subscriptionWait is the default of cache.Config.Wait.
	subscriptionWait = 2 * time.Minute
)

// RunWatch measures how soon the changes of a large service reach all agents, and what that costs the servers. It fails
// if an agent misses a change.
func RunWatch(ctx context.Context, c Config, w WatchConfig) error {
	return withServers(ctx, c, func(ctx context.Context, f *fleet) error {
		n := c.Agents[len(c.Agents)-1]
		fmt.Fprintf(c.Out, "%d servers, %d agents (%d with a cache) that watch one service of %d instances\n",
			servers, n, min(n, w.Caches), w.Instances)
		if err := f.measurePhase(ctx, "agent startup", func() error { return f.startWatchers(ctx, n, w) }); err != nil {
			return err
		}
		var changes []Change
		err := f.measurePhase(ctx, fmt.Sprintf("%d changes per second", w.ChangesPerSecond), func() (err error) {
			changes, err = f.measureChanges(ctx, w)
			return err
		})
		if err != nil {
			return err
		}
		return f.printDelays(ctx, changes)
	})
}

// checkJSON returns the check of an instance of largeService.
func checkJSON(instance int, status string) string {
	const format = `{"Node":"host-%05d","CheckID":"service:%[2]s","Name":"HTTP","ServiceID":%[2]q,"Status":%q}`
	return fmt.Sprintf(format, instance, largeService, status)
}

// startWatchers registers largeService and starts n agents that watch it.
func (f *fleet) startWatchers(ctx context.Context, n int, c WatchConfig) error {
	err := f.registerAll(ctx, c.Instances, func(i int) string {
		const format = `{"Node":"host-%05d","Address":"10.1.%d.%d","Service":{"Service":%q,"Port":8080},"Check":%s}`
		return fmt.Sprintf(format, i, i/250%250, 1+i%250, largeService, checkJSON(i, api.Passing))
	})
	if err != nil {
		return err
	}
	if err := f.startAgents(ctx, n, false, func(int) []string { return nil }); err != nil {
		return err
	}
	for i, w := range f.workers {
		first, end := i*f.AgentsPerWorker, min(n, (i+1)*f.AgentsPerWorker)
		if err := w.call(ctx, "Watch", c.Caches*end/n-c.Caches*first/n, nil); err != nil {
			return err
		}
	}
	return nil
}

// Change is a write to largeService.
type Change struct {
	Index uint64
	Sent  time.Time // just before the request
}

// measureChanges flips checks and writes an unrelated key for Config.Duration. It prints the latency of those writes
// and the servers' CPU usage.
func (f *fleet) measureChanges(ctx context.Context, c WatchConfig) ([]Change, error) {
	changes := make([]Change, int(f.Duration.Seconds()*float64(c.ChangesPerSecond)))
	writes := make([]time.Duration, int(f.Duration.Seconds()*writesPerSecond))
	began, before := time.Now(), f.serverCPU()
	var group errgroup.Group
	group.Go(func() error {
		return f.runEvenly(ctx, len(changes), func(i int, due time.Time) (err error) {
			status := []string{api.Critical, api.Passing}[i/c.Instances%2]
			changes[i].Sent = due
			changes[i].Index, err = f.setCheck(ctx, f.procs[i%servers], checkJSON(i%c.Instances, status))
			return err
		})
	})
	group.Go(func() error {
		return f.runEvenly(ctx, len(writes), func(i int, due time.Time) error {
			_, err := f.procs[i%servers].Send(ctx, f.http, http.MethodPut, "/v1/kv/unrelated", fmt.Sprint(i))
			writes[i] = time.Since(due)
			return err
		})
	})
	if err := group.Wait(); err != nil {
		return nil, err
	}
	fmt.Fprintf(f.Out, "  all servers together: %.2f cores (goal: under 1)\n", (f.serverCPU()-before).Seconds()/time.Since(began).Seconds())
	fmt.Fprintf(f.Out, "  unrelated KV write: p50 %v, p99 %v (goal: under 100ms)\n", percentile(writes, 50), percentile(writes, 99))
	return changes, nil
}

// runEvenly calls do n times during Config.Duration. A call starts when it is due, even if earlier ones are late.
func (f *fleet) runEvenly(ctx context.Context, n int, do func(i int, due time.Time) error) error {
	var group errgroup.Group
	began := time.Now()
	for i := range n {
		due := began.Add(f.Duration * time.Duration(i) / time.Duration(n))
		backoff.Sleep(ctx, time.Until(due))
		group.Go(func() error { return do(i, due) })
	}
	return group.Wait()
}

// setCheck writes a check through p and returns the index of the write.
func (f *fleet) setCheck(ctx context.Context, p *agentproc.Process, check string) (uint64, error) {
	body, err := p.Send(ctx, f.http, http.MethodPut, "/v1/txn", `[{"Check":{"Verb":"set","Check":`+check+`}}]`)
	if err != nil {
		return 0, err
	}
	var txn struct {
		Results []struct{ Check struct{ ModifyIndex uint64 } }
	}
	if json.Unmarshal(body, &txn) != nil || len(txn.Results) != 1 || txn.Results[0].Check.ModifyIndex == 0 {
		return 0, fmt.Errorf("unexpected response to a transaction: %s", body)
	}
	return txn.Results[0].Check.ModifyIndex, nil
}

// serverCPU returns the CPU time of all servers. It is known on Linux only.
func (f *fleet) serverCPU() (sum time.Duration) {
	for _, p := range f.procs {
		u, _ := p.Usage()
		sum += u.CPU
	}
	return sum
}

// percentile sorts values, and returns the smallest one that p percent of them do not exceed.
func percentile(values []time.Duration, p float64) time.Duration {
	if len(values) == 0 {
		return 0
	}
	slices.Sort(values)
	return values[int(math.Ceil(p/100*float64(len(values))))-1].Round(100 * time.Microsecond)
}

// printDelays prints how long the changes took to reach the agents.
func (f *fleet) printDelays(ctx context.Context, changes []Change) error {
	byChange := make([][]time.Duration, len(changes))
	for _, w := range f.workers {
		var part [][]time.Duration
		if err := w.call(ctx, "Delays", changes, &part); err != nil {
			return err
		}
		for i := range part {
			byChange[i] = append(byChange[i], part[i]...)
		}
	}
	var slowest time.Duration
	for _, delays := range byChange {
		slowest = max(slowest, percentile(delays, 99))
	}
	all := slices.Concat(byChange...)
	fmt.Fprintf(f.Out, "  from sending a change until an agent has it: p50 %v, p99 %v (goal: under 1s), max %v\n",
		percentile(all, 50), percentile(all, 99), percentile(all, 100))
	fmt.Fprintf(f.Out, "  the slowest of %d changes reached 99 %% of the agents after %v\n", len(changes), slowest)
	return nil
}

// arrivalLog records when an agent received each version of largeService.
type arrivalLog struct {
	mu       sync.Mutex
	arrivals []arrival // by ascending index
}

type arrival struct {
	index uint64
	at    time.Time
}

func (l *arrivalLog) record(index uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n := len(l.arrivals); n == 0 || index > l.arrivals[n-1].index {
		l.arrivals = append(l.arrivals, arrival{index, time.Now()})
	}
}

// await returns when the agent first had index or a higher one, and waits for that if necessary.
func (l *arrivalLog) await(ctx context.Context, index uint64) (time.Time, error) {
	for {
		l.mu.Lock()
		arrivals := l.arrivals
		l.mu.Unlock()
		if i := sort.Search(len(arrivals), func(i int) bool { return arrivals[i].index >= index }); i < len(arrivals) {
			return arrivals[i].at, nil
		}
		if !backoff.Sleep(ctx, 5*time.Millisecond) {
			return time.Time{}, fmt.Errorf("index %d has not arrived: %w", index, ctx.Err())
		}
	}
}

// arrivalTimeout bounds the wait for all agents of a worker.
const arrivalTimeout = 2 * time.Minute

// Watch makes all agents watch largeService, the given number of them with their cache. It returns when they have it.
func (w *worker) Watch(caches int, _ *bool) error {
	ctx, cancel := context.WithTimeout(context.Background(), arrivalTimeout)
	defer cancel()
	go w.replica.run(w.agents[0].subscribe)
	for w.replica.latest.Load() == nil {
		if !backoff.Sleep(ctx, 5*time.Millisecond) {
			return errors.New("the service has not arrived")
		}
	}
	var group errgroup.Group
	group.SetLimit(maxConcurrentStarts)
	for i, a := range w.agents {
		group.Go(func() error {
			if i < caches {
				go a.watchWithCache()
			} else {
				go a.watchAndDiscard(&w.replica)
			}
			_, err := a.arrivals.await(ctx, 0)
			return err
		})
	}
	return group.Wait()
}

// Delays returns, for each change, the time it took to reach each agent.
func (w *worker) Delays(changes []Change, delays *[][]time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), arrivalTimeout)
	defer cancel()
	*delays = make([][]time.Duration, len(changes))
	for i, c := range changes {
		for _, a := range w.agents {
			at, err := a.arrivals.await(ctx, c.Index)
			if err != nil {
				return fmt.Errorf("%s: %w", a.member.name, err)
			}
			(*delays)[i] = append((*delays)[i], at.Sub(c.Sent))
		}
	}
	return nil
}

// watchWithCache reads every version of largeService from the cache, as a proxy does.
func (a *agent) watchWithCache() {
	q := proxycfg.InstanceQuery{Service: largeService, NonMesh: true, Token: func() string { return "" }}
	for rows, err := range a.cache.WatchInstances(context.Background(), q) {
		var index uint64
		for _, row := range rows {
			for _, c := range row.Checks {
				index = max(index, uint64(c.ModifyIndex))
			}
		}
		if err == nil {
			a.arrivals.record(index)
		}
	}
}

// watchAndDiscard subscribes to largeService as often as the cache does. It claims to have r's instances, so that a new
// subscription costs the server as much as that of an agent with a cache.
func (a *agent) watchAndDiscard(r *replica) {
	// The first subscription is as short as what is left of one in a cluster that has been running for long.
	for wait := 1 + rand.N(subscriptionWait*3/4); ; wait = subscriptionWait/2 + rand.N(subscriptionWait/2) {
		err := a.subscribe(context.Background(), r.newRequest(wait), func(u *streamapi.Update) error {
			if !u.More {
				a.arrivals.record(u.Index)
			}
			return nil
		})
		if err != nil {
			time.Sleep(rand.N(time.Second))
		}
	}
}

// replica is the one copy of largeService that a worker keeps for its agents without a cache.
type replica struct {
	latest atomic.Pointer[catalogapi.HealthResult]
}

func (r *replica) newRequest(wait time.Duration) *streamapi.SubscribeRequest {
	req := &streamapi.SubscribeRequest{Kind: catalogapi.ListService, Name: largeService, Stale: true, Wait: wait}
	if latest := r.latest.Load(); latest != nil {
		req.Digests = latest.Digests(streamapi.MaxDigests)
	}
	return req
}

// run keeps r up to date until the process exits.
func (r *replica) run(subscribe streamapi.SubscribeFunc) {
	for ; ; time.Sleep(100 * time.Millisecond) {
		var edits []stream.Edit
		// After an error, the next subscription starts over.
		_ = subscribe(context.Background(), r.newRequest(subscriptionWait), func(u *streamapi.Update) error {
			if edits = append(edits, u.Edits...); u.More {
				return nil
			}
			next, err := cmp.Or(r.latest.Load(), &catalogapi.HealthResult{}).Apply(edits)
			if edits = nil; err == nil {
				r.latest.Store(next)
			}
			return err
		})
	}
}
