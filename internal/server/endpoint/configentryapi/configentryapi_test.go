package configentryapi_test

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/configentryapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/ca"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/configentry"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/state/virtualip"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// testServer is a server without a network.
type testServer struct {
	t        testing.TB
	db       *store.DB
	endpoint endpoint.Endpoint
	mux      http.Handler
	mu       sync.Mutex
	index    uint64
	// before, if set, runs before the next change is applied.
	before func()
}

func (s *testServer) Apply(_ context.Context, typ uint8, body codec.Message) (any, error) {
	if f := s.before; f != nil {
		s.before = nil
		f()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.index++
	return storetest.TryApply(s.t, s.db, s.index, typ, body)
}

func (*testServer) CanServeLocally(httpapi.Placement, string) bool { return true }
func (*testServer) Forward(context.Context, httpapi.Placement, string, *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	panic("nothing is elsewhere")
}
func (*testServer) ReadBarrier(context.Context) error { return nil }
func (*testServer) Contact() (bool, time.Duration)    { return true, 0 }
func (*testServer) Complete() bool                    { return true }

// permissionSet allows what its keys name: "service web read".
type permissionSet map[string]bool

func (r permissionSet) Resolve(context.Context, string) (authz.Authorizer, error) { return r, nil }
func (r permissionSet) Allow(resource authz.Resource, name string, a authz.Access) bool {
	return r[strings.Join(strings.Fields(string(resource)+" "+name+" "+string(a)), " ")]
}
func (r permissionSet) AllowPrefix(authz.Resource, string, authz.Access) bool { return false }

func newServer(t testing.TB, auth authz.Resolver, c configentryapi.Config) *testServer {
	t.Helper()
	s := &testServer{t: t, db: storetest.Open(t, configentry.Module(), catalog.Module(), ca.Module(), virtualip.Module())}
	d := endpoint.Deps{
		Datacenter: "dc1", DB: s.db, Reader: query.New(query.Config{DB: s.db, Freshness: s}), Applier: s, Authz: auth, Logger: slog.New(slog.DiscardHandler),
	}
	c.Writer = configentryapi.NewWriter(d)
	s.endpoint = configentryapi.New(d, c)
	mux, err := httpapi.NewMux(httpapi.Config{Routes: s.endpoint.Routes, Dispatcher: s, NodeName: "n1"})
	if err != nil {
		t.Fatal(err)
	}
	s.mux = mux
	return s
}

// doRequest sends a request such as `PUT /v1/config {}` and returns the status and the body.
func (s *testServer) doRequest(request string) (int, string) {
	s.t.Helper()
	parts := strings.SplitN(request, " ", 3)
	body := ""
	if len(parts) == 3 {
		body = parts[2]
	}
	w := httptest.NewRecorder()
	r := httptest.NewRequest(parts[0], parts[1], strings.NewReader(body))
	r.RemoteAddr = "10.0.0.2:5000"
	s.mux.ServeHTTP(w, r)
	return w.Code, w.Body.String()
}

// expectExchanges sends requests, and compares the responses without hashes.
func (s *testServer) expectExchanges(exchanges []exchange) {
	s.t.Helper()
	for _, e := range exchanges {
		status, body := s.doRequest(e.request)
		if body = hash.ReplaceAllString(body, ""); status != e.status || body != e.body {
			s.t.Errorf("%s\ngot  %d %s\nwant %d %s", e.request, status, body, e.status, e.body)
		}
	}
}

var hash = regexp.MustCompile(`"Hash":\d+,`)

type exchange struct {
	request string
	status  int
	body    string
}

// TestResponses compares responses with those of a Consul agent.
func TestResponses(t *testing.T) {
	t.Parallel()
	const defaults = `"TransparentProxy":{},"MeshGateway":{},"Expose":{}`
	newServer(t, authz.Open{}, configentryapi.Config{}).expectExchanges([]exchange{
		{`PUT /v1/config {"Kind":"service-defaults","Name":"web"}`, 200, `true`},
		{`GET /v1/config/service-defaults/web`, 200, `{"Kind":"service-defaults","Name":"web","Protocol":"",` + defaults + `,"CreateIndex":1,"ModifyIndex":1}`},
		{`PUT /v1/config?cas=0 {"Kind":"service-defaults","Name":"web","Protocol":"http"}`, 200, `false`},
		{`PUT /v1/config?cas=7 {"Kind":"service-defaults","Name":"web"}`, 200, `true`},
		{`PUT /v1/config?cas=1 {"Kind":"service-defaults","Name":"Web","Protocol":"http"}`, 200, `true`},
		{`GET /v1/config/service-defaults/WEB`, 200, `{"Kind":"service-defaults","Name":"Web","Protocol":"http",` + defaults + `,"CreateIndex":1,"ModifyIndex":2}`},
		{`PUT /v1/config?cas=x {"Kind":"service-defaults","Name":"web"}`, 500, `strconv.ParseUint: parsing "x": invalid syntax`},
		{`PUT /v1/config {"Kind":"mesh"}`, 200, `true`},
		{`GET /v1/config/mesh/mesh`, 200, `{"Kind":"mesh","TransparentProxy":{"MeshDestinationsOnly":false},"CreateIndex":3,"ModifyIndex":3}`},
		{`PUT /v1/config {"Kind":"service-resolver","Name":"b"}`, 200, `true`},
		{`GET /v1/config/service-resolver`, 200, `[{"Kind":"service-resolver","Name":"b","CreateIndex":4,"ModifyIndex":4}]`},
		{`GET /v1/config/service-defaults?filter=Protocol==tcp`, 200, `[]`},
		{`GET /v1/config/service-defaults?filter=Nope==tcp`, 500, `Failed to create boolean expression evaluator: Selector "Nope" is not valid`},
		{`GET /v1/config/?filter=DefaultSubset==v1`, 200, `[]`},
		{`GET /v1/config/?filter=Nope==v1`, 500, `Failed to create boolean expression evaluator: Selector "Nope" is not valid`},
		{`GET /v1/config/?filter=Name==b`, 200, `[{"Kind":"service-resolver","Name":"b","CreateIndex":4,"ModifyIndex":4}]`},
		{`GET /v1/config/jwt-provider`, 200, `[]`},
		{`GET /v1/config/service-defaults/none`, 404, `Config entry not found for "service-defaults" / "none"`},
		{`GET /v1/config/nosuch`, 500, `invalid config entry kind: nosuch`},
		{`GET /v1/config/nosuch/web`, 500, `invalid config entry kind: nosuch`},
		{`GET /v1/config`, 405, `method GET not allowed`},
		{`DELETE /v1/config/service-defaults/web?cas=1`, 200, `false`},
		{`DELETE /v1/config/service-defaults/web?cas=2`, 200, `true`},
		{`DELETE /v1/config/service-defaults/web?cas=2`, 200, `true`},
		{`DELETE /v1/config/service-defaults/web`, 200, `{}`},
		{`DELETE /v1/config/service-defaults/none`, 200, `{}`},
		{`DELETE /v1/config/nosuch/web`, 400, `invalid config entry kind: nosuch`},
		{`DELETE /v1/config/service-defaults`, 404, `Must provide both a kind and name to delete`},
		{`PUT /v1/config {"Kind":"service-splitter","Name":"web","Splits":[{"Weight":100}]}`, 500, `discovery chain "web" uses a protocol "tcp" that does not permit advanced routing or splitting behavior`},
		{`PUT /v1/config {"Kind":"service-splitter","Name":"web","Splits":[{"Weight":99}]}`, 500, `the sum of all split weights must be 100, not 99.000000`},
		{`PUT /v1/config {"Kind":"nosuch","Name":"web"}`, 400, `Request decoding failed: invalid config entry kind: nosuch`},
		{`PUT /v1/config {"Kind":"bound-api-gateway","Name":"s"}`, 403, `Permission denied: only writeable by controller`},
		{`DELETE /v1/config/bound-api-gateway/s`, 403, `Permission denied: only writeable by controller`},
	})
}

// TestValidateEntry checks that a dry run rejects the same entries as a write.
func TestValidateEntry(t *testing.T) {
	t.Parallel()
	newServer(t, authz.Open{}, configentryapi.Config{}).expectExchanges([]exchange{
		{`POST /v1/ctl/config/check {"Kind":"service-defaults","Name":"web"}`, 200, `true`},
		{`GET /v1/config/service-defaults`, 200, `[]`},
		{`POST /v1/ctl/config/check {"Kind":"service-defaults","Name":"web","Protocl":"http"}`, 400, `invalid config key "Protocl"; did you mean Protocol?`},
		{`POST /v1/ctl/config/check {"Kind":"service-splitter","Name":"web","Splits":[{"Weight":50},{"share":50}]}`, 400,
			`invalid config key "Splits[1].share"; valid keys are Weight, Service, ServiceSubset, Namespace, Partition, RequestHeaders, ResponseHeaders`},
		{`POST /v1/ctl/config/check {"Kind":"service-splitter","Name":"web","Splits":[{"Weight":100}]}`, 500, `discovery chain "web" uses a protocol "tcp" that does not permit advanced routing or splitting behavior`},
		{`POST /v1/ctl/config/check {"Kind":"service-resolver","Name":"web","Subsets":{"v1":{"Filter":"a =="}}}`, 500,
			`Filter for subset "v1" is not a valid expression: 1:5 (4): no match found, expected: "-", "0", "\"", "` + "`" + `", [ \t\r\n], [1-9] or [a-zA-Z]`},
		{`POST /v1/ctl/config/check {"Kind":"bound-api-gateway","Name":"s"}`, 403, `Permission denied: only writeable by controller`},
	})
	if status, body := newServer(t, permissionSet{"service web read": true}, configentryapi.Config{}).doRequest(`POST /v1/ctl/config/check {"Kind":"service-defaults","Name":"web"}`); status != 403 {
		t.Errorf("a check without the right to write = %d %s, want 403", status, body)
	}
}

func TestPermissions(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ kind, read, write string }{
		{entry.KindServiceDefaults, "service web read", "service web write"},
		{entry.KindServiceResolver, "service web read", "service web write"},
		{entry.KindServiceSplitter, "service web read", "service web write"},
		{entry.KindServiceRouter, "service web read", "service web write"},
		{entry.KindServiceIntentions, "intention web read", "intention web write"},
		{entry.KindIngressGateway, "service web read", "mesh write"},
		{entry.KindTerminatingGateway, "service web read", "mesh write"},
		{entry.KindAPIGateway, "service web read", "mesh write"},
		{entry.KindBoundAPIGateway, "service web read", ""},
		{entry.KindHTTPRoute, "mesh read", "mesh write"},
		{entry.KindTCPRoute, "mesh read", "mesh write"},
		{entry.KindInlineCertificate, "mesh read", "mesh write"},
		{entry.KindFileSystemCertificate, "mesh read", "mesh write"},
		{entry.KindJWTProvider, "mesh read", "mesh write"},
		{entry.KindExportedServices, "mesh read", "mesh write"},
		{entry.KindProxyDefaults, "", "mesh write"},
		{entry.KindMesh, "", "mesh write"},
	} {
		t.Run(c.kind, func(t *testing.T) {
			t.Parallel()
			given := permissionSet{}
			s := newServer(t, given, configentryapi.Config{})
			change := &configentry.Change{Entries: []configentry.Content{{Kind: c.kind, Name: "web", JSON: []byte(`{"Kind":"` + c.kind + `","Name":"web"}`)}}}
			if _, err := s.Apply(t.Context(), configentry.TypeChange, change); err != nil {
				t.Fatal(err)
			}
			listed := func() bool {
				_, body := s.doRequest("GET /v1/config/" + c.kind)
				return body != "[]"
			}
			one, delete := "GET /v1/config/"+c.kind+"/web", "DELETE /v1/config/"+c.kind+"/web"
			if c.kind == entry.KindProxyDefaults {
				delete = "DELETE /v1/config/proxy-defaults/global"
			}
			if c.read != "" {
				if status, body := s.doRequest(one); status != 403 || listed() {
					t.Errorf("readable without rights: %d %s", status, body)
				}
			}
			given[c.read] = true
			if status, body := s.doRequest(one); status != 200 || !listed() {
				t.Errorf("not readable with %s: %d %s", c.read, status, body)
			}
			if status, body := s.doRequest(delete); status != 403 {
				t.Errorf("written with %s: %d %s", c.read, status, body)
			}
			if c.write == "" {
				return
			}
			given[c.write] = true
			if status, body := s.doRequest(delete); status != 200 {
				t.Errorf("not written with %s: %d %s", c.write, status, body)
			}
		})
	}
}

