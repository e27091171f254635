package preparedqueryapi_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/preparedqueryapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/coordinate"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/preparedquery"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/session"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
)

// testDatacenter is a datacenter with one server.
type testDatacenter struct {
	t       testing.TB
	name    string
	db      *store.DB
	mux     http.Handler
	index   uint64
	others  map[string]*testDatacenter
	down    map[string]bool
	queried []string
	before  func() // runs before the next command is applied, if it is set
	authz.Resolver
}

func (s *testDatacenter) Apply(_ context.Context, typ uint8, body codec.Message) (any, error) {
	if f := s.before; f != nil {
		s.before = nil
		f()
	}
	s.index++
	return storetest.TryApply(s.t, s.db, s.index, typ, body)
}

func (*testDatacenter) CanServeLocally(httpapi.Placement, string) bool { return true }
func (*testDatacenter) Forward(context.Context, httpapi.Placement, string, *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	panic("nothing is elsewhere")
}
func (*testDatacenter) ReadBarrier(context.Context) error { return nil }
func (*testDatacenter) Contact() (bool, time.Duration)    { return true, 0 }
func (*testDatacenter) Complete() bool                    { return true }

func (s *testDatacenter) datacenters() []string { return []string{"dc1", "dc2", "dc3", "dc4"} }

func (s *testDatacenter) executeRemote(ctx context.Context, dc, token string, body []byte) ([]byte, bool, error) {
	s.queried = append(s.queried, dc)
	if s.down[dc] {
		return nil, false, errors.New("no answer")
	}
	resp := s.others[dc].mux.(*httpapi.Mux).Do(ctx, &httpapi.WireRequest{Method: "PUT", Path: preparedqueryapi.RunPath, Body: body, Token: token})
	if resp.Status != 200 {
		return nil, false, errors.New(string(resp.Body))
	}
	return resp.Body, strings.Contains(resp.Header, api.IncompleteHeader), nil
}

// lookupImported returns the service api of the peer east.
func lookupImported(_ store.WatchSet, _ *store.Txn, peer, service string) (*catalog.Head, func() []catalog.Health, query.Result, error) {
	if peer != "east" || service != "api" {
		return nil, nil, query.Result{}, nil
	}
	return &catalog.Head{}, func() []catalog.Health {
		return []catalog.Health{
			{Instance: catalog.Instance{Node: &catalog.Node{Node: "e1"}, Service: &catalog.Service{Service: "api"}}, Checks: []*catalog.Check{{Status: api.Critical}}},
			{Instance: catalog.Instance{Node: &catalog.Node{Node: "e2"}, Service: &catalog.Service{Service: "api"}}, Checks: []*catalog.Check{{Status: api.Passing}}},
		}
	}, query.Result{}, nil
}

func newTestDatacenter(t testing.TB, name string) *testDatacenter {
	t.Helper()
	s := &testDatacenter{t: t, name: name, Resolver: authz.Open{}, others: map[string]*testDatacenter{}, down: map[string]bool{},
		db: storetest.Open(t, catalog.Module(), kv.Module(), session.Module(), coordinate.Module(), preparedquery.Module())}
	e := preparedqueryapi.New(endpoint.Deps{
		Datacenter: name, DB: s.db, Reader: query.New(query.Config{DB: s.db, Freshness: s}), Applier: s, Authz: s, Logger: slog.New(slog.DiscardHandler),
	}, preparedqueryapi.Config{Datacenters: s.datacenters, ExecuteRemote: s.executeRemote, Imported: lookupImported})
	mux, err := httpapi.NewMux(httpapi.Config{Routes: e.Routes, Dispatcher: s, NodeName: "n1"})
	if err != nil {
		t.Fatal(err)
	}
	s.mux = mux
	return s
}

// registerInstance registers an instance with a check.
func (s *testDatacenter) registerInstance(node, service, status string, tags ...string) {
	s.t.Helper()
	_, err := s.Apply(s.t.Context(), catalog.TypeRegister, &catalog.Registration{
		Node:    catalog.Node{Node: node, Address: "10.0.0." + node[1:], Datacenter: s.name, Meta: catalog.Labels{"rack": node}},
		Service: &catalog.Service{Service: service, Port: 80, Tags: tags, Meta: catalog.Labels{"of": service}},
		Checks:  []*catalog.Check{{CheckID: service + "-check", ServiceID: service, Status: status}},
	})
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *testDatacenter) do(method, path, body string) (status int, respBody string) {
	w := httptest.NewRecorder()
	r := httptest.NewRequest(method, "/v1/query"+path, strings.NewReader(body))
	r.RemoteAddr = "10.0.0.2:5000"
	s.mux.ServeHTTP(w, r)
	return w.Code, strings.TrimSpace(w.Body.String())
}

