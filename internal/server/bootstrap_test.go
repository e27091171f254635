package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/consensus"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/identity"
)

// network connects servers, each of which may know and reach only some of the others.
type network struct {
	mu          sync.Mutex
	all         map[string]*bootstrapper
	visible     map[string][]string // alive servers that a server's gossip reports
	partitioned map[string]bool     // "a>b": a cannot reach b
	state       map[string]string   // proposer of the cluster that a server belongs to
	clusters    []string            // proposers of the created clusters
	unreachable map[string][]string // addresses that a server cannot reach
}

func newNetwork(ids ...string) *network {
	w := &network{all: map[string]*bootstrapper{}, visible: map[string][]string{}, partitioned: map[string]bool{}, state: map[string]string{}, unreachable: map[string][]string{}}
	for _, id := range ids {
		w.visible[id] = ids
	}
	return w
}

func (w *network) addServer(id string, expect int) *bootstrapper {
	own, err := identity.Open("", id, false)
	if err != nil {
		panic(err) // in memory: cannot happen
	}
	b := &bootstrapper{
		format: 1,
		id:     id, dc: "dc1", expect: expect, log: slog.New(slog.DiscardHandler), identity: own,
		raftRunning:          func() bool { return true },
		checkClusterEmpty:    func() error { return nil },
		unreachableAddresses: func(context.Context) []string { return w.unreachable[id] },
		hasState: func() bool {
			w.mu.Lock()
			defer w.mu.Unlock()
			return w.state[id] != ""
		},
		bootstrap: func(servers []consensus.Server) error {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.clusters = append(w.clusters, id)
			for _, s := range servers {
				if old := w.state[s.ID]; old != "" && old != id {
					return fmt.Errorf("server %s is in the clusters of %s and %s", s.ID, old, id)
				}
				w.state[s.ID] = id
				if err := w.all[s.ID].identity.AdmitPeer(own.LocalPeer(), true); err != nil && s.ID != id {
					return err // the leader's first message is rejected
				}
			}
			return nil
		},
		servers: func() ([]gossip.Server, <-chan struct{}) {
			w.mu.Lock()
			defer w.mu.Unlock()
			var out []gossip.Server
			for _, o := range w.visible[id] {
				out = append(out, gossip.Server{
					ID: o, RaftID: o, Name: o, Datacenter: "dc1", Addr: o, Expect: w.all[o].expect,
					ClusterID: w.all[o].identity.Get().Cluster, Status: gossip.StatusAlive,
				})
			}
			return out, nil
		},
		sendRequest: func(_ context.Context, addr string, req *bootstrapRequest) (*bootstrapResponse, error) {
			time.Sleep(rand.N(5 * time.Millisecond))
			w.mu.Lock()
			cut, other := w.partitioned[id+">"+addr], w.all[addr]
			w.mu.Unlock()
			if cut {
				return nil, errors.New("no route")
			}
			return other.handleProposal(req), nil
		},
	}
	w.all[id] = b
	return b
}

// runBootstrappers runs every server's bootstrapper for a minute of fake time.
func (w *network) runBootstrappers(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var running sync.WaitGroup
	for _, b := range w.all {
		running.Go(func() {
			if err := b.run(ctx); err != nil {
				t.Error(err)
			}
		})
	}
	running.Wait()
}

func TestBootstrapCreatesOneCluster(t *testing.T) {
	for _, c := range []struct {
		name     string
		prepare  func(*network)
		expect   map[string]int
		clusters int
	}{
		{"all see each other", func(*network) {}, nil, 1},
		{"one is missing", func(w *network) {
			for id := range w.visible {
				w.visible[id] = []string{"a", "b"}
			}
		}, nil, 0},
		{"the numbers differ", func(*network) {}, map[string]int{"c": 2}, 0},
		{"one cannot be reached", func(w *network) { w.partitioned["a>c"] = true }, nil, 0},
		{"one already has state", func(w *network) { w.state["b"] = "old" }, nil, 0},
		{"an address to join never answers", func(w *network) { w.unreachable["a"] = []string{"d"} }, nil, 1},
		{"each may create one alone", func(*network) {}, map[string]int{"a": 1, "b": 1, "c": 1}, 1},
		{"one alone, one with state", func(w *network) { w.state["b"] = "old" }, map[string]int{"a": 1, "b": 1, "c": 1}, 0},
		{"one alone, others wait to be added", func(*network) {}, map[string]int{"a": 0, "b": 1, "c": 0}, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newNetwork("a", "b", "c")
				for _, id := range []string{"a", "b", "c"} {
					expect := 3
					if n, ok := c.expect[id]; ok {
						expect = n
					}
					w.addServer(id, expect)
				}
				c.prepare(w)
				w.runBootstrappers(t)
				if len(w.clusters) != c.clusters {
					t.Errorf("clusters of %v, want %d", w.clusters, c.clusters)
				}
			})
		})
	}
}

