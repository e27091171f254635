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

// server returns the configuration of a server at 127.0.0.n.
func (l *lab) server(n int, cluster string) gossip.Config {
	c := l.config(n)
	c.Identity.Server, c.Identity.RPCPort, c.Identity.ClusterID = true, 8300, cluster
	return c
}

// retryAll makes the agent join the addresses as retry_join does.
func (a *agent) retryAll(t *testing.T, addrs ...string) *agent {
	t.Helper()
	a.retry(t, gossip.RetryJoinConfig{Addresses: addrs})
	return a
}

// at returns "name=address" of the alive members in lower case, sorted.
func (a *agent) at() string {
	var out []string
	for _, m := range a.Members() {
		if m.Status == gossip.StatusAlive {
			out = append(out, strings.ToLower(m.Name)+"="+strings.TrimPrefix(m.Addr, "127.0.0."))
		}
	}
	slices.Sort(out)
	return strings.Join(out, " ")
}

// awaitAt waits until all agents have these alive members.
func awaitAt(t *testing.T, d time.Duration, want string, agents ...*agent) {
	t.Helper()
	for start := time.Now(); ; time.Sleep(50 * time.Millisecond) {
		var wrong *agent
		for _, a := range agents {
			if a.at() != want {
				wrong = a
			}
		}
		if wrong == nil {
			return
		}
		if time.Since(start) > d {
			t.Fatalf("after %s %s has %q, want %q\n%s", d, wrong.LocalMember().Addr, wrong.at(), want, wrong.log)
		}
	}
}

// keeps fails if the alive members of an agent change within d.
func keeps(t *testing.T, d time.Duration, want string, agents ...*agent) {
	t.Helper()
	for start := time.Now(); time.Since(start) < d; time.Sleep(200 * time.Millisecond) {
		awaitAt(t, 0, want, agents...)
	}
}

func TestTheFirstAgentKeepsItsName(t *testing.T) {
	for _, c := range []struct {
		name   string
		second func(c *gossip.Config)
		says   string
	}{
		{"the same name", func(*gossip.Config) {}, "set another node_name on one of them"},
		{"another letter case", func(c *gossip.Config) { c.NodeName = "WEB01" }, "set another node_name on one of them"},
		{"the second is a server", func(c *gossip.Config) { c.Identity.Server, c.Identity.RPCPort = true, 8300 }, "set another node_name on one of them"},
		{"a copied data directory", func(c *gossip.Config) { c.Identity.ID = "00000000-0000-0000-0000-000000000005" }, "empty its whole data_dir"},
	} {
		t.Run(c.name, func(t *testing.T) {
			inLab(t, func(t *testing.T, l *lab) {
				s1, s2 := l.start(l.server(1, "")), l.start(l.server(2, ""))
				s2.join(s1)
				first := l.config(5)
				first.NodeName = "web01"
				five := l.start(first).retryAll(t, "127.0.0.1", "127.0.0.2")
				const want = "node-1=1 node-2=2 web01=5"
				awaitAt(t, 5*time.Second, want, s1, s2, five)

				second := l.config(6)
				second.NodeName = "web01"
				c.second(&second)
				six := l.start(second).retryAll(t, "127.0.0.1", "127.0.0.2")
				keeps(t, 3*time.Minute, want, s1, s2, five)
				awaitAt(t, 0, "web01=6", six)
				for _, a := range []*agent{s1, five, six} {
					conflicts := a.NameConflicts()
					if len(conflicts) != 1 || conflicts[0].Holder != "127.0.0.5:8301" || conflicts[0].Refused != "127.0.0.6:8301" {
						t.Errorf("%s reports %+v", a.LocalMember().Addr, conflicts)
					}
					if got := strings.Count(a.log.String(), "two agents claim one name"); got != 1 || !a.log.has(c.says) {
						t.Errorf("%s logged it %d times, want once with %q:\n%s", a.LocalMember().Addr, got, c.says, a.log)
					}
				}

				// A restart does not cost the first agent its name, a permanent failure does.
				five.kill()
				time.Sleep(2 * time.Second)
				five = l.start(first).retryAll(t, "127.0.0.1", "127.0.0.2")
				awaitAt(t, 5*time.Second, want, s1, s2, five)
				keeps(t, time.Minute, want, s1, s2, five)
				five.kill()
				awaitAt(t, time.Minute, "node-1=1 node-2=2 web01=6", s1, s2, six)
			})
		})
	}
}

