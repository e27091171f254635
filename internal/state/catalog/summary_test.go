package catalog_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
)

// summarizeByScan summarizes the instances of a service for which keep returns true, without the indexes of groups and
// failing checks.
func summarizeByScan(t *testing.T, tx *store.Txn, name string, keep func(*catalog.Service) bool) *catalog.ServiceSummary {
	t.Helper()
	all, err := catalog.InstanceHealths(tx, catalog.Target{Service: name})
	if err != nil {
		t.Fatal(err)
	}
	if all = slices.DeleteFunc(all, func(h catalog.Health) bool { return !keep(h.Service) }); len(all) == 0 {
		return nil
	}
	first := all[0].Service
	s := &catalog.ServiceSummary{Name: first.Service, Kind: first.Kind, ProxyFor: first.Destination, Instances: len(all)}
	var failingNodes [4][]string
	for _, h := range all {
		if h.Service.Kind != api.KindConnectProxy || !strings.EqualFold(h.Service.Destination, s.ProxyFor) {
			s.ProxyFor = ""
		}
		s.Tags = append(s.Tags, h.Service.Tags...)
		worst, worstOfNode := 0, 0
		for _, c := range h.Checks {
			rank := 2
			switch {
			case c.Status == api.Passing:
				rank = 0
			case c.IsMaintenance():
				rank = 3
			case c.Status == api.Warning:
				rank = 1
			}
			if worst = max(worst, rank); c.ServiceID == "" {
				worstOfNode = max(worstOfNode, rank)
			}
		}
		*[]*int{&s.Passing, &s.Warning, &s.Critical, &s.Maintenance}[worst]++
		failingNodes[worstOfNode] = append(failingNodes[worstOfNode], h.Service.Node)
	}
	s.Critical += s.Maintenance
	slices.Sort(s.Tags)
	s.Tags = slices.Compact(s.Tags)
	for _, nodes := range failingNodes[1:3] {
		if len(nodes) > 0 {
			s.FailingNode = slices.Min(nodes)
		}
	}
	return s
}

