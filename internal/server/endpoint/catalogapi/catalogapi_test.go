package catalogapi_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	consulapi "github.com/hashicorp/consul/api"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/catalogapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// localDispatcher is the Dispatcher of a single server.
type localDispatcher struct{}

func (localDispatcher) CanServeLocally(httpapi.Placement, string) bool { return true }
func (localDispatcher) Forward(context.Context, httpapi.Placement, string, *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	panic("nothing is elsewhere")
}

// leaderFreshness is the query.Freshness of a leader.
type leaderFreshness struct{}

func (leaderFreshness) ReadBarrier(context.Context) error { return nil }
func (leaderFreshness) Contact() (bool, time.Duration)    { return true, 0 }
func (leaderFreshness) Complete() bool                    { return true }

// setup holds the endpoint's dependencies.
type setup struct {
	endpoint.Deps
	catalogapi.Config
}

func newSetup(db *store.DB) *setup {
	return &setup{
		endpoint.Deps{DB: db, Reader: query.New(query.Config{DB: db, Freshness: leaderFreshness{}}), Authz: authz.Open{}, Datacenter: "dc1"},
		catalogapi.Config{Datacenters: func() []string { return []string{"dc1", "dc2"} }},
	}
}

func (s *setup) routes() []httpapi.Route { return catalogapi.New(s.Deps, s.Config).Routes }

// newPopulatedDB returns a state with a server n1, at index 5, and a failed client n10, at index 7.
func newPopulatedDB(t *testing.T) *store.DB {
	t.Helper()
	db := storetest.Open(t, catalog.Module())
	storetest.Apply(t, db, 5, catalog.TypeRegister, &catalog.Registration{
		Node: catalog.Node{
			ID: "id-1", Node: "n1", Address: "10.0.0.1", Datacenter: "dc1",
			TaggedAddresses: catalog.Labels{"lan": "10.0.0.1"}, Meta: catalog.Labels{"rack": "r1", "consul-version": "1.21.4"},
		},
		Service: &catalog.Service{
			ID: "consul", Service: "consul", Port: 8300, Tags: []string{"v1", "Blue"},
			Meta: catalog.Labels{"version": "1.21.4"}, Weights: catalog.Weights{Passing: 1, Warning: 1},
		},
		Checks: []*catalog.Check{{CheckID: api.SerfHealthCheckID, Name: "Serf Health Status", Status: api.Passing, Output: "Agent alive and reachable"}},
	})
	storetest.Apply(t, db, 7, catalog.TypeRegister, &catalog.Registration{
		Node:   catalog.Node{ID: "id-2", Node: "n10", Address: "10.0.0.2", Datacenter: "dc1"},
		Checks: []*catalog.Check{{CheckID: api.SerfHealthCheckID, Name: "Serf Health Status", Status: api.Critical, Output: "Agent not live or unreachable"}},
	})
	return db
}

func newMux(t testing.TB, a *setup) *httpapi.Mux {
	t.Helper()
	m, err := httpapi.NewMux(httpapi.Config{Routes: a.routes(), Dispatcher: localDispatcher{}})
	if err != nil {
		t.Fatal(err)
	}
	return m
}

