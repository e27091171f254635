package gossip_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
)

// serverConfig returns the configuration of a server at 127.0.0.n.
func (l *testNetwork) serverConfig(n int, cluster string) gossip.Config {
	c := l.clientConfig(n)
	c.Identity.Server, c.Identity.RPCPort, c.Identity.ClusterID = true, 8300, cluster
	return c
}

// retryJoinAddrs makes the agent join the addresses as retry_join does.
func (a *agent) retryJoinAddrs(t *testing.T, addrs ...string) *agent {
	t.Helper()
	a.startRetryJoin(t, gossip.RetryJoinConfig{Addresses: addrs})
	return a
}

// aliveAddrs returns "name=address" of the alive members in lower case, sorted.
func (a *agent) aliveAddrs() string {
	var out []string
	for _, m := range a.Members() {
		if m.Status == gossip.StatusAlive {
			out = append(out, strings.ToLower(m.Name)+"="+strings.TrimPrefix(m.Addr, "127.0.0."))
		}
	}
	slices.Sort(out)
	return strings.Join(out, " ")
}

// waitForAliveAddrs waits until all agents have these alive members.
func waitForAliveAddrs(t *testing.T, d time.Duration, want string, agents ...*agent) {
	t.Helper()
	for start := time.Now(); ; time.Sleep(50 * time.Millisecond) {
		var wrong *agent
		for _, a := range agents {
			if a.aliveAddrs() != want {
				wrong = a
			}
		}
		if wrong == nil {
			return
		}
		if time.Since(start) > d {
			t.Fatalf("after %s %s has %q, want %q\n%s", d, wrong.LocalMember().Addr, wrong.aliveAddrs(), want, wrong.log)
		}
	}
}

// assertAliveAddrsStable fails if the alive members of an agent change within d.
func assertAliveAddrsStable(t *testing.T, d time.Duration, want string, agents ...*agent) {
	t.Helper()
	for start := time.Now(); time.Since(start) < d; time.Sleep(200 * time.Millisecond) {
		waitForAliveAddrs(t, 0, want, agents...)
	}
}

func TestTheFirstAgentKeepsItsName(t *testing.T) {
	for _, c := range []struct {
		name   string
		second func(c *gossip.Config)
		says   string
	}{
		{"the same name", func(*gossip.Config) {}, "change node_name on one of them"},
		{"another letter case", func(c *gossip.Config) { c.NodeName = "WEB01" }, "change node_name on one of them"},
		{"the second is a server", func(c *gossip.Config) { c.Identity.Server, c.Identity.RPCPort = true, 8300 }, "change node_name on one of them"},
		{"a copied data directory", func(c *gossip.Config) { c.Identity.ID = "00000000-0000-0000-0000-000000000005" }, "empty its entire data_dir"},
	} {
		t.Run(c.name, func(t *testing.T) {
			withTestNetwork(t, func(t *testing.T, l *testNetwork) {
				s1, s2 := l.startAgent(l.serverConfig(1, "")), l.startAgent(l.serverConfig(2, ""))
				s2.mustJoin(s1)
				first := l.clientConfig(5)
				first.NodeName = "web01"
				five := l.startAgent(first).retryJoinAddrs(t, "127.0.0.1", "127.0.0.2")
				const want = "node-1=1 node-2=2 web01=5"
				waitForAliveAddrs(t, 5*time.Second, want, s1, s2, five)

				second := l.clientConfig(6)
				second.NodeName = "web01"
				c.second(&second)
				six := l.startAgent(second).retryJoinAddrs(t, "127.0.0.1", "127.0.0.2")
				assertAliveAddrsStable(t, 3*time.Minute, want, s1, s2, five)
				waitForAliveAddrs(t, 0, "web01=6", six)
				for _, a := range []*agent{s1, five, six} {
					conflicts := a.NameConflicts()
					if len(conflicts) != 1 || conflicts[0].Holder != "127.0.0.5:8301" || conflicts[0].Rejected != "127.0.0.6:8301" {
						t.Errorf("%s reports %+v", a.LocalMember().Addr, conflicts)
					}
					if got := strings.Count(a.log.String(), "node name conflict"); got != 1 || !a.log.contains(c.says) {
						t.Errorf("%s logged it %d times, want once with %q:\n%s", a.LocalMember().Addr, got, c.says, a.log)
					}
				}

				// A restart does not cost the first agent its name, a permanent failure does.
				five.kill()
				time.Sleep(2 * time.Second)
				five = l.startAgent(first).retryJoinAddrs(t, "127.0.0.1", "127.0.0.2")
				waitForAliveAddrs(t, 5*time.Second, want, s1, s2, five)
				assertAliveAddrsStable(t, time.Minute, want, s1, s2, five)
				five.kill()
				waitForAliveAddrs(t, time.Minute, "node-1=1 node-2=2 web01=6", s1, s2, six)
			})
		})
	}
}

