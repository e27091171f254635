package cache

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/inprocess"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/catalogapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint/streamapi"
	"github.com/ctl-sh/ctl/internal/server/stream"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/acl/rules/rulestest"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// agentPair is a server and a client agent with a cache. It records the requests between them.
type agentPair struct {
	t      testing.TB
	db     *store.DB
	server *httpapi.Mux
	client *httpapi.Mux
	store  *Store

	hub           *stream.Hub
	subscriptions *streamapi.Subscriptions

	mu          sync.Mutex
	index       uint64
	upstreamErr error // the error of all requests to servers
	leader      bool
	upstream    []string
	oldServer   bool // it does not support subscriptions
	updateBytes int  // received by subscriptions
}

func newAgentPair(t testing.TB, change func(*Config, *httpapi.Config)) *agentPair {
	t.Helper()
	p := &agentPair{t: t, db: storetest.Open(t, catalog.Module()), index: 10, leader: true}
	reader := query.New(query.Config{DB: p.db, Freshness: p})
	catalogEndpoint := catalogapi.New(
		endpoint.Deps{Datacenter: "dc1", DB: p.db, Reader: reader, Applier: p, Authz: authz.Open{}},
		catalogapi.Config{Datacenters: func() []string { return []string{"dc1"} }},
	)
	mux := func(c httpapi.Config) *httpapi.Mux {
		m, err := httpapi.NewMux(c)
		if err != nil {
			t.Fatal(err)
		}
		return m
	}
	p.server = mux(httpapi.Config{Routes: catalogEndpoint.Routes, Dispatcher: localDispatcher{}})
	p.hub = stream.New(stream.Config{DB: p.db, AffectedItems: catalogapi.AffectedItems})
	p.subscriptions = &streamapi.Subscriptions{
		Hub:         p.hub,
		Reader:      reader,
		OpenList:    catalogEndpoint.Topics.OpenList,
		Permissions: func(context.Context, string, bool) (any, error) { return nil, nil },
	}
	cacheConfig := Config{API: client.New(inprocess.Transport(p.doOnClient)), Subscribe: p.subscribe, Datacenter: "dc1"}
	client := httpapi.Config{Routes: catalogEndpoint.Routes, Dispatcher: forwardingDispatcher{p}}
	if change != nil {
		change(&cacheConfig, &client)
	}
	p.store = New(cacheConfig)
	client.Cache = p.store
	p.client = mux(client)
	return p
}

func (p *agentPair) doOnClient(ctx context.Context, r *httpapi.WireRequest) *httpapi.WireResponse {
	return p.client.Do(ctx, r)
}

// runCache runs the cache until the test calls end.
func (p *agentPair) runCache() (end func()) {
	ctx, cancel := context.WithCancel(p.t.Context())
	done := make(chan error, 1)
	ready := make(chan struct{})
	go func() { done <- p.store.Run(ctx, func() { close(ready) }) }()
	<-ready
	var hub sync.WaitGroup
	hub.Go(func() { _ = p.hub.Run(ctx, func() {}) }) // it always returns nil
	return func() {
		cancel()
		hub.Wait()
		if err := <-done; err != nil {
			p.t.Errorf("Run: %v", err)
		}
		if n, bytes := p.store.Len(), p.store.bytes; n != 0 || bytes != 0 {
			p.t.Errorf("%d views of %d bytes are left", n, bytes)
		}
	}
}

// runWithAgentPair runs a test with a running pair in fake time.
func runWithAgentPair(t *testing.T, change func(*Config, *httpapi.Config), test func(*testing.T, *agentPair)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		p := newAgentPair(t, change)
		end := p.runCache()
		test(t, p)
		end()
	})
}

func (p *agentPair) Apply(_ context.Context, typ uint8, body codec.Message) (any, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.index++
	return storetest.TryApply(p.t, p.db, p.index, typ, body)
}

// ReadBarrier implements query.Freshness.
func (p *agentPair) ReadBarrier(context.Context) error {
	if known, _ := p.Contact(); !known {
		return failure.New(failure.NoLeader, failure.TextNoLeader)
	}
	return nil
}

// Contact implements query.Freshness.
func (p *agentPair) Contact() (bool, time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.leader, 0
}

// Complete implements query.Freshness.
func (p *agentPair) Complete() bool { return true }

func (p *agentPair) setOutage(err error, leader bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.upstreamErr, p.leader = err, leader
}

// takeUpstreamRequests returns the requests to servers since the last call.
func (p *agentPair) takeUpstreamRequests() []string {
	synctest.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	list := p.upstream
	p.upstream = nil
	return list
}

