package txnapi_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/state/acl/rules/rulestest"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/state/txn"
)

const (
	nodeID = "11111111-1111-1111-1111-111111111111"
	tenant = `key_prefix "mine/" { policy = "write" } node "mine" { policy = "write" } service "web" { policy = "write" }`
)

// addOtherTenant writes objects that tenant can neither read nor write.
func (s *testCluster) addOtherTenant() {
	s.mustApply(kv.TypeChange, &kv.Change{Op: kv.Set, Key: "k"})
	s.mustApply(catalog.TypeRegister, &catalog.Registration{Node: catalog.Node{Node: "n2", ID: nodeID, Address: "a"}})
	s.mustApply(catalog.TypeRegister, &catalog.Registration{
		Node:           catalog.Node{Node: "s1"},
		SkipNodeUpdate: true,
		Service:        &catalog.Service{ID: "x", Service: "secret"},
		Checks:         []*catalog.Check{{CheckID: "of-x", ServiceID: "x"}, {CheckID: "disk"}},
	})
}

func TestResponseDoesNotDependOnHiddenObjects(t *testing.T) {
	t.Parallel()
	for _, op := range []string{
		`{"KV":{"Verb":"get","Key":"k"}}`,
		`{"KV":{"Verb":"get-or-empty","Key":"k"}}`,
		`{"KV":{"Verb":"get-tree","Key":"k"}}`,
		`{"KV":{"Verb":"check-index","Key":"k","Index":1}}`,
		`{"KV":{"Verb":"check-session","Key":"k","Session":"A"}}`,
		`{"KV":{"Verb":"check-not-exists","Key":"k"}}`,
		`{"Node":{"Verb":"get","Node":{"Node":"n2"}}}`,
		`{"Node":{"Verb":"get","Node":{"Node":"mine","ID":"` + nodeID + `"}}}`,
		`{"Node":{"Verb":"delete-cas","Node":{"Node":"n2","ID":"` + nodeID + `"}}}`,
		`{"Service":{"Verb":"get","Node":"s1","Service":{"ID":"x","Service":"web"}}}`,
		`{"Service":{"Verb":"get","Node":"s1","Service":{"Service":"x"}}}`,
		`{"Service":{"Verb":"delete","Node":"s1","Service":{"ID":"x"}}}`,
		`{"Check":{"Verb":"get","Check":{"Node":"s1","CheckID":"of-x"}}}`,
		`{"Check":{"Verb":"get","Check":{"Node":"s1","CheckID":"disk"}}}`,
		`{"Check":{"Verb":"delete","Check":{"Node":"s1","CheckID":"of-x"}}}`,
		`{"Check":{"Verb":"set","Check":{"Node":"s1","CheckID":"c","ServiceID":"x"}}}`,
	} {
		for _, others := range []string{
			``,
			`,{"KV":{"Verb":"get","Key":"mine/missing"}}`,
			`,{"KV":{"Verb":"delete","Key":"mine/a"}}`,
			`,{"KV":{"Verb":"unlock","Key":"mine/a","Session":"A"}}`,
		} {
			full, empty := newTestCluster(t, &rulestest.Policy{Rules: tenant}), newTestCluster(t, &rulestest.Policy{Rules: tenant})
			full.addOtherTenant()
			body := "[" + op + others + "]"
			_, got := full.doTxn(body)
			if _, want := empty.doTxn(body); got != want {
				t.Errorf("%s\ngot  %s\nwant %s, as without the objects", body, got, want)
			}
		}
	}
}

func TestOperationsSeePrecedingOnes(t *testing.T) {
	t.Parallel()
	const service = `{"Service":{"Verb":"set","Node":"S1","Service":{"ID":"w","Service":"web"}}},`
	for _, tt := range []struct {
		name, ops string
		want      int
	}{
		{"a check of a new service", service + `{"Check":{"Verb":"set","Check":{"Node":"s1","CheckID":"c","ServiceID":"w"}}}`, 200},
		{"its removal", service + `{"Service":{"Verb":"delete","Node":"s1","Service":{"ID":"w","Service":"web"}}}`, 200},
		{"a check that is taken for it", service + `{"Check":{"Verb":"set","Check":{"Node":"s1","Name":"of-x","ServiceID":"w"}}}`, 409},
		{"a node that takes an ID", `{"Node":{"Verb":"set","Node":{"Node":"mine","Address":"a"}}},
			{"Node":{"Verb":"set","Node":{"Node":"mine","Address":"a","ID":"` + nodeID + `"}}}`, 409},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			s := newTestCluster(t, &rulestest.Policy{Rules: tenant})
			s.addOtherTenant()
			status, body := s.doTxn("[" + tt.ops + "]")
			if status != tt.want || status == 409 && !strings.Contains(body, `"OpIndex":1,"What":"Permission denied`) {
				t.Errorf("%s: got %d %s, want %d", tt.ops, status, body, tt.want)
			}
		})
	}
}

func TestStateChangesBetweenAuthorizationAndApply(t *testing.T) {
	t.Parallel()
	for _, op := range []string{
		`{"Service":{"Verb":"set","Node":"s1","Service":{"ID":"x","Service":"web"}}}`,
		`{"Service":{"Verb":"delete","Node":"s1","Service":{"ID":"x","Service":"web"}}}`,
		`{"Node":{"Verb":"set","Node":{"Node":"mine","Address":"a","ID":"` + nodeID + `"}}}`,
	} {
		s := newTestCluster(t, &rulestest.Policy{Rules: tenant})
		var between []byte
		s.before = func() {
			s.addOtherTenant()
			between = storetest.Dump(t, s.db)
		}
		status, body := s.doTxn(`[{"KV":{"Verb":"set","Key":"mine/a"}},` + op + "]")
		if status != 409 || !strings.Contains(body, "Permission denied") || !bytes.Equal(storetest.Dump(t, s.db), between) {
			t.Errorf("%s: got %d %s, want a denial and an unchanged state", op, status, body)
		}
	}
}

func TestCatalogWritesWorkWithOlderServers(t *testing.T) {
	t.Parallel()
	s := newTestCluster(t, &rulestest.Policy{Rules: tenant})
	s.unsupported = []uint8{txn.TypeStrictApply, txn.TypeScopedApply}
	status, body := s.doTxn(`[{"Service":{"Verb":"set","Node":"s1","Service":{"Service":"web"}}}]`)
	if status != 200 || !strings.Contains(body, `"Service":"web"`) {
		t.Errorf("got %d %s, want the service", status, body)
	}
}
