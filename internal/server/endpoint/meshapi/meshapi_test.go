package meshapi_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/catalogapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint/configentryapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint/meshapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/configentry"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/state/virtualip"
	"github.com/ctl-sh/ctl/internal/util/codec"
)

// server is a single-server cluster with the catalog and mesh routes.
type server struct {
	t        *testing.T
	db       *store.DB
	mux      http.Handler
	endpoint endpoint.Endpoint

	mu    sync.Mutex
	index uint64
}

func (s *server) Apply(_ context.Context, typ uint8, body codec.Message) (any, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.index++
	return storetest.TryApply(s.t, s.db, s.index, typ, body)
}

// Read implements endpoint.Reader without waiting.
func (s *server) Read(_ context.Context, _ query.Options, read query.ReadFunc) (query.Meta, error) {
	tx, _ := s.db.Read()
	res, err := read(store.WatchSet{}, tx)
	return query.Meta{Index: res.Index}, err
}

type localDispatcher struct{}

func (localDispatcher) CanServeLocally(httpapi.Placement, string) bool { return true }
func (localDispatcher) Forward(context.Context, httpapi.Placement, string, *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	panic("forwarded")
}

func newServer(t *testing.T) *server {
	t.Helper()
	s := &server{t: t, db: storetest.Open(t, catalog.Module(), configentry.Module(), virtualip.Module()), index: 10}
	d := endpoint.Deps{Datacenter: "dc1", Authz: authz.Open{}, DB: s.db, Reader: s, Applier: s}
	s.endpoint = meshapi.New(d)
	routes := append(catalogapi.New(d, catalogapi.Config{Mesh: meshapi.CatalogMesh{Deps: d}}).Routes, s.endpoint.Routes...)
	mux, err := httpapi.NewMux(httpapi.Config{Routes: routes, Dispatcher: localDispatcher{}})
	if err != nil {
		t.Fatal(err)
	}
	s.mux = mux
	return s
}

// do sends a request and returns the body of the response.
func (s *server) do(method, path, body string) string {
	s.t.Helper()
	w := httptest.NewRecorder()
	s.mux.ServeHTTP(w, httptest.NewRequest(method, path, strings.NewReader(body)))
	if w.Code != http.StatusOK {
		s.t.Fatalf("%s %s %s: %d %s", method, path, body, w.Code, w.Body)
	}
	return strings.TrimSpace(w.Body.String())
}

// writeConfigEntries writes configuration entries.
func (s *server) writeConfigEntries(texts ...string) {
	s.t.Helper()
	for _, text := range texts {
		e, err := entry.Parse([]byte(text))
		if err != nil {
			s.t.Fatal(err)
		}
		kind, name := e.Key()
		encoded, err := entry.Encode(e)
		if err != nil {
			s.t.Fatal(err)
		}
		tx, _ := s.db.Read()
		change := &configentry.Change{
			State: store.MaxIndex(tx, configentry.TableEntries), Entries: []configentry.Content{{Kind: kind, Name: name, JSON: encoded}},
		}
		if done, err := s.Apply(s.t.Context(), configentry.TypeChange, change); err != nil || done != true {
			s.t.Fatalf("%s: %v, %v", text, done, err)
		}
	}
}

// registerServices registers services on the node n1.
func (s *server) registerServices(services ...string) {
	s.t.Helper()
	for _, service := range services {
		s.do("PUT", "/v1/catalog/register", `{"Node":"n1","Address":"192.0.2.1","Service":`+service+`}`)
	}
}

// jsonFieldValues returns the values of a JSON field, in order.
func jsonFieldValues(body, member string) string {
	var list []string
	for _, fragment := range strings.Split(body, `"`+member+`":"`)[1:] {
		name, _, _ := strings.Cut(fragment, `"`)
		list = append(list, name)
	}
	return strings.Join(list, " ")
}