func TestSummariesAndAddressesMatchScans(t *testing.T) {
	t.Parallel()
	var (
		long      = strings.Repeat("x", 2000)
		nodes     = []string{"n1", "N1", "n2", "N3", "n4", "n5", "n6", "n7"}
		services  = []string{"web", "Web", "web2", "db", long + "a", long + "b"}
		folded    = []string{"db", "web", "web2", long + "a", long + "b"}
		checks    = []string{"a", "b", api.NodeMaintenanceCheckID, api.ServiceMaintenanceCheckPrefix + "i1"}
		states    = []string{api.Passing, api.Passing, api.Warning, api.Critical, "Passing"}
		addresses = []string{"10.0.0.1", "::ffff:10.0.0.1", "fd00::1", "FD00:0::1%eth0", "host", ""}
	)
	r := rand.New(rand.NewPCG(3, 4))
	db := storetest.Open(t, catalog.Module())
	for step := range uint64(500) {
		node, id := pick(r, nodes), pick(r, []string{"i1", "i2", "i3"})
		switch r.IntN(8) {
		case 0:
			removals := []*catalog.Removal{{Node: node}, {Node: node, ServiceID: id}, {Node: node, CheckID: pick(r, checks)}}
			storetest.Apply(t, db, step+1, catalog.TypeDeregister, pick(r, removals))
		case 1:
			if err := db.Load(bytes.NewReader(storetest.Dump(t, db))); err != nil {
				t.Fatal(err)
			}
		default:
			s := &catalog.Service{ID: id, Service: pick(r, services), Address: pick(r, addresses), Tags: states[r.IntN(5):]}
			if r.IntN(2) == 0 {
				s.Kind, s.Destination, s.Proxy = api.KindConnectProxy, pick(r, services[:3]), []byte("{}")
			}
			storetest.Apply(t, db, step+1, catalog.TypeRegister, &catalog.Registration{
				Node:    catalog.Node{Node: node, Address: pick(r, addresses[:5])},
				Service: s,
				Checks:  []*catalog.Check{{CheckID: pick(r, checks), ServiceID: pick(r, []string{"", id}), Status: pick(r, states)}},
			})
		}
		tx, _ := db.Read()
		compare := func(what string, got, want any, err error) {
			t.Helper()
			if got, want := mustJSON(t, got), mustJSON(t, want); err != nil || got != want {
				t.Fatal(strings.ReplaceAll(fmt.Sprintf("step %d: %s = %s, %v; want %s", step, what, got, err, want), long, "LONG"))
			}
		}
		onOtherNodes := func(s *catalog.Service) bool { return !strings.EqualFold(s.Node, node) }
		var wantAll, wantSome []*catalog.ServiceSummary
		for _, name := range folded {
			want := summarizeByScan(t, tx, name, func(*catalog.Service) bool { return true })
			got, err := catalog.SummarizeService(tx, strings.ToUpper(name))
			compare("summary of "+name, got, want, err)
			if want != nil {
				wantAll = append(wantAll, want)
			}
			if some := summarizeByScan(t, tx, name, onOtherNodes); some != nil {
				wantSome = append(wantSome, some)
			}
		}
		all, err := catalog.SummarizeServices(tx)
		compare("all summaries", append([]*catalog.ServiceSummary(nil), all...), wantAll, err)
		some, err := catalog.SummarizeInstances(tx, onOtherNodes)
		compare("summaries without "+node, some, wantSome, err)

		for _, notations := range [][]string{addresses[:2], addresses[2:4]} {
			ip := netip.MustParseAddr(pick(r, notations))
			gotNodes, err := catalog.NodesWithIP(tx, ip)
			wantNodes := rowsOf(t, tx, catalog.TableNodes, func(n *catalog.Node) bool { return slices.Contains(notations, n.Address) })
			compare("nodes at "+ip.String(), append([]*catalog.Node(nil), gotNodes...), append([]*catalog.Node(nil), wantNodes...), err)
			got, err := catalog.ServicesWithIP(tx, ip)
			want := rowsOf(t, tx, catalog.TableServices, func(s *catalog.Service) bool { return slices.Contains(notations, s.Address) })
			compare("instances at "+ip.String(), append([]*catalog.Service(nil), got...), append([]*catalog.Service(nil), want...), err)
		}
	}
}

// serviceOfSize returns a state with one service, of whose instances one has a failing check and one a failing node.
func serviceOfSize(t testing.TB, instances int) *store.Txn {
	t.Helper()
	db := storetest.Open(t, catalog.Module())
	for i := range instances {
		checks := []*catalog.Check{{CheckID: "node", Status: api.Passing}, {CheckID: "web", ServiceID: "web", Status: api.Passing}}
		if i < len(checks) {
			checks[i].Status = api.Critical
		}
		storetest.Apply(t, db, uint64(i+1), catalog.TypeRegister, &catalog.Registration{
			Node:    catalog.Node{Node: fmt.Sprint("n", i), Address: "10.0.0.1"},
			Service: &catalog.Service{Service: "web", Tags: []string{"v1"}},
			Checks:  checks,
		})
	}
	tx, _ := db.Read()
	return tx
}

func TestSummaryCostDoesNotDependOnInstances(t *testing.T) {
	allocations := func(instances int) float64 {
		tx := serviceOfSize(t, instances)
		return testing.AllocsPerRun(10, func() {
			if s, err := catalog.SummarizeService(tx, "web"); err != nil || s.Passing != instances-2 {
				t.Fatalf("summary of %d instances = %+v, %v", instances, s, err)
			}
		})
	}
	if small, large := allocations(20), allocations(500); large > 2*small {
		t.Errorf("%v allocations for 500 instances, but %v for 20", large, small)
	}
}

func BenchmarkSummarizeService(b *testing.B) {
	for _, instances := range []int{20, 2000} {
		b.Run(fmt.Sprint(instances), func(b *testing.B) {
			tx := serviceOfSize(b, instances)
			for b.Loop() {
				if _, err := catalog.SummarizeService(tx, "web"); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