func (p *agentPair) registerAll(bodies ...string) {
	p.t.Helper()
	for _, body := range bodies {
		p.putCatalog("register", body)
	}
}

func (p *agentPair) putCatalog(what, body string) {
	p.t.Helper()
	w := httptest.NewRecorder()
	p.server.ServeHTTP(w, httptest.NewRequest(http.MethodPut, "/v1/catalog/"+what, strings.NewReader(body)))
	if w.Code != http.StatusOK {
		p.t.Fatalf("%s %s: %d %s", what, body, w.Code, w.Body)
	}
}

func doGet(ctx context.Context, h http.Handler, target string, header ...string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	r := httptest.NewRequestWithContext(ctx, http.MethodGet, target, nil)
	for i := 0; i+1 < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	h.ServeHTTP(w, r)
	return w
}

// get sends a request to the client agent.
func (p *agentPair) get(target string, header ...string) *httptest.ResponseRecorder {
	return doGet(p.t.Context(), p.client, target, header...)
}

// expectResponse sends a request and compares X-Cache, Age and the body; "" means the body that the server
// returns.
func (p *agentPair) expectResponse(target, cache, age, body string, header ...string) {
	p.t.Helper()
	if body == "" {
		body = doGet(p.t.Context(), p.server, strings.ReplaceAll(target, "cached", "stale")).Body.String()
	}
	w := p.get(target, header...)
	if got := w.Header().Get("X-Cache"); got != cache || w.Header().Get("Age") != age {
		p.t.Errorf("%s: %s of age %q, want %s of age %q", target, got, w.Header().Get("Age"), cache, age)
	}
	if w.Body.String() != body {
		p.t.Errorf("%s: got %d %s\nwant %s", target, w.Code, w.Body, body)
	}
}

type localDispatcher struct{}

func (localDispatcher) CanServeLocally(httpapi.Placement, string) bool { return true }
func (localDispatcher) Forward(context.Context, httpapi.Placement, string, *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	panic("nothing is elsewhere")
}

// forwardingDispatcher forwards requests from the client agent to the server.
type forwardingDispatcher struct{ p *agentPair }

func (w forwardingDispatcher) CanServeLocally(where httpapi.Placement, _ string) bool {
	return where == httpapi.Local
}
func (w forwardingDispatcher) Forward(ctx context.Context, _ httpapi.Placement, _ string, req *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	w.p.mu.Lock()
	w.p.upstream = append(w.p.upstream, req.Path+"?"+req.RawQuery)
	lost := w.p.upstreamErr
	w.p.mu.Unlock()
	if lost != nil {
		return nil, lost
	}
	resp := w.p.server.ServeWire(ctx, req)
	if _, _, sent := resp.Segments(); sent != nil {
		sent() // as the RPC codec does
	}
	if ctx.Err() != nil {
		return nil, failure.Wrap(failure.Unavailable, ctx.Err())
	}
	return resp, nil
}

const (
	onWeb  = "/v1/health/service/web"
	webOne = `{"Node":"n1","Address":"10.0.0.1","Service":{"Service":"web","Port":1},"Check":{"CheckID":"tcp","ServiceID":"web","Status":"passing"}}`
	webTwo = `{"Node":"n2","Address":"10.0.0.2","Service":{"Service":"web","Port":2},"Check":{"CheckID":"tcp","ServiceID":"web","Status":"passing"}}`
)

// richRegistrations registers objects with all properties that affect responses.
var richRegistrations = []string{
	`{"Node":"n1","Address":"10.0.0.1","NodeMeta":{"rack":"r1"},"TaggedAddresses":{"wan":"1.2.3.4"},"Service":{"ID":"web-1","Service":"web","Tags":["v1","Blue<&>"],"Port":80,"Meta":{"a":"b"},"TaggedAddresses":{"wan":{"Address":"192.0.2.1","Port":8080}}},
		"Checks":[{"CheckID":"ping","Name":"Ping","Status":"passing"},{"CheckID":"tcp","Name":"TCP","Status":"passing","ServiceID":"web-1","Output":"a \"quote\" \u2028","Definition":{"TCP":"10.0.0.1:80","Interval":10000000000,"Header":{"x":["y<"]}}}]}`,
	`{"Node":"n1","SkipNodeUpdate":true,"Service":{"Kind":"connect-proxy","ID":"web-1-proxy","Service":"web-proxy","Port":20000,"Proxy":{"DestinationServiceName":"web","Config":{"b":1,"a":[1,2,{"z":null}]},"Upstreams":[{"DestinationName":"db","LocalBindPort":1234}]}}}`,
	`{"Node":"n2","Address":"10.0.0.2","Service":{"Service":"Web","Tags":["v1"],"Meta":{},"EnableTagOverride":true,"SocketPath":"/x","Weights":{"Passing":5,"Warning":2}},"Check":{"Name":"tcp","Status":"warning","ServiceID":"Web"}}`,
	`{"Node":"n3","Address":"db.example","Service":{"Service":"web","ID":"w3","Address":"::1","Port":3306,"Connect":{"Native":true}}}`,
}