// TestUnusualKindsAndNames covers the kind that cannot be written, empty names, and kinds that have only one name.
func TestUnusualKindsAndNames(t *testing.T) {
	t.Parallel()
	newServer(t, authz.Open{}, configentryapi.Config{}).expectExchanges([]exchange{
		{`GET /v1/config/sameness-group`, 200, `[]`},
		{`GET /v1/config/sameness-group/a`, 404, `Config entry not found for "sameness-group" / "a"`},
		{`PUT /v1/config {"Kind":"sameness-group","Name":"a"}`, 500, `sameness-groups are an enterprise-only feature`},
		{`DELETE /v1/config/sameness-group/a`, 200, `{}`},
		{`GET /v1/config/service-defaults/`, 404, `Config entry not found for "service-defaults" / ""`},
		{`DELETE /v1/config/proxy-defaults/x`, 500, `invalid name ("x"), only "global" is supported`},
		{`PUT /v1/config {"Kind":"mesh"}`, 200, `true`},
		{`DELETE /v1/config/mesh/default`, 200, `{}`},
		{`GET /v1/config/mesh`, 200, `[]`},
	})
}

// serviceWriter is a permissionSet that can write some service.
type serviceWriter struct{ permissionSet }

func (w serviceWriter) Resolve(context.Context, string) (authz.Authorizer, error) { return w, nil }
func (serviceWriter) AllowBelow(r authz.Resource, _ string, _ authz.Access) bool {
	return r == authz.Service
}

