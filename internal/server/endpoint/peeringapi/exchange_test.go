package peeringapi_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/peering"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
)

// describeExports returns what a peer must import from tx, as sorted lines.
func describeExports(t *testing.T, tx *store.Txn, peer string) (lines []string) {
	exports, _, err := peering.ExportedServices(nil, tx)
	if err != nil {
		t.Fatal(err)
	}
	names := exports.ServicesForPeer(peer)
	for _, name := range []string{"web", "db", "proxy"} {
		consumers, _, err := peering.ConsumersOf(nil, tx, name)
		if got, want := slices.Contains(consumers, peer), slices.Contains(names, name); err != nil || got != want {
			t.Fatalf("consumers of %s = %q, %v; exported to %s are %q", name, consumers, err, peer, names)
		}
	}
	for _, name := range names {
		proxies, _ := catalog.InstanceHealths(tx, catalog.Target{Service: name, Connect: true})
		best := ""
		for _, status := range []string{api.Critical, api.Warning, api.Passing} {
			if slices.ContainsFunc(proxies, func(h catalog.Health) bool { return peering.WorstStatus(h.Checks) == status }) {
				best = status
			}
		}
		healths, _ := catalog.InstanceHealths(tx, catalog.Target{Service: name})
		for _, h := range healths {
			lines = append(lines, fmt.Sprintln(name, best, h.Node.Node, h.Node.Address, h.Service.ID, h.Service.Port, peering.WorstStatus(h.Checks)))
		}
	}
	slices.Sort(lines)
	return lines
}

// TestImportsFollowRandomWrites checks that sending only what changed leaves the peer with exactly the exported
// instances.
func TestImportsFollowRandomWrites(t *testing.T) {
	t.Parallel()
	a, b, _, _ := newPeeredClusters(t)
	r := rand.New(rand.NewPCG(1, 2))
	pick := func(of ...string) string { return of[r.IntN(len(of))] }
	a.exportServices("b", "*")
	backup := storetest.Dump(t, a.db)
	for step := range 400 {
		var err error
		switch node, id, n := pick("n1", "N1", "n2", "n3"), pick("x", "y"), r.IntN(40); {
		case n == 0:
			a.mu.Lock()
			current := storetest.Dump(t, a.db)
			err, backup = a.db.Load(bytes.NewReader(backup)), current
			a.mu.Unlock()
		case n < 3:
			a.exportServices("b", strings.Fields(pick("*", "web", "db proxy", "* proxy"))...)
		case n < 12:
			_, err = a.Apply(t.Context(), catalog.TypeDeregister, &catalog.Removal{Node: node, ServiceID: pick("", id, id), CheckID: pick("", "c")})
		default:
			s := &catalog.Service{ID: id, Service: pick("web", "db", "proxy"), Port: r.IntN(2)}
			if s.Service == "proxy" {
				s.Kind, s.Destination = api.KindConnectProxy, pick("web", "db")
			}
			_, err = a.Apply(t.Context(), catalog.TypeRegister, &catalog.Registration{
				Node:    catalog.Node{Node: node, Address: pick("10.0.0.1", "10.0.0.2")},
				Service: s,
				Checks:  []*catalog.Check{{CheckID: pick("c", "d"), ServiceID: pick("", id), Status: pick(api.Passing, api.Warning, api.Critical)}},
			})
		}
		if err != nil {
			t.Fatal(err)
		}
		if r.IntN(4) > 0 {
			continue
		}
		tx, _ := a.db.Read()
		want := describeExports(t, tx, "b")
		b.await(fmt.Sprintf("step %d: the instances %q", step, want), func(tx *store.Txn) bool {
			services, _ := peering.ImportedServices(nil, tx, "a")
			var got []string
			for _, s := range services {
				for _, in := range s.Instances {
					got = append(got, fmt.Sprintln(s.Name, s.Proxies, in.Node.Node, in.Node.Address, in.Service.ID, in.Service.Port, in.Status))
				}
			}
			slices.Sort(got)
			return slices.Equal(got, want)
		})
	}
}
