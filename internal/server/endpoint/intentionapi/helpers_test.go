package intentionapi_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/configentryapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint/intentionapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/ca"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/configentry"
	"github.com/ctl-sh/ctl/internal/state/intention"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/state/virtualip"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// testServer is a server without a network. It also serves the config entry routes.
type testServer struct {
	t     testing.TB
	db    *store.DB
	mux   *httpapi.Mux
	mu    sync.Mutex
	index uint64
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

// fetchRules reads the rules for traffic to a service, without caching.
func (s *testServer) fetchRules(ctx context.Context, token, service string) (*intention.Rules, error) {
	resp := s.mux.Do(ctx, &httpapi.WireRequest{Method: http.MethodGet, Path: intention.RulesPath + service, Token: token})
	if resp.Status != http.StatusOK {
		return nil, failure.New(failure.Kind(resp.Kind), string(resp.Body))
	}
	rules := &intention.Rules{}
	return rules, json.Unmarshal(resp.Body, rules)
}

func newServer(t testing.TB, auth authz.Resolver, c intentionapi.Config) *testServer {
	t.Helper()
	s := &testServer{t: t, db: storetest.Open(t, configentry.Module(), catalog.Module(), ca.Module(), virtualip.Module())}
	d := endpoint.Deps{
		Datacenter: "dc1", DB: s.db, Reader: query.New(query.Config{DB: s.db, Freshness: s}), Applier: s, Authz: auth, Logger: slog.New(slog.DiscardHandler),
	}
	c.Rules, c.Writer = s.fetchRules, configentryapi.NewWriter(d)
	routes := append(intentionapi.New(d, c).Routes, configentryapi.New(d, configentryapi.Config{Writer: c.Writer}).Routes...)
	mux, err := httpapi.NewMux(httpapi.Config{Routes: routes, Dispatcher: s, NodeName: "n1"})
	if err != nil {
		t.Fatal(err)
	}
	s.mux = mux
	return s
}

// doRequest sends a request such as "PUT /connect/intentions/exact?source=a&destination=b {}" and returns the status
// and the body.
func (s *testServer) doRequest(request, token string) string {
	s.t.Helper()
	method, rest, _ := strings.Cut(request, " ")
	path, body, _ := strings.Cut(rest, " ")
	w := httptest.NewRecorder()
	r := httptest.NewRequest(method, "/v1"+path, strings.NewReader(body))
	r.Header.Set("X-Consul-Token", token)
	s.mux.ServeHTTP(w, r)
	return strings.TrimSpace(fmt.Sprint(w.Code, " ", w.Body.String()))
}

// expectResponse fails the test unless the response equals want.
func (s *testServer) expectResponse(request, want string) {
	s.t.Helper()
	if got := s.doRequest(request, ""); got != want {
		s.t.Errorf("%s\ngot  %s\nwant %s", request, got, want)
	}
}