func TestServiceWriterCanOnlyReadJWTProviders(t *testing.T) {
	t.Parallel()
	s := newServer(t, serviceWriter{}, configentryapi.Config{})
	for request, want := range map[string]int{"GET /v1/config/jwt-provider/a": 404, "DELETE /v1/config/jwt-provider/a": 403} {
		if status, body := s.doRequest(request); status != want {
			t.Errorf("%s: got %d %s, want %d", request, status, body, want)
		}
	}
}

// TestWriteIsRetriedAfterConflict lets another write change the state between validation and Apply.
func TestWriteIsRetriedAfterConflict(t *testing.T) {
	t.Parallel()
	s := newServer(t, authz.Open{}, configentryapi.Config{})
	other := func(content string) func() {
		return func() {
			tx, _ := s.db.Read()
			change := &configentry.Change{State: store.MaxIndex(tx, configentry.TableEntries), Entries: []configentry.Content{
				{Kind: entry.KindServiceResolver, Name: "b", JSON: []byte(`{"Kind":"service-resolver","Name":"b"` + content + `}`)},
			}}
			if ok, err := s.Apply(t.Context(), configentry.TypeChange, change); ok != true || err != nil {
				t.Error(ok, err)
			}
		}
	}
	s.before = other(`,"DefaultSubset":""`)
	s.expectExchanges([]exchange{{`PUT /v1/config {"Kind":"service-resolver","Name":"a","Redirect":{"Service":"b"}}`, 200, `true`}})
	s.before = other(`,"Redirect":{"Service":"c"}`)
	s.expectExchanges([]exchange{
		{`PUT /v1/config {"Kind":"service-resolver","Name":"c","Redirect":{"Service":"b"}}`, 500,
			`detected circular resolver redirect: [c.default.default.dc1 -> b.default.default.dc1 -> c.default.default.dc1]`},
		{`GET /v1/config/service-resolver/c`, 404, `Config entry not found for "service-resolver" / "c"`},
	})
}

