package roster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// serverMember returns the member of server sN at 10.0.0.N.
func serverMember(n int) gossip.Member {
	name := fmt.Sprint("s", n)
	return gossip.Member{
		Name:   name,
		Addr:   fmt.Sprint("10.0.0.", n),
		Port:   8301,
		Status: gossip.StatusAlive,
		Tags:   map[string]string{"role": "consul", "dc": "dc1", "id": "id-" + name, "port": "8300", "acl_phase": "enforcing"},
	}
}

// withFields returns a copy of m with other values: pairs of "name", "addr" or a tag, and the value.
func withFields(m gossip.Member, pairs ...string) gossip.Member {
	m.Tags = maps.Clone(m.Tags)
	for pair := range slices.Chunk(pairs, 2) {
		switch pair[0] {
		case "name":
			m.Name = pair[1]
		case "addr":
			m.Addr = pair[1]
		default:
			m.Tags[pair[0]] = pair[1]
		}
	}
	return m
}

func withStatus(status gossip.Status, m gossip.Member) gossip.Member {
	m.Status = status
	return m
}

// testEnv is the gossip pool and the network around a roster. Addresses without a server drop all packets.
type testEnv struct {
	*Roster
	local    gossip.Member
	gossiped watchable.Value[uint64]

	mu      sync.Mutex
	members []gossip.Member
	running map[string]gossip.Member // by RPC address
	raft    []Peer
	probes  int
}

// fakeGossip is the Gossip of a testEnv.
type fakeGossip struct{ w *testEnv }

func (p fakeGossip) LocalMember() gossip.Member        { return p.w.local }
func (p fakeGossip) Size() int                         { return len(p.Members()) }
func (p fakeGossip) Changes() *watchable.Value[uint64] { return &p.w.gossiped }

func (p fakeGossip) Members() []gossip.Member {
	p.w.mu.Lock()
	defer p.w.mu.Unlock()
	return append([]gossip.Member{p.w.local}, p.w.members...)
}

func (p fakeGossip) Servers() (servers []gossip.Server) {
	for _, m := range p.Members() {
		if s, ok := gossip.ServerFromMember(m); ok {
			servers = append(servers, s)
		}
	}
	return servers
}

// startRoster runs the roster of server s1, or of a client agent with that name, in a cluster with the server s2.
func startRoster(t *testing.T, isServer bool) *testEnv {
	return startRosterWith(t, isServer, serverMember(2))
}

// startRosterWith is startRoster with the member that gossip has for s2.
func startRosterWith(t *testing.T, isServer bool, s2 gossip.Member) *testEnv {
	w := &testEnv{
		local:   serverMember(1),
		members: []gossip.Member{s2},
		running: map[string]gossip.Member{"10.0.0.2:8300": serverMember(2)},
		raft:    []Peer{{"id-s2", "10.0.0.2:8300"}},
	}
	cfg := Config{Datacenter: "dc1", Gossip: fakeGossip{w}, Logger: slog.New(slog.DiscardHandler)}
	if isServer {
		cfg.Peers = func() []Peer {
			w.mu.Lock()
			defer w.mu.Unlock()
			return w.raft
		}
	} else {
		w.local = withFields(w.local, "role", "node")
	}
	w.Roster = New(cfg)
	w.describe = func(ctx context.Context, addr string, _ confirmation) (*description, error) {
		w.mu.Lock()
		m, ok := w.running[addr]
		raft := w.raft
		w.probes++
		w.mu.Unlock()
		if !ok {
			<-ctx.Done()
			return nil, errors.New("timeout")
		}
		d := descriptionFromMember(m)
		d.Peers = raft
		return d, nil
	}
	var running sync.WaitGroup
	running.Go(func() { _ = w.Run(t.Context(), func() {}) })
	t.Cleanup(running.Wait)
	synctest.Wait()
	return w
}

// setGossipMembers replaces the other members.
func (w *testEnv) setGossipMembers(members ...gossip.Member) {
	w.withLock(func() { w.members = members })
	w.gossiped.Update(func(n uint64) uint64 { return n + 1 })
	synctest.Wait()
}