const (
	nodeN1  = `{"ID":"id-1","Node":"n1","Address":"10.0.0.1","Datacenter":"dc1","TaggedAddresses":{"lan":"10.0.0.1"},"Meta":{"consul-version":"1.21.4","rack":"r1"},"CreateIndex":5,"ModifyIndex":5}`
	nodeN10 = `{"ID":"id-2","Node":"n10","Address":"10.0.0.2","Datacenter":"dc1","TaggedAddresses":null,"Meta":null,"CreateIndex":7,"ModifyIndex":7}`

	service = `{"ID":"consul","Service":"consul","Tags":["v1","Blue"],"Address":"","Meta":{"version":"1.21.4"},"Port":8300,"Weights":{"Passing":1,"Warning":1},"EnableTagOverride":false,` +
		`"Proxy":{"Mode":"","MeshGateway":{},"Expose":{}},"Connect":{},"PeerName":"","CreateIndex":5,"ModifyIndex":5}`

	instance = `{"ID":"id-1","Node":"n1","Address":"10.0.0.1","Datacenter":"dc1","TaggedAddresses":{"lan":"10.0.0.1"},"NodeMeta":{"consul-version":"1.21.4","rack":"r1"},` +
		`"ServiceKind":"","ServiceID":"consul","ServiceName":"consul","ServiceTags":["v1","Blue"],"ServiceAddress":"","ServiceWeights":{"Passing":1,"Warning":1},` +
		`"ServiceMeta":{"version":"1.21.4"},"ServicePort":8300,"ServiceSocketPath":"","ServiceEnableTagOverride":false,` +
		`"ServiceProxy":{"Mode":"","MeshGateway":{},"Expose":{}},"ServiceConnect":{},"ServiceLocality":null,"CreateIndex":5,"ModifyIndex":5}`

	checkN1 = `{"Node":"n1","CheckID":"serfHealth","Name":"Serf Health Status","Status":"passing","Notes":"","Output":"Agent alive and reachable","ServiceID":"","ServiceName":"",` +
		`"ServiceTags":[],"Type":"","Interval":"","Timeout":"","ExposedPort":0,"Definition":{},"CreateIndex":5,"ModifyIndex":5}`
	checkN10 = `{"Node":"n10","CheckID":"serfHealth","Name":"Serf Health Status","Status":"critical","Notes":"","Output":"Agent not live or unreachable","ServiceID":"","ServiceName":"",` +
		`"ServiceTags":[],"Type":"","Interval":"","Timeout":"","ExposedPort":0,"Definition":{},"CreateIndex":7,"ModifyIndex":7}`
)

func TestRoutes(t *testing.T) {
	mux := newMux(t, newSetup(newPopulatedDB(t)))
	for _, c := range []struct {
		name, target string
		status       int
		index, body  string
	}{
		{"datacenters", "/v1/catalog/datacenters", 200, "", `["dc1","dc2"]`},
		{"nodes", "/v1/catalog/nodes", 200, "7", "[" + nodeN1 + "," + nodeN10 + "]"},
		{"nodes near an agent", "/v1/catalog/nodes?near=_agent", 200, "7", "[" + nodeN1 + "," + nodeN10 + "]"},
		{"nodes of a rack", "/v1/catalog/nodes?node-meta=rack:r1", 200, "7", "[" + nodeN1 + "]"},
		{"nodes with all of the metadata", "/v1/catalog/nodes?node-meta=rack:r1&node-meta=rack:r2", 200, "7", "[]"},
		{"nodes by address", "/v1/catalog/nodes?filter=Address+%3D%3D+%2210.0.0.2%22", 200, "7", "[" + nodeN10 + "]"},
		{"nodes of a peer", "/v1/catalog/nodes?peer=p", 200, "7", "[]"},
		{"node of a peer", "/v1/catalog/node/n1?peer=p", 200, "5", "null"},
		{"services of a peer", "/v1/catalog/services?peer=p", 200, "5", "{}"},
		{"service of a peer", "/v1/catalog/service/consul?peer=p", 200, "1", "[]"},
		{"health of a peer", "/v1/health/service/consul?peer=p&passing", 200, "1", "[]"},
		{"checks of a peer", "/v1/health/state/any?peer=p", 200, "7", "[]"},
		{"peer and sameness group", "/v1/health/service/consul?peer=p&sg=g", 400, "", "Cannot specify both ?peer and a sameness group"},
		{"nodes by metadata", "/v1/catalog/nodes?filter=rack+in+Meta", 200, "7", "[" + nodeN1 + "]"},
		{"nodes by index", "/v1/catalog/nodes?filter=CreateIndex+%3D%3D+6", 200, "7", `[]`},
		{"a filter that is none", "/v1/catalog/nodes?filter=Nope+%3D%3D+1", 500, "", `Failed to create boolean expression evaluator: Selector "Nope" is not valid`},

		{"node", "/v1/catalog/node/n1", 200, "5", `{"Node":` + nodeN1 + `,"Services":{"consul":` + service + `}}`},
		{"node in another case", "/v1/catalog/node/N1", 200, "5", `{"Node":` + nodeN1 + `,"Services":{"consul":` + service + `}}`},
		{"node without services", "/v1/catalog/node/n10", 200, "7", `{"Node":` + nodeN10 + `,"Services":{}}`},
		{"node with its services filtered", "/v1/catalog/node/n1?filter=Port+%21%3D+8300", 200, "5", `{"Node":` + nodeN1 + `,"Services":{}}`},
		{"unknown node", "/v1/catalog/node/n2", 200, "1", `null`},
		{"no node", "/v1/catalog/node/", 400, "", "Missing node name"},

		{"services", "/v1/catalog/services", 200, "5", `{"consul":["Blue","v1"]}`},
		{"services elsewhere", "/v1/catalog/services?node-meta=rack:r2", 200, "7", `{}`},
		{"service", "/v1/catalog/service/consul", 200, "5", "[" + instance + "]"},
		{"service with tags in another case", "/v1/catalog/service/consul?tag=V1&tag=blue", 200, "5", "[" + instance + "]"},
		{"service without one of the tags", "/v1/catalog/service/consul?tag=v1&tag=green", 200, "5", "[]"},
		{"service filtered", "/v1/catalog/service/consul?filter=ServiceMeta.version+%3D%3D+%221.21.4%22", 200, "5", "[" + instance + "]"},
		{"unknown service", "/v1/catalog/service/web", 200, "1", "[]"},
		{"no service", "/v1/catalog/service/", 400, "", "Missing service name"},

		{"checks of a node", "/v1/health/node/n1", 200, "5", "[" + checkN1 + "]"},
		{"checks of a node filtered", "/v1/health/node/n1?filter=Status+%3D%3D+critical", 200, "5", "[]"},
		{"checks of an unknown node", "/v1/health/node/n2", 200, "1", "[]"},
		{"checks of no node", "/v1/health/node/", 400, "", "Missing node name"},
		{"checks in any state", "/v1/health/state/any", 200, "7", "[" + checkN1 + "," + checkN10 + "]"},
		{"checks in one state", "/v1/health/state/critical", 200, "7", "[" + checkN10 + "]"},
		{"checks of a rack", "/v1/health/state/any?node-meta=rack:r1", 200, "7", "[" + checkN1 + "]"},
		{"checks in an unknown state", "/v1/health/state/ill", 200, "7", "[]"},
		{"checks in no state", "/v1/health/state/", 400, "", "Missing check state"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := httptest.NewRecorder()
			mux.ServeHTTP(w, httptest.NewRequest(http.MethodGet, c.target, nil))
			if w.Code != c.status {
				t.Errorf("status %d, want %d", w.Code, c.status)
			}
			if diff := cmp.Diff(w.Body.String(), c.body); diff != "" {
				t.Errorf("body (-got +want):\n%s", diff)
			}
			h := w.Header()
			if got := h.Get("X-Consul-Index"); got != c.index {
				t.Errorf("index %q, want %q", got, c.index)
			}
			if got := h.Get("X-Consul-Effective-Consistency"); (got == "leader") != (c.index != "") {
				t.Errorf("consistency %q", got)
			}
		})
	}
}