func (s *testDatacenter) createQuery(body string) string {
	s.t.Helper()
	status, respBody := s.do("POST", "", body)
	var got struct{ ID string }
	if err := json.Unmarshal([]byte(respBody), &got); status != 200 || err != nil {
		s.t.Fatalf("%s: %d %s", body, status, respBody)
	}
	return got.ID
}

// executeQuery returns the nodes, the datacenter and the failovers of a query.
func (s *testDatacenter) executeQuery(path string) string {
	s.t.Helper()
	status, respBody := s.do("GET", path, "")
	var got struct {
		Nodes      []struct{ Node struct{ Node string } }
		Datacenter string
		PeerName   string
		Failovers  int
	}
	if err := json.Unmarshal([]byte(respBody), &got); status != 200 || err != nil {
		return fmt.Sprint(status, " ", respBody)
	}
	names := ""
	for _, n := range got.Nodes {
		names += n.Node.Node + " "
	}
	return fmt.Sprint(names, got.Datacenter+got.PeerName, " ", got.Failovers)
}

const template = `"Template":{"Type":"","Regexp":"","RemoveEmptyTags":false}`

func TestDefinitionsReadAsTheyWereSent(t *testing.T) {
	s := newTestDatacenter(t, "dc1")
	if status, respBody := s.do("GET", "", ""); status != 200 || respBody != "[]" {
		t.Errorf("empty list: %d %s", status, respBody)
	}
	id := s.createQuery(`{"Name":"q","Service":{"Service":"one"}}`)
	want := `[{"ID":"` + id + `","Name":"q","Session":"","Token":"",` + template + `,"Service":{"Service":"one","SamenessGroup":"","Failover":{"NearestN":0,"Datacenters":null,"Targets":null},` +
		`"OnlyPassing":false,"IgnoreCheckIDs":null,"Near":"","Tags":null,"NodeMeta":null,"ServiceMeta":null,"Connect":false,"Peer":""},"DNS":{"TTL":""},"CreateIndex":1,"ModifyIndex":1}]`
	if _, respBody := s.do("GET", "/"+id, ""); respBody != want {
		t.Errorf("got  %s\nwant %s", respBody, want)
	}
	if status, respBody := s.do("PUT", "/"+id, `{"Name":"q","Service":{"Service":"web","Tags":[],"NodeMeta":{}},"DNS":{"TTL":"10s"}}`); status != 200 || respBody != "" {
		t.Errorf("update: %d %s", status, respBody)
	}
	want = strings.NewReplacer(`"one"`, `"web"`, `"Tags":null,"NodeMeta":null`, `"Tags":[],"NodeMeta":{}`, `"TTL":""`, `"TTL":"10s"`, `"ModifyIndex":1`, `"ModifyIndex":2`).Replace(want)
	if _, respBody := s.do("GET", "", ""); respBody != want {
		t.Errorf("got  %s\nwant %s", respBody, want)
	}
	for _, c := range []struct {
		method, path string
		status       int
		want         string
	}{
		{"GET", "/q", 500, "failed prepared query lookup: index error: UUID must be 36 characters"},
		{"GET", "/" + strings.Repeat("0", 36), 404, "Query not found"},
		{"GET", "/no/execute", 404, "Query not found"},
		{"GET", "/no/explain", 404, "Query not found"},
		{"DELETE", "/no", 500, "failed prepared query lookup: index error: UUID must be 36 characters"},
		{"DELETE", "/" + id, 200, ""},
		{"GET", "", 200, "[]"},
	} {
		if status, respBody := s.do(c.method, c.path, ""); status != c.status || respBody != c.want {
			t.Errorf("%s %s: %d %s, want %d %s", c.method, c.path, status, respBody, c.status, c.want)
		}
	}
}

