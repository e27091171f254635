package schedule

import (
	"fmt"
	"net/http"
	"net/netip"
	"time"

	"github.com/ctl-sh/ctl/internal/test/workload"
)

// secondKeys is the number of keys in the second cluster.
const secondKeys = 30

func secondAddr(n int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 2, byte(n + 1)}) }

// secondCluster is another cluster on the same network, with its own data, which the cluster under test must not mix
// with.
type secondCluster struct {
	create func() (Cluster, error)
	tested *prober // probes the cluster under test
	record *recorder
	probe  *prober // nil until start
}

// start starts the cluster unless it runs, writes its data, and returns its prober.
func (c *secondCluster) start(size int) (*prober, error) {
	if c.probe != nil {
		return c.probe, nil
	}
	created, err := c.create()
	if err != nil {
		return nil, err
	}
	cluster := &serverGroup{Cluster: created, clock: c.record.elapsed}
	c.probe = c.tested.forCluster(cluster)
	var join []netip.Addr
	for i := range size {
		join = append(join, secondAddr(i))
	}
	for i := range size {
		s := cluster.addToSlot(i, Server{Name: fmt.Sprintf("other%d", i+1), Addr: secondAddr(i), Join: join, Expect: size})
		if err := cluster.Start(s); err != nil {
			return nil, err
		}
	}
	first := cluster.serverInSlot(0)
	for i := range secondKeys {
		if !c.probe.pollUntil(time.Minute, func() bool { return c.probe.putKey(first, fmt.Sprintf("other/%d", i), "other") }) {
			return nil, fmt.Errorf("the other cluster accepts no write")
		}
	}
	return c.probe, nil
}

// close kills the second cluster's agents.
func (c *secondCluster) close() error {
	if c.probe == nil {
		return nil
	}
	return c.probe.cluster.Close()
}

// checkNoMixing checks that the second cluster, if it was started, has its own data and no
// other, and that the cluster under test has none of it.
func (c *secondCluster) checkNoMixing() {
	if c.probe == nil {
		return
	}
	s := c.probe.cluster.serverInSlot(0)
	var keys map[string]workload.Entry
	responded := c.probe.pollUntil(healedBound, func() bool {
		got, _, err := c.probe.newClient(s).Read(c.probe.ctx, "", "recurse")
		keys = got
		return err == nil && c.probe.putKey(s, "probe/other", c.probe.clock().String())
	})
	if !responded {
		c.record.addViolationf(invariantOneCluster, "the other cluster does not serve any more")
		return
	}
	expected, foreign := 0, 0
	for key, e := range keys {
		switch {
		case e.Value == "other":
			expected++
		case key != "probe/other":
			foreign++
		}
	}
	if expected != secondKeys || foreign > 0 {
		c.record.addViolationf(invariantOneCluster, "the other cluster has %d of its %d keys, and %d of this one",
			expected, secondKeys, foreign)
	}
	for _, s := range c.tested.cluster.allServers() {
		got, _, err := c.tested.newClient(s).Read(c.tested.ctx, "other/", "recurse&stale")
		if err == nil && len(got) > 0 {
			c.record.addViolationf(invariantOneCluster, "%s has %d keys of the other cluster", s.Name, len(got))
		}
	}
}

// joinSecondCluster is the operator's mistake: `ctl join` with an address of another cluster.
func (o *operator) joinSecondCluster(st Step) error {
	second, err := o.second.start(1 + st.Variant/2%2*2)
	if err != nil {
		return err
	}
	s := o.agents.claimServer(st.Pick)
	defer o.agents.releaseServer(s)
	if !o.probe.pollUntil(healedBound, o.probe.allHaveRaftState) {
		return errNotApplicable
	}
	requester, from, to := o.probe, s, second.cluster.serverInSlot(0)
	if st.Variant%2 == 0 {
		requester, from, to = second, to, from
	}
	a, err := requester.request(from, 10*time.Second, http.MethodPut, "/v1/agent/join/"+to.Addr.String())
	o.record.logf("%s joins %s of another cluster: %d %s %v", from.Name, to.Name, a.Status, a.Body, err)
	time.Sleep(st.Hold)
	return nil
}

// reuseAddress starts a server of the second cluster at the address of a dead server,
// as happens to containers, and moves it back after a while.
func (o *operator) reuseAddress(st Step) error {
	second, err := o.second.start(1 + st.Variant%2*2)
	if err != nil {
		return err
	}
	s, guest := o.agents.claimServer(st.Pick), second.cluster.serverInSlot(0)
	defer o.agents.releaseServer(s)
	if !o.probe.pollUntil(healedBound, o.probe.allHaveRaftState) {
		return errNotApplicable
	}
	move := func(to netip.Addr) error {
		if err := second.cluster.Kill(guest); err != nil {
			return err
		}
		guest.Addr = to
		return second.cluster.Start(guest)
	}
	originalAddr := guest.Addr
	err = o.agents.withLock(func() error {
		if err := o.agents.killAgents(s); err != nil {
			return err
		}
		o.record.logf("%s of another cluster starts at %v", guest.Name, s.Addr)
		return move(s.Addr)
	})
	if err != nil {
		return err
	}
	time.Sleep(st.Hold)
	return o.agents.withLock(func() error {
		if err := move(originalAddr); err != nil {
			return err
		}
		return o.agents.startAgent(s)
	})
}
