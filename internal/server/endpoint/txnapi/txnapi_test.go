package txnapi_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/txnapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/configentry"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/session"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/state/txn"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// testCluster is a single-server cluster with the node s1 and the sessions A and B.
type testCluster struct {
	t      testing.TB
	db     *store.DB
	mux    http.Handler
	index  uint64
	where  httpapi.Placement // where the last request was routed
	hinted string
	// completed has the IDs of the services that were completed.
	completed string
	// before, if set, runs before the next command is applied.
	before func()
	// unsupported are the command types that the cluster rejects, as with older servers.
	unsupported []uint8
}

func (s *testCluster) Apply(_ context.Context, typ uint8, body codec.Message) (any, error) {
	if f := s.before; f != nil {
		s.before = nil
		f()
	}
	if slices.Contains(s.unsupported, typ) {
		return nil, failure.New(failure.Unsupported, "upgrade the servers")
	}
	s.index++
	return storetest.TryApply(s.t, s.db, s.index, typ, body)
}

func (s *testCluster) CanServeLocally(w httpapi.Placement, _ string) bool { s.where = w; return true }
func (s *testCluster) Forward(context.Context, httpapi.Placement, string, *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	panic("nothing is elsewhere")
}
func (*testCluster) ReadBarrier(context.Context) error { return nil }
func (*testCluster) Contact() (bool, time.Duration)    { return true, 0 }
func (*testCluster) Complete() bool                    { return true }

func newTestCluster(t testing.TB, auth authz.Resolver) *testCluster {
	t.Helper()
	s := &testCluster{t: t, db: storetest.Open(t, catalog.Module(), configentry.Module(), kv.Module(), session.Module(), txn.Module())}
	s.mustApply(catalog.TypeRegister, &catalog.Registration{Node: catalog.Node{Node: "s1", Address: "10.0.0.1"}})
	for _, id := range []string{"A", "B"} {
		s.mustApply(session.TypeCreate, &session.Creation{Session: session.Session{ID: id, Node: "s1", Behavior: session.Release, LockDelay: time.Second}})
	}
	e := txnapi.New(endpoint.Deps{Datacenter: "dc1", DB: s.db, Reader: query.New(query.Config{DB: s.db, Freshness: s}), Applier: s, Authz: auth}, txnapi.Config{
		MaxOps: 128, MaxBytes: 20_000, MaxValueBytes: 100,
		Member: func(node string) (string, string, bool) { return "", map[string]string{"s1": "10.0.0.1"}[node], true },
		Hint:   func(node string) { s.hinted += node },
		Complete: func(_ context.Context, service *catalog.Service) error {
			s.completed += service.ID
			return nil
		},
	})
	mux, err := httpapi.NewMux(httpapi.Config{Routes: e.Routes, Dispatcher: s})
	if err != nil {
		t.Fatal(err)
	}
	s.mux = mux
	return s
}

func (s *testCluster) mustApply(typ uint8, body codec.Message) {
	s.t.Helper()
	if _, err := s.Apply(s.t.Context(), typ, body); err != nil {
		s.t.Fatal(err)
	}
}

func (s *testCluster) doTxn(body string) (status int, respBody string) {
	w := httptest.NewRecorder()
	s.mux.ServeHTTP(w, httptest.NewRequest("PUT", "/v1/txn", strings.NewReader(body)))
	return w.Code, strings.TrimSpace(w.Body.String())
}

const readMetadata = `,"Index":1,"LastContact":0,"KnownLeader":true,"ConsistencyLevel":"","NotModified":false,"Backend":0,"ResultsFilteredByACLs":false}`

