package chaos

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/test/workload"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// Config configures a run. DefaultConfig returns the usual values.
type Config struct {
	Binary string
	Dir    string // for the servers' data and logs, and the evidence of violations
	Seed   uint64
	// The run stops after Kills rounds with a kill, or after Duration, whichever comes first.
	Kills    int
	Duration time.Duration
	Servers  int
	Workers  int           // clients at each server
	Pace     time.Duration // mean delay between a client's operations
	Env      []string      // for the servers
	Extra    map[string]any
	Only     []FaultKind // empty allows all kinds that the fabric supports
	// WakeBound is the time within which a watcher must see a change. RecoverBound is the
	// time after a fault within which writes must work.
	WakeBound    time.Duration
	RecoverBound time.Duration
	CheckLimit   time.Duration // for checking the history of one key
	// KeepGoing continues the run after a violation.
	KeepGoing bool
	Log       io.Writer // progress, one line per round
}

// DefaultConfig returns a configuration with three servers and three clients at each.
func DefaultConfig() Config {
	return Config{
		Servers: 3, Workers: 3, Pace: 4 * time.Millisecond,
		WakeBound: 2 * time.Second, RecoverBound: 20 * time.Second, CheckLimit: time.Minute,
		Log: io.Discard,
	}
}

// Validate returns an error that names the first invalid value.
func (c Config) Validate() error {
	switch {
	case c.Binary == "" || c.Dir == "":
		return errors.New("chaos: no binary or no directory")
	case c.Kills <= 0 && c.Duration <= 0:
		return errors.New("chaos: neither a number of kills nor a duration: the run would not end")
	case c.Servers < 3 || c.Workers < 1:
		return errors.New("chaos: needs at least three servers and a client at each")
	}
	for _, kind := range c.Only {
		if !slices.Contains(faultKinds, kind) {
			return fmt.Errorf("chaos: there is no fault %q; the faults are %v", kind, faultKinds)
		}
	}
	return nil
}

// Report is the result of a run.
type Report struct {
	Seed         uint64
	Rounds       int
	Kills        int // rounds with a kill
	Faults       map[string]int
	Operations   int
	Unknown      int // writes without a known outcome
	Rejected     int // writes that were reported as not applied
	Acknowledged int // writes to keys that are written once, all of them read back
	Wakeups      int // changes that every watcher saw in time
	Recoveries   []time.Duration
	Violations   []workload.Violation
	Isolation    bool // whether servers could be isolated
	Elapsed      time.Duration
}

// runner is the state of one call of Run.
type runner struct {
	Config
	cluster  *Cluster
	fabric   Fabric
	schedule *Schedule
	watchers []*workload.Watcher
	ledger   workload.Ledger
	start    time.Time
	writes   int // to watched keys
	probes   int

	mu     sync.Mutex
	report Report
}

// Run runs a cluster on the fabric, injects faults and checks the invariants. Violations are in the report; an error
// means that the harness failed. All servers have exited when Run returns.
func Run(ctx context.Context, c Config, f Fabric) (Report, error) {
	if err := c.Validate(); err != nil {
		return Report{}, err
	}
	var without []FaultKind
	if !f.CanIsolate() {
		without = append(without, Isolate)
	}
	faults := NewSchedule(c.Seed, c.Only, without...)
	if len(faults.weights) == 0 {
		return Report{}, fmt.Errorf("chaos: the faults %v need Linux, root and iproute2", c.Only)
	}
	r := &runner{
		Config: c, fabric: f, start: time.Now(),
		schedule: faults,
		cluster:  NewCluster(ClusterConfig{Binary: c.Binary, Dir: c.Dir, Servers: c.Servers, Env: c.Env, Extra: c.Extra}, f),
		report:   Report{Seed: c.Seed, Faults: map[string]int{}, Isolation: f.CanIsolate()},
	}
	defer r.cluster.Close()
	err := r.run(ctx)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.report.Acknowledged = r.ledger.Total()
	r.report.Elapsed = time.Since(r.start)
	return r.report, err
}

