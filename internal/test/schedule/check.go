package schedule

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/test/workload"
)

// The invariants that only this package checks.
const (
	invariantMembership    = "every living server is a Raft peer in its role, and no other"
	invariantNeverVoter    = "a read replica is never a voter"
	invariantOneCluster    = "two clusters do not mix"
	invariantEqual         = "the whole state of all servers is equal"
	invariantMinorityFault = "a fault of a minority does not affect the other servers"
	invariantHarness       = "the harness works"
)

// checker checks the cluster's invariants after the steps of a schedule.
type checker struct {
	cluster *serverGroup
	agents  *supervisor
	probe   *prober
	faults  *injector
	clients *kvClients
	locks   *lockClients
	second  *secondCluster
	record  *recorder
	network Network
	limits  Limits
}

// checkMinorityFault starts a fault on a minority and checks that all other servers respond as before. The fault lasts
// until the caller undoes it.
func (c *checker) checkMinorityFault(st Step) (undo func() error) {
	none := func() error { return nil }
	if c.probe.awaitStable(convergeBound) != nil {
		return none // healAndCheck reports it
	}
	if len(c.cluster.voters()) < 3 {
		return none
	}
	c.record.logf("lasting: %v", st)
	undo, targets, err := c.faults.startFault(st)
	c.record.countStep("lasting "+st.Kind, err)
	if err != nil {
		return none
	}
	limit := c.limits.Response
	if st.Kind == SlowLinks {
		limit *= 2 // a write and a read at a slow leader take several round trips each
	}
	time.Sleep(c.limits.Detect)
	for n := range 20 {
		for _, s := range c.cluster.allServers() {
			if slices.Contains(targets, s) {
				continue
			}
			began := time.Now()
			wrote := c.probe.putKey(s, "probe/others", fmt.Sprint(n))
			_, read := c.probe.newClient(s).Get(c.probe.ctx, "probe/others", workload.Default)
			if took := time.Since(began); !wrote || !read || took > limit {
				c.record.addViolationf(invariantMinorityFault, "with %q on %v, at %s: wrote %t, read %t, after %v",
					st.Kind, serverNames(targets), s.Name, wrote, read, took)
				return undo
			}
		}
		time.Sleep(500 * time.Millisecond)
	}
	return undo
}

// healAndCheck undoes all faults, the lasting one with undo, waits until the cluster has recovered, and checks its
// state. It stops the clients.
func (c *checker) healAndCheck(undo func() error) {
	c.record.logf("heal")
	if err := errors.Join(undo(), c.network.Heal()); err != nil {
		c.record.addViolationf(invariantHarness, "%v", err)
	}
	for _, s := range c.cluster.allServers() {
		if err := c.agents.startAfter(0, s); err != nil {
			return
		}
	}
	if !c.probe.pollUntil(healedBound, c.probe.allAcceptWrites) {
		c.record.saveGoroutines()
		c.record.addViolationf(workload.InvariantRecover, "%s", c.probe.describeServers())
	} else if err := c.probe.awaitStable(healedBound); err != nil {
		c.record.addViolationf(invariantMembership, "%v", err)
	}
	for _, s := range c.cluster.allServers() {
		if c.cluster.hasExited(s) {
			c.record.addViolationf(workload.InvariantRecover, "%s ended by itself: %v", s.Name, c.cluster.ExitError(s))
		}
	}
	c.checkWatchers()
	c.clients.stop()
	c.locks.stop()
	c.clients.checkLedger(c.probe)
	c.locks.check(c.probe.ctx, c.limits.Wake)
	c.checkStatesEqual()
	c.second.checkNoMixing()
}

// checkWatchers checks that blocking queries return changes in time.
func (c *checker) checkWatchers() {
	if c.record.hasViolations() {
		return
	}
	ctx, cancel := context.WithCancel(c.probe.ctx)
	var watching sync.WaitGroup
	defer func() { cancel(); watching.Wait() }()
	var watchers []*workload.Watcher
	for _, s := range c.cluster.allServers() {
		for _, mode := range []workload.Mode{workload.Default, workload.Stale} {
			w := workload.NewWatcher(c.cluster, s.Slot, "watched/a", mode, func(v workload.Violation) { c.record.addViolations(v) })
			watchers = append(watchers, w)
			watching.Go(func() { w.Run(ctx) })
		}
	}
	for n := range 6 {
		time.Sleep(time.Duration(n) * 30 * time.Millisecond)
		value := fmt.Sprintf("watched.%d", n)
		if c.probe.putKey(c.cluster.pickServer(n), "watched/a", value) {
			c.record.addViolations(workload.AwaitAll(ctx, watchers, value, c.limits.Wake)...)
		}
	}
}

// checkStatesEqual compares the whole state of all servers.
func (c *checker) checkStatesEqual() {
	var slots []int
	for _, s := range c.cluster.allServers() {
		slots = append(slots, s.Slot)
	}
	var differ string
	if !c.probe.pollUntil(time.Minute, func() bool {
		differ = workload.CompareStates(c.probe.ctx, c.cluster, slots)
		return differ == ""
	}) {
		c.record.addViolationf(invariantEqual, "%s", differ)
	}
}
