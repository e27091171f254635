package limitapi_test

import (
	"context"
	"fmt"
	"log/slog"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/auth"
	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/limitapi"
	"github.com/ctl-sh/ctl/internal/state"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/ratelimit"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
)

// testServer has the node n1, and the tokens root (management, with a short secret), admin (management through a role),
// operator (operator:write) and app. A token's accessor is its name.
type testServer struct {
	httpapi.Dispatcher
	t       *testing.T
	db      *store.DB
	mux     *httpapi.Mux
	index   uint64
	enabled bool
}

func (s *testServer) Apply(_ context.Context, typ uint8, body codec.Message) (any, error) {
	s.index++
	return storetest.TryApply(s.t, s.db, s.index, typ, body)
}

func (*testServer) CanServeLocally(httpapi.Placement, string) bool { return true }
func (*testServer) ReadBarrier(context.Context) error              { return nil }
func (*testServer) Contact() (bool, time.Duration)                 { return true, 0 }
func (*testServer) Complete() bool                                 { return true }

func (s *testServer) mustApply(typ uint8, body codec.Message) {
	s.t.Helper()
	if _, err := s.Apply(s.t.Context(), typ, body); err != nil {
		s.t.Fatal(err)
	}
}

func secretOf(name string) string {
	if name == "root" {
		return "short"
	}
	return name + strings.Repeat("-secret", 6)
}

func newTestServer(t *testing.T) *testServer {
	s := &testServer{t: t, db: storetest.Open(t, state.Modules()...), enabled: true}
	s.mustApply(acl.TypeStart, &acl.Start{Time: 1})
	s.mustApply(catalog.TypeRegister, &catalog.Registration{Node: catalog.Node{Node: "n1", Address: "10.0.0.1"}})
	management := acl.Grants{Policies: []acl.Link{{ID: acl.ManagementPolicy}}}
	s.mustApply(acl.TypePolicy, &acl.PolicyChange{Op: acl.Create, Policy: acl.Policy{ID: "p", Name: "p", Rules: `operator = "write"`}})
	s.mustApply(acl.TypeRole, &acl.RoleChange{Op: acl.Create, Role: acl.Role{ID: "r", Name: "r", Grants: management}})
	for name, grants := range map[string]acl.Grants{
		"root":     management,
		"admin":    {Roles: []acl.Link{{ID: "r"}}},
		"operator": {Policies: []acl.Link{{ID: "p"}}},
		"app":      {},
	} {
		token := acl.Token{AccessorID: name, SecretID: secretOf(name), Description: "the " + name, Grants: grants}
		s.mustApply(acl.TypeToken, &acl.TokenChange{Op: acl.Create, Token: token})
	}
	reader := query.New(query.Config{DB: s.db, Freshness: s})
	resolver, err := auth.NewResolver(auth.Config{Enabled: true, Datacenter: "dc1", DB: s.db, Reader: reader})
	if err != nil {
		t.Fatal(err)
	}
	e := limitapi.New(endpoint.Deps{
		Datacenter: "dc1",
		DB:         s.db,
		Reader:     reader,
		Applier:    endpoint.RequireGrant(s),
		Authz:      resolver,
		Logger:     slog.New(slog.DiscardHandler),
	}, limitapi.Config{
		ACLsEnabled: func() bool { return s.enabled },
		Member:      func(string) (string, string, bool) { return "", "", false },
	})
	if s.mux, err = httpapi.NewMux(httpapi.Config{Routes: e.Routes, Dispatcher: s, ACLs: resolver}); err != nil {
		t.Fatal(err)
	}
	return s
}

// expect sends a request with a token's secret, and matches the status and body against want. input is the body of a
// PUT, the query of a DELETE, or the path of a GET.
func (s *testServer) expect(token, method, input, want string) {
	s.t.Helper()
	r := &httpapi.WireRequest{Method: method, Path: api.LimitsPath, Token: secretOf(token)}
	switch method {
	case "PUT":
		r.Body = []byte(input)
	case "DELETE":
		r.RawQuery = input
	default:
		r.Path = input
	}
	resp := s.mux.Do(s.t.Context(), r)
	got := fmt.Sprint(resp.Status, " ", strings.TrimSpace(string(resp.Body)))
	if !regexp.MustCompile(want).MatchString(got) || strings.Contains(got, "-secret") {
		s.t.Errorf("%s %.100s as %s: %s, want %s and no secret", method, input, token, got, want)
	}
}