// TestResponsesMatchConsul replays requests in order; the responses match Consul 1.16, apart from indexes.
func TestResponsesMatchConsul(t *testing.T) {
	s := newTestCluster(t, authz.Open{})
	for _, c := range []struct {
		body   string
		status int
		want   string // the whole response, or "What" of the only error
	}{
		{`[{"KV":{"Verb":"set","Key":"t/a","Value":"MQ==","Flags":7}}]`, 200,
			`{"Results":[{"KV":{"LockIndex":0,"Key":"t/a","Flags":7,"Value":null,"CreateIndex":4,"ModifyIndex":4}}],"Errors":null}`},
		{`[{"KV":{"Verb":"get","Key":"t/a"},"Node":null,"Service":null,"Check":null}]`, 200,
			`{"Results":[{"KV":{"LockIndex":0,"Key":"t/a","Flags":7,"Value":"MQ==","CreateIndex":4,"ModifyIndex":4}}],"Errors":null` + readMetadata},
		{`[{"KV":{"Verb":"get-or-empty","Key":"t/no"}}]`, 200,
			`{"Results":[{"KV":{"LockIndex":0,"Key":"t/no","Flags":0,"Value":null,"CreateIndex":0,"ModifyIndex":0}}],"Errors":null` + readMetadata},
		{`[{"KV":{"Verb":"lock","Key":"t/l","Value":"MQ==","Session":"A"}}]`, 200,
			`{"Results":[{"KV":{"LockIndex":1,"Key":"t/l","Flags":0,"Value":null,"Session":"A","CreateIndex":5,"ModifyIndex":5}}],"Errors":null}`},
		{`[{"KV":{"Verb":"unlock","Key":"t/l","Session":"A"}}]`, 200,
			`{"Results":[{"KV":{"LockIndex":1,"Key":"t/l","Flags":0,"Value":null,"CreateIndex":5,"ModifyIndex":6}}],"Errors":null}`},
		{`[{"KV":{"Verb":"get-tree","Key":"t/"}}]`, 200,
			`{"Results":[{"KV":{"LockIndex":0,"Key":"t/a","Flags":7,"Value":"MQ==","CreateIndex":4,"ModifyIndex":4}},{"KV":{"LockIndex":1,"Key":"t/l","Flags":0,"Value":null,"CreateIndex":5,"ModifyIndex":6}}],"Errors":null` + readMetadata},
		{`[{"KV":{"Verb":"lock","Key":"q"}},{"KV":{"Verb":"get","Key":"q"}},{"KV":{"Verb":"set","Key":"ok"}}]`, 409,
			`{"Results":null,"Errors":[{"OpIndex":0,"What":"missing session"},{"OpIndex":1,"What":"key \"q\" doesn't exist"}]}`},
		{`[{"KV":{"Verb":"get","Key":"ok"}}]`, 409, `{"Results":null,"Errors":[{"OpIndex":0,"What":"key \"ok\" doesn't exist"}]` + readMetadata},
		{`[{"KV":{"Verb":"cas","Key":"t/a","Index":1}}]`, 409, `failed to set key "t/a", index is stale`},
		{`[{"KV":{"Verb":"cas","Key":"t/a","Index":0}}]`, 409, `failed to set key "t/a", index is stale`},
		{`[{"KV":{"Verb":"cas","Key":"t/no","Index":5}}]`, 409, `failed to set key "t/no", index is stale`},
		{`[{"KV":{"Verb":"lock","Key":"t/l","Session":"A"}}]`, 200,
			`{"Results":[{"KV":{"LockIndex":2,"Key":"t/l","Flags":0,"Value":null,"Session":"A","CreateIndex":5,"ModifyIndex":11}}],"Errors":null}`},
		{`[{"KV":{"Verb":"lock","Key":"t/l","Session":"B"}}]`, 409, `failed to lock key "t/l", lock is already held`},
		{`[{"KV":{"Verb":"lock","Key":"t/x"}}]`, 409, `missing session`},
		{`[{"KV":{"Verb":"lock","Key":"t/x","Session":"C"}}]`, 409, `invalid session "C"`},
		{`[{"KV":{"Verb":"unlock","Key":"t/l","Session":"B"}}]`, 409, `failed to unlock key "t/l", lock isn't held, or is held by another session`},
		{`[{"KV":{"Verb":"check-session","Key":"t/l","Session":"B"}}]`, 409, `failed session check for key "t/l", current session "A" != "B"`},
		{`[{"KV":{"Verb":"check-session","Key":"t/no","Session":"A"}}]`, 409, `failed to check session, key "t/no" doesn't exist`},
		{`[{"KV":{"Verb":"check-index","Key":"t/a","Index":1}}]`, 409, `failed index check for key "t/a", current modify index 4 != 1`},
		{`[{"KV":{"Verb":"check-index","Key":"t/no","Index":1}}]`, 409, `failed to check index, key "t/no" doesn't exist`},
		{`[{"KV":{"Verb":"check-not-exists","Key":"t/a"}},{"KV":{"Verb":"delete","Key":"t/no"}}]`, 409, `key "t/a" exists`},
		{`[{"KV":{"Verb":"check-not-exists","Key":"t/no"}},{"KV":{"Verb":"delete","Key":"t/no"}}]`, 200, `{"Results":[],"Errors":null}`},
		{`[{"KV":{"Verb":"get-tree"}}]`, 409, "Must provide key"},
		{`[{"Service":{}}]`, 409, `unknown Service verb ""`},
		{`[{"KV":{"Verb":"delete-cas","Key":"t/a","Index":1}}]`, 409, `failed to delete key "t/a", index is stale`},
		{`[{"KV":{"Verb":"delete-cas","Key":"t/no","Index":1}}]`, 200, `{"Results":[],"Errors":null}`},
		{`[{"KV":{"Verb":"delete","Key":"t/no"}}]`, 200, `{"Results":[],"Errors":null}`},
		{`[{"KV":{"Verb":"bogus","Key":"t/a"}}]`, 409, `unknown KV verb "bogus"`},
		{`[{"KV":{"Verb":"GET","Key":"t/a"}}]`, 409, `unknown KV verb "GET"`},
		{`[{"KV":{"Verb":"set","Key":""}}]`, 409, `Must provide key`},
		{`[{}]`, 200, `{"Results":[],"Errors":null` + readMetadata},
		{`[]`, 200, `{"Results":[],"Errors":null` + readMetadata},
		{`[{"Node":{"Verb":"get","Node":{"Node":"no"}}}]`, 409, `node "no" doesn't exist`},
		{`[{"Node":{"Verb":"cas","Node":{"Node":"s1","ModifyIndex":7}}}]`, 409, `failed to set node "s1", index is stale`},
		{`[{"Node":{"Verb":"bogus","Node":{"Node":"s1"}}}]`, 409, `unknown Node verb "bogus"`},
		{`[{"Service":{"Verb":"get","Node":"s1","Service":{"ID":"no"}}}]`, 409, `service "no" on node "s1" doesn't exist`},
		{`[{"Service":{"Verb":"set","Node":"no","Service":{"Service":"w"}}}]`, 409, `Missing node registration`},
		{`[{"Service":{"Verb":"set","Node":"s1","Service":{"Service":"consul"}}}]`, 409, `The service name "consul" is reserved for servers, which the leader registers automatically`},
		{`[{"Check":{"Verb":"get","Check":{"Node":"s1","CheckID":"no"}}}]`, 409, `check "no" on node "s1" doesn't exist`},
		{`[{"Check":{"Verb":"set","Check":{"Node":"s1","Name":"x","ServiceID":"no"}}}]`, 409, `Missing service registration`},
		{`[{"Node":{"Verb":"set","Node":{"Node":"n1","Address":"10.0.0.1"}}},{"Service":{"Verb":"set","Node":"n1","Service":{"Service":"web","Port":80}}},` +
			`{"Check":{"Verb":"set","Check":{"Node":"n1","Name":"c1","ServiceID":"web","Status":"passing","Definition":{"TCP":"10.0.0.1:80","Interval":"5s"}}}}]`, 200,
			`{"Results":[{"Node":{"ID":"","Node":"n1","Address":"10.0.0.1","Datacenter":"dc1","TaggedAddresses":null,"Meta":null,"CreateIndex":24,"ModifyIndex":24}},` +
				`{"Service":{"ID":"web","Service":"web","Tags":null,"Address":"","Meta":null,"Port":80,"Weights":{"Passing":1,"Warning":1},"EnableTagOverride":false,` +
				`"Proxy":{"Mode":"","MeshGateway":{},"Expose":{}},"Connect":{},"PeerName":"","CreateIndex":24,"ModifyIndex":24}},` +
				`{"Check":{"Node":"n1","CheckID":"c1","Name":"c1","Status":"passing","Notes":"","Output":"","ServiceID":"web","ServiceName":"web","ServiceTags":null,` +
				`"Type":"","Interval":"","Timeout":"","ExposedPort":0,"Definition":{"Interval":"5s","TCP":"10.0.0.1:80"},"CreateIndex":24,"ModifyIndex":24}}],"Errors":null}`},
		{`[{"Service":{"Verb":"delete","Node":"n1","Service":{"ID":"web","Service":"web"}}},{"Check":{"Verb":"get","Check":{"Node":"n1","CheckID":"c1"}}}]`, 409, `check "c1" on node "n1" doesn't exist`},
		{`[{"Service":{"Verb":"delete-cas","Node":"n1","Service":{"ID":"web","Service":"web","ModifyIndex":9}}}]`, 409, `failed to delete service "web" on node "n1", index is stale`},
		{`[{"Node":{"Verb":"delete","Node":{"Node":"n1"}}}]`, 200, `{"Results":[],"Errors":null}`},
		{``, 400, `Failed to parse body: EOF`},
		{`[{"KV":{"Verb":"set","Key":"a","Value":"!"}}]`, 400, `Failed to parse body: illegal base64 data at input byte 0`},
		{`[{"KV":{"Verb":"set","Key":"a"},"Node":{"Verb":"get"}}]`, 400, `Failed to parse body: an operation must contain only one of KV, Node, Service or Check (operation 0)`},
		{`[` + strings.Repeat(`{},`, 128) + `{}]`, 413, `Transaction contains too many operations (129 > 128)`},
		{`[{"KV":{"Verb":"set","Key":"a","Value":"` + strings.Repeat("QUFB", 34) + `"}}]`, 413, `Value for key "a" is too large (102 > 100 bytes) (operation 0)`},
	} {
		status, respBody := s.doTxn(c.body)
		if status == 409 && !strings.HasPrefix(c.want, "{") {
			var got struct{ Errors txn.Errors }
			if err := json.Unmarshal([]byte(respBody), &got); err != nil || len(got.Errors) != 1 {
				t.Errorf("%s\n  got %s, %v", c.body, respBody, err)
				continue
			}
			respBody = got.Errors[0].What
		}
		if status != c.status || respBody != c.want {
			t.Errorf("%s (index %d)\n  got  %d %s\n  want %d %s", c.body, s.index, status, respBody, c.status, c.want)
		}
	}
}