func (w *testEnv) withLock(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

// formatOtherMembers describes the members except the local one.
func formatOtherMembers(members []gossip.Member) string {
	var lines []string
	for _, m := range members {
		if m.Name != "s1" || m.Addr != "10.0.0.1" {
			lines = append(lines, fmt.Sprintf("%s@%s %s", m.Name, m.Addr, m.Status))
		}
	}
	return strings.Join(lines, ", ")
}

func (w *testEnv) wantMembers(t *testing.T, when, want string) {
	t.Helper()
	if got := formatOtherMembers(w.Members()); got != want {
		t.Errorf("%s: got the members %q, want %q", when, got, want)
	}
}

func TestForgedGossipDoesNotChangeAServerThatResponds(t *testing.T) {
	s2 := serverMember(2)
	for name, members := range map[string][]gossip.Member{
		"failed":                         {withStatus(gossip.StatusFailed, s2)},
		"leaving":                        {withStatus(gossip.StatusLeaving, s2)},
		"left":                           {withStatus(gossip.StatusLeft, s2)},
		"pruned":                         nil,
		"a client":                       {withFields(s2, "role", "node")},
		"another address":                {withFields(s2, "addr", "10.0.0.66")},
		"another port":                   {withFields(s2, "port", "9000")},
		"another ID":                     {withFields(s2, "id", "x")},
		"another Raft ID":                {withFields(s2, "raft_id", "x")},
		"other tags":                     {withFields(s2, "acl_phase", "permissive", "build", "0.1", "cluster", "x", "expect", "1")},
		"a twin that left":               {s2, withStatus(gossip.StatusLeft, withFields(serverMember(66), "raft_id", "id-s2"))},
		"another name at its address":    {withFields(s2, "name", "x")},
		"a client with its ID":           {s2, withFields(serverMember(66), "role", "node", "id", "ID-S2")},
		"a client with its name in caps": {s2, withFields(serverMember(66), "role", "node", "name", "S2")},
		"a relay to it":                  {withFields(s2, "addr", "10.0.0.77")},
	} {
		for _, isServer := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s/server=%t", name, isServer), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					w := startRoster(t, isServer)
					before := w.Servers()
					w.withLock(func() { w.running["10.0.0.77:8300"] = s2 })
					w.setGossipMembers(members...)
					for _, delay := range []time.Duration{0, time.Hour} {
						time.Sleep(delay)
						w.wantMembers(t, delay.String(), "s2@10.0.0.2 alive")
						if got := w.Servers(); !slices.Equal(got, before) {
							t.Errorf("after %v: got the servers %+v, want %+v", delay, got, before)
						}
						if got := w.ConfirmedAddress("id-s2"); got != "10.0.0.2:8300" {
							t.Errorf("after %v: got the address %q, want 10.0.0.2:8300", delay, got)
						}
					}
				})
			})
		}
	}
}

func TestForgedServersAreNotListed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startRoster(t, false)
		w.setGossipMembers(serverMember(2), serverMember(66), withFields(serverMember(67), "addr", "10.0.0.2"))
		time.Sleep(time.Minute)
		w.wantMembers(t, "later", "s2@10.0.0.2 alive, s66@10.0.0.66 none, s67@10.0.0.2 none")
		known, unconfirmed := w.ServersAndUnconfirmed()
		if len(known) != 1 || len(unconfirmed) != 1 || unconfirmed[0].ACLPhase != "" {
			t.Errorf("got the servers %+v and the unconfirmed %+v, want s2, and s66 without an ACL phase", known, unconfirmed)
		}
		if got, want := formatOtherMembers(w.RoutingSource().Members()), "s2@10.0.0.2 alive, s66@10.0.0.66 failed, s67@10.0.0.2 failed"; got != want {
			t.Errorf("got the routes %q, want %q", got, want)
		}
	})
}

func TestManyForgedServersDoNotHideANewOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startRoster(t, true)
		members := []gossip.Member{serverMember(2)}
		for n := range 3 * maxUnconfirmedProbes {
			members = append(members, serverMember(10+n))
		}
		w.setGossipMembers(members...)
		w.withLock(func() {
			if want := 1 + maxUnconfirmedProbes; w.probes != want {
				t.Errorf("got %d probes at once, want %d", w.probes, want)
			}
			w.running["10.0.0.3:8300"] = serverMember(3)
		})
		w.setGossipMembers(append(members, serverMember(3))...)
		time.Sleep(4 * probeTimeout)
		if got := w.ConfirmedAddress("id-s3"); got == "" {
			t.Error("the new server is not confirmed")
		}
	})
}