func TestTheFirstAgentKeepsItsNameWhenItMoves(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		s1 := l.start(l.server(1, ""))
		first, second := l.config(5), l.config(6)
		first.NodeName, second.NodeName = "web01", "web01"
		five := l.start(first).retryAll(t, "127.0.0.1")
		awaitAt(t, 5*time.Second, "node-1=1 web01=5", s1, five)
		l.start(second).retryAll(t, "127.0.0.1")
		time.Sleep(time.Minute)
		five.kill()
		time.Sleep(time.Second)
		first.BindAddr = "127.0.0.55"
		five = l.start(first).retryAll(t, "127.0.0.1")
		awaitAt(t, 15*time.Second, "node-1=1 web01=55", s1, five)
		keeps(t, time.Minute, "node-1=1 web01=55", s1, five)
	})
}

// TestYieldedNameComesBack admits two agents with one name at the same moment, at two servers. One
// of them yields, which does not affect the other, and is admitted when the name is free.
func TestYieldedNameComesBack(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		s1, s2 := l.start(l.server(1, "")), l.start(l.server(2, ""))
		s2.join(s1)
		first, second := l.config(5), l.config(6)
		first.NodeName, second.NodeName = "web01", "web01"
		l.net.Part([]string{"127.0.0.1", "127.0.0.5"}, []string{"127.0.0.2", "127.0.0.6"})
		five := l.start(first).retryAll(t, "127.0.0.1")
		six := l.start(second).retryAll(t, "127.0.0.2")
		time.Sleep(time.Second)
		l.net.HealAll()
		time.Sleep(time.Second)
		if s1.at() != "node-1=1 node-2=2 web01=5" || s2.at() != "node-1=1 node-2=2 web01=6" {
			t.Fatalf("the servers have %q and %q", s1.at(), s2.at())
		}
		six.Yield("127.0.0.5")
		if c := six.NameConflicts(); len(c) != 1 || c[0].Holder != "127.0.0.5:8301" || c[0].Refused != "127.0.0.6:8301" {
			t.Errorf("after yielding the conflicts are %+v", c)
		}
		time.Sleep(time.Second)
		if c := five.NameConflicts(); len(c) != 1 || c[0].Holder != "127.0.0.5:8301" || c[0].Refused != "127.0.0.6:8301" {
			t.Errorf("the agent that keeps the name reports %+v", c)
		}
		keeps(t, 10*time.Second, "node-1=1 node-2=2 web01=5", s1)
		awaitAt(t, time.Minute, "node-1=1 node-2=2 web01=5", s1, s2, five)
		keeps(t, 3*time.Minute, "node-1=1 node-2=2 web01=5", s1, s2, five)
		five.kill()
		// A server notices the failure within 15 s and keeps the name for 30 s. If it has refused the gossip about the other agent
		// meanwhile, it learns of that agent at its next exchange of members, within 30 s.
		awaitAt(t, 80*time.Second, "node-1=1 node-2=2 web01=6", s1, s2, six)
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
			inLab(t, func(t *testing.T, l *lab) {
				agents := map[int]*agent{
					1: l.start(l.server(1, red)), 2: l.start(l.config(2)), 3: l.start(l.server(3, blue)), 4: l.start(l.config(4)),
				}
				agents[2].join(agents[1])
				agents[4].join(agents[3])
				time.Sleep(time.Second)
				_, err := agents[c.from].Join(t.Context(), []string{fmt.Sprintf("127.0.0.%d", c.to)})
				if err == nil || !strings.Contains(err.Error(), "in cluster 22222222, this agent in cluster 11111111") {
					t.Errorf("the join fails with %v", err)
				}
				if failed, ok := errors.AsType[*gossip.JoinError](err); !ok || failed.Failures[0].Cluster != blue {
					t.Errorf("the join names no cluster: %+v", failed)
				}
				keeps(t, 3*time.Minute, "node-1=1 node-2=2", agents[1], agents[2])
				keeps(t, time.Second, "node-3=3 node-4=4", agents[3], agents[4])
			})
		})
	}
}