// TestCatalogVerbs runs each verb on objects that exist and that are missing, and on nodes by ID and by name.
func TestCatalogVerbs(t *testing.T) {
	const (
		idA, unknownID = "aaaaaaaa-1111-4111-8111-111111111111", "ffffffff-1111-4111-8111-111111111111"
		indexA         = 4
		stale, missing = "index is stale", "doesn't exist"
	)
	node := func(verb, name, id string, index int) string {
		return fmt.Sprintf(`{"Node":{"Verb":%q,"Node":{"Node":%q,"ID":%q,"Address":"10.0.0.9","ModifyIndex":%d}}}`, verb, name, id, index)
	}
	service := func(verb, node, id string, index int) string {
		return fmt.Sprintf(`{"Service":{"Verb":%q,"Node":%q,"Service":{"ID":%q,"Service":"db","ModifyIndex":%d}}}`, verb, node, id, index)
	}
	check := func(verb, node, id string, index int) string {
		return fmt.Sprintf(`{"Check":{"Verb":%q,"Check":{"Node":%q,"CheckID":%q,"ModifyIndex":%d}}}`, verb, node, id, index)
	}
	for _, c := range []struct {
		op     string
		status int
		text   string // part of the response
		nodes  string // afterwards
	}{
		{node("get", "b", idA, 0), 200, `"Node":"a"`, "a b"},
		{node("get", "a", unknownID, 0), 409, `node \"a\" ` + missing, "a b"},
		{node("get", "", idA, 0), 200, `"Node":"a"`, "a b"},
		{node("delete", "a", "", 0), 200, "", "b"},
		{node("delete", "b", unknownID, 0), 200, "", "a"},
		{node("delete", "b", idA, 0), 200, "", "a"},
		{node("delete", "gone", idA, 0), 200, "", "a b"},
		{node("delete-cas", "a", unknownID, indexA), 200, "", "b"},
		{node("delete-cas", "b", idA, indexA), 409, stale, "a b"},
		{node("delete-cas", "a", "", 0), 409, stale, "a b"},
		{node("delete-cas", "gone", "", 0), 409, stale, "a b"},
		{node("delete-cas", "gone", "", indexA), 409, stale, "a b"},
		{node("cas", "a", idA, indexA), 200, "10.0.0.9", "a b"},
		{node("cas", "a", unknownID, indexA), 200, unknownID, "a b"},
		{node("cas", "b", unknownID, 0), 409, `node \"b\", ` + stale, "a b"},
		{node("cas", "b", idA, indexA), 409, stale, "a b"},
		{node("cas", "new", unknownID, indexA), 409, stale, "a b"},
		{node("cas", "new", unknownID, 0), 200, "", "a b new"},
		{node("set", "new", idA, 0), 200, "", "b new"},
		{service("get", "gone", "db", 0), 409, missing, "a b"},
		{service("delete", "a", "gone", 0), 200, "", "a b"},
		{service("delete", "gone", "db", 0), 200, "", "a b"},
		{service("delete-cas", "a", "db", indexA), 200, "", "a b"},
		{service("delete-cas", "a", "gone", 0), 409, stale, "a b"},
		{service("delete-cas", "a", "gone", indexA), 409, stale, "a b"},
		{service("delete-cas", "gone", "db", indexA), 409, stale, "a b"},
		{service("cas", "a", "db", 0), 409, stale, "a b"},
		{service("cas", "a", "gone", indexA), 409, stale, "a b"},
		{service("cas", "a", "new", 0), 200, "", "a b"},
		{service("cas", "gone", "new", 0), 409, "Missing node registration", "a b"},
		{check("get", "gone", "up", 0), 409, missing, "a b"},
		{check("delete", "a", "gone", 0), 200, "", "a b"},
		{check("delete", "gone", "up", 0), 200, "", "a b"},
		{check("delete-cas", "a", "up", indexA), 200, "", "a b"},
		{check("delete-cas", "a", "gone", 0), 409, stale, "a b"},
		{check("delete-cas", "a", "gone", indexA), 409, stale, "a b"},
		{check("delete-cas", "gone", "up", indexA), 409, stale, "a b"},
		{check("cas", "a", "up", 0), 409, stale, "a b"},
		{check("cas", "a", "gone", indexA), 409, stale, "a b"},
		{check("cas", "a", "new", 0), 200, "", "a b"},
		{check("cas", "gone", "new", 0), 409, "Missing node registration", "a b"},
		{node("delete", "a", "", 0) + "," + service("delete-cas", "a", "db", indexA), 409, stale, "a b"},
	} {
		s := newTestCluster(t, authz.Open{})
		s.mustApply(catalog.TypeRegister, &catalog.Registration{
			Node:    catalog.Node{Node: "a", ID: idA, Address: "10.0.0.2"},
			Service: &catalog.Service{ID: "db", Service: "db"},
			Checks:  []*catalog.Check{{CheckID: "up"}},
		})
		s.mustApply(catalog.TypeRegister, &catalog.Registration{Node: catalog.Node{Node: "b", Address: "10.0.0.3"}})
		status, response := s.doTxn("[" + c.op + "]")
		tx, _ := s.db.Read()
		all, _, err := catalog.Nodes(nil, tx)
		if err != nil {
			t.Fatal(err)
		}
		nodes := ""
		for _, n := range all {
			nodes += n.Node + " "
		}
		if want := c.nodes + " s1 "; status != c.status || !strings.Contains(response, c.text) || nodes != want {
			t.Errorf("%s\n  got  %d %s, nodes %s\n  want %d %s, nodes %s", c.op, status, response, nodes, c.status, c.text, want)
		}
	}
}

