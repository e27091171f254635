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

// This package's invariants, as values of workload.Violation.Promise.
const (
	InvariantLocalAvailability = "a datacenter serves its own clients while others are away"
	InvariantReachable         = "a datacenter with a reachable server is reached in time"
)

// Config configures a run. DefaultConfig returns the usual values.
type Config struct {
	Binary string
	Dir    string // for data and logs of the agents, and the evidence of violations
	Seed   uint64
	// The run stops after Rounds faults or after Duration, whichever comes first.
	Rounds   int
	Duration time.Duration
	// Datacenters have Servers servers and a client agent each. Packets between them arrive after Delay.
	Datacenters, Servers int
	Delay                time.Duration
	Workers              int           // clients of each datacenter's keys, at agents everywhere
	Pace                 time.Duration // mean delay between a client's operations
	FaultKinds           []FaultKind
	MinHold, MaxHold     time.Duration // duration of a fault
	Env                  []string      // for the agents
	// ResponseBound is the time within which a datacenter must respond during a fault that leaves it a reachable
	// server. RecoverBound is the same after a fault, for all agents and datacenters. WakeBound is the time within
	// which a watcher must see a change without a fault.
	ResponseBound, RecoverBound, WakeBound time.Duration
	CheckLimit                             time.Duration // for checking the history of one key
	Log                                    io.Writer     // progress, one line per round
}

// DefaultConfig returns a configuration with two datacenters of three servers, 40 ms apart.
func DefaultConfig() Config {
	return Config{
		Datacenters: 2, Servers: 3, Delay: 40 * time.Millisecond,
		Workers: 10, Pace: 20 * time.Millisecond, FaultKinds: AllFaultKinds(),
		MinHold: time.Second, MaxHold: 20 * time.Second,
		ResponseBound: 20 * time.Second, RecoverBound: time.Minute, WakeBound: 20 * time.Second, CheckLimit: time.Minute,
		Log: io.Discard,
	}
}

// Validate returns an error that names the first invalid value.
func (c Config) Validate() error {
	switch {
	case c.Binary == "" || c.Dir == "":
		return errors.New("datacenters: no binary or no directory")
	case c.Rounds <= 0 && c.Duration <= 0:
		return errors.New("datacenters: neither a number of rounds nor a duration: the run would not end")
	case c.Datacenters < 2 || c.Servers < 3 || c.Workers < 1 || len(c.FaultKinds) == 0:
		return errors.New("datacenters: needs two datacenters with three servers each, a client and a kind of fault")
	case c.MinHold > c.MaxHold:
		return errors.New("datacenters: the shortest fault is longer than the longest one")
	}
	return nil
}

// Report is the result of a run.
type Report struct {
	Seed         uint64
	Faults       map[FaultKind]int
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
	router   dcRouter
	ledger   workload.Ledger
	watchers []*workload.Watcher
	writer   *replicatedWriter
}

// runner is the state of one call of Run.
type runner struct {
	Config
	wan      chaos.WAN
	dcs      []*datacenter
	schedule *schedule
	start    time.Time

	mu     sync.Mutex
	writes int // probes and writes to watched keys: each value is written once
	report Report
}

