package gossip_test

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

func TestLeaveIsNotAFailure(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		a, b := l.startAgent(l.clientConfig(1)), l.startAgent(l.clientConfig(2))
		b.mustJoin(a)
		waitForStatuses(t, 5*time.Second, "node-1=alive node-2=alive", a, b)
		start := time.Now()
		if err := b.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(start); took > 6*time.Second {
			t.Errorf("leaving took %s", took)
		}
		waitForStatuses(t, time.Second, "node-1=alive node-2=left", a)
		if err := b.Leave(t.Context()); err != nil {
			t.Errorf("leaving twice: %v", err)
		}
	})
}

func TestStopWaitsForALeaveInProgress(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		a, b := l.startAgent(l.clientConfig(1)), l.startAgent(l.clientConfig(2))
		b.mustJoin(a)
		left := make(chan error, 1)
		go func() { left <- b.Leave(t.Context()) }()
		synctest.Wait()
		b.kill() // memberlist panics if this does not wait
		if err := <-left; err != nil {
			t.Error(err)
		}
		waitForStatuses(t, time.Second, "node-1=alive node-2=left", a)
	})
}

func TestALoneAgentLeavesAtOnce(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		a := l.startAgent(l.clientConfig(1))
		start := time.Now()
		if err := a.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(start); took != 0 {
			t.Errorf("leaving an empty pool took %s", took)
		}
	})
}

// TestLeaveRightAfterAStart restarts a failed agent that leaves before it has met the other
// members. They must record that it left, not that it failed again.
func TestLeaveRightAfterAStart(t *testing.T) {
	for _, c := range []struct {
		name string
		dir  string
		meet func(d *agent)
	}{
		{"while it joins", "", func(d *agent) { _, _ = d.Join(d.lab.t.Context(), []string{"a.example"}) }},
		{"while it tries to join", "", func(d *agent) { d.startRetryJoin(d.lab.t, gossip.RetryJoinConfig{Addresses: []string{"a.example"}}) }},
		{"with members of before", t.TempDir(), func(*agent) {}},
	} {
		t.Run(c.name, func(t *testing.T) {
			withTestNetwork(t, func(t *testing.T, l *testNetwork) {
				conf := l.clientConfig(3)
				conf.Dir = c.dir
				a, b, d := l.startAgent(l.clientConfig(1)), l.startAgent(l.clientConfig(2)), l.startAgent(conf)
				b.mustJoin(a)
				d.mustJoin(a)
				waitForStatuses(t, 5*time.Second, "node-1=alive node-2=alive node-3=alive", a, b, d)
				d.kill()
				waitForStatuses(t, 20*time.Second, "node-1=alive node-2=alive node-3=failed", a, b)
				conf = l.clientConfig(3)
				conf.Dir = c.dir
				conf.LookupIP = func(context.Context, string) ([]netip.Addr, error) {
					time.Sleep(time.Second)
					return []netip.Addr{netip.MustParseAddr("127.0.0.1")}, nil
				}
				d = l.startAgent(conf)
				var joining sync.WaitGroup
				joining.Go(func() { c.meet(d) })
				if c.dir == "" {
					synctest.Wait()
				}
				if err := d.Leave(t.Context()); err != nil {
					t.Fatal(err)
				}
				joining.Wait()
				waitForStatuses(t, time.Second, "node-1=alive node-2=alive node-3=left", a, b)
				d.kill()
				time.Sleep(time.Minute)
				waitForStatuses(t, 0, "node-1=alive node-2=alive node-3=left", a, b)
			})
		})
	}
}