// TestOldCommandsReplayAsBefore applies a delete-cas of a missing node, which succeeded before log format 6.
func TestOldCommandsReplayAsBefore(t *testing.T) {
	s := newTestCluster(t, authz.Open{})
	old := txn.Txn{Ops: []*txn.Op{{On: txn.Node, Verb: txn.DeleteCAS, Index: 5, Node: &catalog.Node{Node: "gone"}}}}
	s.mustApply(txn.TypeApply, &old)
	s.mustApply(txn.TypeScopedApply, &txn.ScopedTxn{Scope: catalog.Scope{Owners: []catalog.Owner{{Name: "gone"}}}, Txn: old})
}

func TestTransactionRouting(t *testing.T) {
	s := newTestCluster(t, authz.Open{})
	for body, want := range map[string]httpapi.Placement{
		`[{"KV":{"Verb":"get","Key":"a"}}]`:                                 httpapi.Server,
		`[{"KV":{"Verb":"get","Key":"a"}},{"KV":{"Verb":"set","Key":"a"}}]`: httpapi.Leader,
		`[{"Node":{"Verb":"get","Node":{"Node":"s1"}}}]`:                    httpapi.Server,
		`[{"KV":{"Verb":"unknown","Key":"a"}}]`:                             httpapi.Server,
		`[{"KV":{"Verb":"check-not-exists","Key":"a"}}]`:                    httpapi.Server,
	} {
		w := httptest.NewRecorder()
		s.mux.ServeHTTP(w, httptest.NewRequest("PUT", "/v1/txn?stale", strings.NewReader(body)))
		if s.where != want {
			t.Errorf("%s is performed at %v, want %v", body, s.where, want)
		}
		h := w.Header()
		if got := h.Get("X-Consul-KnownLeader") + h.Get("X-Consul-LastContact"); (got == "true0") != (want == httpapi.Server) || h.Get("X-Consul-Index") != "" {
			t.Errorf("headers of %s: %v", body, h)
		}
	}
}

