package catalog_test

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

func newRegistration(node, id, addr, status string) *catalog.Registration {
	return &catalog.Registration{
		Node:    catalog.Node{Node: node, ID: id, Address: addr, Meta: catalog.Labels{"z": "1", "a": "2"}},
		Service: &catalog.Service{ID: "consul", Service: "consul", Port: 8300},
		Checks:  []*catalog.Check{{CheckID: api.SerfHealthCheckID, Name: "Serf Health Status", Status: status}},
	}
}

type names struct{ Nodes, Services, Checks []string }

func listNames(t *testing.T, db *store.DB) names {
	t.Helper()
	tx, _ := db.Read()
	var out names
	nodes, _, err := catalog.Nodes(nil, tx)
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range nodes {
		out.Nodes = append(out.Nodes, n.Node)
		_, services, _, err := catalog.NodeServices(nil, tx, n.Node)
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range services {
			out.Services = append(out.Services, n.Node+"/"+s.ID)
		}
	}
	checks, _, err := catalog.ChecksInState(nil, tx, "any")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range checks {
		out.Checks = append(out.Checks, c.Node+"/"+c.CheckID+"="+c.Status)
	}
	return out
}

func TestRegister(t *testing.T) {
	first := newRegistration("n1", "id-1", "10.0.0.1", api.Passing)
	critical := newRegistration("n1", "id-1", "10.0.0.1", api.Critical)
	for _, c := range []struct {
		name   string
		before *catalog.Registration
		r      *catalog.Registration
		want   names
		moved  bool
		kind   failure.Kind
	}{
		{"anew", nil, first, names{[]string{"n1"}, []string{"n1/consul"}, []string{"n1/serfHealth=passing"}}, true, 0},
		{"the same again", first, newRegistration("n1", "id-1", "10.0.0.1", api.Passing), names{[]string{"n1"}, []string{"n1/consul"}, []string{"n1/serfHealth=passing"}}, false, 0},
		{"another status", first, critical, names{[]string{"n1"}, []string{"n1/consul"}, []string{"n1/serfHealth=critical"}}, true, 0},
		{"a rename takes everything along", first, newRegistration("n2", "id-1", "10.0.0.1", api.Passing), names{[]string{"n2"}, []string{"n2/consul"}, []string{"n2/serfHealth=passing"}}, true, 0},
		{"a name a healthy node holds", first, newRegistration("N1", "id-2", "10.0.0.2", api.Passing), names{[]string{"n1"}, []string{"n1/consul"}, []string{"n1/serfHealth=passing"}}, false, failure.Invalid},
		{"a name a dead node held", critical, newRegistration("n1", "id-2", "10.0.0.2", api.Passing), names{[]string{"n1"}, []string{"n1/consul"}, []string{"n1/serfHealth=passing"}}, true, 0},
		{"no name", nil, newRegistration("", "id-1", "10.0.0.1", ""), names{}, false, failure.Invalid},
		{"no address", nil, newRegistration("n1", "id-1", "", ""), names{}, false, failure.Invalid},
		{"a check of no service", nil, &catalog.Registration{Node: catalog.Node{Node: "n1", Address: "a"}, Checks: []*catalog.Check{{CheckID: "c", ServiceID: "gone"}}}, names{}, false, failure.Invalid},
	} {
		t.Run(c.name, func(t *testing.T) {
			db := storetest.Open(t, catalog.Module())
			if c.before != nil {
				storetest.Apply(t, db, 5, catalog.TypeRegister, c.before)
			}
			tx, _ := db.Read()
			registered, err := catalog.IsRegistered(tx, c.r)
			if err != nil {
				t.Fatal(err)
			}
			_, err = storetest.TryApply(t, db, 9, catalog.TypeRegister, c.r)
			if (err != nil) != (c.kind != 0) || c.kind != 0 && !failure.Is(err, c.kind) {
				t.Errorf("error %v, want kind %v", err, c.kind)
			}
			if diff := cmp.Diff(c.want, listNames(t, db)); diff != "" {
				t.Error(diff)
			}
			tx, _ = db.Read()
			if moved := store.MaxIndex(tx, catalog.TableNodes, catalog.TableServices, catalog.TableChecks) == 9; moved != c.moved {
				t.Errorf("index moved: %v, want %v", moved, c.moved)
			}
			if err == nil && registered == c.moved {
				t.Errorf("Registered said %v before a write that moved: %v", registered, c.moved)
			}
		})
	}
}

func TestDeregister(t *testing.T) {
	for _, c := range []struct {
		name string
		r    catalog.Removal
		want names
	}{
		{"a node takes all along", catalog.Removal{Node: "N1"}, names{Nodes: []string{"n10"}}},
		{"a service takes its checks along", catalog.Removal{Node: "n1", ServiceID: "consul"}, names{Nodes: []string{"n1", "n10"}, Checks: []string{"n1/serfHealth=passing"}}},
		{"a check", catalog.Removal{Node: "n1", CheckID: api.SerfHealthCheckID}, names{[]string{"n1", "n10"}, []string{"n1/consul"}, []string{"n1/svc=critical"}}},
		{"what is not there", catalog.Removal{Node: "n2"}, names{[]string{"n1", "n10"}, []string{"n1/consul"}, []string{"n1/serfHealth=passing", "n1/svc=critical"}}},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newRegistration("n1", "id-1", "10.0.0.1", api.Passing)
			r.Checks = append(r.Checks, &catalog.Check{CheckID: "svc", ServiceID: "consul"})
			var log []store.Entry
			for i, step := range []struct {
				typ  uint8
				body codec.Message
			}{
				{catalog.TypeRegister, r},
				{catalog.TypeRegister, &catalog.Registration{Node: catalog.Node{Node: "n10", Address: "10.0.0.10"}}},
				{catalog.TypeDeregister, &c.r},
			} {
				b, err := codec.Encode(step.body)
				if err != nil {
					t.Fatal(err)
				}
				log = append(log, store.Entry{Index: uint64(i + 1), Type: step.typ, Body: b})
			}
			db := storetest.Open(t, catalog.Module())
			for _, res := range db.Apply(log) {
				if res.Err != nil {
					t.Fatal(res.Err)
				}
			}
			if diff := cmp.Diff(c.want, listNames(t, db)); diff != "" {
				t.Error(diff)
			}
			storetest.CheckDeterminism(t, log, catalog.Module())
		})
	}
}

func TestObjectsWithTheLongestIDsCanBeRemoved(t *testing.T) {
	const maxKeyBytes = 1<<16 - 1 // in an index of the store
	service := strings.Repeat("s", maxKeyBytes-len("w\x00n\x00"))
	check := strings.Repeat("c", maxKeyBytes-len("n\x00\x00"))
	db := storetest.Open(t, catalog.Module())
	storetest.Apply(t, db, 1, catalog.TypeRegister, &catalog.Registration{
		Node:    catalog.Node{Node: "n", Address: "10.0.0.1"},
		Service: &catalog.Service{ID: service, Service: "w"},
		Checks:  []*catalog.Check{{CheckID: check}},
	})
	for i, r := range []*catalog.Removal{{ServiceID: service}, {CheckID: check}} {
		r.Node, r.Remember, r.Member = "n", true, true
		if _, err := storetest.TryApply(t, db, uint64(2+i), catalog.TypeDeregister, r); err != nil {
			t.Errorf("removal of an id of %d bytes: %v, want success", len(r.ServiceID+r.CheckID), err)
		}
	}
}