// Run runs datacenters, injects faults and checks the invariants. Violations are in the report; an error means that the
// harness failed. All agents have exited when Run returns.
func Run(ctx context.Context, c Config) (report Report, err error) {
	if err := c.Validate(); err != nil {
		return Report{}, err
	}
	wan, err := chaos.NewWAN(c.Datacenters, c.Servers+1, c.Delay)
	if err != nil {
		return Report{}, err
	}
	r := &runner{
		Config: c, wan: wan, start: time.Now(),
		schedule: &schedule{rand: rand.New(rand.NewPCG(c.Seed, 0)), conf: c},
		report:   Report{Seed: c.Seed, Faults: map[FaultKind]int{}},
	}
	defer func() { err = errors.Join(err, wan.Close()) }()
	r.createClusters()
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

// createClusters creates the clusters. The servers of each datacenter join the first server of every other one.
func (r *runner) createClusters() {
	var clusters []*chaos.Cluster
	for i := range r.Datacenters {
		extra := primarySettings()
		extra["datacenter"] = dcName(i)
		var join []string
		for other := range r.Datacenters {
			if other != i {
				join = append(join, r.wan.Site(other).BindAddr(0))
			}
		}
		extra["retry_join_wan"] = join
		// Failed servers must be noticed during a fault, so that agents have to find them again.
		extra["gossip_wan"] = map[string]any{
			"probe_interval": "1s", "probe_timeout": "500ms", "gossip_interval": "200ms", "suspicion_mult": 3,
		}
		clusters = append(clusters, chaos.NewCluster(chaos.ClusterConfig{
			Binary: r.Binary, Dir: filepath.Join(r.Dir, dcName(i)), Servers: r.Servers, Clients: 1, Env: r.Env, Extra: extra,
		}, r.wan.Site(i)))
	}
	for i, cluster := range clusters {
		router := dcRouter{clusters: clusters, dc: i}
		r.dcs = append(r.dcs, &datacenter{cluster: cluster, router: router, writer: newReplicatedWriter(router, r.Seed)})
	}
}

func (r *runner) elapsed() time.Duration { return time.Since(r.start) }

func (r *runner) addViolations(violations ...workload.Violation) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, v := range violations[:min(3, len(violations))] {
		fmt.Fprintf(r.Log, "VIOLATION %.500v\n", v)
	}
	r.report.Violations = append(r.report.Violations, violations...)
}

func (r *runner) isDone(ctx context.Context) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	rounds := 0
	for _, n := range r.report.Faults {
		rounds += n
	}
	return ctx.Err() != nil || len(r.report.Violations) > 0 ||
		r.Rounds > 0 && rounds >= r.Rounds || r.Duration > 0 && r.elapsed() >= r.Duration
}

// nextValue returns a value that was not written before.
func (r *runner) nextValue() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.writes++
	return fmt.Sprintf("value.%d", r.writes)
}

const watchedKey = "watched"

func (r *runner) run(ctx context.Context) error {
	for _, dc := range r.dcs {
		for i := range dc.cluster.Len() {
			if err := dc.cluster.Start(i); err != nil {
				return err
			}
		}
	}
	if err := r.awaitRecovery(ctx); err != nil {
		return fmt.Errorf("the datacenters did not form: %w", err)
	}
	watching, stopWatching := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer func() { stopWatching(); wg.Wait() }()
	for _, dc := range r.dcs {
		for i := range dc.router.Len() {
			w := workload.NewWatcher(dc.router, i, watchedKey, workload.Default, func(v workload.Violation) { r.addViolations(v) })
			dc.watchers = append(dc.watchers, w)
			wg.Go(func() { w.Run(watching) })
		}
	}
	for number := 1; !r.isDone(ctx); number++ {
		if err := r.runRound(ctx, number); err != nil {
			return fmt.Errorf("round %d: %w", number, err)
		}
	}
	return ctx.Err()
}

// runRound injects one fault while clients read and write in all datacenters, waits for recovery, and checks the
// watchers and the clients' histories.
func (r *runner) runRound(ctx context.Context, number int) error {
	fault := r.schedule.next()
	fmt.Fprintf(r.Log, "%7.1fs round %d: %v\n", r.elapsed().Seconds(), number, fault)
	var rounds []*workload.Round
	var stops []func()
	stop := func() {
		for _, stop := range stops {
			stop()
		}
	}
	defer stop()
	for i, dc := range r.dcs {
		// Distinct round numbers give each datacenter distinct keys and values, so a response from the wrong one is
		// detected.
		rounds = append(rounds, workload.NewRound(number*len(r.dcs)+i, &dc.ledger))
		stops = append(stops, rounds[i].Start(ctx, workload.Load{
			Cluster: dc.router, Clock: r.elapsed, Workers: r.Workers, Seed: r.Seed + uint64(i)<<32, Pace: r.Pace,
			Server: func(_ int, rand *rand.Rand) int { return rand.IntN(dc.router.Len()) },
		}))
	}
	stopWriters := make(chan struct{})
	var writers sync.WaitGroup
	finishWriters := sync.OnceFunc(func() { close(stopWriters); writers.Wait() })
	stops = append(stops, finishWriters)
	for _, dc := range r.dcs {
		writers.Go(func() { dc.writer.run(ctx, stopWriters) })
	}
	backoff.Sleep(ctx, fault.Before)
	if err := r.injectFault(ctx, fault); err != nil {
		return fmt.Errorf("%v: %w", fault, err)
	}
	ended := time.Now()
	if err := r.awaitRecovery(ctx); err != nil && ctx.Err() == nil {
		r.addViolations(workload.Violation{Invariant: workload.InvariantRecover, Detail: fmt.Sprintf("round %d, %v: %v", number, fault, err)})
	} else if ctx.Err() == nil {
		r.report.Recoveries = append(r.report.Recoveries, time.Since(ended))
		r.checkWatchers(ctx)
		finishWriters()
		r.checkReplication(ctx)
	}
	stop()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	r.report.Faults[fault.Kind]++
	for i, dc := range r.dcs {
		if err := dc.cluster.CheckRunning(); err != nil {
			r.addViolations(workload.Violation{Invariant: workload.InvariantRecover, Detail: err.Error()})
		}
		r.checkRound(ctx, dc, rounds[i])
	}
	return nil
}

