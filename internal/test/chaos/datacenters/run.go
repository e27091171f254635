package datacenters

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/test/chaos"
	"github.com/ctl-sh/ctl/internal/test/workload"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// The promises of this package, as the texts of workload.Violation.Promise.
const (
	PromiseOwn   = "a datacenter serves its own clients while others are away"
	PromiseReach = "a datacenter with a reachable server is reached in time"
)

// Config configures a run. DefaultConfig returns the usual values.
type Config struct {
	Binary string
	Dir    string // for data and logs of the agents, and the evidence of violations
	Seed   uint64
	// The run ends after Rounds faults, or after Duration. If both are set, the first one ends it.
	Rounds   int
	Duration time.Duration
	// Datacenters have Servers servers and a client agent each. Packets between them arrive after Delay.
	Datacenters, Servers int
	Delay                time.Duration
	Workers              int           // clients of each datacenter's keys, at agents everywhere
	Pace                 time.Duration // mean pause between a client's operations
	Acts                 []Act
	MinHold, MaxHold     time.Duration // duration of a fault
	Env                  []string      // for the agents
	// AnswerBound is the time within which a datacenter must answer during a fault that leaves it a
	// reachable server. RecoverBound is that after a fault, for all agents and datacenters. WakeBound is the
	// time within which a watcher must see a change without a fault.
	AnswerBound, RecoverBound, WakeBound time.Duration
	CheckLimit                           time.Duration // for checking the history of one key
	Log                                  io.Writer     // progress, a line a round
}

// DefaultConfig returns a configuration with two datacenters of three servers, 40 ms apart.
func DefaultConfig() Config {
	return Config{
		Datacenters: 2, Servers: 3, Delay: 40 * time.Millisecond,
		Workers: 10, Pace: 20 * time.Millisecond, Acts: Acts(),
		MinHold: time.Second, MaxHold: 20 * time.Second,
		AnswerBound: 20 * time.Second, RecoverBound: time.Minute, WakeBound: 20 * time.Second, CheckLimit: time.Minute,
		Log: io.Discard,
	}
}

// Validate returns an error that names the first wrong value.
func (c Config) Validate() error {
	switch {
	case c.Binary == "" || c.Dir == "":
		return errors.New("datacenters: no binary or no directory")
	case c.Rounds <= 0 && c.Duration <= 0:
		return errors.New("datacenters: neither a number of rounds nor a duration: the run would not end")
	case c.Datacenters < 2 || c.Servers < 3 || c.Workers < 1 || len(c.Acts) == 0:
		return errors.New("datacenters: needs two datacenters with three servers each, a client and a kind of fault")
	case c.MinHold > c.MaxHold:
		return errors.New("datacenters: the shortest fault is longer than the longest one")
	}
	return nil
}

// Report is the result of a run.
type Report struct {
	Seed         uint64
	Faults       map[Act]int
	Operations   int
	Acknowledged int // writes to keys that are written once, all of them read back
	Wakeups      int // changes that the watchers in all datacenters saw in time
	Recoveries   []time.Duration
	Violations   []workload.Violation
	Elapsed      time.Duration
}

// datacenter is one datacenter of a run.
type datacenter struct {
	cluster  *chaos.Cluster
	reach    reach
	ledger   workload.Ledger
	watchers []*workload.Watcher
	sharer   *sharer
}

// run is the state of one call of Run.
type run struct {
	Config
	wan      chaos.WAN
	dcs      []*datacenter
	schedule *schedule
	start    time.Time

	mu     sync.Mutex
	writes int // probes and writes to watched keys: each value is written once
	report Report
}

// Run runs datacenters, injects faults and checks the promises. Broken promises are in the report; an error
// means that the harness did not work. All agents have ended when Run returns.
func Run(ctx context.Context, c Config) (report Report, err error) {
	if err := c.Validate(); err != nil {
		return Report{}, err
	}
	wan, err := chaos.NewWAN(c.Datacenters, c.Servers+1, c.Delay)
	if err != nil {
		return Report{}, err
	}
	r := &run{
		Config: c, wan: wan, start: time.Now(),
		schedule: &schedule{rand: rand.New(rand.NewPCG(c.Seed, 0)), conf: c},
		report:   Report{Seed: c.Seed, Faults: map[Act]int{}},
	}
	defer func() { err = errors.Join(err, wan.Close()) }()
	r.configure()
	for _, dc := range r.dcs {
		defer dc.cluster.Close()
	}
	err = r.run(ctx)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.report.Elapsed = time.Since(r.start)
	for _, dc := range r.dcs {
		r.report.Acknowledged += dc.ledger.Total()
	}
	return r.report, err
}