// TestRejectedDefinitions compares errors with Consul's.
func TestRejectedDefinitions(t *testing.T) {
	s := newTestDatacenter(t, "dc1")
	q := s.createQuery(`{"Name":"q","Service":{"Service":"web"}}`)
	for body, want := range map[string]string{
		`{"Name":"q","Service":{"Service":"web"}}`:                                                            "raft apply failed: name 'q' aliases an existing query name",
		`{"Service":{"Service":"web"}}`:                                                                       "Invalid prepared query: Must be bound to a session",
		`{"Name":"x"}`:                                                                                        "Invalid prepared query: Must provide a Service name to query",
		`{"Name":"x","Session":"no","Service":{"Service":"web"}}`:                                             `raft apply failed: invalid session "no"`,
		`{"ID":"no","Name":"x","Service":{"Service":"web"}}`:                                                  "ID must be empty when creating a new prepared query",
		`{"Name":"` + q + `","Service":{"Service":"web"}}`:                                                    "raft apply failed: name '" + q + "' aliases an existing query ID",
		`{"Name":"x","Token":"<hidden>","Service":{"Service":"web"}}`:                                         "Invalid prepared query: Bad Token '<hidden>', it looks like a query definition with a redacted token was submitted",
		`{"Name":"x","DNS":{"TTL":"x"},"Service":{"Service":"web"}}`:                                          `Invalid prepared query: Bad DNS TTL 'x': time: invalid duration "x"`,
		`{"Name":"x","Service":{"Service":"w","NodeMeta":{"a b":"c"}}}`:                                       "Invalid prepared query: Couldn't load metadata pair ('a b', 'c'): Key contains invalid characters",
		`{"Name":"Q","Template":{"Type":"name_prefix_match"},"Service":{"Service":"w"}}`:                      "name 'Q' aliases an existing query name",
		`{"Name":"x","Template":{"Type":"bogus"},"Service":{"Service":"w"}}`:                                  "raft apply failed: failed compiling template: Bad Template.Type 'bogus'",
		`{"Name":"x","Service":{"Service":"web","Failover":{"NearestN":1,"Targets":[{"Datacenter":"dc2"}]}}}`: "Invalid prepared query: Targets cannot be populated with NearestN or Datacenters",
		`{"Name":"x","Template":{"Type":"name_prefix_match","Regexp":"("},"Service":{"Service":"web"}}`:       "raft apply failed: failed compiling template: Bad Regexp: error parsing regexp: missing closing ): `(`",
		`{"Name":"x","Template":{"Type":"name_prefix_match"},"Service":{"Service":"${name.bogus}"}}`:          "raft apply failed: failed compiling template: Bad evaluation for '${name.bogus}' in Service.Service: 1:3: unknown variable accessed: name.bogus",
	} {
		if status, respBody := s.do("POST", "", body); status != 500 || respBody != want {
			t.Errorf("%s:\n  got  %d %s\n  want %s", body, status, respBody, want)
		}
	}
}

func TestTemplates(t *testing.T) {
	s := newTestDatacenter(t, "dc1")
	s.createQuery(`{"Name":"geo-db","Template":{"Type":"name_prefix_match","Regexp":"^geo-db-(.*?)-([^\\-]+?)$","RemoveEmptyTags":true},"Service":{"Service":"${name.full}","Near":"${match(1)}",` +
		`"Tags":["${match(3)}","","p:${name.prefix}","s:${name.suffix}","0:${match(0)}","1:${match(1)}","2:${match(2)}","seg:${agent.segment}","$${x}"],` +
		`"NodeMeta":{"k":"${match(1)}"},"Failover":{"Datacenters":["${match(2)}"]}}}`)
	s.createQuery(`{"Name":"geo","Template":{"Type":"name_prefix_match"},"Service":{"Service":"short"}}`)
	s.createQuery(`{"Name":"geo-db-static","Service":{"Service":"static"}}`)
	explain := func(name string) string {
		status, respBody := s.do("GET", "/"+name+"/explain", "")
		var got struct{ Query preparedquery.Definition }
		if err := json.Unmarshal([]byte(respBody), &got); status != 200 || err != nil {
			return fmt.Sprint(status, " ", respBody)
		}
		x := got.Query.Service
		return fmt.Sprint(x.Service, " ", x.Near, " ", x.Tags, " ", x.NodeMeta, " ", x.Failover.Datacenters)
	}
	for name, want := range map[string]string{
		"geo-db-customer-primary": "geo-db-customer-primary customer [p:geo-db s:-customer-primary 0:geo-db-customer-primary 1:customer 2:primary seg: ${x}] map[k:customer] [primary]",
		"geo-db-x":                "geo-db-x  [p:geo-db s:-x 0: 1: 2: seg: ${x}] map[k:] []",
		"geo-d":                   "short  [] map[] []",
		"geo-db-static":           "static  [] map[] []",
		"ge":                      "404 Query not found",
	} {
		if got := explain(name); got != want {
			t.Errorf("%s: %s, want %s", name, got, want)
		}
	}
	s.createQuery(`{"Name":"","Template":{"Type":"name_prefix_match"},"Service":{"Service":"any-${name.full}"}}`)
	if got := explain("ge"); got != "any-ge  [] map[] []" {
		t.Errorf("template of all names: %s", got)
	}
	if status, respBody := s.do("POST", "", `{"Name":"","Template":{"Type":"name_prefix_match"},"Service":{"Service":"x"}}`); status != 500 || !strings.Contains(respBody, "already exists") {
		t.Errorf("a second one: %d %s", status, respBody)
	}
}

