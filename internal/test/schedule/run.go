package schedule

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/ctl-sh/ctl/internal/test/workload"
)

// Timeouts. They are generous: a state that takes longer is never reached.
const (
	// convergeBound is the time for all faults to finish and every replaced server to become a voter.
	convergeBound = 8 * time.Minute
	// healedBound is the same once every fault has been undone.
	healedBound = 3 * time.Minute
)

// Site is the environment in which a schedule is played.
type Site struct {
	Cluster Cluster
	Network Network
	// Other returns a second cluster on the same network. It is called once.
	Other func() (Cluster, error)
	// Dir is for copies of data directories, and for the evidence of violations.
	Dir    string
	Limits Limits
}

// Limits are the times within which a cluster must react.
type Limits struct {
	// Settle is how long membership must stay unchanged to count as stable. Autopilot may remove a server that was down
	// just after it has returned.
	Settle time.Duration
	// Detect bounds an election, and failure detection by gossip.
	Detect time.Duration
	// Response bounds a write and a read, with a fault on another server.
	Response time.Duration
	// Wake bounds the wake-up of a blocking query, without a fault.
	Wake time.Duration
}

// Play plays a schedule and shuts down the site's clusters. The returned function checks the history of all clients,
// stores the evidence of violations in the site's directory, and returns the report. It computes for up to a second and
// waits for nothing, so it need not run under fake time.
func Play(ctx context.Context, s Schedule, site Site) func() Report {
	r := runSchedule(ctx, s, site)
	return func() Report {
		r.clients.checkHistory()
		if r.record.hasViolations() {
			r.record.saveEvidence(s, r.clients.round.History.Ops())
		}
		return r.record.report
	}
}

// runner plays a schedule: an operator and an injector perform its steps concurrently, while clients read and write.
type runner struct {
	record   *recorder
	cluster  *serverGroup
	second   *secondCluster
	clients  *kvClients
	locks    *lockClients
	operator *operator
	faults   *injector
	checker  *checker
}

func newRunner(ctx context.Context, s Schedule, site Site) *runner {
	record := newRecorder(s.Seed, site.Dir)
	cluster := &serverGroup{Cluster: site.Cluster, clock: record.elapsed}
	agents := newSupervisor(cluster, record)
	probe := &prober{ctx: ctx, cluster: cluster, clock: record.elapsed, settleTime: site.Limits.Settle}
	quorum := &quorumGuard{agents: agents, probe: probe, record: record, lost: map[string]bool{}}
	clients := newKVClients(cluster, record)
	locks := newLockClients(cluster, record, s)
	second := &secondCluster{create: site.Other, tested: probe, record: record}
	faults := &injector{
		ctx:     ctx,
		cluster: cluster,
		agents:  agents,
		probe:   probe,
		quorum:  quorum,
		clients: clients,
		network: site.Network,
		record:  record,
		rand:    rand.New(rand.NewPCG(s.Seed, 2)),
		active:  semaphore.NewWeighted(maxActive),
	}
	return &runner{
		record:  record,
		cluster: cluster,
		second:  second,
		clients: clients,
		locks:   locks,
		faults:  faults,
		operator: &operator{
			cluster: cluster,
			agents:  agents,
			probe:   probe,
			quorum:  quorum,
			faults:  faults,
			second:  second,
			record:  record,
			initial: s.Servers,
		},
		checker: &checker{
			cluster: cluster,
			agents:  agents,
			probe:   probe,
			faults:  faults,
			clients: clients,
			locks:   locks,
			second:  second,
			record:  record,
			network: site.Network,
			limits:  site.Limits,
		},
	}
}

// runSchedule performs all steps of the schedule, and the checks that need the running cluster.
func runSchedule(ctx context.Context, s Schedule, site Site) *runner {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r := newRunner(ctx, s, site)
	defer r.close()
	var watching sync.WaitGroup
	watchCtx, stopWatching := context.WithCancel(ctx)
	defer func() { stopWatching(); watching.Wait() }()
	watching.Go(func() { r.checker.watchVoters(watchCtx) })
	if err := r.operator.bootstrap(s.Replicas); err != nil {
		r.record.addViolationf(workload.InvariantRecover, "%v", err)
		return r
	}
	if err := r.locks.start(ctx, r.checker.probe); err != nil {
		r.record.addViolationf(workload.InvariantRecover, "%v", err)
		return r
	}
	defer r.locks.stop()
	r.clients.start(ctx, s)
	var tracks sync.WaitGroup
	tracks.Go(func() {
		r.runSteps(s.Operations, func(st Step) { r.record.finishStep(st, r.operator.runOperation(st)) })
	})
	tracks.Go(func() {
		var active sync.WaitGroup
		defer active.Wait()
		r.runSteps(s.Faults, func(st Step) {
			active.Go(func() { r.record.finishStep(st, r.faults.injectFault(st)) })
		})
	})
	tracks.Wait()
	undo := func() error { return nil }
	if s.Last.Kind != "" && !r.record.hasViolations() {
		undo = r.checker.checkMinorityFault(s.Last)
	}
	r.checker.healAndCheck(undo)
	r.clients.stop()
	r.record.report.Cluster = r.record.elapsed()
	return r
}

// runSteps starts steps in order, until an invariant is violated.
func (r *runner) runSteps(steps []Step, begin func(Step)) {
	for _, s := range steps {
		time.Sleep(s.After)
		if r.record.hasViolations() {
			return
		}
		r.record.logf("%v", s)
		begin(s)
	}
}

// close kills the agents of both clusters.
func (r *runner) close() {
	err := r.second.close()
	if err = errors.Join(err, r.cluster.Close()); err != nil {
		r.record.addViolationf(invariantHarness, "%v", err)
	}
}