// TestAnAgentWithoutAClusterIsNoBridge joins a new agent to two clusters, one after the other.
func TestAnAgentWithoutAClusterIsNoBridge(t *testing.T) {
	for _, role := range []string{"client", "server"} {
		t.Run(role, func(t *testing.T) {
			inLab(t, func(t *testing.T, l *lab) {
				s1, s2 := l.start(l.server(1, "red")), l.start(l.server(2, "blue"))
				conf := l.config(3)
				if role == "server" {
					conf = l.server(3, "")
				}
				c := l.start(conf)
				n, err := c.Join(t.Context(), []string{"127.0.0.1", "127.0.0.2"})
				if n != 1 || err != nil {
					t.Fatalf("joined %d, %v", n, err)
				}
				first, other := s1, s2
				if strings.Contains(c.at(), "node-2") { // the servers may not know c yet
					first, other = s2, s1
				}
				awaitAt(t, 5*time.Second, c.at(), first)
				keeps(t, 3*time.Minute, c.at(), first, c)
				awaitAt(t, 0, other.LocalMember().Name+"="+strings.TrimPrefix(other.LocalMember().Addr, "127.0.0."), other)
			})
		})
	}
}

// TestAddressOfAnotherCluster replaces a server by one of another cluster, with the same name and
// address.
func TestAddressOfAnotherCluster(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		s1, s2, c := l.start(l.server(1, "red")), l.start(l.server(2, "red")), l.start(l.config(3))
		s2.join(s1)
		c.join(s1)
		awaitAt(t, 5*time.Second, "node-1=1 node-2=2 node-3=3", s1, s2, c)
		s2.kill()
		s4 := l.start(l.server(4, "blue"))
		s2 = l.start(l.server(2, "blue"))
		s2.join(s4)
		for _, s := range c.Servers() {
			if s.Name == "node-2" {
				c.ServerReplaced(s.Addr) // the client keeps its other server
			}
		}
		awaitAt(t, 2*time.Minute, "node-1=1 node-3=3", s1, c)
		keeps(t, 3*time.Minute, "node-1=1 node-3=3", s1, c)
		awaitAt(t, 0, "node-2=2 node-4=4", s2, s4)
	})
}

// TestANewAgentIsNotTakenForAnother starts an empty server at the former address of a server of
// another cluster, which still tries to reach it. Later the new server joins its own cluster.
func TestANewAgentIsNotTakenForAnother(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		s1, s2 := l.start(l.server(1, "red")), l.start(l.server(2, "red"))
		s2.join(s1)
		own := l.start(l.server(4, "blue"))
		awaitAt(t, 5*time.Second, "node-1=1 node-2=2", s1, s2)
		s2.kill()
		fresh := l.server(5, "")
		fresh.BindAddr, fresh.Joins = "127.0.0.2", true
		five := l.start(fresh)
		moved := l.server(2, "red")
		moved.BindAddr = "127.0.0.6"
		l.start(moved).retryAll(t, "127.0.0.1")
		keeps(t, 50*time.Second, "node-5=2", five)
		five.join(own)
		awaitAt(t, 5*time.Second, "node-4=4 node-5=2", five, own)
	})
}

// TestARebuiltClusterGetsItsClientsBack replaces all servers at once by those of a new cluster,
// with the same names and addresses.
func TestARebuiltClusterGetsItsClientsBack(t *testing.T) {
	for _, away := range []time.Duration{0, 10 * time.Minute} {
		t.Run(away.String(), func(t *testing.T) {
			inLab(t, func(t *testing.T, l *lab) {
				s1, s2 := l.start(l.server(1, "red")), l.start(l.server(2, "red"))
				s2.join(s1)
				c3, c4 := l.start(l.config(3)).retryAll(t, "127.0.0.1", "127.0.0.2"), l.start(l.config(4)).retryAll(t, "127.0.0.1", "127.0.0.2")
				awaitAt(t, 5*time.Second, "node-1=1 node-2=2 node-3=3 node-4=4", s1, s2, c3, c4)
				s1.kill()
				s2.kill()
				time.Sleep(away)
				one, two := l.server(1, "blue"), l.server(2, "blue")
				one.Identity.ID, two.Identity.ID = "new-1", "new-2"
				s1, s2 = l.start(one), l.start(two)
				s2.join(s1)
				start := time.Now()
				for _, s := range c3.Servers() { // as when the new servers reject their RPC connections
					c3.ServerReplaced(s.Addr)
					c4.ServerReplaced(s.Addr)
				}
				for clusters := ""; clusters != "blue blue blue blue"; time.Sleep(50 * time.Millisecond) {
					if time.Since(start) > 8*time.Second {
						t.Fatalf("after %s the members are %s, in the clusters %s\n%s", time.Since(start), c3.at(), clusters, c3.log)
					}
					clusters = ""
					for _, m := range c3.Members() {
						clusters = strings.TrimSpace(clusters + " " + m.Tags["cluster"])
					}
				}
				awaitAt(t, 30*time.Second, "node-1=1 node-2=2 node-3=3 node-4=4", s1, s2, c3, c4)
				t.Logf("back after %s", time.Since(start))
			})
		})
	}
}