// configure creates the clusters. The servers of each datacenter join the first server of every other one.
func (r *run) configure() {
	var clusters []*chaos.Cluster
	for i := range r.Datacenters {
		extra := primarySettings()
		extra["datacenter"] = name(i)
		var join []string
		for other := range r.Datacenters {
			if other != i {
				join = append(join, r.wan.Site(other).Bind(0))
			}
		}
		extra["retry_join_wan"] = join
		// Failed servers must be noticed during a fault, so that agents have to find them again.
		extra["gossip_wan"] = map[string]any{
			"probe_interval": "1s", "probe_timeout": "500ms", "gossip_interval": "200ms", "suspicion_mult": 3,
		}
		clusters = append(clusters, chaos.NewCluster(chaos.ClusterConfig{
			Binary: r.Binary, Dir: filepath.Join(r.Dir, name(i)), Servers: r.Servers, Clients: 1, Env: r.Env, Extra: extra,
		}, r.wan.Site(i)))
	}
	for i, cluster := range clusters {
		to := reach{clusters: clusters, dc: i}
		r.dcs = append(r.dcs, &datacenter{cluster: cluster, reach: to, sharer: newSharer(to, r.Seed)})
	}
}

func (r *run) clock() time.Duration { return time.Since(r.start) }

func (r *run) violate(bad ...workload.Violation) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, v := range bad[:min(3, len(bad))] {
		fmt.Fprintf(r.Log, "VIOLATION %.500v\n", v)
	}
	r.report.Violations = append(r.report.Violations, bad...)
}

func (r *run) done(ctx context.Context) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	rounds := 0
	for _, n := range r.report.Faults {
		rounds += n
	}
	return ctx.Err() != nil || len(r.report.Violations) > 0 ||
		r.Rounds > 0 && rounds >= r.Rounds || r.Duration > 0 && r.clock() >= r.Duration
}

// value returns a value that was not written before.
func (r *run) value() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.writes++
	return fmt.Sprintf("value.%d", r.writes)
}

const watchedKey = "watched"

func (r *run) run(ctx context.Context) error {
	for _, dc := range r.dcs {
		for i := range dc.cluster.Len() {
			if err := dc.cluster.Start(i); err != nil {
				return err
			}
		}
	}
	if err := r.recover(ctx); err != nil {
		return fmt.Errorf("the datacenters did not form: %w", err)
	}
	watching, stopWatching := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer func() { stopWatching(); wg.Wait() }()
	for _, dc := range r.dcs {
		for i := range dc.reach.Len() {
			w := workload.NewWatcher(dc.reach, i, watchedKey, workload.Default, func(v workload.Violation) { r.violate(v) })
			dc.watchers = append(dc.watchers, w)
			wg.Go(func() { w.Run(watching) })
		}
	}
	for number := 1; !r.done(ctx); number++ {
		if err := r.round(ctx, number); err != nil {
			return fmt.Errorf("round %d: %w", number, err)
		}
	}
	return ctx.Err()
}

// round injects one fault while clients read and write in all datacenters, waits for recovery, and checks the
// watchers and the clients' histories.
func (r *run) round(ctx context.Context, number int) error {
	fault := r.schedule.next()
	fmt.Fprintf(r.Log, "%7.1fs round %d: %v\n", r.clock().Seconds(), number, fault)
	var rounds []*workload.Round
	var stops []func()
	stop := func() {
		for _, stop := range stops {
			stop()
		}
	}
	defer stop()
	for i, dc := range r.dcs {
		// With numbers of its own, a datacenter has keys and values of its own: an answer of another one shows.
		rounds = append(rounds, workload.NewRound(number*len(r.dcs)+i, &dc.ledger))
		stops = append(stops, rounds[i].Start(ctx, workload.Load{
			Cluster: dc.reach, Clock: r.clock, Workers: r.Workers, Seed: r.Seed + uint64(i)<<32, Pace: r.Pace,
			Server: func(_ int, rand *rand.Rand) int { return rand.IntN(dc.reach.Len()) },
		}))
	}
	sharing := make(chan struct{})
	var sharers sync.WaitGroup
	endSharing := sync.OnceFunc(func() { close(sharing); sharers.Wait() })
	stops = append(stops, endSharing)
	for _, dc := range r.dcs {
		sharers.Go(func() { dc.sharer.run(ctx, sharing) })
	}
	backoff.Sleep(ctx, fault.Before)
	if err := r.inject(ctx, fault); err != nil {
		return fmt.Errorf("%v: %w", fault, err)
	}
	ended := time.Now()
	if err := r.recover(ctx); err != nil && ctx.Err() == nil {
		r.violate(workload.Violation{Promise: workload.PromiseRecover, Detail: fmt.Sprintf("round %d, %v: %v", number, fault, err)})
	} else if ctx.Err() == nil {
		r.report.Recoveries = append(r.report.Recoveries, time.Since(ended))
		r.checkWatchers(ctx)
		endSharing()
		r.checkCopies(ctx)
	}
	stop()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	r.report.Faults[fault.Act]++
	for i, dc := range r.dcs {
		if err := dc.cluster.CheckRunning(); err != nil {
			r.violate(workload.Violation{Promise: workload.PromiseRecover, Detail: err.Error()})
		}
		r.finish(ctx, dc, rounds[i])
	}
	return nil
}