// TestConcurrentCASWrites sends many writes with the same index. One succeeds.
func TestConcurrentCASWrites(t *testing.T) {
	t.Parallel()
	s := newServer(t, authz.Open{}, configentryapi.Config{})
	var writers sync.WaitGroup
	bodies := make([]string, 8)
	for i := range bodies {
		writers.Go(func() {
			_, bodies[i] = s.doRequest(`PUT /v1/config?cas=0 {"Kind":"service-defaults","Name":"web","MaxInboundConnections":` + string(rune('1'+i)) + `}`)
		})
	}
	writers.Wait()
	if n := strings.Count(strings.Join(bodies, " "), "true"); n != 1 {
		t.Errorf("%d writes succeeded: %v", n, bodies)
	}
}

func TestDiscoveryChain(t *testing.T) {
	t.Parallel()
	const path = " /v1/discovery-chain/web"
	newServer(t, authz.Open{}, configentryapi.Config{Disabled: true}).expectExchanges([]exchange{{"GET" + path, 500, "Connect must be enabled in order to use this endpoint"}})
	newServer(t, permissionSet{}, configentryapi.Config{}).expectExchanges([]exchange{{"GET" + path, 403, `Permission denied: token lacks permission 'service:read' on "web"`}})
	s := newServer(t, authz.Open{}, configentryapi.Config{})
	if status, body := s.doRequest("GET" + path); status != 500 || !strings.Contains(body, "has no root certificate yet") {
		t.Errorf("without a root: %d %s", status, body)
	}
	install := &ca.InstallRoot{Root: ca.Root{ID: "r"}, Key: "k", ClusterID: "11111111-2222-3333-4444-555555555555"}
	if _, err := s.Apply(t.Context(), ca.TypeInstallRoot, install); err != nil {
		t.Fatal(err)
	}
	for request, want := range map[string]string{
		"GET" + path: `"SNI":"web.default.dc1.internal.11111111-2222-3333-4444-555555555555.consul"`,
		"POST" + path + ` {"override_protocol":"http","override_connect_timeout":"3s","override_mesh_gateway":{"mode":"local"},"x":1}`: `"CustomizationHash":"353b972f"`,
		"GET" + path + "?compile-dc=dc2": `"StartNode":"resolver:web.default.default.dc2"`,
		"POST" + path + ` {"OverrideMeshGateway":{"Mode":"local"},"OverrideProtocol":"grpc","OverrideConnectTimeout":22000000000}`: `"CustomizationHash":"98809527"`,
		"POST" + path + ` {"OverrideMeshGateway":{"Mode":"local"},"OverrideProtocol":"grpc","OverrideConnectTimeout":"22s"}`:       `"CustomizationHash":"98809527"`,
	} {
		if status, body := s.doRequest(request); status != 200 || !strings.Contains(body, want) {
			t.Errorf("%s: %d %s lacks %s", request, status, body, want)
		}
	}
	if status, _ := s.doRequest("POST" + path + ` {"OverrideConnectTimeout":"x"}`); status != 400 {
		t.Errorf("invalid override: status %d", status)
	}
	s.expectExchanges([]exchange{{"POST" + path + ` {"OverrideMeshGateway":{"Mode":"xx"}}`, 400, "Invalid OverrideMeshGateway.Mode parameter"}})
}