func TestCacheRespondsLikeTheServer(t *testing.T) {
	runWithAgentPair(t, nil, func(t *testing.T, p *agentPair) {
		compare := func() {
			t.Helper()
			for _, path := range []string{"/v1/health/service/web", "/v1/health/service/WEB", "/v1/health/connect/web", "/v1/catalog/service/web", "/v1/catalog/connect/web", "/v1/health/service/web-proxy", "/v1/health/service/none", "/v1/catalog/service/none"} {
				for _, selection := range []string{
					"", "&passing", "&passing=false", "&tag=V1", "&tag=v1&tag=blue%3C%26%3E", "&tag=none", "&node-meta=rack:r1", "&node-meta=rack:r2", "&filter=Service.Port+%3D%3D+80",
					"&filter=ServicePort+!%3D+80", "&filter=Checks.Status+%3D%3D+warning", "&filter=Node.Meta.rack+%3D%3D+r1", "&passing&tag=v1&filter=Service.Meta.a+%3D%3D+b",
					"&filter=)", "&passing=maybe", "&near=_agent", "&merge-central-config", "&pretty", "&wait=1s", "&dc=DC1",
				} {
					server := doGet(t.Context(), p.server, path+"?stale"+selection)
					for range 2 {
						client := p.get(path + "?cached" + selection)
						// For missing objects the index is that of the last deletion of any object.
						index := strings.HasSuffix(path, "/none") || server.Header().Get("X-Consul-Index") == client.Header().Get("X-Consul-Index")
						if server.Code != client.Code || server.Body.String() != client.Body.String() || !index {
							t.Errorf("%s%s: got %d %s %s\nwant %d %s %s", path, selection, client.Code, client.Header().Get("X-Consul-Index"), client.Body, server.Code, server.Header().Get("X-Consul-Index"), server.Body)
						}
					}
				}
			}
			for _, target := range []string{"/v1/catalog/services?cached", "/v1/catalog/services?cached&filter=ServicePort+%3D%3D+80", "/v1/catalog/services?cached&node-meta=rack:r1", "/v1/catalog/datacenters?cached"} {
				p.get(target)
				p.expectResponse(target, "HIT", "0", "")
			}
		}
		p.registerAll(richRegistrations...)
		compare()
		for _, change := range []struct{ what, body string }{
			{"register", `{"Node":"n1","Address":"10.0.0.9","NodeMeta":{"rack":"r2"}}`},
			{"register", `{"Node":"n1","SkipNodeUpdate":true,"Check":{"CheckID":"ping","Status":"critical"}}`},
			{"register", `{"Node":"n2","SkipNodeUpdate":true,"Check":{"Name":"tcp","Status":"passing","ServiceID":"Web","Output":"changed"}}`},
			{"deregister", `{"Node":"n3"}`},
			{"deregister", `{"Node":"n1","ServiceID":"web-1-proxy"}`},
			{"register", richRegistrations[1]},
		} {
			p.putCatalog(change.what, change.body)
			synctest.Wait()
			compare()
		}
	})
}

func TestCachedQueriesServersOnce(t *testing.T) {
	runWithAgentPair(t, nil, func(t *testing.T, p *agentPair) {
		p.registerAll(webOne)
		p.expectResponse(onWeb+"?cached", "MISS", "", "")
		p.takeUpstreamRequests()
		for range 3 {
			time.Sleep(time.Minute)
			p.expectResponse(onWeb+"?cached", "HIT", "0", "")
			p.expectResponse("/v1/catalog/service/web?cached&tag=x", "HIT", "0", "[]")
			p.expectResponse(onWeb+"?cached&passing", "HIT", "0", "", "Cache-Control", "max-age=1")
		}
		if got := p.takeUpstreamRequests(); len(got) > 3 { // its subscription lasts for one to two minutes
			t.Errorf("requests to servers: %v", got)
		}
		if svc, err := p.store.Service(t.Context(), "", "web", Options{}); err != nil || len(svc.Instances) != 1 {
			t.Errorf("DNS finds %v, %v in the same view", svc, err)
		}
		p.registerAll(webTwo)
		synctest.Wait()
		p.expectResponse(onWeb+"?cached", "HIT", "0", "")
	})
}