func TestForceLeave(t *testing.T) {
	for _, c := range []struct {
		name, node  string
		prune, kill bool
		want        string
		fail        string
	}{
		{"a failed member is left", "node-3", false, true, "node-1=alive node-2=alive node-3=left", ""},
		{"pruned it is forgotten", "node-3", true, true, "node-1=alive node-2=alive", ""},
		{"an alive member stays", "node-3", false, false, "node-1=alive node-2=alive node-3=alive", ""},
		{"an alive member is not pruned", "node-3", true, false, "node-1=alive node-2=alive node-3=alive", ""},
		{"nobody of that name", "node-9", false, true, "node-1=alive node-2=alive node-3=failed",
			"agent: No node found with name 'node-9'"},
	} {
		t.Run(c.name, func(t *testing.T) {
			withTestNetwork(t, func(t *testing.T, l *testNetwork) {
				a, b, d := l.startAgent(l.clientConfig(1)), l.startAgent(l.clientConfig(2)), l.startAgent(l.clientConfig(3))
				b.mustJoin(a)
				d.mustJoin(a)
				waitForStatuses(t, 5*time.Second, "node-1=alive node-2=alive node-3=alive", a, b, d)
				if c.kill {
					d.kill()
					waitForStatuses(t, 20*time.Second, "node-1=alive node-2=alive node-3=failed", a, b)
				}
				err := b.ForceLeave(t.Context(), c.node, c.prune)
				if got := errText(err); got != c.fail {
					t.Fatalf("got error %q, want %q", got, c.fail)
				}
				if c.fail != "" && !failure.Is(err, failure.Invalid) {
					t.Errorf("kind is %s", failure.KindOf(err))
				}
				time.Sleep(20 * time.Second) // long enough for all members to delete the member
				waitForStatuses(t, 0, c.want, a, b)
			})
		})
	}
}

func errText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

func TestAFailedAgentComesBack(t *testing.T) {
	for _, c := range []struct {
		name    string
		down    time.Duration // time between failure and restart
		addr    string        // address after the restart
		id      string        // node id after the restart, if it changes
		within  time.Duration
		want    string
		logLine string
	}{
		{"same address, before it was missed", 500 * time.Millisecond, "127.0.0.3", "", 5 * time.Second, "127.0.0.3", ""},
		{"same address, after it failed", 30 * time.Second, "127.0.0.3", "", 5 * time.Second, "127.0.0.3", ""},
		{"new address, long after it failed", 3 * time.Minute, "127.0.0.33", "", 5 * time.Second, "127.0.0.33", ""},
		{"new address, just after it failed", 8 * time.Second, "127.0.0.33", "", 15 * time.Second, "127.0.0.33", ""},
		{"new address, before it was missed", 500 * time.Millisecond, "127.0.0.33", "", 10 * time.Second, "127.0.0.33", ""},
		{"reinstalled at a new address", 3 * time.Minute, "127.0.0.33", "f", 5 * time.Second, "127.0.0.33", ""},
		{"another node takes the name of one that just failed", 8 * time.Second, "127.0.0.33", "f", 90 * time.Second, "127.0.0.33", "temporarily rejected"},
	} {
		t.Run(c.name, func(t *testing.T) {
			withTestNetwork(t, func(t *testing.T, l *testNetwork) {
				a, b, d := l.startAgent(l.clientConfig(1)), l.startAgent(l.clientConfig(2)), l.startAgent(l.clientConfig(3))
				b.mustJoin(a)
				d.mustJoin(a)
				waitForStatuses(t, 5*time.Second, "node-1=alive node-2=alive node-3=alive", a, b, d)
				d.kill()
				time.Sleep(c.down)
				conf := l.clientConfig(3)
				conf.BindAddr = c.addr
				if c.id != "" {
					conf.Identity.ID = c.id
				}
				back := l.startAgent(conf)
				start := time.Now()
				// The first joins may be rejected, because the name is still reserved.
				back.startRetryJoin(t, gossip.RetryJoinConfig{Addresses: []string{"127.0.0.1", "127.0.0.2"}})
				for a.aliveAddrOf("node-3") != c.want || b.aliveAddrOf("node-3") != c.want {
					if time.Since(start) > c.within {
						t.Fatalf("after %s node-3 is %s and %s\n%s\n%s", c.within, a.memberStatuses(), b.memberStatuses(), a.log, back.log)
					}
					time.Sleep(50 * time.Millisecond)
				}
				t.Logf("back after %s", time.Since(start))
				if !a.log.contains(c.logLine) {
					t.Errorf("no %q in the log", c.logLine)
				}
			})
		})
	}
}

// aliveAddrOf returns the address of a member if it is alive.
func (a *agent) aliveAddrOf(name string) string {
	for _, m := range a.Members() {
		if m.Name == name && m.Status == gossip.StatusAlive {
			return m.Addr
		}
	}
	return ""
}

