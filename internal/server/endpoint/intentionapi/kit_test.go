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

// server is a server without a network. It also has the routes of configuration entries.
type server struct {
	t     testing.TB
	db    *store.DB
	mux   *httpapi.Mux
	mu    sync.Mutex
	index uint64
	// before, if set, runs before the next change is applied.
	before func()
}

func (s *server) Apply(_ context.Context, typ uint8, body codec.Message) (any, error) {
	if f := s.before; f != nil {
		s.before = nil
		f()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.index++
	return storetest.TryApply(s.t, s.db, s.index, typ, body)
}

func (*server) CanServeLocally(httpapi.Placement, string) bool { return true }
func (*server) Forward(context.Context, httpapi.Placement, string, *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	panic("nothing is elsewhere")
}
func (*server) ReadBarrier(context.Context) error { return nil }
func (*server) Contact() (bool, time.Duration)    { return true, 0 }
func (*server) Complete() bool                    { return true }

// rules reads the rules for calls to a service without a memory.
func (s *server) rules(ctx context.Context, token, service string) (*intention.Rules, error) {
	resp := s.mux.Do(ctx, &httpapi.WireRequest{Method: http.MethodGet, Path: intention.RulesPath + service, Token: token})
	if resp.Status != http.StatusOK {
		return nil, failure.New(failure.Kind(resp.Kind), string(resp.Body))
	}
	rules := &intention.Rules{}
	return rules, json.Unmarshal(resp.Body, rules)
}

func newServer(t testing.TB, auth authz.Resolver, c intentionapi.Config) *server {
	t.Helper()
	s := &server{t: t, db: storetest.Open(t, configentry.Module(), catalog.Module(), ca.Module(), virtualip.Module())}
	d := endpoint.Deps{
		Datacenter: "dc1", DB: s.db, Reader: query.New(query.Config{DB: s.db, Freshness: s}), Applier: s, Authz: auth, Logger: slog.New(slog.DiscardHandler),
	}
	c.Rules, c.Writer = s.rules, configentryapi.NewWriter(d)
	routes := append(intentionapi.New(d, c).Routes, configentryapi.New(d, configentryapi.Config{Writer: c.Writer}).Routes...)
	mux, err := httpapi.NewMux(httpapi.Config{Routes: routes, Dispatcher: s, NodeName: "n1"})
	if err != nil {
		t.Fatal(err)
	}
	s.mux = mux
	return s
}

// do sends a request such as "PUT /connect/intentions/exact?source=a&destination=b {}" and returns the status and the body.
func (s *server) do(request, token string) string {
	s.t.Helper()
	method, rest, _ := strings.Cut(request, " ")
	path, body, _ := strings.Cut(rest, " ")
	w := httptest.NewRecorder()
	r := httptest.NewRequest(method, "/v1"+path, strings.NewReader(body))
	r.Header.Set("X-Consul-Token", token)
	s.mux.ServeHTTP(w, r)
	return strings.TrimSpace(fmt.Sprint(w.Code, " ", w.Body.String()))
}

// want fails the test unless the response is the wanted one.
func (s *server) want(request, want string) {
	s.t.Helper()
	if got := s.do(request, ""); got != want {
		s.t.Errorf("%s\ngot  %s\nwant %s", request, got, want)
	}
}