func TestDefaultReadsBypassCache(t *testing.T) {
	runWithAgentPair(t, nil, func(t *testing.T, p *agentPair) {
		p.registerAll(webOne)
		p.get(onWeb + "?cached")
		p.takeUpstreamRequests()
		for _, target := range []string{onWeb, onWeb + "?stale", onWeb + "?consistent", onWeb + "?leader", onWeb + "?max_stale=1h", onWeb + "?consistent&index=1&wait=1s", onWeb + "?cached&max_stale=1h", "/v1/catalog/services", "/v1/catalog/nodes?cached"} {
			w := p.get(target)
			if n := len(p.takeUpstreamRequests()); n != 1 {
				t.Errorf("%s: %d requests to servers", target, n)
			}
			if got := w.Header().Get("X-Cache"); got != "" && !strings.Contains(target, "cached") {
				t.Errorf("%s: X-Cache %s", target, got)
			}
		}
	})
}

func TestDisabledCache(t *testing.T) {
	runWithAgentPair(t, func(_ *Config, c *httpapi.Config) { c.NoCache = true }, func(t *testing.T, p *agentPair) {
		p.registerAll(webOne)
		for range 2 {
			p.expectResponse(onWeb+"?cached", "", "", doGet(t.Context(), p.server, onWeb).Body.String())
		}
		if n := p.store.Len(); n != 0 {
			t.Errorf("%d views", n)
		}
	})
}

// startWatchers sends n blocking reads in the background and counts their responses by index.
func (p *agentPair) startWatchers(ctx context.Context, n int, target string) *watchers {
	a := &watchers{byIndex: map[string]int{}}
	for range n {
		a.wg.Go(func() {
			w := doGet(ctx, p.client, target)
			a.mu.Lock()
			defer a.mu.Unlock()
			a.byIndex[fmt.Sprintf("%d %s", w.Code, w.Header().Get("X-Consul-Index"))]++
			a.last = w
		})
	}
	synctest.Wait()
	return a
}

type watchers struct {
	wg      sync.WaitGroup
	mu      sync.Mutex
	byIndex map[string]int
	last    *httptest.ResponseRecorder
}

func (a *watchers) expectResponses(t *testing.T, when, what string, n int) {
	t.Helper()
	synctest.Wait()
	a.mu.Lock()
	defer a.mu.Unlock()
	total := 0
	for _, count := range a.byIndex {
		total += count
	}
	if total != n || n > 0 && a.byIndex[what] != n {
		t.Errorf("%s: answered %v, want %d times %q", when, a.byIndex, n, what)
	}
}

func TestThousandWatchersCostOneQuery(t *testing.T) {
	runWithAgentPair(t, nil, func(t *testing.T, p *agentPair) {
		p.registerAll(webOne, `{"Node":"n9","Address":"10.0.0.9","Service":{"Service":"other"}}`)
		const n = 1000
		watchers := p.startWatchers(t.Context(), n/2, onWeb+"?index=11&wait=10m")
		passing := p.startWatchers(t.Context(), n/4, onWeb+"?index=11&passing&wait=10m")
		flat := p.startWatchers(t.Context(), n/4, "/v1/catalog/service/web?stale&index=11&wait=10m")
		// The first read and the subscription.
		if got := p.takeUpstreamRequests(); len(got) != 2 {
			t.Errorf("requests to servers: %v", got)
		}
		p.registerAll(`{"Node":"n9","SkipNodeUpdate":true,"Service":{"Service":"other","Port":7}}`, `{"Node":"n8","Address":"10.0.0.8"}`)
		watchers.expectResponses(t, "another service changed", "", 0)
		passing.expectResponses(t, "another service changed", "", 0)
		if got := p.takeUpstreamRequests(); len(got) != 0 {
			t.Errorf("requests to servers: %v", got)
		}
		p.registerAll(webTwo)
		watchers.expectResponses(t, "an instance was added", "200 15", n/2)
		passing.expectResponses(t, "an instance was added", "200 15", n/4)
		flat.expectResponses(t, "an instance was added", "200 15", n/4)
		if got := p.takeUpstreamRequests(); len(got) != 0 {
			t.Errorf("requests to servers: %v", got)
		}
		server := doGet(t.Context(), p.server, onWeb)
		if got := watchers.last; got.Body.String() != server.Body.String() || got.Header().Get("X-Consul-Knownleader") != "true" ||
			got.Header().Get("X-Consul-Lastcontact") != "0" || got.Header().Get("X-Consul-Effective-Consistency") != "leader" || got.Header().Get("X-Cache") != "" {
			t.Errorf("got %v %s", got.Header(), got.Body)
		}
		// A client with an older index gets a response immediately; one with a newer index waits.
		p.startWatchers(t.Context(), 1, onWeb+"?index=14").expectResponses(t, "behind", "200 15", 1)
		ahead := p.startWatchers(t.Context(), 1, onWeb+"?index=999&wait=1m")
		ahead.expectResponses(t, "ahead", "", 0)
		time.Sleep(2 * time.Minute)
		ahead.expectResponses(t, "ahead for too long", "200 15", 1)
	})
}

