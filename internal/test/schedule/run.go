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

// Bounds of waits. They are generous: a state that takes longer is never reached.
const (
	// wholeBound is for all faults to end and every replaced server to become a voter.
	wholeBound = 8 * time.Minute
	// healedBound is for the same once every fault has ended.
	healedBound = 3 * time.Minute
)

// Site is the place where a schedule is played.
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
	// Calm is for how long all members must stay unchanged to have settled.
	// Autopilot may remove a server that was down when it has just returned.
	Calm time.Duration
	// Notice is for an election, and for gossip to notice a failure.
	Notice time.Duration
	// Answer is for a write and a read, with a fault on another server.
	Answer time.Duration
	// Wake is for a blocking query, without a fault.
	Wake time.Duration
}

// Play plays a schedule and ends the clusters of the site. The function that it
// returns checks the history of all clients, stores the evidence of violations in
// the site's directory, and returns the report. It computes for as long as a
// second and waits for nothing, so that it need not run under fake time.
func Play(ctx context.Context, s Schedule, site Site) func() Report {
	r := play(ctx, s, site)
	return func() Report {
		r.clients.checkHistory()
		if r.record.violated() {
			r.record.saveEvidence(s, r.clients.round.History.Ops())
		}
		return r.record.report
	}
}

// run is a schedule that is played: an operator and an injector do its steps at the
// same time, while clients read and write.
type run struct {
	record   *recorder
	cluster  *group
	second   *secondCluster
	clients  *clients
	locks    *lockClients
	operator *operator
	faults   *injector
	checker  *checker
}

func newRun(ctx context.Context, s Schedule, site Site) *run {
	record := newRecorder(s.Seed, site.Dir)
	cluster := &group{Cluster: site.Cluster, clock: record.clock}
	agents := newSupervisor(cluster, record)
	probe := &prober{ctx: ctx, cluster: cluster, clock: record.clock, calm: site.Limits.Calm}
	quorum := &quorum{agents: agents, probe: probe, record: record, lost: map[string]bool{}}
	clients := newClients(cluster, record)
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
	return &run{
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

// play does all steps of the schedule, and the checks that need the running cluster.
func play(ctx context.Context, s Schedule, site Site) *run {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r := newRun(ctx, s, site)
	defer r.close()
	if err := r.operator.bootstrap(); err != nil {
		r.record.violatef(workload.InvariantRecover, "%v", err)
		return r
	}
	if err := r.locks.start(ctx, r.checker.probe); err != nil {
		r.record.violatef(workload.InvariantRecover, "%v", err)
		return r
	}
	defer r.locks.stop()
	r.clients.start(ctx, s)
	var tracks sync.WaitGroup
	tracks.Go(func() {
		r.track(s.Operations, func(st Step) { r.record.finish(st, r.operator.operate(st)) })
	})
	tracks.Go(func() {
		var active sync.WaitGroup
		defer active.Wait()
		r.track(s.Faults, func(st Step) {
			active.Go(func() { r.record.finish(st, r.faults.inject(st)) })
		})
	})
	tracks.Wait()
	end := func() error { return nil }
	if s.Last.Kind != "" && !r.record.violated() {
		end = r.checker.checkOthers(s.Last)
	}
	r.checker.checkHealed(end)
	r.clients.stop()
	r.record.report.Cluster = r.record.clock()
	return r
}

// track begins steps in their order, until a promise is broken.
func (r *run) track(steps []Step, begin func(Step)) {
	for _, s := range steps {
		time.Sleep(s.After)
		if r.record.violated() {
			return
		}
		r.record.logf("%v", s)
		begin(s)
	}
}

// close ends the agents of both clusters.
func (r *run) close() {
	err := r.second.close()
	if err = errors.Join(err, r.cluster.Close()); err != nil {
		r.record.violatef(promiseHarness, "%v", err)
	}
}