func TestRealChangesAreApplied(t *testing.T) {
	s2, moved := serverMember(2), withFields(serverMember(2), "addr", "10.0.0.9")
	for _, c := range []struct {
		name            string
		running, gossip []gossip.Member
		want            string
	}{
		{"it dies", nil, []gossip.Member{withStatus(gossip.StatusFailed, s2)}, "s2@10.0.0.2 failed"},
		{"it dies and gossip has not noticed", nil, []gossip.Member{s2}, "s2@10.0.0.2 none"},
		{"it dies and is forced to leave", nil, []gossip.Member{withStatus(gossip.StatusLeft, s2)}, "s2@10.0.0.2 left"},
		{"it leaves", []gossip.Member{withStatus(gossip.StatusLeft, s2)}, []gossip.Member{s2}, "s2@10.0.0.2 left"},
		{"it moves", []gossip.Member{moved}, []gossip.Member{moved}, "s2@10.0.0.9 alive"},
		{"it is copied", []gossip.Member{s2, moved}, []gossip.Member{moved}, "s2@10.0.0.2 alive"},
		{"it is renamed", []gossip.Member{withFields(s2, "name", "n")}, []gossip.Member{s2}, "n@10.0.0.2 alive"},
		{"it becomes a client", nil, []gossip.Member{withFields(s2, "role", "node")}, "s2@10.0.0.2 alive"},
		{
			"it is replaced",
			[]gossip.Member{withFields(serverMember(3), "addr", s2.Addr)},
			[]gossip.Member{withStatus(gossip.StatusFailed, s2), withFields(serverMember(3), "addr", s2.Addr)},
			"s2@10.0.0.2 failed, s3@10.0.0.2 alive",
		},
		{
			"an unrelated server takes its address",
			[]gossip.Member{withFields(serverMember(3), "addr", s2.Addr)},
			[]gossip.Member{withStatus(gossip.StatusFailed, s2)},
			"s2@10.0.0.2 failed",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := startRoster(t, true)
				w.withLock(func() {
					clear(w.running)
					for _, m := range c.running {
						w.running[m.Addr+":8300"] = m
					}
				})
				w.setGossipMembers(c.gossip...)
				time.Sleep(serverInterval + probeTimeout + time.Second)
				w.wantMembers(t, "after the next probe", c.want)
			})
		})
	}
}

// TestForgeryInAdvanceDoesNotRemoveARestartingServer leaves a forged "left" in gossip until the server stops.
func TestForgeryInAdvanceDoesNotRemoveARestartingServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startRoster(t, true)
		w.setGossipMembers(withStatus(gossip.StatusLeft, serverMember(2)))
		time.Sleep(time.Minute)
		w.withLock(func() { clear(w.running) })
		time.Sleep(disputeTimeout)
		w.wantMembers(t, "during the restart", "s2@10.0.0.2 none")
		time.Sleep(disputeTimeout)
		w.wantMembers(t, "long after it stopped", "s2@10.0.0.2 left")
	})
}

// TestRemovedServerReturnsDespiteForgedGossip stops a server, which is removed from Raft while a client takes its name.
func TestRemovedServerReturnsDespiteForgedGossip(t *testing.T) {
	const forged = "s2@10.0.0.66 alive"
	for _, c := range []struct {
		name string
		last gossip.Status // as the server reported it
		down time.Duration
		want string
	}{
		{"it restarts", gossip.StatusAlive, rejoinWindow - time.Minute, "s2@10.0.0.2 alive"},
		{"it is retired", gossip.StatusAlive, rejoinWindow + time.Minute, forged},
		{"it has left", gossip.StatusLeft, time.Minute, forged},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := startRoster(t, true)
				w.withLock(func() { w.running["10.0.0.2:8300"] = withStatus(c.last, serverMember(2)) })
				time.Sleep(2 * serverInterval)
				w.withLock(func() { clear(w.running) })
				time.Sleep(2 * (serverInterval + probeTimeout))
				w.withLock(func() { w.raft = []Peer{{"id-s1", "10.0.0.1:8300"}} })
				w.setGossipMembers(withFields(serverMember(2), "role", "node", "addr", "10.0.0.66"))
				time.Sleep(c.down)
				w.withLock(func() { w.running["10.0.0.2:8300"] = serverMember(2) })
				time.Sleep(2 * clientInterval)
				w.wantMembers(t, "after its start", c.want)
			})
		})
	}
}

