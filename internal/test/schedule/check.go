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

// The promises that only this package checks.
const (
	promiseWhole      = "every living server is a voter, and no other"
	promiseOneCluster = "two clusters do not mix"
	promiseEqual      = "the whole state of all servers is equal"
	promiseOthers     = "a fault of a minority does not affect the other servers"
	promiseHarness    = "the harness works"
)

// checker checks the promises of the cluster after the steps of a schedule.
type checker struct {
	cluster *group
	agents  *supervisor
	probe   *prober
	faults  *injector
	clients *clients
	locks   *lockClients
	second  *secondCluster
	record  *recorder
	network Network
	limits  Limits
}

// checkOthers begins a fault on a minority and checks that all other servers answer as
// before. The fault lasts until the caller ends it.
func (c *checker) checkOthers(st Step) (end func() error) {
	none := func() error { return nil }
	if c.probe.settled(wholeBound) != nil {
		return none // checkHealed reports it
	}
	if len(c.cluster.servers()) < 3 {
		return none
	}
	c.record.logf("lasting: %v", st)
	end, on, err := c.faults.begin(st)
	c.record.count("lasting "+st.Kind, err)
	if err != nil {
		return none
	}
	limit := c.limits.Answer
	if st.Kind == SlowLinks {
		limit *= 2 // a write and a read at a slow leader take several round trips each
	}
	time.Sleep(c.limits.Notice)
	for n := range 20 {
		for _, s := range c.cluster.servers() {
			if slices.Contains(on, s) {
				continue
			}
			began := time.Now()
			wrote := c.probe.put(s, "probe/others", fmt.Sprint(n))
			_, read := c.probe.client(s).Get(c.probe.ctx, "probe/others", workload.Default)
			if took := time.Since(began); !wrote || !read || took > limit {
				c.record.violatef(promiseOthers, "with %q on %v, at %s: wrote %t, read %t, after %v",
					st.Kind, names(on), s.Name, wrote, read, took)
				return end
			}
		}
		time.Sleep(500 * time.Millisecond)
	}
	return end
}

// checkHealed ends all faults, the lasting one by end, waits until the cluster has
// recovered, and checks its state. It stops the clients.
func (c *checker) checkHealed(end func() error) {
	c.record.logf("heal")
	if err := errors.Join(end(), c.network.Heal()); err != nil {
		c.record.violatef(promiseHarness, "%v", err)
	}
	for _, s := range c.cluster.servers() {
		if err := c.agents.startAfter(0, s); err != nil {
			return
		}
	}
	if !c.probe.await(healedBound, c.probe.serving) {
		c.record.saveGoroutines()
		c.record.violatef(workload.InvariantRecover, "%s", c.probe.describe())
	} else if err := c.probe.settled(healedBound); err != nil {
		c.record.violatef(promiseWhole, "%v", err)
	}
	for _, s := range c.cluster.servers() {
		if c.cluster.hasEnded(s) {
			c.record.violatef(workload.InvariantRecover, "%s ended by itself: %v", s.Name, c.cluster.Ended(s))
		}
	}
	c.checkWatchers()
	c.clients.stop()
	c.locks.stop()
	c.clients.checkLedger(c.probe)
	c.locks.check(c.probe.ctx, c.limits.Wake)
	c.checkEqual()
	c.second.check()
}

// checkWatchers checks that blocking queries return changes in time.
func (c *checker) checkWatchers() {
	if c.record.violated() {
		return
	}
	ctx, cancel := context.WithCancel(c.probe.ctx)
	var watching sync.WaitGroup
	defer func() { cancel(); watching.Wait() }()
	var watchers []*workload.Watcher
	for _, s := range c.cluster.servers() {
		for _, mode := range []workload.Mode{workload.Default, workload.Stale} {
			w := workload.NewWatcher(c.cluster, s.Slot, "watched/a", mode, func(v workload.Violation) { c.record.violate(v) })
			watchers = append(watchers, w)
			watching.Go(func() { w.Run(ctx) })
		}
	}
	for n := range 6 {
		time.Sleep(time.Duration(n) * 30 * time.Millisecond)
		value := fmt.Sprintf("watched.%d", n)
		if c.probe.put(c.cluster.pick(n), "watched/a", value) {
			c.record.violate(workload.AwaitAll(ctx, watchers, value, c.limits.Wake)...)
		}
	}
}

// checkEqual compares the whole state of all servers.
func (c *checker) checkEqual() {
	var slots []int
	for _, s := range c.cluster.servers() {
		slots = append(slots, s.Slot)
	}
	var differ string
	if !c.probe.await(time.Minute, func() bool {
		differ = workload.CompareStates(c.probe.ctx, c.cluster, slots)
		return differ == ""
	}) {
		c.record.violatef(promiseEqual, "%s", differ)
	}
}