// A client that died with the servers keeps the tag of their cluster until its failure is detected.
func TestADeadClientDoesNotDelayTheMoveToARebuiltCluster(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		s, c, dead := l.start(l.server(1, "red")), l.start(l.config(2)), l.start(l.config(3))
		c.join(s)
		dead.join(s)
		time.Sleep(5 * time.Second)
		s.kill()
		dead.kill()
		rebuilt := l.server(1, "blue")
		rebuilt.Identity.ID = "new-1"
		s = l.start(rebuilt)
		c.ServerReplaced(c.Servers()[0].Addr)
		time.Sleep(3 * time.Second)
		if got := c.Servers()[0].ClusterID; got != "blue" {
			t.Errorf("the client's server is in cluster %q, want blue\n%s", got, c.log)
		}
		awaitAt(t, 0, "node-1=1 node-2=2", s)
	})
}

// TestARebuiltClusterWithNewNamesGetsItsClientsBack replaces all servers by others at the same addresses.
func TestARebuiltClusterWithNewNamesGetsItsClientsBack(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		s1, s2 := l.start(l.server(1, "red")), l.start(l.server(2, "red"))
		s2.join(s1)
		c := l.start(l.config(3))
		c.join(s1)
		awaitAt(t, 5*time.Second, "node-1=1 node-2=2 node-3=3", s1, s2, c)
		s1.kill()
		s2.kill()
		one, two := l.server(1, "blue"), l.server(2, "blue")
		one.NodeName, one.Identity.ID = "new-1", "new-1"
		two.NodeName, two.Identity.ID = "new-2", "new-2"
		s1, s2 = l.start(one), l.start(two)
		s2.join(s1)
		for _, s := range c.Servers() { // as when the new servers reject its RPC connections
			c.ServerReplaced(s.Addr)
		}
		awaitAt(t, 5*time.Second, "new-1=1 new-2=2 node-3=3", s1, s2)
	})
}

// A single server whose retry_join has only its own address never joins another agent.
func TestAServerWithAClusterAdmitsItsMembersBeforeItHasJoined(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		conf := l.server(1, "blue")
		conf.Joins = true
		s1, s2 := l.start(conf), l.start(l.server(2, "blue"))
		s2.join(s1)
		awaitAt(t, 5*time.Second, "node-1=1 node-2=2", s1, s2)
	})
}

// TestARenamedAgentIsInAtOnce restarts an agent with another name at the same address, before the
// failure of the old name is detected.
func TestARenamedAgentIsInAtOnce(t *testing.T) {
	for _, name := range []string{"other", "NODE-3"} {
		t.Run(name, func(t *testing.T) {
			inLab(t, func(t *testing.T, l *lab) {
				s1, s2, c := l.start(l.config(1)), l.start(l.config(2)), l.start(l.config(3))
				s2.join(s1)
				c.join(s1)
				await(t, 5*time.Second, "node-1=alive node-2=alive node-3=alive", s1, s2)
				c.kill()
				conf := l.config(3)
				conf.NodeName = name
				c = l.start(conf)
				c.join(s1)
				time.Sleep(time.Second)
				if s2.addrOf(name) != "127.0.0.3" {
					t.Fatalf("the others have %s", s2.view())
				}
				time.Sleep(time.Minute)
				if got := s2.addrOf(name) + s2.addrOf("node-3"); got != "127.0.0.3" {
					t.Errorf("after a minute the others have %s", s2.view())
				}
				if conflicts := s1.NameConflicts(); len(conflicts) > 0 {
					t.Errorf("conflicts are %+v", conflicts)
				}
			})
		})
	}
}