const (
	proxyTemplate = `{"Kind":"connect-proxy","Port":1,"Service":"NAME-proxy","Proxy":{"DestinationServiceName":"NAME"}}`
	egress        = `{"Kind":"terminating-gateway","Name":"egress","Services":[{"Name":"legacy","SNI":"s"},{"Name":"*","CAFile":"ca"}]}`
	ingress       = `{"Kind":"ingress-gateway","Name":"door","Listeners":[{"Port":1,"Protocol":"http","Services":[{"Name":"*"},{"Name":"web","Hosts":["a.example"]}]},{"Port":2,"Services":[{"Name":"db"}]}]}`
)

// TestGateways reads the services behind gateways, and the gateways in front of services. The results match Consul's.
func TestGateways(t *testing.T) {
	s := newServer(t)
	if got := s.do("GET", "/v1/catalog/gateway-services/door", ""); got != "[]" {
		t.Errorf("without a gateway: %s", got)
	}
	s.registerServices(`{"Service":"web"}`, `{"Service":"db"}`, `{"Service":"plain"}`, `{"Service":"native","Port":1,"Connect":{"Native":true}}`,
		`{"Kind":"terminating-gateway","Service":"egress","Port":1}`, `{"Kind":"ingress-gateway","Service":"door"}`)
	for _, name := range []string{"web", "db", "api"} {
		s.registerServices(strings.ReplaceAll(proxyTemplate, "NAME", name))
	}
	s.writeConfigEntries(egress, ingress)
	for _, name := range []string{"web", "api", "plain", "native"} {
		s.writeConfigEntries(`{"Kind":"service-defaults","Name":"` + name + `","Protocol":"http"}`)
	}
	const wildcard = `"GatewayKind":"terminating-gateway","CAFile":"ca","FromWildcard":true`
	for _, test := range []struct{ name, path, member, want string }{
		{"named and other plain services", "/v1/catalog/gateway-services/egress", `Service":{"Name`, "db legacy plain web"},
		{"named services and those of the mesh with the same protocol", "/v1/catalog/gateway-services/door", `Service":{"Name`, "api db native web"},
		{"the gateway that names a service", "/v1/health/ingress/db", "Service", "door"},
		{"the gateway that leads to a service by its wildcard", "/v1/health/ingress/api", "Service", "door"},
		{"no gateway with the protocol", "/v1/health/ingress/plain", "Service", ""},
		{"a proxy and a gateway to the same service", "/v1/health/connect/web", "Service", "web-proxy egress"},
		{"a gateway to a plain service", "/v1/catalog/connect/plain", "ServiceName", "egress"},
		{"the name of the service in another letter case", "/v1/health/connect/WEB", "Service", "web-proxy egress"},
	} {
		if got := jsonFieldValues(s.do("GET", test.path, ""), test.member); got != test.want {
			t.Errorf("%s: %s has %q, want %q", test.name, test.path, got, test.want)
		}
	}
	if got := s.do("GET", "/v1/catalog/gateway-services/egress", ""); !strings.Contains(got, wildcard) || !strings.Contains(got, `"SNI":"s"`) {
		t.Errorf("settings: got %s, want %s", got, wildcard)
	}
	if got := s.do("GET", "/v1/catalog/gateway-services/door", ""); !strings.Contains(got, `"Port":2,"Protocol":"tcp"`) || !strings.Contains(got, `"Hosts":["a.example"]`) {
		t.Errorf("settings: got %s", got)
	}
}