func TestClientLearnsWhatGossipOmits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startRoster(t, false)
		w.withLock(func() {
			w.running["10.0.0.2:8300"] = withFields(serverMember(2), "acl_phase", "permissive")
			w.running["10.0.0.3:8300"] = serverMember(3)
			w.raft = []Peer{{"id-s2", "10.0.0.2:8300"}, {"id-s3", "10.0.0.3:8300"}}
		})
		_, changed := w.Changes().Watch()
		time.Sleep(clientInterval + time.Second)
		<-changed
		if got := w.Servers(); len(got) != 2 || got[0].ACLPhase != "permissive" || got[1].Name != "s3" {
			t.Errorf("got the servers %+v, want s2 in its new ACL phase, and s3", got)
		}
	})
}

func TestNewClientFindsAServerThatIsFalselyReportedAsLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		startRosterWith(t, false, withStatus(gossip.StatusLeft, serverMember(2))).wantMembers(t, "after the start", "s2@10.0.0.2 alive")
	})
}

func TestRoutesUseGossipWhileNoServerResponds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startRoster(t, false)
		w.withLock(func() { clear(w.running) })
		time.Sleep(time.Minute)
		if got, want := formatOtherMembers(w.RoutingSource().Members()), "s2@10.0.0.2 alive"; got != want {
			t.Errorf("got the routes %q, want %q", got, want)
		}
	})
}

func TestCompleteWaitsForEveryRaftPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startRoster(t, true)
		w.withLock(func() { w.raft = []Peer{{"id-s2", "10.0.0.2:8300"}, {"id-s3", "10.0.0.3:8300"}} })
		if w.AllPeersProbed() {
			t.Error("complete before s3 was probed")
		}
		time.Sleep(probeTimeout + time.Millisecond)
		if !w.AllPeersProbed() {
			t.Error("incomplete after the probe of s3 has timed out")
		}
	})
}

func TestLegacyDescription(t *testing.T) {
	s2 := serverMember(2)
	for _, c := range []struct {
		name     string
		previous gossip.Member
		members  []gossip.Member
		want     string // empty for an error
	}{
		{"gossip agrees", gossip.Member{}, []gossip.Member{s2}, "s2@10.0.0.2 alive"},
		{"gossip has another ID", gossip.Member{}, []gossip.Member{withFields(s2, "id", "x")}, ""},
		{"gossip has another node ID", gossip.Member{}, []gossip.Member{withFields(s2, "id", "x", "raft_id", "id-s2")}, ""},
		{"gossip has another address", s2, []gossip.Member{withFields(s2, "addr", "10.0.0.66")}, "s2@10.0.0.2 alive"},
		{"gossip says failed", s2, []gossip.Member{withStatus(gossip.StatusFailed, s2)}, "s2@10.0.0.2 alive"},
		{"a twin is alive", s2, []gossip.Member{withFields(s2, "name", "a"), s2}, "s2@10.0.0.2 alive"},
		{"a twin has left", s2, []gossip.Member{withStatus(gossip.StatusLeft, withFields(s2, "name", "a"))}, "s2@10.0.0.2 alive"},
		{"it leaves", s2, []gossip.Member{withStatus(gossip.StatusLeft, s2)}, "s2@10.0.0.2 left"},
		{"it is renamed", s2, []gossip.Member{withStatus(gossip.StatusFailed, s2), withFields(s2, "name", "z")}, "z@10.0.0.2 alive"},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := ""
			d, err := describeLegacyServer("10.0.0.2:8300", LegacyProof{RaftID: "id-s2", ACLPhase: "permissive"}, c.previous, c.members)
			if err == nil {
				got = formatOtherMembers([]gossip.Member{d.toMember()})
				if phase := d.Tags["acl_phase"]; phase != "permissive" {
					t.Errorf("got the ACL phase %q, want that of the proof", phase)
				}
			}
			if got != c.want {
				t.Errorf("got %q (%v), want %q", got, err, c.want)
			}
		})
	}
}

// TestClientsOfALargeClusterRetryProbesSlowly counts the probes, each a new connection, of a server that is down.
func TestClientsOfALargeClusterRetryProbesSlowly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startRoster(t, false)
		w.withLock(func() { w.running = nil })
		w.setGossipMembers(append(make([]gossip.Member, 5000), withStatus(gossip.StatusFailed, serverMember(2)))...)
		w.withLock(func() { w.probes = 0 })
		time.Sleep(14 * time.Second) // the first probe is due after 2.5 s
		w.withLock(func() {
			if w.probes < 1 || w.probes > 3 {
				t.Errorf("got %d probes, want 1 to 3", w.probes)
			}
		})
	})
}