// checkRound reads the final state of a datacenter from everywhere, and checks the round's history and ledger.
func (r *runner) checkRound(ctx context.Context, dc *datacenter, rd *workload.Round) {
	reader := &workload.Client{Cluster: dc.router, ID: r.Workers, Clock: r.elapsed}
	for i := range dc.router.Len() {
		reader.Server = i
		if op, ok := reader.List(ctx, rd.Prefix(), workload.Default); ok {
			rd.History.Add(op)
		}
	}
	ops := rd.History.Ops()
	r.report.Operations += len(ops)
	violations := workload.CheckObserved(dc.opsForObservedCheck(ops))
	violations = append(violations, workload.CheckLinearizable(ops, rd.Keys, r.CheckLimit, func(key string, html []byte) {
		r.saveEvidence(fmt.Sprintf("%s-round-%d-%s.html", dcName(dc.router.dc), rd.Number, filepath.Base(key)), html)
	})...)
	op, ok := reader.List(ctx, rd.LedgerPrefix(), workload.Default)
	if ok {
		violations = append(violations, dc.ledger.Check(rd.Number, op.Listed)...)
	} else if ctx.Err() == nil {
		violations = append(violations, workload.Violation{Invariant: InvariantReachable, Detail: "the acknowledged writes cannot be read"})
	}
	if len(violations) == 0 {
		return
	}
	for i := range violations {
		violations[i].Detail = dcName(dc.router.dc) + ": " + violations[i].Detail
	}
	r.addViolations(violations...)
	if data, err := json.Marshal(ops); err == nil {
		r.saveEvidence(fmt.Sprintf("%s-round-%d-history.json", dcName(dc.router.dc), rd.Number), data)
	}
}

// opsForObservedCheck adapts ops for workload.CheckObserved. Agents that forward stale reads may choose a different
// server each time, so each such read counts as coming from a different server.
func (dc *datacenter) opsForObservedCheck(ops []workload.Op) []workload.Op {
	out := make([]workload.Op, len(ops))
	for i, op := range ops {
		at, number := dc.router.locateAgent(op.Server)
		if forwards := at != dc.router.dc || number == dc.cluster.Len()-1; forwards && op.Mode == workload.Stale {
			op.Run = -1 - i
		}
		out[i] = op
	}
	return out
}

// saveEvidence stores a file beside the agents' data. An error is only logged: the violation itself is in the
// report.
func (r *runner) saveEvidence(name string, data []byte) {
	path := filepath.Join(r.Dir, name)
	if err := os.WriteFile(path, data, 0o600); err != nil {
		fmt.Fprintf(r.Log, "store evidence: %v\n", err)
		return
	}
	fmt.Fprintf(r.Log, "evidence: %s\n", path)
}

// checkWatchers writes the watched key of each datacenter and checks that the watchers at all agents see the
// change within the bound.
func (r *runner) checkWatchers(ctx context.Context) {
	for _, dc := range r.dcs {
		value := r.nextValue()
		writer := &workload.Client{Cluster: dc.router, Server: dc.router.dc * dc.cluster.Len(), Clock: r.elapsed}
		if op := writer.Put(ctx, watchedKey, value); op.Outcome != workload.Done || !op.Swapped {
			continue // there may still be an election
		}
		if violations := workload.AwaitAll(ctx, dc.watchers, value, r.WakeBound); len(violations) > 0 && ctx.Err() == nil {
			r.addViolations(violations...)
			return
		}
		r.report.Wakeups++
	}
}