// TestBootstrapNeverCreatesTwoClusters starts five servers that each wait for three. Which servers they
// know and reach is random at first, until all connections work after a random time. In no run may two
// clusters be created.
func TestBootstrapNeverCreatesTwoClusters(t *testing.T) {
	ids := []string{"a", "b", "c", "d", "e"}
	created := 0
	for seed := range uint64(1000) {
		synctest.Test(t, func(t *testing.T) {
			rnd := rand.New(rand.NewPCG(seed, 1))
			w := newNetwork(ids...)
			for _, id := range ids {
				w.addServer(id, 3)
				w.visible[id] = []string{id}
				for _, o := range ids {
					if o != id && rnd.IntN(2) == 0 {
						w.visible[id] = append(w.visible[id], o)
					}
					w.partitioned[id+">"+o] = rnd.IntN(3) == 0
				}
			}
			heal := time.AfterFunc(time.Duration(rnd.IntN(4000))*time.Millisecond, func() {
				w.mu.Lock()
				defer w.mu.Unlock()
				clear(w.partitioned)
				for _, id := range ids {
					w.visible[id] = ids
				}
			})
			defer heal.Stop()
			w.runBootstrappers(t)
			created += len(w.clusters)
			if len(w.clusters) > 1 {
				t.Errorf("seed %d: clusters of %v", seed, w.clusters)
			}
		})
	}
	if created < 900 {
		t.Errorf("only %d of 1000 runs created a cluster", created)
	}
}

// TestUnreachableAddressesAreNamedOrCounted checks that the wait reason stays short: cloud providers in retry_join may
// return any number of hosts.
func TestUnreachableAddressesAreNamedOrCounted(t *testing.T) {
	b := &bootstrapper{}
	for n, want := range map[int]string{2: "10.0.0.1, 10.0.0.1 did not respond and may belong", 1000: "one of 1000 addresses did not respond and may belong"} {
		if got := b.probeForExistingCluster(t.Context(), slices.Repeat([]string{"10.0.0.1"}, n), nil, false); !strings.HasPrefix(got, want) {
			t.Errorf("%d unreachable addresses: got %.200s, want %s", n, got, want)
		}
	}
}

func TestUnconfirmedServersDoNotBootstrap(t *testing.T) {
	for _, c := range []struct {
		name     string
		expect   int
		hint     gossip.Server
		responds bool
		clusters int
	}{
		{"it does not count towards bootstrap_expect", 2, gossip.Server{RaftID: "b", Expect: 2}, true, 0},
		{"its lower ID does not make it the proposer", 1, gossip.Server{RaftID: "0", Expect: 1}, false, 1},
		{"a real server must be confirmed first", 1, gossip.Server{RaftID: "b", Expect: 1}, true, 0},
		{"a server that may have a cluster prevents a second one", 1, gossip.Server{RaftID: "b", ClusterID: "x"}, false, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newNetwork("a")
				a := w.addServer("a", c.expect)
				w.addServer("b", 3) // knows no other server
				w.partitioned["a>b"] = !c.responds
				hint, confirmed := c.hint, a.servers
				hint.Name, hint.Addr, hint.Datacenter, hint.Status = "b", "b", "dc1", gossip.StatusAlive
				a.servers = func() ([]gossip.Server, <-chan struct{}) {
					known, _ := confirmed()
					return appendUnconfirmedServers(known, []gossip.Server{hint}), nil
				}
				w.runBootstrappers(t)
				if len(w.clusters) != c.clusters {
					t.Errorf("got clusters of %v, want %d", w.clusters, c.clusters)
				}
			})
		})
	}
}