// denySecret denies all access to names that begin with "secret".
type denySecret struct{}

func (denySecret) Resolve(context.Context, string) (authz.Authorizer, error) {
	return denySecret{}, nil
}
func (denySecret) Allow(_ authz.Resource, name string, _ authz.Access) bool {
	return !strings.HasPrefix(name, "secret")
}
func (denySecret) AllowPrefix(_ authz.Resource, prefix string, _ authz.Access) bool {
	return prefix != "" && !strings.HasPrefix(prefix, "secret")
}

func TestPermissions(t *testing.T) {
	s := newTestCluster(t, denySecret{})
	s.mustApply(kv.TypeChange, &kv.Change{Op: kv.Set, Key: "secret/a"})
	s.mustApply(kv.TypeChange, &kv.Change{Op: kv.Set, Key: "open/a"})
	s.mustApply(catalog.TypeRegister, &catalog.Registration{Node: catalog.Node{Node: "s1", Address: "10.0.0.1"}, Service: &catalog.Service{ID: "x", Service: "secret-web"}})
	s.mustApply(catalog.TypeRegister, &catalog.Registration{
		Node: catalog.Node{Node: "secret-node", ID: "40e4a748-2192-161a-0510-9bf59fe950b5", Address: "10.0.0.2"}, Service: &catalog.Service{ID: "web", Service: "secret-db"},
		Checks: []*catalog.Check{{Node: "secret-node", CheckID: "alive", Status: "passing"}},
	})
	before := s.index
	for i, op := range []string{
		`{"Check":{"Verb":"delete","Check":{"Node":"secret-node","CheckID":"alive","ServiceID":"none"}}}`,
		`{"Node":{"Verb":"set","Node":{"Node":"open","Address":"a","ID":"40e4a748-2192-161a-0510-9bf59fe950b5"}}}`,
		`{"Service":{"Verb":"set","Node":"secret-node","Service":{"Service":"web"}}}`,
		`{"KV":{"Verb":"check-session","Key":"secret/a","Session":"x"}}`, `{"KV":{"Verb":"check-index","Key":"secret/a","Index":1}}`,
		`{"KV":{"Verb":"set","Key":"x/../secret/b"}}`,
		`{"KV":{"Verb":"set","Key":"secret/b"}}`, `{"KV":{"Verb":"check-not-exists","Key":"secret/b"}}`, `{"KV":{"Verb":"delete-tree","Key":""}}`,
		`{"Node":{"Verb":"delete","Node":{"Node":"secret"}}}`, `{"Service":{"Verb":"set","Node":"s1","Service":{"Service":"secret"}}}`,
		`{"Service":{"Verb":"set","Node":"s1","Service":{"ID":"x","Service":"web"}}}`, `{"Service":{"Verb":"delete","Node":"s1","Service":{"ID":"x","Service":"web"}}}`,
		`{"Check":{"Verb":"set","Check":{"Node":"secret","Name":"c"}}}`, `{"Check":{"Verb":"set","Check":{"Node":"s1","Name":"c","ServiceID":"x"}}}`,
	} {
		status, respBody := s.doTxn(`[{"KV":{"Verb":"set","Key":"a"}},` + op + `]`)
		if status != 409 || !strings.Contains(respBody, `{"OpIndex":1,"What":"Permission denied: token lacks permission`) {
			t.Errorf("%d %s: %d %s", i, op, status, respBody)
		}
	}
	if s.index != before {
		t.Error("something was written")
	}
	status, respBody := s.doTxn(`[{"KV":{"Verb":"get","Key":"secret/a"}},{"KV":{"Verb":"get-tree","Key":"s"}},{"KV":{"Verb":"get-tree","Key":"o"}}]`)
	if status != 200 || strings.Contains(respBody, "secret") || !strings.Contains(respBody, "open/a") || !strings.Contains(respBody, `"ResultsFilteredByACLs":true`) {
		t.Errorf("read: %d %s", status, respBody)
	}
}