// finish reads the final state of a datacenter from everywhere, and checks the round's history and ledger.
func (r *run) finish(ctx context.Context, dc *datacenter, rd *workload.Round) {
	reader := &workload.Client{Cluster: dc.reach, ID: r.Workers, Clock: r.clock}
	for i := range dc.reach.Len() {
		reader.Server = i
		if op, ok := reader.List(ctx, rd.Prefix(), workload.Default); ok {
			rd.History.Add(op)
		}
	}
	ops := rd.History.Ops()
	r.report.Operations += len(ops)
	bad := workload.CheckObserved(dc.observed(ops))
	bad = append(bad, workload.CheckLinearizable(ops, rd.Keys, r.CheckLimit, func(key string, html []byte) {
		r.evidence(fmt.Sprintf("%s-round-%d-%s.html", name(dc.reach.dc), rd.Number, filepath.Base(key)), html)
	})...)
	op, ok := reader.List(ctx, rd.LedgerPrefix(), workload.Default)
	if ok {
		bad = append(bad, dc.ledger.Check(rd.Number, op.Listed)...)
	} else if ctx.Err() == nil {
		bad = append(bad, workload.Violation{Promise: PromiseReach, Detail: "the acknowledged writes cannot be read"})
	}
	if len(bad) == 0 {
		return
	}
	for i := range bad {
		bad[i].Detail = name(dc.reach.dc) + ": " + bad[i].Detail
	}
	r.violate(bad...)
	if data, err := json.Marshal(ops); err == nil {
		r.evidence(fmt.Sprintf("%s-round-%d-history.json", name(dc.reach.dc), rd.Number), data)
	}
}

// observed returns the operations for workload.CheckObserved. Agents that forward stale reads may choose
// another server each time, so that each such read counts as that of another server.
func (dc *datacenter) observed(ops []workload.Op) []workload.Op {
	out := make([]workload.Op, len(ops))
	for i, op := range ops {
		at, number := dc.reach.agent(op.Server)
		if forwards := at != dc.reach.dc || number == dc.cluster.Len()-1; forwards && op.Mode == workload.Stale {
			op.Run = -1 - i
		}
		out[i] = op
	}
	return out
}

// evidence stores a file beside the agents' data. An error is only logged: the violation itself is in the
// report.
func (r *run) evidence(name string, data []byte) {
	path := filepath.Join(r.Dir, name)
	if err := os.WriteFile(path, data, 0o600); err != nil {
		fmt.Fprintf(r.Log, "store evidence: %v\n", err)
		return
	}
	fmt.Fprintf(r.Log, "evidence: %s\n", path)
}

// checkWatchers writes the watched key of each datacenter and checks that the watchers at all agents see the
// change within the bound.
func (r *run) checkWatchers(ctx context.Context) {
	for _, dc := range r.dcs {
		value := r.value()
		writer := &workload.Client{Cluster: dc.reach, Server: dc.reach.dc * dc.cluster.Len(), Clock: r.clock}
		if op := writer.Put(ctx, watchedKey, value); op.Outcome != workload.Done || !op.Swapped {
			continue // there may still be an election
		}
		if bad := workload.AwaitAll(ctx, dc.watchers, value, r.WakeBound); len(bad) > 0 && ctx.Err() == nil {
			r.violate(bad...)
			return
		}
		r.report.Wakeups++
	}
}