// TestBlockingReads waits for changes to one entry, and to an entry that a chain reads.
func TestBlockingReads(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, authz.Open{}, configentryapi.Config{})
		if _, err := s.Apply(t.Context(), ca.TypeInstallRoot, &ca.InstallRoot{Root: ca.Root{ID: "r"}, Key: "k", ClusterID: "c"}); err != nil {
			t.Fatal(err)
		}
		s.expectExchanges([]exchange{
			{`PUT /v1/config {"Kind":"service-resolver","Name":"web","Redirect":{"Service":"b"}}`, 200, `true`},
			{`PUT /v1/config {"Kind":"service-resolver","Name":"b","ConnectTimeout":"3s"}`, 200, `true`},
		})
		got := make(chan string)
		reads := []string{
			"GET /v1/config/service-resolver/b?index=3", "GET /v1/discovery-chain/web?index=3",
			`POST /v1/discovery-chain/web?index=3 {"OverrideProtocol":"tcp"}`,
		}
		for _, read := range reads {
			go func() {
				_, body := s.doRequest(read)
				got <- body
			}()
		}
		synctest.Wait()
		s.expectExchanges([]exchange{{`PUT /v1/config {"Kind":"service-resolver","Name":"other"}`, 200, `true`}})
		synctest.Wait()
		select {
		case body := <-got:
			t.Errorf("woken by another entry: %s", body)
		default:
		}
		s.expectExchanges([]exchange{{`PUT /v1/config {"Kind":"service-resolver","Name":"b","ConnectTimeout":"7s"}`, 200, `true`}})
		for range reads {
			if body := <-got; !strings.Contains(body, `"ConnectTimeout":"7s"`) {
				t.Errorf("old content: %s", body)
			}
		}
	})
}