func TestLocalAgentRequestsCanUseTheCache(t *testing.T) {
	runWithAgentPair(t, nil, func(t *testing.T, p *agentPair) {
		p.registerAll(webOne)
		others := p.startWatchers(t.Context(), 1, onWeb+"?index=11&wait=10m")
		p.takeUpstreamRequests()
		done := make(chan *httpapi.WireResponse)
		go func() {
			r := &httpapi.WireRequest{Method: http.MethodGet, Path: onWeb, RawQuery: "index=11&passing=1", UseCache: true}
			done <- p.doOnClient(t.Context(), r)
		}()
		if got := p.takeUpstreamRequests(); len(got) != 0 {
			t.Errorf("got requests to servers %v, want none", got)
		}
		time.Sleep(time.Minute)
		p.registerAll(webTwo)
		got, want := <-done, doGet(t.Context(), p.server, onWeb+"?passing=1").Body.String()
		if string(got.Body) != want || got.ParseHeader().Get("X-Consul-Index") != "12" {
			t.Errorf("got %s%s\nwant index 12 and %s", got.Header, got.Body, want)
		}
		others.wg.Wait()
	})
}

func TestWatchersShareResponses(t *testing.T) {
	runWithAgentPair(t, nil, func(t *testing.T, p *agentPair) {
		p.registerAll(webOne)
		for _, target := range []string{"/v1/catalog/services?index=11", "/v1/health/state/any?index=11", "/v1/catalog/node/n1?index=11", "/v1/health/checks/web?filter=Status+%3D%3D+passing&index=11", "/v1/catalog/nodes?index=11"} {
			w := p.startWatchers(t.Context(), 50, target+"&wait=1m")
			w.expectResponses(t, target, "", 0)
			if got := p.takeUpstreamRequests(); len(got) != 3 {
				t.Errorf("%s: asked %v", target, got)
			}
			time.Sleep(2 * time.Minute)
			w.expectResponses(t, target, "200 11", 50)
			p.takeUpstreamRequests()
		}
		apart := p.startWatchers(t.Context(), 5, "/v1/catalog/nodes?near=_agent&index=11&wait=1m")
		if got := p.takeUpstreamRequests(); len(got) != 5 {
			t.Errorf("by distance: asked %v", got)
		}
		time.Sleep(2 * time.Minute)
		apart.wg.Wait()
	})
}

func TestWatchersOfMissingNames(t *testing.T) {
	runWithAgentPair(t, nil, func(t *testing.T, p *agentPair) {
		p.registerAll(webOne)
		w := p.startWatchers(t.Context(), 100, "/v1/health/service/later?index=1&wait=10m")
		if got := p.takeUpstreamRequests(); len(got) > 4 {
			t.Errorf("requests to servers: %v", got)
		}
		for range 3 { // other services change, and the blocking query times out
			p.registerAll(webTwo)
			p.putCatalog("deregister", `{"Node":"n2"}`)
			time.Sleep(130 * time.Second)
			w.expectResponses(t, "others", "", 0)
		}
		p.registerAll(`{"Node":"n3","Address":"10.0.0.3","Service":{"Service":"later"}}`)
		w.expectResponses(t, "the service was registered", "200 18", 100)
		time.Sleep(time.Hour)
		synctest.Wait()
		if n := p.store.Len(); n != 0 {
			t.Errorf("%d views", n)
		}
	})
}

