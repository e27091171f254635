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

// server returns the member of server sN at 10.0.0.N.
func server(n int) gossip.Member {
	name := fmt.Sprint("s", n)
	return gossip.Member{
		Name:   name,
		Addr:   fmt.Sprint("10.0.0.", n),
		Port:   8301,
		Status: gossip.StatusAlive,
		Tags:   map[string]string{"role": "consul", "dc": "dc1", "id": "id-" + name, "port": "8300", "acl_phase": "enforcing"},
	}
}

// with returns a copy of m with other values: pairs of "name", "addr" or a tag, and the value.
func with(m gossip.Member, pairs ...string) gossip.Member {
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

func as(status gossip.Status, m gossip.Member) gossip.Member {
	m.Status = status
	return m
}

// world is the gossip pool and the network around a roster. Addresses without a server drop all packets.
type world struct {
	*Roster
	local    gossip.Member
	gossiped watchable.Value[uint64]

	mu      sync.Mutex
	members []gossip.Member
	running map[string]gossip.Member // by RPC address
	raft    []Peer
	probes  int
}

// pool is the Gossip of a world.
type pool struct{ w *world }

func (p pool) LocalMember() gossip.Member        { return p.w.local }
func (p pool) Size() int                         { return len(p.Members()) }
func (p pool) Changes() *watchable.Value[uint64] { return &p.w.gossiped }

func (p pool) Members() []gossip.Member {
	p.w.mu.Lock()
	defer p.w.mu.Unlock()
	return append([]gossip.Member{p.w.local}, p.w.members...)
}

func (p pool) Servers() (servers []gossip.Server) {
	for _, m := range p.Members() {
		if s, ok := gossip.ServerOf(m); ok {
			servers = append(servers, s)
		}
	}
	return servers
}

// start runs the roster of server s1, or of a client agent with that name, in a cluster with the server s2.
func start(t *testing.T, isServer bool) *world { return startWith(t, isServer, server(2)) }

// startWith is start with the member that gossip has for s2.
func startWith(t *testing.T, isServer bool, s2 gossip.Member) *world {
	w := &world{
		local:   server(1),
		members: []gossip.Member{s2},
		running: map[string]gossip.Member{"10.0.0.2:8300": server(2)},
		raft:    []Peer{{"id-s2", "10.0.0.2:8300"}},
	}
	cfg := Config{Datacenter: "dc1", Gossip: pool{w}, Logger: slog.New(slog.DiscardHandler)}
	if isServer {
		cfg.Peers = func() []Peer {
			w.mu.Lock()
			defer w.mu.Unlock()
			return w.raft
		}
	} else {
		w.local = with(w.local, "role", "node")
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
		d := descriptionOf(m)
		d.Peers = raft
		return d, nil
	}
	var running sync.WaitGroup
	running.Go(func() { _ = w.Run(t.Context(), func() {}) })
	t.Cleanup(running.Wait)
	synctest.Wait()
	return w
}

// gossip replaces the other members.
func (w *world) gossip(members ...gossip.Member) {
	w.change(func() { w.members = members })
	w.gossiped.Update(func(n uint64) uint64 { return n + 1 })
	synctest.Wait()
}

func (w *world) change(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

// others describes the members except the local one.
func others(members []gossip.Member) string {
	var lines []string
	for _, m := range members {
		if m.Name != "s1" || m.Addr != "10.0.0.1" {
			lines = append(lines, fmt.Sprintf("%s@%s %s", m.Name, m.Addr, m.Status))
		}
	}
	return strings.Join(lines, ", ")
}

func (w *world) want(t *testing.T, when, want string) {
	t.Helper()
	if got := others(w.Members()); got != want {
		t.Errorf("%s: got the members %q, want %q", when, got, want)
	}
}

func TestForgedGossipDoesNotChangeAServerThatResponds(t *testing.T) {
	s2 := server(2)
	for name, members := range map[string][]gossip.Member{
		"failed":                         {as(gossip.StatusFailed, s2)},
		"leaving":                        {as(gossip.StatusLeaving, s2)},
		"left":                           {as(gossip.StatusLeft, s2)},
		"pruned":                         nil,
		"a client":                       {with(s2, "role", "node")},
		"another address":                {with(s2, "addr", "10.0.0.66")},
		"another port":                   {with(s2, "port", "9000")},
		"another ID":                     {with(s2, "id", "x")},
		"another Raft ID":                {with(s2, "raft_id", "x")},
		"other tags":                     {with(s2, "acl_phase", "permissive", "build", "0.1", "cluster", "x", "expect", "1")},
		"a twin that left":               {s2, as(gossip.StatusLeft, with(server(66), "raft_id", "id-s2"))},
		"another name at its address":    {with(s2, "name", "x")},
		"a client with its ID":           {s2, with(server(66), "role", "node", "id", "ID-S2")},
		"a client with its name in caps": {s2, with(server(66), "role", "node", "name", "S2")},
		"a relay to it":                  {with(s2, "addr", "10.0.0.77")},
	} {
		for _, isServer := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s/server=%t", name, isServer), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					w := start(t, isServer)
					before := w.Servers()
					w.change(func() { w.running["10.0.0.77:8300"] = s2 })
					w.gossip(members...)
					for _, pause := range []time.Duration{0, time.Hour} {
						time.Sleep(pause)
						w.want(t, pause.String(), "s2@10.0.0.2 alive")
						if got := w.Servers(); !slices.Equal(got, before) {
							t.Errorf("after %v: got the servers %+v, want %+v", pause, got, before)
						}
						if got := w.Address("id-s2"); got != "10.0.0.2:8300" {
							t.Errorf("after %v: got the address %q, want 10.0.0.2:8300", pause, got)
						}
					}
				})
			})
		}
	}
}