func TestPartitionHeals(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		a, b, c := l.startAgent(l.clientConfig(1)), l.startAgent(l.clientConfig(2)), l.startAgent(l.clientConfig(3))
		b.mustJoin(a)
		c.mustJoin(a)
		waitForStatuses(t, 5*time.Second, "node-1=alive node-2=alive node-3=alive", a, b, c)
		l.net.Partition([]string{"127.0.0.3"}, []string{"127.0.0.1", "127.0.0.2"})
		waitForStatuses(t, 30*time.Second, "node-1=alive node-2=alive node-3=failed", a, b)
		waitForStatuses(t, 60*time.Second, "node-1=failed node-2=failed node-3=alive", c)
		l.net.HealAll()
		waitForStatuses(t, 5*time.Minute, "node-1=alive node-2=alive node-3=alive", a, b, c)
	})
}

func TestOneWayCutFailsNobody(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		a, b, c := l.startAgent(l.clientConfig(1)), l.startAgent(l.clientConfig(2)), l.startAgent(l.clientConfig(3))
		b.mustJoin(a)
		c.mustJoin(a)
		waitForStatuses(t, 5*time.Second, "node-1=alive node-2=alive node-3=alive", a, b, c)
		l.net.Cut("127.0.0.1", "127.0.0.3") // the third member reaches both
		for range 300 {
			time.Sleep(time.Second)
			if v := a.memberStatuses(); strings.Contains(v, "failed") {
				t.Fatalf("node-1 sees %s", v)
			}
		}
	})
}

func TestMembersOfAnotherDatacenterAreRejected(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		a := l.startAgent(l.clientConfig(1))
		conf := l.clientConfig(2)
		conf.Identity.Datacenter = "dc2"
		b := l.startAgent(conf)
		n, err := b.Join(t.Context(), []string{"127.0.0.1"})
		if n != 0 || err == nil || !strings.Contains(err.Error(), `it is in datacenter "dc1", but this agent is in "dc2"`) {
			t.Fatalf("got %d, %v", n, err)
		}
		time.Sleep(time.Minute)
		waitForStatuses(t, 0, "node-1=alive", a)
		waitForStatuses(t, 0, "node-2=alive", b)
		if !a.log.contains("a LAN pool cannot span datacenters") {
			t.Errorf("no refusal in the log of the joined agent:\n%s", a.log)
		}
	})
}

// assertJoinRejected makes an agent join the one at 127.0.0.1, which must fail for the reason.
func assertJoinRejected(t *testing.T, a *agent, reason, text string) {
	t.Helper()
	_, err := a.Join(t.Context(), []string{"127.0.0.1"})
	none, ok := errors.AsType[*gossip.JoinError](err)
	if !ok || len(none.Failures) != 1 || none.Failures[0].Reason != reason || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want the reason %s and %q", err, reason, text)
	}
}

func TestMembersOfAnotherClusterAreRejected(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		a, b, c := l.startAgent(l.clientConfig(1)), l.startAgent(l.clientConfig(2)), l.startAgent(l.clientConfig(3))
		for x, id := range map[*agent]string{a: "red", b: "blue"} {
			if err := x.SetClusterID(id); err != nil {
				t.Fatal(err)
			}
		}
		assertJoinRejected(t, b, api.RejectedOtherCluster, "clusters cannot be merged")
		c.mustJoin(a) // an agent without a cluster may join any
		waitForStatuses(t, 5*time.Second, "node-1=alive node-3=alive", a, c)
	})
}

func TestTwoAgentsWithOneNodeID(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		a, b, conf := l.startAgent(l.clientConfig(1)), l.startAgent(l.clientConfig(2)), l.clientConfig(3)
		b.mustJoin(a)
		waitForStatuses(t, 5*time.Second, "node-1=alive node-2=alive", a, b)
		conf.Identity.ID = l.clientConfig(2).Identity.ID
		c := l.startAgent(conf)
		assertJoinRejected(t, c, api.RejectedCopiedData, "empty its entire data_dir")
		waitForStatuses(t, 0, "node-1=alive node-2=alive", a, b)
	})
}