// broadAuthorizer allows reading all nodes and services, or writing one service.
type broadAuthorizer struct{ reads, writes bool }

func (r broadAuthorizer) Resolve(context.Context, string) (authz.Authorizer, error) { return r, nil }
func (broadAuthorizer) Allow(authz.Resource, string, authz.Access) bool             { return false }
func (r broadAuthorizer) AllowPrefix(_ authz.Resource, _ string, a authz.Access) bool {
	return r.reads && a == authz.Read
}

func (r broadAuthorizer) AllowBelow(of authz.Resource, _ string, a authz.Access) bool {
	return r.writes && of == authz.Service && a == authz.Write
}

func TestImportedServices(t *testing.T) {
	imported := []catalog.Health{{
		Instance: catalog.Instance{Node: &catalog.Node{Node: "far", PeerName: "p"}, Service: &catalog.Service{ID: "web", Service: "web", Port: 80}},
		Checks:   []*catalog.Check{{Node: "far", CheckID: "web:overall-check", Status: api.Passing}},
	}}
	for _, c := range []struct {
		name, target string
		auth         authz.Resolver
		found        bool
	}{
		{"with all rights", "/v1/health/service/web?peer=p", authz.Open{}, true},
		{"with the right to read everything", "/v1/health/service/web?peer=p", broadAuthorizer{reads: true}, true},
		{"with the right to write a service", "/v1/health/service/web?peer=p", broadAuthorizer{writes: true}, true},
		{"without rights", "/v1/health/service/web?peer=p", broadAuthorizer{}, false},
		{"of another peer", "/v1/health/service/web?peer=q", authz.Open{}, false},
		{"in the own cluster", "/v1/health/service/web", authz.Open{}, false},
		{"by the catalog", "/v1/catalog/service/web?peer=p", authz.Open{}, true},
		{"for the mesh", "/v1/health/connect/web?peer=p", authz.Open{}, true},
		{"on its node", "/v1/catalog/node/far?peer=p", authz.Open{}, true},
		{"on its node without rights", "/v1/catalog/node/far?peer=p", broadAuthorizer{}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newSetup(newPopulatedDB(t))
			s.Authz = c.auth
			s.Imported = func(_ store.WatchSet, _ *store.Txn, peer, service string) (*catalog.Head, func() []catalog.Health, query.Result, error) {
				if peer != "p" || service != "web" {
					return nil, nil, query.Result{Index: 3}, nil
				}
				return &catalog.Head{}, func() []catalog.Health { return imported }, query.Result{Index: 9, Found: true}, nil
			}
			s.ImportedMesh = func(store.WatchSet, *store.Txn, string, string) ([]catalog.Health, query.Result, error) {
				return imported, query.Result{Index: 9, Found: true}, nil
			}
			s.ImportedNode = func(store.WatchSet, *store.Txn, string, string) (*catalog.Node, []*catalog.Service, query.Result, error) {
				return imported[0].Node, []*catalog.Service{imported[0].Service}, query.Result{Index: 9, Found: true}, nil
			}
			mux, err := httpapi.NewMux(httpapi.Config{Routes: s.routes(), Dispatcher: localDispatcher{}})
			if err != nil {
				t.Fatal(err)
			}
			w := httptest.NewRecorder()
			mux.ServeHTTP(w, httptest.NewRequest(http.MethodGet, c.target, nil))
			if found := strings.Contains(w.Body.String(), `"PeerName":"p"`); w.Code != http.StatusOK || found != c.found {
				t.Errorf("%s: %d %s", c.target, w.Code, w.Body)
			}
		})
	}
}