func TestInventedServersAreNotListed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := start(t, false)
		w.gossip(server(2), server(66), with(server(67), "addr", "10.0.0.2"))
		time.Sleep(time.Minute)
		w.want(t, "later", "s2@10.0.0.2 alive, s66@10.0.0.66 none, s67@10.0.0.2 none")
		known, unconfirmed := w.ServersAndUnconfirmed()
		if len(known) != 1 || len(unconfirmed) != 1 || unconfirmed[0].ACLPhase != "" {
			t.Errorf("got the servers %+v and the unconfirmed %+v, want s2, and s66 without an ACL phase", known, unconfirmed)
		}
		if got, want := others(w.Routes().Members()), "s2@10.0.0.2 alive, s66@10.0.0.66 failed, s67@10.0.0.2 failed"; got != want {
			t.Errorf("got the routes %q, want %q", got, want)
		}
	})
}

func TestManyInventedServersDoNotHideANewOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := start(t, true)
		members := []gossip.Member{server(2)}
		for n := range 3 * maxUnconfirmedProbes {
			members = append(members, server(10+n))
		}
		w.gossip(members...)
		w.change(func() {
			if want := 1 + maxUnconfirmedProbes; w.probes != want {
				t.Errorf("got %d probes at once, want %d", w.probes, want)
			}
			w.running["10.0.0.3:8300"] = server(3)
		})
		w.gossip(append(members, server(3))...)
		time.Sleep(4 * probeTimeout)
		if got := w.Address("id-s3"); got == "" {
			t.Error("the new server is not confirmed")
		}
	})
}

func TestRealChangesAreFollowed(t *testing.T) {
	s2, moved := server(2), with(server(2), "addr", "10.0.0.9")
	for _, c := range []struct {
		name            string
		running, gossip []gossip.Member
		want            string
	}{
		{"it dies", nil, []gossip.Member{as(gossip.StatusFailed, s2)}, "s2@10.0.0.2 failed"},
		{"it dies and gossip has not noticed", nil, []gossip.Member{s2}, "s2@10.0.0.2 none"},
		{"it dies and is forced to leave", nil, []gossip.Member{as(gossip.StatusLeft, s2)}, "s2@10.0.0.2 left"},
		{"it leaves", []gossip.Member{as(gossip.StatusLeft, s2)}, []gossip.Member{s2}, "s2@10.0.0.2 left"},
		{"it moves", []gossip.Member{moved}, []gossip.Member{moved}, "s2@10.0.0.9 alive"},
		{"it is copied", []gossip.Member{s2, moved}, []gossip.Member{moved}, "s2@10.0.0.2 alive"},
		{"it is renamed", []gossip.Member{with(s2, "name", "n")}, []gossip.Member{s2}, "n@10.0.0.2 alive"},
		{"it becomes a client", nil, []gossip.Member{with(s2, "role", "node")}, "s2@10.0.0.2 alive"},
		{
			"it is replaced",
			[]gossip.Member{with(server(3), "addr", s2.Addr)},
			[]gossip.Member{as(gossip.StatusFailed, s2), with(server(3), "addr", s2.Addr)},
			"s2@10.0.0.2 failed, s3@10.0.0.2 alive",
		},
		{
			"an unrelated server takes its address",
			[]gossip.Member{with(server(3), "addr", s2.Addr)},
			[]gossip.Member{as(gossip.StatusFailed, s2)},
			"s2@10.0.0.2 failed",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := start(t, true)
				w.change(func() {
					clear(w.running)
					for _, m := range c.running {
						w.running[m.Addr+":8300"] = m
					}
				})
				w.gossip(c.gossip...)
				time.Sleep(serverInterval + probeTimeout + time.Second)
				w.want(t, "after the next probe", c.want)
			})
		})
	}
}