func TestTheFirstAgentKeepsItsNameWhenItMoves(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		s1 := l.startAgent(l.serverConfig(1, ""))
		first, second := l.clientConfig(5), l.clientConfig(6)
		first.NodeName, second.NodeName = "web01", "web01"
		five := l.startAgent(first).retryJoinAddrs(t, "127.0.0.1")
		waitForAliveAddrs(t, 5*time.Second, "node-1=1 web01=5", s1, five)
		l.startAgent(second).retryJoinAddrs(t, "127.0.0.1")
		time.Sleep(time.Minute)
		five.kill()
		time.Sleep(time.Second)
		first.BindAddr = "127.0.0.55"
		five = l.startAgent(first).retryJoinAddrs(t, "127.0.0.1")
		waitForAliveAddrs(t, 15*time.Second, "node-1=1 web01=55", s1, five)
		assertAliveAddrsStable(t, time.Minute, "node-1=1 web01=55", s1, five)
	})
}

// TestYieldedNameComesBack admits two agents with one name at the same moment, at two servers. One
// of them yields, which does not affect the other, and is admitted when the name is free.
func TestYieldedNameComesBack(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		s1, s2 := l.startAgent(l.serverConfig(1, "")), l.startAgent(l.serverConfig(2, ""))
		s2.mustJoin(s1)
		first, second := l.clientConfig(5), l.clientConfig(6)
		first.NodeName, second.NodeName = "web01", "web01"
		l.net.Partition([]string{"127.0.0.1", "127.0.0.5"}, []string{"127.0.0.2", "127.0.0.6"})
		five := l.startAgent(first).retryJoinAddrs(t, "127.0.0.1")
		six := l.startAgent(second).retryJoinAddrs(t, "127.0.0.2")
		time.Sleep(time.Second)
		l.net.HealAll()
		time.Sleep(time.Second)
		if s1.aliveAddrs() != "node-1=1 node-2=2 web01=5" || s2.aliveAddrs() != "node-1=1 node-2=2 web01=6" {
			t.Fatalf("the servers have %q and %q", s1.aliveAddrs(), s2.aliveAddrs())
		}
		six.YieldName("127.0.0.5")
		if c := six.NameConflicts(); len(c) != 1 || c[0].Holder != "127.0.0.5:8301" || c[0].Rejected != "127.0.0.6:8301" {
			t.Errorf("after yielding the conflicts are %+v", c)
		}
		time.Sleep(time.Second)
		if c := five.NameConflicts(); len(c) != 1 || c[0].Holder != "127.0.0.5:8301" || c[0].Rejected != "127.0.0.6:8301" {
			t.Errorf("the agent that keeps the name reports %+v", c)
		}
		assertAliveAddrsStable(t, 10*time.Second, "node-1=1 node-2=2 web01=5", s1)
		waitForAliveAddrs(t, time.Minute, "node-1=1 node-2=2 web01=5", s1, s2, five)
		assertAliveAddrsStable(t, 3*time.Minute, "node-1=1 node-2=2 web01=5", s1, s2, five)
		five.kill()
		// A server notices the failure within 15 s and reserves the name for 30 s. If it has rejected the gossip about
		// the other agent meanwhile, it learns of that agent at its next push/pull, within 30 s.
		waitForAliveAddrs(t, 80*time.Second, "node-1=1 node-2=2 web01=6", s1, s2, six)
	})
}