func TestSelection(t *testing.T) {
	s := newTestDatacenter(t, "dc1")
	s.registerInstance("n1", "web", "passing", "a", "V2")
	s.registerInstance("n2", "web", "warning", "a")
	s.registerInstance("n3", "web", "critical", "a")
	for i, service := range []string{
		`"Service":"web"`, `"Service":"web","OnlyPassing":true`, `"Service":"web","IgnoreCheckIDs":["web-check"],"OnlyPassing":true`, `"Service":"web","Tags":["A","v2"]`,
		`"Service":"web","Tags":["a","!v2"]`, `"Service":"web","NodeMeta":{"rack":"n2"}`, `"Service":"web","ServiceMeta":{"of":"web"}`, `"Service":"web","ServiceMeta":{"of":"x"}`, `"Service":"no"`,
	} {
		id := s.createQuery(`{"Name":"q` + fmt.Sprint(i) + `","Service":{` + service + `}}`)
		want := []string{"n1 n2 dc1 0", "n1 dc1 0", "n1 n2 n3 dc1 0", "n1 dc1 0", "n2 dc1 0", "n2 dc1 0", "n1 n2 dc1 0", "dc1 0", "dc1 0"}[i]
		got := strings.Fields(s.executeQuery("/" + id + "/execute"))
		slices.Sort(got[:len(got)-2])
		if text := strings.Join(got, " "); text != want {
			t.Errorf("%s: %s, want %s", service, text, want)
		}
	}
	if got := s.executeQuery("/q2/execute?limit=2"); len(strings.Fields(got)) != 4 {
		t.Errorf("limit 2: %s", got)
	}
	if got := s.executeQuery("/q2/execute?limit=x"); !strings.HasPrefix(got, "500 ") {
		t.Errorf("an invalid limit: %s", got)
	}
}

func TestNearestInstancesComeFirst(t *testing.T) {
	s := newTestDatacenter(t, "dc1")
	var entries []*coordinate.Entry
	for i := 1; i <= 4; i++ {
		node := fmt.Sprint("n", i)
		s.registerInstance(node, "web", "passing")
		c := coordinate.Coordinate{Vec: make([]float64, coordinate.Dimensions), Height: 1e-5}
		c.Vec[0] = float64(i*i) / 1000
		entries = append(entries, &coordinate.Entry{Node: node, Coord: c})
	}
	if _, err := s.Apply(t.Context(), coordinate.TypeUpdate, &coordinate.Update{Entries: entries}); err != nil {
		t.Fatal(err)
	}
	s.createQuery(`{"Name":"q","Service":{"Service":"web","Near":"n4"}}`)
	for path, want := range map[string]string{
		"/q/execute":                                  "n4 n3 n2 n1 dc1 0",
		"/q/execute?near=n1":                          "n1 n2 n3 n4 dc1 0",
		"/q/execute?near=_agent":                      "n1 n2 n3 n4 dc1 0",
		"/q/execute?near=_ip":                         "n2 n1 n3 n4 dc1 0", // the client's address
		"/q/execute?near=_ip&source=10.0.0.3&limit=2": "n3 n2 dc1 0",
	} {
		if got := s.executeQuery(path); got != want {
			t.Errorf("%s: %s, want %s", path, got, want)
		}
	}
}