// TestForgeryInAdvanceDoesNotRemoveARestartingServer leaves a forged "left" in gossip until the server stops.
func TestForgeryInAdvanceDoesNotRemoveARestartingServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := start(t, true)
		w.gossip(as(gossip.StatusLeft, server(2)))
		time.Sleep(time.Minute)
		w.change(func() { clear(w.running) })
		time.Sleep(disputeTime)
		w.want(t, "during the restart", "s2@10.0.0.2 none")
		time.Sleep(disputeTime)
		w.want(t, "long after it stopped", "s2@10.0.0.2 left")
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
		{"it restarts", gossip.StatusAlive, returnTime - time.Minute, "s2@10.0.0.2 alive"},
		{"it is retired", gossip.StatusAlive, returnTime + time.Minute, forged},
		{"it has left", gossip.StatusLeft, time.Minute, forged},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := start(t, true)
				w.change(func() { w.running["10.0.0.2:8300"] = as(c.last, server(2)) })
				time.Sleep(2 * serverInterval)
				w.change(func() { clear(w.running) })
				time.Sleep(2 * (serverInterval + probeTimeout))
				w.change(func() { w.raft = []Peer{{"id-s1", "10.0.0.1:8300"}} })
				w.gossip(with(server(2), "role", "node", "addr", "10.0.0.66"))
				time.Sleep(c.down)
				w.change(func() { w.running["10.0.0.2:8300"] = server(2) })
				time.Sleep(2 * clientInterval)
				w.want(t, "after its start", c.want)
			})
		})
	}
}

func TestClientLearnsWhatGossipOmits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := start(t, false)
		w.change(func() {
			w.running["10.0.0.2:8300"] = with(server(2), "acl_phase", "permissive")
			w.running["10.0.0.3:8300"] = server(3)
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
		startWith(t, false, as(gossip.StatusLeft, server(2))).want(t, "after the start", "s2@10.0.0.2 alive")
	})
}

func TestRoutesFollowGossipWhileNoServerResponds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := start(t, false)
		w.change(func() { clear(w.running) })
		time.Sleep(time.Minute)
		if got, want := others(w.Routes().Members()), "s2@10.0.0.2 alive"; got != want {
			t.Errorf("got the routes %q, want %q", got, want)
		}
	})
}

func TestCompleteWaitsForEveryRaftPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := start(t, true)
		w.change(func() { w.raft = []Peer{{"id-s2", "10.0.0.2:8300"}, {"id-s3", "10.0.0.3:8300"}} })
		if w.Complete() {
			t.Error("complete before s3 was probed")
		}
		time.Sleep(probeTimeout + time.Millisecond)
		if !w.Complete() {
			t.Error("incomplete after the probe of s3 has timed out")
		}
	})
}

func TestLegacyDescription(t *testing.T) {
	s2 := server(2)
	for _, c := range []struct {
		name     string
		previous gossip.Member
		members  []gossip.Member
		want     string // empty for an error
	}{
		{"gossip agrees", gossip.Member{}, []gossip.Member{s2}, "s2@10.0.0.2 alive"},
		{"gossip has another ID", gossip.Member{}, []gossip.Member{with(s2, "id", "x")}, ""},
		{"gossip has another node ID", gossip.Member{}, []gossip.Member{with(s2, "id", "x", "raft_id", "id-s2")}, ""},
		{"gossip has another address", s2, []gossip.Member{with(s2, "addr", "10.0.0.66")}, "s2@10.0.0.2 alive"},
		{"gossip says failed", s2, []gossip.Member{as(gossip.StatusFailed, s2)}, "s2@10.0.0.2 alive"},
		{"a twin is alive", s2, []gossip.Member{with(s2, "name", "a"), s2}, "s2@10.0.0.2 alive"},
		{"a twin has left", s2, []gossip.Member{as(gossip.StatusLeft, with(s2, "name", "a"))}, "s2@10.0.0.2 alive"},
		{"it leaves", s2, []gossip.Member{as(gossip.StatusLeft, s2)}, "s2@10.0.0.2 left"},
		{"it is renamed", s2, []gossip.Member{as(gossip.StatusFailed, s2), with(s2, "name", "z")}, "z@10.0.0.2 alive"},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := ""
			d, err := legacyDescription("10.0.0.2:8300", Proof{RaftID: "id-s2", ACLPhase: "permissive"}, c.previous, c.members)
			if err == nil {
				got = others([]gossip.Member{d.member()})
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