func TestBadInputChangesNothing(t *testing.T) {
	s := newTestServer(t)
	for body, want := range map[string]string{
		``:                                       "400 ",
		`null`:                                   "400 missing Rate",
		`{"Rate":1}`:                             "400 specify either",
		`{"Token":"app","Node":"n1","Rate":1}`:   "400 specify either",
		`{"Node":"n1"}`:                          "400 missing Rate",
		`{"Node":"n1","Rate":-1}`:                "400 invalid Rate",
		`{"Node":"n1","Rate":1e-9}`:              "400 invalid Rate",
		`{"Node":"n1","Rate":1e300}`:             "400 invalid Rate",
		`{"Node":"n1","Rate":NaN}`:               "400 ",
		`{"Node":"n1","Rate":1,"TTL":"0"}`:       "400 invalid TTL",
		`{"Node":"n1","Rate":1,"TTL":"-1h"}`:     "400 invalid TTL",
		`{"Node":"n1","Rate":1,"TTL":"721h"}`:    "400 invalid TTL",
		`{"Node":"n1","Rate":1,"TTL":"soon"}`:    "400 invalid TTL",
		`{"Node":"n1","Rate":1,"Expires":"now"}`: "400 .*unknown field",
		`{"Node":"n2","Rate":1}`:                 `404 node "n2" not found`,
		`{"Token":"admin","Rate":1}`:             "409 .*token that sent this request",

		`{"Token":"` + secretOf("app") + `","Rate":1}`:           "404 .*not its SecretID",
		`{"Node":"` + strings.Repeat("n", 1<<17) + `","Rate":1}`: "^404 .{0,300}$",
	} {
		s.expect("admin", "PUT", body, want)
	}
	s.expect("admin", "DELETE", "", "400 specify either")
	s.expect("admin", "DELETE", "node=n1", "404 limit not found")
	s.expect("app", "PUT", `{"Node":"n1","Rate":1}`, "403 .*operator:write")
	s.expect("app", "DELETE", "node=n1", "403 .*operator:write")
	s.expect("app", "GET", api.LimitsPath, "403 .*operator:read")
	s.enabled = false
	s.expect("admin", "PUT", `{"Token":"app","Rate":1}`, "400 .*ACLs are disabled")
	s.expect("admin", "GET", api.LimitsPath, `200 \[\]`)
}

func TestOneManagementTokenStaysUnlimited(t *testing.T) {
	s := newTestServer(t)
	s.expect("operator", "PUT", `{"Token":"root","Rate":1}`, "200 ")
	s.expect("operator", "PUT", `{"Token":"admin","Rate":1}`, "409 .*last management token")
	s.expect("operator", "GET", limitapi.RulesPath, `200 \[\]`) // the secret could be guessed from its digest
	s.expect("operator", "DELETE", "accessor=root", "200 true")
	s.expect("operator", "PUT", `{"Token":"admin","Rate":1}`, "200 ")
}

func TestLimitLifecycle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestServer(t)
		s.expect("operator", "PUT", `{"Token":"APP","Rate":0}`, `200 {"Token":"APP","Rate":0,"Expires":"2000-01-01T01:00:00Z"}`)
		s.expect("admin", "PUT", `{"Node":"N1","Rate":2.5,"TTL":"1m"}`, `200 {"Node":"n1","Rate":2.5,.*no agent is running`)
		s.expect("admin", "GET", api.LimitsPath, `"Node":"n1".*"Token":"app","Description":"the app"`)
		s.expect("operator", "GET", api.LimitsPath, `200 \[({"Hidden":true,"Rate":[^}]*},?){2}\]`)
		time.Sleep(time.Minute)
		s.expect("none", "GET", limitapi.RulesPath, `200 \[{"Digest":"`+ratelimit.Digest(secretOf("app"))+`","Rate":0,"TTL":3540000000000}\]`)
		s.mustApply(acl.TypeDeleteTokens, &acl.TokenDeletion{Accessors: []string{"app"}})
		s.expect("admin", "GET", api.LimitsPath, `200 \[\]`)
		s.expect("admin", "PUT", `{"Token":"`+api.AnonymousAccessorID+`","Rate":1}`, "200 .*send no token")
	})
}