func TestFailover(t *testing.T) {
	s := newTestDatacenter(t, "dc1")
	for _, dc := range s.datacenters()[1:] {
		s.others[dc] = newTestDatacenter(t, dc)
	}
	s.others["dc4"].registerInstance("n7", "web", "passing")
	s.others["dc3"].registerInstance("n8", "web", "critical")
	for _, c := range []struct {
		failover, down, want, queried string
	}{
		{`{}`, "", "dc1 0", ""},
		{`{"Datacenters":["dc4","dc2"]}`, "", "n7 dc4 1", "dc4"},
		{`{"Datacenters":["dc1","nowhere","dc3","dc3","dc4"]}`, "", "n7 dc4 2", "dc3 dc4"},
		{`{"NearestN":2,"Datacenters":["dc3","dc4"]}`, "", "n7 dc4 3", "dc2 dc3 dc4"},
		{`{"NearestN":9}`, "", "n7 dc4 3", "dc2 dc3 dc4"},
		{`{"Datacenters":["dc4","dc2"]}`, "dc4", "dc2 2", "dc4 dc2"},
		{`{"Targets":[{"Peer":"p"},{"Datacenter":"dc4"}]}`, "", "n7 dc4 2", "dc4"},
	} {
		s.queried, s.down = nil, map[string]bool{c.down: true}
		id := s.createQuery(`{"Name":"q","Service":{"Service":"web","Failover":` + c.failover + `}}`)
		if got := s.executeQuery("/q/execute"); got != c.want || strings.Join(s.queried, " ") != c.queried {
			t.Errorf("%s: %s, asked %v; want %s, %s", c.failover, got, s.queried, c.want, c.queried)
		}
		s.do("DELETE", "/"+id, "")
	}
	s.registerInstance("n1", "web", "passing")
	s.createQuery(`{"Name":"q","Service":{"Service":"web","Failover":{"NearestN":3}}}`)
	if got := s.executeQuery("/q/execute"); got != "n1 dc1 0" {
		t.Errorf("with an instance here: %s", got)
	}
}

func TestPeerServices(t *testing.T) {
	s := newTestDatacenter(t, "dc1")
	s.others["dc4"] = newTestDatacenter(t, "dc4")
	s.others["dc4"].registerInstance("n7", "web", "passing")
	s.createQuery(`{"Name":"leaves-the-peer","Service":{"Service":"web","Peer":"east","Failover":{"Datacenters":["dc4"]}}}`)
	s.createQuery(`{"Name":"there","Service":{"Service":"api","Peer":"east"}}`)
	s.createQuery(`{"Name":"fails-over","Service":{"Service":"api","Failover":{"Targets":[{"Peer":"west"},{"Peer":"east"}]}}}`)
	for path, want := range map[string]string{"/there/execute": "e2 east 0", "/fails-over/execute": "e2 east 2", "/leaves-the-peer/execute": "n7 dc4 1"} {
		if got := s.executeQuery(path); got != want {
			t.Errorf("%s: %s, want %s", path, got, want)
		}
	}
}

func TestQueriesAreDeletedWithTheirSession(t *testing.T) {
	s := newTestDatacenter(t, "dc1")
	s.registerInstance("n1", "web", "passing")
	if _, err := s.Apply(t.Context(), session.TypeCreate, &session.Creation{Session: session.Session{ID: "s", Node: "n1"}}); err != nil {
		t.Fatal(err)
	}
	s.createQuery(`{"Session":"s","Service":{"Service":"web"}}`)
	s.createQuery(`{"Name":"stays","Service":{"Service":"web"}}`)
	if _, err := s.Apply(t.Context(), session.TypeInvalidate, &session.Invalidation{IDs: []string{"s"}}); err != nil {
		t.Fatal(err)
	}
	if _, respBody := s.do("GET", "", ""); strings.Count(respBody, `"ID"`) != 1 || !strings.Contains(respBody, "stays") {
		t.Errorf("left: %s", respBody)
	}
}

// TestCheckAndSet writes and deletes a query with the index of an earlier version, and with the current one.
func TestCheckAndSet(t *testing.T) {
	t.Parallel()
	s := newTestDatacenter(t, "dc1")
	const body = `{"Name":"a","Service":{"Service":"web"}}`
	path := "/" + s.createQuery(body)
	created := s.index
	for _, c := range []struct {
		method string
		cas    any
		want   int
	}{
		{"PUT", "x", 400},
		{"PUT", created, 200},
		{"PUT", created, 409},
		{"DELETE", created, 409},
		{"DELETE", created + 1, 200},
	} {
		if got, respBody := s.do(c.method, fmt.Sprint(path, "?cas=", c.cas), body); got != c.want {
			t.Errorf("%s with the index %v: status %d %s, want %d", c.method, c.cas, got, respBody, c.want)
		}
	}
}