func TestRegisteredServicesAreCompleted(t *testing.T) {
	s := newTestCluster(t, authz.Open{})
	for _, test := range []struct{ verb, want string }{{"set", "web"}, {"delete", ""}} {
		s.completed = ""
		body := fmt.Sprintf(`[{"Service":{"Verb":%q,"Node":"s1","Service":{"ID":"web","Service":"web"}}}]`, test.verb)
		if status, respBody := s.doTxn(body); status != http.StatusOK || s.completed != test.want {
			t.Errorf("%s: completed %q, want %q; the response is %d %s", test.verb, s.completed, test.want, status, respBody)
		}
	}
}

func TestRemovedServicesAreReported(t *testing.T) {
	s := newTestCluster(t, authz.Open{})
	s.mustApply(catalog.TypeRegister, &catalog.Registration{Node: catalog.Node{Node: "s1", Address: "10.0.0.1"}, Service: &catalog.Service{Service: "web"}})
	if status, respBody := s.doTxn(`[{"Service":{"Verb":"delete","Node":"s1","Service":{"ID":"web"}}}]`); status != 200 || s.hinted != "s1" {
		t.Errorf("%d %s, notified %q", status, respBody, s.hinted)
	}
	tx, _ := s.db.Read()
	if removed, _, err := catalog.NodeRemovals(nil, tx, "s1"); err != nil || len(removed) != 1 {
		t.Errorf("removed %+v, %v: the agent would register the service again", removed, err)
	}
}

func BenchmarkTransaction(b *testing.B) {
	s := newTestCluster(b, authz.Open{})
	ops := make([]string, 16)
	for i := range ops {
		ops[i] = fmt.Sprintf(`{"KV":{"Verb":"set","Key":"k%d","Value":"%s"}}`, i, "QUFB")
	}
	body := "[" + strings.Join(ops, ",") + "]"
	for b.Loop() {
		if status, respBody := s.doTxn(body); status != 200 {
			b.Fatal(respBody)
		}
	}
}