func TestNothingIsNull(t *testing.T) {
	a := newSetup(storetest.Open(t, catalog.Module()))
	a.Datacenters = func() []string { return nil }
	mux := newMux(t, a)
	for _, path := range []string{
		"/v1/catalog/datacenters", "/v1/catalog/nodes", "/v1/catalog/service/web", "/v1/health/node/n1", "/v1/health/state/any",
	} {
		w := httptest.NewRecorder()
		mux.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
		if w.Body.String() != "[]" {
			t.Errorf("%s answers %s", path, w.Body)
		}
	}
}

// singleReadAuthorizer allows reading one node and one service.
type singleReadAuthorizer struct{ node, service string }

func (o singleReadAuthorizer) Resolve(_ context.Context, token string) (authz.Authorizer, error) {
	if token != "secret" {
		return nil, failure.New(failure.PermissionDenied, failure.TextACLNotFound)
	}
	return o, nil
}
func (o singleReadAuthorizer) Allow(r authz.Resource, name string, a authz.Access) bool {
	return a == authz.Read && (r == authz.Node && name == o.node || r == authz.Service && name == o.service)
}
func (o singleReadAuthorizer) AllowPrefix(authz.Resource, string, authz.Access) bool { return false }

func TestUnreadableRowsAreOmitted(t *testing.T) {
	for _, c := range []struct {
		name   string
		rules  singleReadAuthorizer
		target string
		body   string
	}{
		{"nodes", singleReadAuthorizer{node: "n10"}, "/v1/catalog/nodes", "[" + nodeN10 + "]"},
		{"node", singleReadAuthorizer{node: "n10"}, "/v1/catalog/node/n1", "null"},
		{"services of a node", singleReadAuthorizer{node: "n1"}, "/v1/catalog/node/n1", `{"Node":` + nodeN1 + `,"Services":{}}`},
		{"service on a hidden node", singleReadAuthorizer{service: "consul"}, "/v1/catalog/service/consul", "[]"},
		{"hidden service on a node", singleReadAuthorizer{node: "n1"}, "/v1/catalog/service/consul", "[]"},
		{"service", singleReadAuthorizer{"n1", "consul"}, "/v1/catalog/service/consul", "[" + instance + "]"},
		{"checks", singleReadAuthorizer{node: "n1"}, "/v1/health/state/any", "[" + checkN1 + "]"},
		{"datacenters", singleReadAuthorizer{}, "/v1/catalog/datacenters", `["dc1","dc2"]`},
	} {
		t.Run(c.name, func(t *testing.T) {
			a := newSetup(newPopulatedDB(t))
			a.Authz = c.rules
			r := httptest.NewRequest(http.MethodGet, c.target, nil)
			r.Header.Set("X-Consul-Token", "secret")
			w := httptest.NewRecorder()
			newMux(t, a).ServeHTTP(w, r)
			if w.Body.String() != c.body {
				t.Errorf("got %s, want %s", w.Body, c.body)
			}
			want := "true"
			if c.name == "service" || c.name == "datacenters" {
				want = ""
			}
			if got := w.Header().Get("X-Consul-Results-Filtered-By-ACLs"); got != want {
				t.Errorf("the header about hidden rows is %q, want %q", got, want)
			}
		})
	}
	t.Run("unknown token", func(t *testing.T) {
		a := newSetup(newPopulatedDB(t))
		a.Authz = singleReadAuthorizer{}
		w := httptest.NewRecorder()
		newMux(t, a).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/v1/catalog/nodes", nil))
		if w.Code != http.StatusForbidden || w.Body.String() != failure.TextACLNotFound {
			t.Errorf("got %d %s", w.Code, w.Body)
		}
	})
}