func TestNamesConsulUsersHave(t *testing.T) {
	for _, name := range []string{"consul_server_01", "host.example.org", "ümlaut", "with space", "UPPER-lower"} {
		t.Run(name, func(t *testing.T) {
			withTestNetwork(t, func(t *testing.T, l *testNetwork) {
				conf := l.clientConfig(2)
				conf.NodeName = name
				conf.Identity.Datacenter = "consul_cluster"
				other := l.clientConfig(1)
				other.Identity.Datacenter = "consul_cluster"
				a, b := l.startAgent(other), l.startAgent(conf)
				b.mustJoin(a)
				for range 2 {
					time.Sleep(time.Second)
				}
				if a.aliveAddrOf(name) != "127.0.0.2" {
					t.Fatalf("members are %s", a.memberStatuses())
				}
			})
		})
	}
}

func TestWANPool(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		wan := func(n int, dc string) gossip.Config {
			c := l.clientConfig(n)
			c.Kind = gossip.WAN
			c.BindPort = gossip.DefaultWANPort
			c.Timing = gossip.DefaultTiming(gossip.WAN)
			c.Identity.Datacenter = dc
			c.Identity.Server, c.Identity.RPCPort = true, 8300
			return c
		}
		a, b := l.startAgent(wan(1, "dc_1")), l.startAgent(wan(2, "dc2"))
		b.mustJoin(a)
		waitForStatuses(t, 5*time.Second, "node-1.dc_1=alive node-2.dc2=alive", a, b)
		client := wan(3, "dc2")
		client.Identity.Server = false
		if _, err := gossip.New(client); !failure.Is(err, failure.Invalid) {
			t.Errorf("a client in the WAN pool: %v", err)
		}
		lan := l.clientConfig(3) // an agent that uses the WAN port by mistake
		lan.BindPort = gossip.DefaultWANPort
		lan.Identity.Datacenter = "dc_1"
		if _, err := l.startAgent(lan).Join(t.Context(), []string{"127.0.0.1"}); err == nil {
			t.Error("a client joined the WAN pool")
		}
		time.Sleep(time.Second)
		if !a.log.contains("not the WAN pool; join the WAN port of a server") {
			t.Errorf("the client is not in the log:\n%s", a.log)
		}
		waitForStatuses(t, 0, "node-1.dc_1=alive node-2.dc2=alive", a, b)
	})
}

// TestRestartedServerFindsOtherDatacenters restarts a server after a partition, when the other server of its
// datacenter still takes the other datacenter for failed.
func TestRestartedServerFindsOtherDatacenters(t *testing.T) {
	dir := t.TempDir()
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		wan := func(n int, dc string) gossip.Config {
			c := l.clientConfig(n)
			c.Kind, c.BindPort, c.Timing = gossip.WAN, gossip.DefaultWANPort, gossip.DefaultTiming(gossip.WAN)
			c.Identity.Datacenter, c.Identity.Server, c.Identity.RPCPort = dc, true, 8300
			return c
		}
		conf := wan(2, "dc1")
		conf.Dir = dir
		stays, restarts, far := l.startAgent(wan(1, "dc1")), l.startAgent(conf), l.startAgent(wan(3, "dc2"))
		restarts.mustJoin(stays)
		far.mustJoin(stays)
		const all = "node-1.dc1=alive node-2.dc1=alive node-3.dc2=alive"
		waitForStatuses(t, 10*time.Second, all, stays, restarts, far)
		l.net.Partition([]string{"127.0.0.1", "127.0.0.2"}, []string{"127.0.0.3"})
		waitForStatuses(t, 5*time.Minute, "node-1.dc1=alive node-2.dc1=alive node-3.dc2=failed", stays, restarts)
		time.Sleep(5 * time.Minute) // gossip to failed members stops
		restarts.kill()
		l.net.HealAll()
		restarts = l.startAgent(conf)
		restarts.startRetryJoin(t, gossip.RetryJoinConfig{Addresses: []string{"127.0.0.3"}})
		if took := waitForStatuses(t, 3*time.Second, all, restarts); took > 3*time.Second {
			t.Errorf("found the other datacenter after %v", took)
		}
	})
}