// TestProtocolsBehindGateways reads the services that a wildcard matches. If a service has service-defaults, only the
// protocol in them counts. The results match Consul's.
func TestProtocolsBehindGateways(t *testing.T) {
	s := newServer(t)
	for _, name := range []string{"without", "silent", "tcp"} {
		s.registerServices(strings.ReplaceAll(proxyTemplate, "NAME", name))
	}
	s.registerServices(`{"Kind":"ingress-gateway","Service":"http"}`)
	s.writeConfigEntries(`{"Kind":"proxy-defaults","Name":"global","Config":{"protocol":"http"}}`, `{"Kind":"service-defaults","Name":"silent"}`,
		`{"Kind":"service-defaults","Name":"tcp","Protocol":"tcp"}`,
		`{"Kind":"ingress-gateway","Name":"http","Listeners":[{"Port":1,"Protocol":"http","Services":[{"Name":"*"}]}]}`)
	if got, want := jsonFieldValues(s.do("GET", "/v1/catalog/gateway-services/http", ""), `Service":{"Name`), "without"; got != want {
		t.Errorf("services of the protocol http: %q, want %q", got, want)
	}
	for service, want := range map[string]string{"without": "http", "silent": "", "tcp": ""} {
		if got := jsonFieldValues(s.do("GET", "/v1/health/ingress/"+service, ""), "Service"); got != want {
			t.Errorf("gateways to %s: %q, want %q", service, got, want)
		}
	}
}

// TestMergedDefaults reads a proxy with the settings of configuration entries.
func TestMergedDefaults(t *testing.T) {
	s := newServer(t)
	s.registerServices(strings.ReplaceAll(proxyTemplate, "NAME", "web"))
	s.writeConfigEntries(`{"Kind":"service-defaults","Name":"web","Protocol":"http"}`)
	const merged = `"Config":{"protocol":"http"}`
	for _, path := range []string{"/v1/catalog/service/web-proxy", "/v1/catalog/connect/web", "/v1/health/service/web-proxy", "/v1/health/connect/web", "/v1/catalog/node-services/n1"} {
		if got := s.do("GET", path+"?merge-central-config", ""); !strings.Contains(got, merged) {
			t.Errorf("%s?merge-central-config: got %s, want %s", path, got, merged)
		}
		if got := s.do("GET", path, ""); strings.Contains(got, merged) {
			t.Errorf("%s: got %s, want the registration", path, got)
		}
	}
	if got, want := s.do("GET", "/v1/ctl/proxy-defaults?service=WEB&service=none", ""), `{"Proxy":null,"Services":{"web":{"Kind":"service-defaults",`; !strings.HasPrefix(got, want) {
		t.Errorf("for agents: got %s, want %s", got, want)
	}
}

// TestVirtualAddresses assigns automatic and manual addresses.
func TestVirtualAddresses(t *testing.T) {
	s := newServer(t)
	s.registerServices(`{"Service":"web"}`, strings.ReplaceAll(proxyTemplate, "NAME", "web"), `{"Service":"native","Port":9,"Connect":{"Native":true}}`)
	for path, want := range map[string]string{
		"/v1/catalog/service/web":       `"ServiceTaggedAddresses"`,
		"/v1/catalog/service/web-proxy": `"ServiceTaggedAddresses":{"consul-virtual":{"Address":"240.0.0.1","Port":1}}`,
		"/v1/catalog/service/native":    `"ServiceTaggedAddresses":{"consul-virtual":{"Address":"240.0.0.2","Port":9}}`,
	} {
		if got := s.do("GET", path, ""); strings.Contains(got, want) != (path != "/v1/catalog/service/web") {
			t.Errorf("%s: got %s", path, got)
		}
	}
	s.registerServices(strings.ReplaceAll(proxyTemplate, "NAME", "web"))
	replace := func(body, want string) {
		t.Helper()
		if got := s.do("PUT", "/v1/internal/service-virtual-ip", body); got != want {
			t.Errorf("%s: got %s, want %s", body, got, want)
		}
	}
	s.writeConfigEntries(`{"Kind":"service-resolver","Name":"one"}`, `{"Kind":"service-resolver","Name":"two"}`)
	replace(`{"Service":"none","ManualVIPs":["1.1.1.1"]}`, `{"Found":false,"UnassignedFrom":null}`)
	replace(`{"Service":"one","ManualVIPs":["1.1.1.1","1.1.1.2","1.1.1.3"]}`, `{"Found":true,"UnassignedFrom":null}`)
	replace(`{"Service":"two","ManualVIPs":["1.1.1.2"]}`, `{"Found":true,"UnassignedFrom":[{"ServiceName":{"Name":"one"},"Peer":""}]}`)
	replace(`{"Service":"web","ManualVIPs":["1.1.1.2","1.1.1.3"]}`,
		`{"Found":true,"UnassignedFrom":[{"ServiceName":{"Name":"one"},"Peer":""},{"ServiceName":{"Name":"two"},"Peer":""}]}`)
	replace(`{"Service":"two","ManualVIPs":null}`, `{"Found":true,"UnassignedFrom":null}`)
}