func TestUnreachableServers(t *testing.T) {
	runWithAgentPair(t, nil, func(t *testing.T, p *agentPair) {
		p.registerAll(webOne)
		body := p.get(onWeb + "?cached").Body.String()
		watchers := p.startWatchers(t.Context(), 10, onWeb+"?index=11&wait=10m")
		errDown := failure.New(failure.Unavailable, "no server")
		p.setOutage(errDown, true)
		time.Sleep(3 * time.Minute) // the pending query timed out
		watchers.expectResponses(t, "servers lost", "200 11", 10)
		if h := watchers.last.Header(); h.Get("X-Consul-Knownleader") != "false" {
			t.Errorf("got %v", h)
		}
		w := p.get(onWeb + "?cached")
		if age := w.Header().Get("Age"); w.Body.String() != body || w.Header().Get("X-Cache") != "HIT" || age == "0" || age == "" {
			t.Errorf("cached: %v %s", w.Header(), w.Body)
		}
		for _, c := range []struct {
			name, target, control string
			status                int
		}{
			{"old enough", onWeb + "?cached", "max-age=3600", 200},
			{"too old", onWeb + "?cached", "max-age=10", 500},
			{"too old, but allowed for errors", onWeb + "?cached", "max-age=10, stale-if-error=3600", 200},
			{"too old even for errors", onWeb + "?cached", "max-age=10,stale-if-error=20", 500},
			{"must be fresh", onWeb + "?cached", "must-revalidate", 500},
			{"must be fresh, if it can be", onWeb + "?cached", "max-age=0, stale-if-error=3600", 200},
			{"blocking", onWeb + "?index=11&wait=1s", "", 500},
			{"default", onWeb, "stale-if-error=3600", 500},
			{"not in memory", "/v1/health/service/x?cached", "stale-if-error=3600", 500},
		} {
			w := p.get(c.target, "Cache-Control", c.control)
			if w.Code != c.status || c.status == 200 && w.Body.String() != body {
				t.Errorf("%s: %d %s", c.name, w.Code, w.Body)
			}
		}
		p.setOutage(nil, false) // a server, but no leader
		p.registerAll(webTwo)
		time.Sleep(2 * time.Minute)
		p.expectResponse(onWeb+"?cached&passing", "HIT", p.get(onWeb+"?cached").Header().Get("Age"), "")
		if w := p.get(onWeb + "?index=12&wait=1s"); w.Code != 500 {
			t.Errorf("blocking without a leader: %d %s", w.Code, w.Body)
		}
		p.setOutage(nil, true)
		time.Sleep(time.Minute)
		p.expectResponse(onWeb+"?cached", "HIT", "0", "")
		p.takeUpstreamRequests()
		again := p.startWatchers(t.Context(), 1, onWeb+"?index=12&wait=1m")
		if got := p.takeUpstreamRequests(); len(got) != 0 {
			t.Errorf("requests to servers: %v", got)
		}
		time.Sleep(2 * time.Minute)
		again.expectResponses(t, "nothing changed", "200 12", 1)
	})
}

func TestEntriesLiveAsLongAsTheyAreUsed(t *testing.T) {
	runWithAgentPair(t, nil, func(t *testing.T, p *agentPair) {
		p.registerAll(webOne)
		w := p.startWatchers(t.Context(), 1, onWeb+"?index=11&wait=10m")
		time.Sleep(9 * time.Minute)
		synctest.Wait()
		if n := p.store.Len(); n != 1 {
			t.Errorf("%d views while a client waits", n)
		}
		time.Sleep(20 * time.Minute)
		w.expectResponses(t, "its time is over", "200 11", 1)
		if n := p.store.Len(); n != 0 {
			t.Errorf("%d views", n)
		}
		p.takeUpstreamRequests()
		time.Sleep(time.Hour)
		if got := p.takeUpstreamRequests(); len(got) != 0 {
			t.Errorf("requests after the last use: %v", got)
		}
	})
}

func TestTokensHaveSeparateEntries(t *testing.T) {
	runWithAgentPair(t, nil, func(t *testing.T, p *agentPair) {
		p.registerAll(webOne)
		p.expectResponse(onWeb+"?cached", "MISS", "", "")
		p.expectResponse(onWeb+"?cached", "MISS", "", "", "X-Consul-Token", "secret")
		p.expectResponse(onWeb+"?cached", "HIT", "0", "", "X-Consul-Token", "secret")
		if n := p.store.Len(); n != 2 {
			t.Errorf("%d views", n)
		}
	})
}

func TestCacheReportsResultsHiddenByACLs(t *testing.T) {
	runWithAgentPair(t, nil, func(t *testing.T, p *agentPair) {
		p.registerAll(webOne, webTwo)
		policy := &rulestest.Policy{Rules: `node "n1" { policy = "read" } service "web" { policy = "read" }`}
		p.replaceServer(policy, catalogapi.Config{})
		for target, want := range map[string]string{
			onWeb + "?cached":            "true",
			onWeb + "?index=1":           "true",
			"/v1/health/node/n2?index=1": "true",
			"/v1/health/node/n1?index=1": "",
		} {
			if got := p.get(target, "X-Consul-Token", "secret").Header().Get("X-Consul-Results-Filtered-By-ACLs"); got != want {
				t.Errorf("%s: got header %q, want %q", target, got, want)
			}
		}
	})
}

