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

// secondCluster is another cluster on the same network, with data of its own, which
// the cluster under test must not mix with.
type secondCluster struct {
	create func() (Cluster, error)
	tested *prober // of the cluster under test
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
	cluster := &group{Cluster: created, clock: c.record.clock}
	c.probe = c.tested.of(cluster)
	var join []netip.Addr
	for i := range size {
		join = append(join, secondAddr(i))
	}
	for i := range size {
		s := cluster.add(i, Server{Name: fmt.Sprintf("other%d", i+1), Addr: secondAddr(i), Join: join, Expect: size})
		if err := cluster.Start(s); err != nil {
			return nil, err
		}
	}
	first := cluster.server(0)
	for i := range secondKeys {
		if !c.probe.await(time.Minute, func() bool { return c.probe.put(first, fmt.Sprintf("other/%d", i), "other") }) {
			return nil, fmt.Errorf("the other cluster accepts no write")
		}
	}
	return c.probe, nil
}

// close ends its agents.
func (c *secondCluster) close() error {
	if c.probe == nil {
		return nil
	}
	return c.probe.cluster.Close()
}

// check checks that the second cluster, if it was started, has its own data and no
// other, and that the cluster under test has none of it.
func (c *secondCluster) check() {
	if c.probe == nil {
		return
	}
	s := c.probe.cluster.server(0)
	var keys map[string]workload.Entry
	answered := c.probe.await(healedBound, func() bool {
		got, _, err := c.probe.client(s).Read(c.probe.ctx, "", "recurse")
		keys = got
		return err == nil && c.probe.put(s, "probe/other", c.probe.clock().String())
	})
	if !answered {
		c.record.violatef(promiseOneCluster, "the other cluster does not serve any more")
		return
	}
	own, foreign := 0, 0
	for key, e := range keys {
		switch {
		case e.Value == "other":
			own++
		case key != "probe/other":
			foreign++
		}
	}
	if own != secondKeys || foreign > 0 {
		c.record.violatef(promiseOneCluster, "the other cluster has %d of its %d keys, and %d of this one",
			own, secondKeys, foreign)
	}
	for _, s := range c.tested.cluster.servers() {
		got, _, err := c.tested.client(s).Read(c.tested.ctx, "other/", "recurse&stale")
		if err == nil && len(got) > 0 {
			c.record.violatef(promiseOneCluster, "%s has %d keys of the other cluster", s.Name, len(got))
		}
	}
}

// joinSecond is the operator's mistake: `ctl join` with an address of another cluster.
func (o *operator) joinSecond(st Step) error {
	second, err := o.second.start(1 + st.Variant/2%2*2)
	if err != nil {
		return err
	}
	s := o.agents.claim(st.Pick)
	defer o.agents.release(s)
	if !o.probe.await(healedBound, o.probe.allBelong) {
		return errNoRoom
	}
	asked, from, to := o.probe, s, second.cluster.server(0)
	if st.Variant%2 == 0 {
		asked, from, to = second, to, from
	}
	a, err := asked.request(from, 10*time.Second, http.MethodPut, "/v1/agent/join/"+to.Addr.String())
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
	s, guest := o.agents.claim(st.Pick), second.cluster.server(0)
	defer o.agents.release(s)
	if !o.probe.await(healedBound, o.probe.allBelong) {
		return errNoRoom
	}
	move := func(to netip.Addr) error {
		if err := second.cluster.Kill(guest); err != nil {
			return err
		}
		guest.Addr = to
		return second.cluster.Start(guest)
	}
	own := guest.Addr
	err = o.agents.exclusively(func() error {
		if err := o.agents.kill(s); err != nil {
			return err
		}
		o.record.logf("%s of another cluster starts at %v", guest.Name, s.Addr)
		return move(s.Addr)
	})
	if err != nil {
		return err
	}
	time.Sleep(st.Hold)
	return o.agents.exclusively(func() error {
		if err := move(own); err != nil {
			return err
		}
		return o.agents.start(s)
	})
}