// TestWrongWANJoins joins addresses that cannot be those of another datacenter.
func TestWrongWANJoins(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		server := func(n int, kind gossip.PoolKind, dc, cluster string) gossip.Config {
			c := l.clientConfig(n)
			c.Identity.Datacenter, c.Identity.ClusterID = dc, cluster
			c.Identity.Server, c.Identity.RPCPort, c.Identity.WANJoinPort = true, 8300, gossip.DefaultWANPort
			if kind == gossip.WAN {
				c.Kind, c.BindPort, c.Timing = kind, gossip.DefaultWANPort, gossip.DefaultTiming(kind)
			}
			return c
		}
		lan1, wan1 := l.startAgent(server(1, gossip.LAN, "dc1", "red")), l.startAgent(server(1, gossip.WAN, "dc1", "red"))
		l.startAgent(server(2, gossip.LAN, "dc2", "blue"))
		wan2 := l.startAgent(server(2, gossip.WAN, "dc2", "blue"))
		wan1.mustJoin(wan2)
		same, other := l.startAgent(server(3, gossip.WAN, "dc1", "green")), l.startAgent(server(4, gossip.WAN, "DC2", "green"))
		neighbor := l.startAgent(server(5, gossip.LAN, "dc1", ""))
		for _, c := range []struct {
			name string
			from *agent
			to   string
			text string
		}{
			{"the LAN port of another datacenter", wan1, "127.0.0.2:8301", "it is in the LAN pool of datacenter \"dc2\""},
			{"the own LAN port", wan1, "127.0.0.1:8301", "it is in the LAN pool of datacenter \"dc1\""},
			{"the WAN port of a neighbour", neighbor, "127.0.0.1:8302", "it is in the WAN pool; join an agent's LAN port"},
			{"a datacenter with the same name", same, "127.0.0.1", "datacenter name \"dc1\" is used by both"},
			{"a third datacenter with the name of the second", other, "127.0.0.1", "datacenter name \"dc2\" is used by both"},
		} {
			if _, err := c.from.Join(t.Context(), []string{c.to}); !strings.Contains(errText(err), c.text) {
				t.Errorf("%s: got %q, want %q", c.name, errText(err), c.text)
			}
		}
		time.Sleep(time.Minute)
		waitForStatuses(t, 0, "node-1.dc1=alive node-2.dc2=alive", wan1, wan2)
		waitForStatuses(t, 0, "node-1=alive", lan1)
	})
}

// TestTagChangeDoesNotOutlastThePool checks that a stopping agent does not wait for a broadcast that cannot be sent. It
// would be silent for so long that it fails during a restart.
func TestTagChangeDoesNotOutlastThePool(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		a, b := l.startAgent(l.clientConfig(1)), l.startAgent(l.clientConfig(2))
		b.mustJoin(a)
		start, during := time.Now(), make(chan error)
		go func() { during <- b.SetTags(map[string]string{"x": "during"}) }()
		time.Sleep(time.Millisecond) // fake time: the change is waiting for its broadcast
		b.kill()
		errDuring, errAfter := <-during, b.SetTags(map[string]string{"x": "after"})
		if took := time.Since(start); errDuring != nil || errAfter != nil || took > 2*time.Second {
			t.Errorf("SetTags during and after shutdown = %v, %v after %v; want no errors within 2s", errDuring, errAfter, took)
		}
	})
}

func TestTagsChange(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		a, b := l.startAgent(l.clientConfig(1)), l.startAgent(l.clientConfig(2))
		b.mustJoin(a)
		waitForStatuses(t, 5*time.Second, "node-1=alive node-2=alive", a, b)
		_, changed := a.Changes().Watch()
		if err := b.SetTags(map[string]string{"build": "", "role": "consul", "port": "8300"}); err != nil {
			t.Fatal(err)
		}
		<-changed
		want := map[string]string{
			"role": "consul", "port": "8300", "dc": "dc1", "segment": "", "vsn": "2", "vsn_min": "2", "vsn_max": "3",
			"id": "00000000-0000-0000-0000-000000000002",
		}
		if got := a.Members()[1].Tags; !maps.Equal(got, want) {
			t.Error(cmp.Diff(want, got))
		}
	})
}