// TestFirstReaderGetsMiss loads an entry before its first reader continues: the response is a miss, because it was
// loaded for this reader.
func TestFirstReaderGetsMiss(t *testing.T) {
	runWithAgentPair(t, nil, func(t *testing.T, p *agentPair) {
		p.registerAll(webOne)
		k := key{kind: kindService, name: "web"}
		_, cached := p.store.getOrStartEntry(k, true, false)
		synctest.Wait()
		_, then := p.store.getOrStartEntry(k, true, false)
		if cached || !then {
			t.Errorf("in memory at first: %t, then: %t", cached, then)
		}
	})
}

// TestConfirmedEntryIsReadOnce loads an entry before its first reader, a blocking query, continues: there is no request
// to interrupt.
func TestConfirmedEntryIsReadOnce(t *testing.T) {
	runWithAgentPair(t, nil, func(t *testing.T, p *agentPair) {
		p.registerAll(webOne)
		p.store.getOrStartEntry(key{kind: kindService, name: "web"}, true, true)
		if d := cmp.Diff(p.takeUpstreamRequests(), []string{onWeb + "?stale=", "subscribe health/service/web, stale=false"}); d != "" {
			t.Errorf("asked, got - want +:\n%s", d)
		}
	})
}

func TestBytesAreBounded(t *testing.T) {
	runWithAgentPair(t, func(c *Config, _ *httpapi.Config) { c.MaxBytes = 1500 }, func(t *testing.T, p *agentPair) {
		for i := range 5 {
			name := fmt.Sprintf("s%d", i)
			p.registerAll(`{"Node":"n1","Address":"10.0.0.1","Service":{"Service":"` + name + `"}}`)
			p.expectResponse("/v1/health/service/"+name+"?cached", "MISS", "", "")
		}
		synctest.Wait()
		if n := p.store.Len(); n < 2 || n > 4 || p.store.bytes > 1500 {
			t.Errorf("%d views of %d bytes", n, p.store.bytes)
		}
		// An entry that grows beyond the limit is evicted, and its readers get a response.
		w := p.startWatchers(t.Context(), 3, "/v1/health/service/s0?index=11&wait=1m")
		for i := range 9 {
			p.registerAll(fmt.Sprintf(`{"Node":"m%d","Address":"10.0.0.1","Service":{"Service":"s0"}}`, i))
		}
		w.wg.Wait()
	})
}

func TestLowerIndexWakesWatchers(t *testing.T) {
	runWithStore(t, nil, func(t *testing.T, a *fakeAPI, s *Store) {
		a.setBody(webPath, webInstancesJSON("10.0.0.1"), 10)
		done := make(chan *httpapi.Response, 1)
		go func() {
			resp, err := s.Get(t.Context(), &httpapi.Request{Path: webPath, Options: query.Options{MinIndex: 10, MaxWait: time.Hour}}, true)
			if err != nil {
				t.Error(err)
			}
			done <- resp
		}()
		synctest.Wait()
		a.setBody(webPath, webInstancesJSON("10.0.0.2"), 3)
		if resp := <-done; resp == nil || resp.Meta.Index != 3 || !strings.Contains(string(resp.Shared.Bytes()), "10.0.0.2") {
			t.Errorf("got %v", resp)
		}
	})
}

// A watcher with an index from a lost cluster may still have instances that the cache has never had.
func TestRestoreWakesWatchersOfMissingNames(t *testing.T) {
	runWithAgentPair(t, nil, func(t *testing.T, p *agentPair) {
		w := p.startWatchers(t.Context(), 1, "/v1/health/service/web?index=400&wait=10m")
		w.expectResponses(t, "before the restore", "", 0)
		if err := storetest.Restore(t, p.db, 20, storetest.Dump(t, p.db), store.Replace{Jump: 1000}); err != nil {
			t.Fatal(err)
		}
		w.expectResponses(t, "after the restore", "200 1020", 1)
	})
}

func TestWatchersThatDisconnect(t *testing.T) {
	runWithAgentPair(t, nil, func(t *testing.T, p *agentPair) {
		p.registerAll(webOne)
		ctx, cancel := context.WithCancel(t.Context())
		w := p.startWatchers(ctx, 10, onWeb+"?index=11&wait=10m")
		cancel()
		w.wg.Wait()
		p.store.mu.Lock()
		defer p.store.mu.Unlock()
		for _, e := range p.store.entries {
			if n := e.waiting.Load(); n != 0 {
				t.Errorf("%d clients still wait", n)
			}
		}
	})
}