func TestTwoClustersDoNotMerge(t *testing.T) {
	const red, blue = "11111111-aaaa", "22222222-bbbb"
	for _, c := range []struct {
		name     string
		from, to int
	}{
		{"a server joins a server", 1, 3},
		{"a server joins a client", 1, 4},
		{"a client joins a server", 2, 3},
		{"a client joins a client", 2, 4},
	} {
		t.Run(c.name, func(t *testing.T) {
			withTestNetwork(t, func(t *testing.T, l *testNetwork) {
				agents := map[int]*agent{
					1: l.startAgent(l.serverConfig(1, red)), 2: l.startAgent(l.clientConfig(2)), 3: l.startAgent(l.serverConfig(3, blue)), 4: l.startAgent(l.clientConfig(4)),
				}
				agents[2].mustJoin(agents[1])
				agents[4].mustJoin(agents[3])
				time.Sleep(time.Second)
				_, err := agents[c.from].Join(t.Context(), []string{fmt.Sprintf("127.0.0.%d", c.to)})
				if err == nil || !strings.Contains(err.Error(), "in cluster 22222222, but this agent is in cluster 11111111") {
					t.Errorf("the join fails with %v", err)
				}
				if failed, ok := errors.AsType[*gossip.JoinError](err); !ok || failed.Failures[0].Cluster != blue {
					t.Errorf("the join names no cluster: %+v", failed)
				}
				assertAliveAddrsStable(t, 3*time.Minute, "node-1=1 node-2=2", agents[1], agents[2])
				assertAliveAddrsStable(t, time.Second, "node-3=3 node-4=4", agents[3], agents[4])
			})
		})
	}
}

// TestAnAgentWithoutAClusterIsNoBridge joins a new agent to two clusters, one after the other.
func TestAnAgentWithoutAClusterIsNoBridge(t *testing.T) {
	for _, role := range []string{"client", "server"} {
		t.Run(role, func(t *testing.T) {
			withTestNetwork(t, func(t *testing.T, l *testNetwork) {
				s1, s2 := l.startAgent(l.serverConfig(1, "red")), l.startAgent(l.serverConfig(2, "blue"))
				conf := l.clientConfig(3)
				if role == "server" {
					conf = l.serverConfig(3, "")
				}
				c := l.startAgent(conf)
				n, err := c.Join(t.Context(), []string{"127.0.0.1", "127.0.0.2"})
				if n != 1 || err != nil {
					t.Fatalf("joined %d, %v", n, err)
				}
				first, other := s1, s2
				if strings.Contains(c.aliveAddrs(), "node-2") { // the servers may not know c yet
					first, other = s2, s1
				}
				waitForAliveAddrs(t, 5*time.Second, c.aliveAddrs(), first)
				assertAliveAddrsStable(t, 3*time.Minute, c.aliveAddrs(), first, c)
				waitForAliveAddrs(t, 0, other.LocalMember().Name+"="+strings.TrimPrefix(other.LocalMember().Addr, "127.0.0."), other)
			})
		})
	}
}

// TestAddressOfAnotherCluster replaces a server by one of another cluster, with the same name and
// address.
func TestAddressOfAnotherCluster(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		s1, s2, c := l.startAgent(l.serverConfig(1, "red")), l.startAgent(l.serverConfig(2, "red")), l.startAgent(l.clientConfig(3))
		s2.mustJoin(s1)
		c.mustJoin(s1)
		waitForAliveAddrs(t, 5*time.Second, "node-1=1 node-2=2 node-3=3", s1, s2, c)
		s2.kill()
		s4 := l.startAgent(l.serverConfig(4, "blue"))
		s2 = l.startAgent(l.serverConfig(2, "blue"))
		s2.mustJoin(s4)
		for _, s := range c.Servers() {
			if s.Name == "node-2" {
				c.MarkServerReplaced(s.Addr) // the client keeps its other server
			}
		}
		waitForAliveAddrs(t, 2*time.Minute, "node-1=1 node-3=3", s1, c)
		assertAliveAddrsStable(t, 3*time.Minute, "node-1=1 node-3=3", s1, c)
		waitForAliveAddrs(t, 0, "node-2=2 node-4=4", s2, s4)
	})
}