func TestFailedMembersAreReaped(t *testing.T) {
	for _, c := range []struct {
		name             string
		reconnectTimeout time.Duration // rc_tm of the failed agent
		present          time.Duration
		reapedAfter      time.Duration
	}{
		{"after the pool's reconnect_timeout", 0, 9 * time.Minute, 11 * time.Minute},
		{"after the agent's own", 3 * time.Minute, 2 * time.Minute, 4 * time.Minute},
	} {
		t.Run(c.name, func(t *testing.T) {
			withTestNetwork(t, func(t *testing.T, l *testNetwork) {
				conf, other := l.clientConfig(2), l.clientConfig(1)
				conf.Identity.ReconnectTimeout = c.reconnectTimeout
				other.ReconnectTimeout = 10 * time.Minute
				a, b := l.startAgent(other), l.startAgent(conf)
				b.mustJoin(a)
				waitForStatuses(t, 5*time.Second, "node-1=alive node-2=alive", a)
				b.kill()
				waitForStatuses(t, 30*time.Second, "node-1=alive node-2=failed", a)
				time.Sleep(c.present)
				waitForStatuses(t, 0, "node-1=alive node-2=failed", a)
				time.Sleep(c.reapedAfter - c.present)
				waitForStatuses(t, 0, "node-1=alive", a)
			})
		})
	}
}

func TestUserEvents(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		got := make(chan gossip.UserEvent, 8)
		conf := l.clientConfig(1)
		conf.OnUserEvent = func(e gossip.UserEvent) { got <- e }
		a, b := l.startAgent(conf), l.startAgent(l.clientConfig(2))
		b.mustJoin(a)
		if err := b.FireUserEvent("deploy", []byte("v2"), false); err != nil {
			t.Fatal(err)
		}
		if e := <-got; e.Name != "deploy" || string(e.Payload) != "v2" {
			t.Errorf("got %+v", e)
		}
		if err := b.FireUserEvent("deploy", make([]byte, 600), false); err == nil {
			t.Error("600 bytes were accepted")
		}
	})
}

func TestStatsAndCoordinate(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		a, b := l.startAgent(l.clientConfig(1)), l.startAgent(l.clientConfig(2))
		b.mustJoin(a)
		time.Sleep(10 * time.Second)
		stats := a.Stats()
		for _, k := range []string{
			"coordinate_resets", "encrypted", "event_queue", "event_time", "failed", "health_score",
			"intent_queue", "left", "member_time", "members", "query_queue", "query_time",
		} {
			if _, ok := stats[k]; !ok {
				t.Errorf("no %s in %v", k, stats)
			}
		}
		if stats["members"] != "2" || stats["encrypted"] != "false" || a.Encrypted() {
			t.Errorf("got %v", stats)
		}
		if c := a.Coordinate(); len(c.Vec) != 8 || c.Height <= 0 {
			t.Errorf("own coordinate is %+v", c)
		}
		if _, ok := a.CachedCoordinate("node-2"); !ok {
			t.Error("no coordinate of node-2")
		}
		if _, ok := a.CachedCoordinate("node-9"); ok {
			t.Error("a coordinate of an unknown member")
		}
	})
}

func TestBeforeRun(t *testing.T) {
	c := gossip.DefaultConfig(gossip.LAN)
	c.NodeName, c.Identity.Datacenter = "a", "dc1"
	p, err := gossip.New(c)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := p.Join(t.Context(), []string{"127.0.0.1"}); !failure.Is(err, failure.Unavailable) {
		t.Errorf("join: %v", err)
	}
	if err := p.Leave(t.Context()); !failure.Is(err, failure.Unavailable) {
		t.Errorf("leave: %v", err)
	}
	if err := p.SetTags(map[string]string{"x": "y"}); err != nil {
		t.Errorf("set tags: %v", err)
	}
	if p.Members() != nil || p.Stats() != nil || p.Encrypted() || p.PreviousMembers() != nil || len(p.Coordinate().Vec) != 8 {
		t.Error("a pool that does not run reports something")
	}
}

func TestANameStaysWithAnAgentThatHasJustFailed(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		a, b, conf := l.startAgent(l.clientConfig(1)), l.startAgent(l.clientConfig(2)), l.clientConfig(3)
		b.mustJoin(a)
		b.kill()
		waitForStatuses(t, time.Minute, "node-1=alive node-2=failed", a)
		conf.NodeName = "node-2"
		assertJoinRejected(t, l.startAgent(conf), api.RejectedNameReserved, "in case that agent recovers")
	})
}