// replaceServer gives the pair a server with other permissions and another configuration.
func (p *agentPair) replaceServer(auth authz.Resolver, c catalogapi.Config) {
	p.t.Helper()
	reader := query.New(query.Config{DB: p.db, Freshness: p})
	deps := endpoint.Deps{Datacenter: "dc1", DB: p.db, Reader: reader, Applier: p, Authz: auth}
	catalogEndpoint := catalogapi.New(deps, c)
	server, err := httpapi.NewMux(httpapi.Config{Routes: catalogEndpoint.Routes, Dispatcher: localDispatcher{}})
	if err != nil {
		p.t.Fatal(err)
	}
	synctest.Wait()
	p.server, p.subscriptions.OpenList = server, catalogEndpoint.Topics.OpenList
}

// ingressMesh exposes every service through the gateway web-proxy.
type ingressMesh struct{ catalogapi.Mesh }

func (ingressMesh) IngressGateways(store.WatchSet, *store.Txn, string) ([]string, uint64, error) {
	return []string{"web-proxy"}, 5, nil
}

func (ingressMesh) TerminatingGateways(store.WatchSet, *store.Txn, string) ([]string, uint64, error) {
	return nil, 5, nil
}

// importFromCatalog returns a configuration in which the peer p exports the local catalog.
func importFromCatalog() catalogapi.Config {
	read := func(ws store.WatchSet, tx *store.Txn, peer, service string) ([]catalog.Health, query.Result, error) {
		target := catalog.Target{Service: service}
		_, res, err := catalog.Watch(ws, tx, target)
		if err != nil || peer != "p" {
			return nil, query.Result{Index: 5}, err
		}
		rows, err := catalog.InstanceHealths(tx, target)
		for i := range rows {
			node := *rows[i].Node
			node.PeerName, rows[i].Node = peer, &node
		}
		return rows, res, err
	}
	return catalogapi.Config{
		Mesh:         ingressMesh{},
		ImportedMesh: read,
		Imported: func(
			ws store.WatchSet, tx *store.Txn, peer, service string,
		) (*catalog.Head, func() []catalog.Health, query.Result, error) {
			rows, res, err := read(ws, tx, peer, service)
			return &catalog.Head{}, func() []catalog.Health { return rows }, res, err
		},
	}
}

func TestGatewaysAndPeersRespondLikeTheServer(t *testing.T) {
	for name, auth := range map[string]authz.Resolver{
		"all permissions": authz.Open{},
		"web's proxy":     &rulestest.Policy{Rules: `service_prefix "web" { policy = "write" } node "n1" { policy = "read" }`},
		"reader of web":   &rulestest.Policy{Rules: `service "web" { policy = "read" }`},
	} {
		t.Run(name, func(t *testing.T) {
			runWithAgentPair(t, nil, func(t *testing.T, p *agentPair) {
				p.registerAll(richRegistrations...)
				p.replaceServer(auth, importFromCatalog())
				for _, path := range []string{
					"/v1/health/ingress/web?", "/v1/health/ingress/WEB?", "/v1/health/connect/WEB?", "/v1/health/ingress/web?peer=p",
					"/v1/health/service/web?peer=p", "/v1/health/service/web?peer=q", "/v1/health/service/web?peer=",
					"/v1/health/connect/web?peer=p", "/v1/catalog/service/web?peer=p", "/v1/catalog/connect/web?peer=p",
				} {
					for _, selection := range []string{
						"", "&passing", "&tag=V1", "&node-meta=rack:r1", "&filter=Service.PeerName+%3D%3D+p", "&filter=)", "&sg=g",
						"&filter=Checks.PeerName+%3D%3D+p", "&filter=ServicePort+!%3D+80", "&pretty", "&dc=p.peer",
					} {
						describe := func(h http.Handler) string {
							w := doGet(t.Context(), h, path+selection+"&index=1&wait=1s", "X-Consul-Token", "secret")
							w.Header().Del("Content-Length")
							return fmt.Sprint(w.Code, w.Header(), w.Body)
						}
						if got, want := describe(p.client), describe(p.server); got != want {
							t.Errorf("%s%s:\ngot  %s\nwant %s", path, selection, got, want)
						}
					}
				}
				for k := range p.store.entries {
					if k.kind == kindRaw && !strings.Contains(k.name, "sg=") {
						t.Errorf("got an entry for the query string of %s, want the entry of its service", k.name)
					}
				}
			})
		})
	}
}