// TestANewAgentIsNotTakenForAnother starts an empty server at the former address of a server of
// another cluster, which still tries to reach it. Later the new server joins its own cluster.
func TestANewAgentIsNotTakenForAnother(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		s1, s2 := l.startAgent(l.serverConfig(1, "red")), l.startAgent(l.serverConfig(2, "red"))
		s2.mustJoin(s1)
		own := l.startAgent(l.serverConfig(4, "blue"))
		waitForAliveAddrs(t, 5*time.Second, "node-1=1 node-2=2", s1, s2)
		s2.kill()
		fresh := l.serverConfig(5, "")
		fresh.BindAddr, fresh.HasJoinAddrs = "127.0.0.2", true
		five := l.startAgent(fresh)
		moved := l.serverConfig(2, "red")
		moved.BindAddr = "127.0.0.6"
		l.startAgent(moved).retryJoinAddrs(t, "127.0.0.1")
		assertAliveAddrsStable(t, 50*time.Second, "node-5=2", five)
		five.mustJoin(own)
		waitForAliveAddrs(t, 5*time.Second, "node-4=4 node-5=2", five, own)
	})
}

// TestARebuiltClusterGetsItsClientsBack replaces all servers at once by those of a new cluster,
// with the same names and addresses.
func TestARebuiltClusterGetsItsClientsBack(t *testing.T) {
	for _, downtime := range []time.Duration{0, 10 * time.Minute} {
		t.Run(downtime.String(), func(t *testing.T) {
			withTestNetwork(t, func(t *testing.T, l *testNetwork) {
				s1, s2 := l.startAgent(l.serverConfig(1, "red")), l.startAgent(l.serverConfig(2, "red"))
				s2.mustJoin(s1)
				c3, c4 := l.startAgent(l.clientConfig(3)).retryJoinAddrs(t, "127.0.0.1", "127.0.0.2"), l.startAgent(l.clientConfig(4)).retryJoinAddrs(t, "127.0.0.1", "127.0.0.2")
				waitForAliveAddrs(t, 5*time.Second, "node-1=1 node-2=2 node-3=3 node-4=4", s1, s2, c3, c4)
				s1.kill()
				s2.kill()
				time.Sleep(downtime)
				one, two := l.serverConfig(1, "blue"), l.serverConfig(2, "blue")
				one.Identity.ID, two.Identity.ID = "new-1", "new-2"
				s1, s2 = l.startAgent(one), l.startAgent(two)
				s2.mustJoin(s1)
				start := time.Now()
				for _, s := range c3.Servers() { // as when the new servers reject their RPC connections
					c3.MarkServerReplaced(s.Addr)
					c4.MarkServerReplaced(s.Addr)
				}
				for clusters := ""; clusters != "blue blue blue blue"; time.Sleep(50 * time.Millisecond) {
					if time.Since(start) > 8*time.Second {
						t.Fatalf("after %s the members are %s, in the clusters %s\n%s", time.Since(start), c3.aliveAddrs(), clusters, c3.log)
					}
					clusters = ""
					for _, m := range c3.Members() {
						clusters = strings.TrimSpace(clusters + " " + m.Tags["cluster"])
					}
				}
				waitForAliveAddrs(t, 30*time.Second, "node-1=1 node-2=2 node-3=3 node-4=4", s1, s2, c3, c4)
				t.Logf("back after %s", time.Since(start))
			})
		})
	}
}