func (r *runner) elapsed() time.Duration { return time.Since(r.start) }

func (r *runner) addViolations(violations ...workload.Violation) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, v := range violations {
		fmt.Fprintf(r.Log, "VIOLATION %v\n", v)
	}
	r.report.Violations = append(r.report.Violations, violations...)
}

func (r *runner) hasViolations() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.report.Violations) > 0
}

func (r *runner) run(ctx context.Context) error {
	for i := range r.cluster.Len() {
		if err := r.cluster.Start(i); err != nil {
			return err
		}
	}
	if _, bad := r.awaitRecovery(ctx); bad != nil {
		return fmt.Errorf("the cluster did not form: %w", bad)
	}
	watching, stopWatching := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer func() { stopWatching(); wg.Wait() }()
	for i := range r.cluster.Len() {
		for _, mode := range []workload.Mode{workload.Default, workload.Stale} {
			for _, key := range watchedKeys {
				w := workload.NewWatcher(r.cluster, i, key, mode, func(v workload.Violation) { r.addViolations(v) })
				r.watchers = append(r.watchers, w)
				wg.Go(func() { w.Run(watching) })
			}
		}
	}
	for number := 1; !r.isDone(ctx); number++ {
		if err := r.runRound(ctx, number); err != nil {
			return err
		}
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if r.hasViolations() && !r.KeepGoing {
		return nil
	}
	return r.checkLedger(ctx)
}

var watchedKeys = []string{"watched/a", "watched/b"}

func (r *runner) isDone(ctx context.Context) bool {
	if ctx.Err() != nil || r.hasViolations() && !r.KeepGoing {
		return true
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.Kills > 0 && r.report.Kills >= r.Kills || r.Duration > 0 && r.elapsed() >= r.Duration
}

// runRound injects one fault while clients read and write, waits for recovery, and checks the
// watchers and the clients' history.
func (r *runner) runRound(ctx context.Context, number int) error {
	fault := r.schedule.Next()
	rd := workload.NewRound(number, &r.ledger)
	stop := rd.Start(ctx, workload.Load{
		Cluster: r.cluster,
		Clock:   r.elapsed,
		Workers: r.cluster.Len() * r.Workers,
		Seed:    r.Seed,
		Pace:    r.Pace,
	})
	defer stop()
	backoff.Sleep(ctx, fault.Before)
	targets, err := r.injectFault(ctx, fault, rd)
	if err != nil {
		return fmt.Errorf("round %d, %v: %w", number, fault, err)
	}
	took, recoverErr := r.awaitRecovery(ctx)
	if recoverErr != nil {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		r.addViolations(workload.Violation{Invariant: workload.InvariantRecover, Detail: fmt.Sprintf("round %d, %v: %v", number, fault, recoverErr)})
	} else {
		r.checkWatchers(ctx)
	}
	stop()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err := r.cluster.CheckRunning(); err != nil {
		r.addViolations(workload.Violation{Invariant: workload.InvariantRecover, Detail: err.Error()})
	}
	r.checkRound(ctx, rd)
	r.countRound(rd, fault)
	fmt.Fprintf(r.Log, "%7.1fs round %d: %v (servers %v), %d operations, served again after %v\n",
		r.elapsed().Seconds(), number, fault, targets, len(rd.History.Ops()), took.Round(time.Millisecond))
	return nil
}

func (r *runner) countRound(rd *workload.Round, fault Fault) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.report.Rounds++
	r.report.Faults[string(fault.Kind)+" "+string(fault.Target)]++
	if fault.Kind == Kill {
		r.report.Kills++
	}
	for _, op := range rd.History.Ops() {
		r.report.Operations++
		switch op.Outcome {
		case workload.Unknown:
			r.report.Unknown++
		case workload.Rejected:
			r.report.Rejected++
		default: // counted above
		}
	}
}

// checkRound reads the round's final state and checks its history and ledger.
func (r *runner) checkRound(ctx context.Context, rd *workload.Round) {
	reader := &workload.Client{Cluster: r.cluster, ID: r.cluster.Len() * (r.Workers + 1), Clock: r.elapsed}
	for i := range r.cluster.Len() {
		reader.Server = i
		if op, ok := reader.List(ctx, rd.Prefix(), workload.Default); ok {
			rd.History.Add(op)
		}
	}
	ops := rd.History.Ops()
	violations := workload.CheckObserved(ops)
	violations = append(violations, workload.CheckLinearizable(ops, rd.Keys, r.CheckLimit, func(key string, html []byte) {
		r.saveEvidence(fmt.Sprintf("round-%d-%s.html", rd.Number, filepath.Base(key)), html)
	})...)
	if op, ok := reader.List(ctx, rd.LedgerPrefix(), workload.Default); ok {
		violations = append(violations, r.ledger.Check(rd.Number, op.Listed)...)
	}
	if len(violations) == 0 {
		return
	}
	r.addViolations(violations...)
	if data, err := json.Marshal(ops); err == nil {
		r.saveEvidence(fmt.Sprintf("round-%d-history.json", rd.Number), data)
	}
}

// saveEvidence stores a file beside the servers' data. An error is only logged: the violation
// itself is in the report.
func (r *runner) saveEvidence(name string, data []byte) {
	path := filepath.Join(r.Dir, name)
	if err := os.WriteFile(path, data, 0o600); err != nil {
		fmt.Fprintf(r.Log, "store evidence: %v\n", err)
		return
	}
	fmt.Fprintf(r.Log, "evidence: %s\n", path)
}

// checkLedger reads all acknowledged writes of the whole run back, from each
// server in turn.
func (r *runner) checkLedger(ctx context.Context) error {
	for number := 1; number <= r.report.Rounds; number++ {
		reader := &workload.Client{Cluster: r.cluster, Server: number % r.cluster.Len(), Clock: r.elapsed}
		op, ok := reader.List(ctx, workload.NewRound(number, nil).LedgerPrefix(), workload.Default)
		if !ok {
			return fmt.Errorf("read the acknowledged writes of round %d back from server %d: no answer", number, reader.Server)
		}
		r.addViolations(r.ledger.Check(number, op.Listed)...)
	}
	return nil
}

// checkWatchers writes the watched keys without a fault and checks that all watchers see the change within the bound.
// The delays between the writes differ, so that some watchers have just begun to wait and others have waited for some
// time.
func (r *runner) checkWatchers(ctx context.Context) {
	for _, between := range []time.Duration{0, 30 * time.Millisecond, 150 * time.Millisecond} {
		backoff.Sleep(ctx, between)
		for _, key := range watchedKeys {
			r.writes++
			value := fmt.Sprintf("watched.%d", r.writes)
			writer := &workload.Client{Cluster: r.cluster, Server: r.writes % r.cluster.Len(), Clock: r.elapsed}
			if op := writer.Put(ctx, key, value); op.Outcome != workload.Done || !op.Swapped {
				continue // there may still be an election
			}
			var watching []*workload.Watcher
			for _, w := range r.watchers {
				if w.Key() == key {
					watching = append(watching, w)
				}
			}
			if violations := workload.AwaitAll(ctx, watching, value, r.WakeBound); len(violations) > 0 && ctx.Err() == nil {
				r.addViolations(violations...)
				return
			}
			r.mu.Lock()
			r.report.Wakeups++
			r.mu.Unlock()
		}
	}
}

// injectFault starts a fault, waits, undoes it, and returns the affected servers.
func (r *runner) injectFault(ctx context.Context, f Fault, rd *workload.Round) ([]int, error) {
	targets, err := r.resolveTargets(ctx, f)
	if err != nil {
		return nil, err
	}
	switch f.Kind {
	case Kill:
		if f.AtAck {
			rd.RunAfterAck(ctx, r.cluster, r.elapsed, r.cluster.Len()*r.Workers+targets[0], func() { r.cluster.Kill(targets...) })
		} else {
			r.cluster.Kill(targets...)
		}
		backoff.Sleep(ctx, f.Hold)
		for _, i := range targets {
			if err := r.cluster.Start(i); err != nil {
				return targets, err
			}
		}
		return targets, nil
	case Restart:
		for _, i := range targets {
			if err := r.cluster.Process(i).Stop(time.Minute); err != nil {
				return targets, err
			}
			backoff.Sleep(ctx, f.Hold)
			if err := r.cluster.Start(i); err != nil {
				return targets, err
			}
		}
		return targets, nil
	case Pause:
		return targets, r.holdFault(ctx, f, targets, func(i int) error { return r.cluster.Process(i).Pause() }, func(i int) error { return r.cluster.Process(i).Resume() })
	case Isolate:
		return targets, r.holdFault(ctx, f, targets, r.fabric.Isolate, r.fabric.Heal)
	case Transfer:
		// The response is ignored: the server may reject the transfer.
		_, _ = r.cluster.Request(ctx, targets[0], http.MethodPut, "/v1/operator/raft/transfer-leader", "")
		backoff.Sleep(ctx, f.Hold)
		return targets, nil
	}
	return nil, fmt.Errorf("unknown act %q", f.Kind)
}

// holdFault calls begin for the servers, waits for the duration of the fault, and calls end.
func (r *runner) holdFault(ctx context.Context, f Fault, targets []int, begin, end func(int) error) error {
	for _, i := range targets {
		if err := begin(i); err != nil {
			return err
		}
		defer func() { _ = end(i) }() // also undoes the fault after an error; a second call is harmless
	}
	backoff.Sleep(ctx, f.Hold)
	for _, i := range targets {
		if err := end(i); err != nil {
			return err
		}
	}
	return nil
}

// resolveTargets returns the servers that currently match a fault's target. If the previous fault left no leader, it
// waits for one.
func (r *runner) resolveTargets(ctx context.Context, f Fault) ([]int, error) {
	n := r.cluster.Len()
	if f.Target == All {
		all := make([]int, n)
		for i := range all {
			all[i] = i
		}
		return all, nil
	}
	ctx, cancel := context.WithTimeout(ctx, r.RecoverBound)
	defer cancel()
	for {
		leader, err := r.cluster.Leader(ctx)
		follower := (leader + 1 + f.Pick%(n-1)) % n
		switch {
		case err != nil && ctx.Err() != nil:
			return nil, err
		case err != nil:
			backoff.Sleep(ctx, 20*time.Millisecond)
		case f.Target == Leader:
			return []int{leader}, nil
		case f.Target == Follower:
			return []int{follower}, nil
		default:
			return []int{leader, follower}, nil
		}
	}
}

// awaitRecovery waits until every server acknowledges a write and serves a default read, and returns how long that
// took. It fails immediately if a process has exited unexpectedly.
func (r *runner) awaitRecovery(ctx context.Context) (time.Duration, error) {
	began := time.Now()
	deadline := began.Add(r.RecoverBound)
	for i := range r.cluster.Len() {
		prober := &workload.Client{Cluster: r.cluster, Server: i, Clock: r.elapsed}
		for {
			r.probes++
			op := prober.Put(ctx, fmt.Sprintf("probe/%d", i), fmt.Sprintf("probe.%d", r.probes))
			if op.Outcome == workload.Done && op.Swapped {
				// A server that was down first applies the missing log entries. Until then its watchers may correctly
				// return late.
				if _, ok := prober.Get(ctx, op.Key, workload.Default); ok {
					break
				}
			}
			if err := r.cluster.CheckRunning(); err != nil {
				return 0, err
			}
			if ctx.Err() != nil || time.Now().After(deadline) {
				return 0, fmt.Errorf("server %d accepts no write within %v\n%s", i, r.RecoverBound, r.cluster.Process(i).LogTail(3000))
			}
			backoff.Sleep(ctx, 10*time.Millisecond)
		}
	}
	took := time.Since(began)
	r.mu.Lock()
	r.report.Recoveries = append(r.report.Recoveries, took)
	r.mu.Unlock()
	return took, nil
}