// TestWriteAssignsVirtualIPs checks that a service has its virtual IP when the write returns, without the leader's task.
func TestWriteAssignsVirtualIPs(t *testing.T) {
	s := newServer(t)
	d := endpoint.Deps{Datacenter: "dc1", DB: s.db, Reader: s, Applier: s}
	w := configentryapi.NewWriter(d)
	w.AssignVirtualIPs = meshapi.CatalogMesh{Deps: d}.AssignVirtualIPs
	for _, c := range []struct{ text, assigned string }{
		{`{"Kind":"proxy-defaults","Name":"global","Config":{"protocol":"http"}}`, ""},
		{`{"Kind":"service-defaults","Name":"a"}`, "a"},
		{`{"Kind":"service-resolver","Name":"a"}`, "a"},
		{`{"Kind":"service-router","Name":"b"}`, "a b"},
		{`{"Kind":"service-splitter","Name":"c","Splits":[{"Weight":100,"Service":"other"}]}`, "a b c"},
		{`{"Kind":"service-intentions","Name":"d","Sources":[{"Name":"other","Action":"deny"}]}`, "a b c d"},
		{`{"Kind":"service-intentions","Name":"*","Sources":[{"Name":"other","Action":"deny"}]}`, "a b c d"},
		{`{"Kind":"service-router","Name":"rejected","Routes":[{"Destination":{"ServiceSubset":"none"}}]}`, "a b c d"},
		{egress, "a b c d legacy"},
	} {
		e, err := entry.Parse([]byte(c.text))
		if err != nil {
			t.Fatal(err)
		}
		kind, name := e.Key()
		_, err = w.Write(t.Context(), &configentry.Proposal{Kind: kind, Name: name, Entry: e})
		if (err != nil) != (name == "rejected") {
			t.Fatalf("%s: %v", c.text, err)
		}
		tx, _ := s.db.Read()
		rows, _, err := virtualip.List(nil, tx)
		var got []string
		for _, row := range rows {
			got = append(got, row.Service)
		}
		if err != nil || strings.Join(got, " ") != c.assigned {
			t.Errorf("after %s: %q have virtual IPs (%v), want %q", c.text, got, err, c.assigned)
		}
	}
}

// TestVirtualIPsForConfigEntries checks that the leader assigns virtual IPs to services that only have configuration
// entries, and to those whose proxy was registered by an earlier version.
func TestVirtualIPsForConfigEntries(t *testing.T) {
	s := newServer(t)
	s.writeConfigEntries(`{"Kind":"service-resolver","Name":"early"}`)
	old := &catalog.Service{Kind: api.KindConnectProxy, Service: "old-proxy", Port: 1, Destination: "old"}
	if _, err := s.Apply(t.Context(), catalog.TypeRegister, &catalog.Registration{Node: catalog.Node{Node: "n1", Address: "192.0.2.1"}, Service: old}); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- s.endpoint.Tasks[0].Run(ctx) }()
	s.writeConfigEntries(`{"Kind":"service-intentions","Name":"late","Sources":[{"Name":"*","Action":"deny"}]}`, egress)
	for _, name := range []string{"early", "old", "late", "legacy"} {
		for deadline := time.Now().Add(time.Minute); ; {
			tx, _ := s.db.Read()
			ws := store.WatchSet{}
			if row, _, err := virtualip.Get(ws, tx, name); err != nil || row != nil {
				break
			}
			if ws.Watch(time.After(time.Until(deadline))) {
				t.Fatalf("%s has no address", name)
			}
		}
	}
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
}