// A client that died with the servers keeps the tag of their cluster until its failure is detected.
func TestADeadClientDoesNotDelayTheMoveToARebuiltCluster(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		s, c, dead := l.startAgent(l.serverConfig(1, "red")), l.startAgent(l.clientConfig(2)), l.startAgent(l.clientConfig(3))
		c.mustJoin(s)
		dead.mustJoin(s)
		time.Sleep(5 * time.Second)
		s.kill()
		dead.kill()
		rebuilt := l.serverConfig(1, "blue")
		rebuilt.Identity.ID = "new-1"
		s = l.startAgent(rebuilt)
		c.MarkServerReplaced(c.Servers()[0].Addr)
		time.Sleep(3 * time.Second)
		if got := c.Servers()[0].ClusterID; got != "blue" {
			t.Errorf("the client's server is in cluster %q, want blue\n%s", got, c.log)
		}
		waitForAliveAddrs(t, 0, "node-1=1 node-2=2", s)
	})
}

// TestARebuiltClusterWithNewNamesGetsItsClientsBack replaces all servers by others at the same addresses.
func TestARebuiltClusterWithNewNamesGetsItsClientsBack(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		s1, s2 := l.startAgent(l.serverConfig(1, "red")), l.startAgent(l.serverConfig(2, "red"))
		s2.mustJoin(s1)
		c := l.startAgent(l.clientConfig(3))
		c.mustJoin(s1)
		waitForAliveAddrs(t, 5*time.Second, "node-1=1 node-2=2 node-3=3", s1, s2, c)
		s1.kill()
		s2.kill()
		one, two := l.serverConfig(1, "blue"), l.serverConfig(2, "blue")
		one.NodeName, one.Identity.ID = "new-1", "new-1"
		two.NodeName, two.Identity.ID = "new-2", "new-2"
		s1, s2 = l.startAgent(one), l.startAgent(two)
		s2.mustJoin(s1)
		for _, s := range c.Servers() { // as when the new servers reject its RPC connections
			c.MarkServerReplaced(s.Addr)
		}
		waitForAliveAddrs(t, 5*time.Second, "new-1=1 new-2=2 node-3=3", s1, s2)
	})
}

// A single server whose retry_join has only its own address never joins another agent.
func TestAServerWithAClusterAdmitsItsMembersBeforeItHasJoined(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		conf := l.serverConfig(1, "blue")
		conf.HasJoinAddrs = true
		s1, s2 := l.startAgent(conf), l.startAgent(l.serverConfig(2, "blue"))
		s2.mustJoin(s1)
		waitForAliveAddrs(t, 5*time.Second, "node-1=1 node-2=2", s1, s2)
	})
}

// TestARenamedAgentIsInAtOnce restarts an agent with another name at the same address, before the
// failure of the old name is detected.
func TestARenamedAgentIsInAtOnce(t *testing.T) {
	for _, name := range []string{"other", "NODE-3"} {
		t.Run(name, func(t *testing.T) {
			withTestNetwork(t, func(t *testing.T, l *testNetwork) {
				s1, s2, c := l.startAgent(l.clientConfig(1)), l.startAgent(l.clientConfig(2)), l.startAgent(l.clientConfig(3))
				s2.mustJoin(s1)
				c.mustJoin(s1)
				waitForStatuses(t, 5*time.Second, "node-1=alive node-2=alive node-3=alive", s1, s2)
				c.kill()
				conf := l.clientConfig(3)
				conf.NodeName = name
				c = l.startAgent(conf)
				c.mustJoin(s1)
				time.Sleep(time.Second)
				if s2.aliveAddrOf(name) != "127.0.0.3" {
					t.Fatalf("the others have %s", s2.memberStatuses())
				}
				time.Sleep(time.Minute)
				if got := s2.aliveAddrOf(name) + s2.aliveAddrOf("node-3"); got != "127.0.0.3" {
					t.Errorf("after a minute the others have %s", s2.memberStatuses())
				}
				if conflicts := s1.NameConflicts(); len(conflicts) > 0 {
					t.Errorf("conflicts are %+v", conflicts)
				}
			})
		})
	}
}