func TestBootstrapEntriesAreCreated(t *testing.T) {
	t.Parallel()
	parsed := func(texts ...string) (all []entry.Entry) {
		for _, text := range texts {
			e, err := entry.Parse([]byte(text))
			if err == nil {
				err = entry.NormalizeAndValidate(e)
			}
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, e)
		}
		return all
	}
	synctest.Test(t, func(t *testing.T) {
		var entries watchable.Value[[]entry.Entry]
		entries.Set(parsed(
			`{"Kind":"service-router","Name":"web"}`, // needs the protocol below
			`{"Kind":"service-defaults","Name":"web","Protocol":"http"}`,
			`{"Kind":"service-router","Name":"tcp"}`,                     // cannot be created
			`{"Kind":"service-defaults","Name":"old","Protocol":"http"}`, // exists
		))
		s := newServer(t, authz.Open{}, configentryapi.Config{Bootstrap: &entries})
		s.expectExchanges([]exchange{{`PUT /v1/config {"Kind":"service-defaults","Name":"old","Protocol":"tcp"}`, 200, `true`}})
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- s.endpoint.Tasks[0].Run(ctx) }()
		synctest.Wait()
		s.expectExchanges([]exchange{
			{`GET /v1/config/service-router`, 200, `[{"Kind":"service-router","Name":"web","Routes":null,"CreateIndex":3,"ModifyIndex":3}]`},
			{`GET /v1/config/service-defaults?filter=Protocol==tcp`, 200, `[{"Kind":"service-defaults","Name":"old","Protocol":"tcp","TransparentProxy":{},"MeshGateway":{},"Expose":{},"CreateIndex":1,"ModifyIndex":1}]`},
		})
		entries.Set(parsed(`{"Kind":"service-resolver","Name":"new"}`))
		synctest.Wait()
		s.expectExchanges([]exchange{{`GET /v1/config/service-resolver`, 200, `[{"Kind":"service-resolver","Name":"new","CreateIndex":4,"ModifyIndex":4}]`}})
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}