func TestOfficialClient(t *testing.T) {
	db := newPopulatedDB(t)
	srv := httptest.NewServer(newMux(t, newSetup(db)))
	defer srv.Close()
	client, err := consulapi.NewClient(&consulapi.Config{Address: srv.URL})
	if err != nil {
		t.Fatal(err)
	}
	if got, err := client.Catalog().Datacenters(); err != nil || !slices.Equal(got, []string{"dc1", "dc2"}) {
		t.Errorf("datacenters %q, error %v", got, err)
	}
	nodes, meta, err := client.Catalog().Nodes(&consulapi.QueryOptions{RequireConsistent: true, NodeMeta: map[string]string{"rack": "r1"}})
	if err != nil || len(nodes) != 1 || nodes[0].Node != "n1" || meta.LastIndex != 7 || !meta.KnownLeader {
		t.Errorf("nodes %v, meta %+v, error %v", nodes, meta, err)
	}
	node, _, err := client.Catalog().Node("n1", nil)
	if err != nil || node.Node.Address != "10.0.0.1" || node.Services["consul"].Port != 8300 {
		t.Errorf("node %+v, error %v", node, err)
	}
	if node, _, err := client.Catalog().Node("n2", nil); err != nil || node != nil {
		t.Errorf("unknown node %+v, error %v", node, err)
	}
	instances, _, err := client.Catalog().Service("consul", "v1", nil)
	if err != nil || len(instances) != 1 || instances[0].ServicePort != 8300 || instances[0].ServiceWeights.Passing != 1 {
		t.Errorf("instances %v, error %v", instances, err)
	}
	checks, _, err := client.Health().State(api.Critical, nil)
	if err != nil || len(checks) != 1 || checks[0].Node != "n10" {
		t.Errorf("checks %v, error %v", checks, err)
	}
	if checks, _, err = client.Health().Node("n1", nil); err != nil || checks.AggregatedStatus() != api.Passing {
		t.Errorf("checks %v, error %v", checks, err)
	}
}

func TestNodeHealthBlockingQuery(t *testing.T) {
	db := newPopulatedDB(t)
	srv := httptest.NewServer(newMux(t, newSetup(db)))
	defer srv.Close()
	client, err := consulapi.NewClient(&consulapi.Config{Address: srv.URL})
	if err != nil {
		t.Fatal(err)
	}
	type result struct {
		checks consulapi.HealthChecks
		meta   *consulapi.QueryMeta
		err    error
	}
	returned := make(chan result, 1)
	go func() {
		checks, meta, err := client.Health().Node("n10", &consulapi.QueryOptions{WaitIndex: 7, WaitTime: time.Minute})
		returned <- result{checks, meta, err}
	}()
	storetest.Apply(t, db, 9, catalog.TypeDeregister, &catalog.Removal{Node: "n10"})
	a := <-returned
	if a.err != nil || len(a.checks) != 0 || a.meta.LastIndex != 9 {
		t.Errorf("checks %v, meta %+v, error %v", a.checks, a.meta, a.err)
	}
}
