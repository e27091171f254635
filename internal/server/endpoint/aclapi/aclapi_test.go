package aclapi_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/auth"
	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/aclapi"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
)

const managementSecret = "22222222-2222-4222-8222-222222222222"

// testServer is a server whose default policy is deny.
type testServer struct {
	t     testing.TB
	db    *store.DB
	mux   http.Handler
	index uint64
	dir   string
	token string // sent with subsequent requests
}

func (s *testServer) Apply(_ context.Context, typ uint8, body codec.Message) (any, error) {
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

// newTestServer returns a server that is not bootstrapped.
func newTestServer(t testing.TB) *testServer {
	t.Helper()
	s := &testServer{t: t, db: storetest.Open(t, acl.Module()), dir: t.TempDir()}
	reader := query.New(query.Config{DB: s.db, Freshness: s})
	resolver := s.newResolver(nil)
	e := aclapi.New(endpoint.Deps{
		Datacenter: "dc1", DB: s.db, Reader: reader, Applier: s, Logger: slog.New(slog.DiscardHandler),
		Authz: resolver,
	}, aclapi.Config{Enabled: true, DownPolicy: "extend-cache", NodeName: "s1", DataDir: s.dir, RulesFor: resolver.RulesFor})
	mux, err := httpapi.NewMux(httpapi.Config{Routes: e.Routes, Dispatcher: s, NodeName: "s1", ACLs: resolver})
	if err != nil {
		t.Fatal(err)
	}
	s.mux = mux
	if _, err := s.Apply(t.Context(), acl.TypeStart, &acl.Start{Time: 1}); err != nil {
		t.Fatal(err)
	}
	return s
}

// newResolver returns a resolver backed by the server's state.
func (s *testServer) newResolver(invalidate func(func(string) bool)) *auth.Resolver {
	s.t.Helper()
	r, err := auth.NewResolver(auth.Config{
		Enabled:    true,
		Datacenter: "dc1",
		DB:         s.db,
		Reader:     query.New(query.Config{DB: s.db, Freshness: s}),
		Invalidate: invalidate,
	})
	if err != nil {
		s.t.Fatal(err)
	}
	return r
}

// newBootstrappedServer returns a server whose requests carry a management token.
func newBootstrappedServer(t testing.TB) *testServer {
	t.Helper()
	s := newTestServer(t)
	s.expectResponse("PUT acl/bootstrap", `{"BootstrapSecret":"`+managementSecret+`"}`, "200 {")
	s.token = managementSecret
	return s
}

// doRequest sends a request, such as "PUT acl/token", and returns the status and the body.
func (s *testServer) doRequest(request, body string) string {
	s.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	w := httptest.NewRecorder()
	r := httptest.NewRequest(method, "/v1/"+path, strings.NewReader(body))
	r.Header.Set("X-Consul-Token", s.token)
	s.mux.ServeHTTP(w, r)
	return strings.TrimSpace(fmt.Sprint(w.Code, " ", w.Body.String()))
}

// expectResponse fails the test unless the response starts with want.
func (s *testServer) expectResponse(request, body, want string) string {
	s.t.Helper()
	got := s.doRequest(request, body)
	if !strings.HasPrefix(got, want) {
		s.t.Errorf("%s %s: %s, want %s", request, body, got, want)
	}
	return got
}

// createObject creates an object and returns one of its fields.
func (s *testServer) createObject(request, body, field string) string {
	s.t.Helper()
	resp := s.expectResponse(request, body, "200 ")
	var m map[string]any
	if err := json.Unmarshal([]byte(resp[4:]), &m); err != nil {
		s.t.Fatalf("%s: %v", resp, err)
	}
	text, _ := m[field].(string)
	return text
}

// withToken runs do with another token.
func (s *testServer) withToken(token string, do func()) {
	before := s.token
	s.token = token
	defer func() { s.token = before }()
	do()
}

func TestBootstrap(t *testing.T) {
	s := newTestServer(t)
	s.expectResponse("GET acl/tokens", "", "403 Permission denied: anonymous token lacks permission 'acl:read'. The anonymous token is used implicitly when a request does not specify a token.")
	s.withToken("unknown", func() {
		s.expectResponse("GET acl/tokens", "", "403 ACL system must be bootstrapped before making any requests that require authorization: ACL not found")
		s.expectResponse("GET acl/token/self", "", "403 ")
	})
	s.expectResponse("PUT acl/bootstrap", `{"BootstrapSecret":"short"}`, "500 uuid string is wrong length")
	s.expectResponse("PUT acl/bootstrap", `{`, "400 ")
	first := s.expectResponse("PUT acl/bootstrap", `{"BootstrapSecret":"`+managementSecret+`"}`, `200 {"ID":"`+managementSecret+`","AccessorID":"`)
	for _, part := range []string{
		`"SecretID":"` + managementSecret + `","Description":"Bootstrap Token (Global Management)","Policies":[{"ID":"00000000-0000-0000-0000-000000000001","Name":"global-management"}],"Local":false,"CreateTime":"`,
	} {
		if !strings.Contains(first, part) {
			t.Errorf("%s does not contain %s", first, part)
		}
	}
	denied := s.expectResponse("PUT acl/bootstrap", "", "403 Permission denied: ACL bootstrap no longer allowed (reset index: ")
	s.withToken("unknown", func() { s.expectResponse("GET acl/tokens", "", "403 ACL not found") })

	reset := filepath.Join(s.dir, aclapi.ResetFile)
	write := func(text string) {
		if err := os.WriteFile(reset, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("1")
	s.expectResponse("PUT acl/bootstrap", "", "500 Invalid bootstrap reset index (specified 1, reset index: ")
	write("one")
	s.expectResponse("PUT acl/bootstrap", "", "500 "+reset+" must contain the numeric reset index")
	write(regexp.MustCompile(`index: (\d+)`).FindStringSubmatch(denied)[1] + "\n")
	s.expectResponse("PUT acl/bootstrap", "", "200 {")
	if _, err := os.Stat(reset); !os.IsNotExist(err) {
		t.Errorf("the file is still there: %v", err)
	}
	s.withToken(managementSecret, func() { s.expectResponse("GET acl/token/self", "", "200 {") })
}

// TestObjects compares objects with those of Consul 1.16, field by field.
func TestObjects(t *testing.T) {
	s := newBootstrappedServer(t)
	ids := map[string]string{}
	plain := func(text string) string {
		for id, name := range ids {
			text = strings.ReplaceAll(text, id, name)
		}
		text = regexp.MustCompile(`"(Hash)":"[^"]+"`).ReplaceAllString(text, `"$1":"#"`)
		text = regexp.MustCompile(`"((?:Create|Expiration)Time)":"20[^"]+"`).ReplaceAllString(text, `"$1":"@"`)
		return regexp.MustCompile(`"(CreateIndex|ModifyIndex)":\d+`).ReplaceAllString(text, `"$1":0`)
	}
	expectJSON := func(request, body, want string) {
		t.Helper()
		if got := plain(s.doRequest(request, body)); got != "200 "+want {
			t.Errorf("%s\n got %s\nwant 200 %s", request, got, want)
		}
	}
	const end = `"Hash":"#","CreateIndex":0,"ModifyIndex":0}`
	expectJSON("GET acl/roles", "", "[]")
	p1 := s.createObject("PUT acl/policy", `{"Name":"p1","Rules":"key \"a\" { policy = \"read\" }"}`, "ID")
	ids[p1] = "P1"
	policy := `{"ID":"P1","Name":"p1","Description":"","Rules":"key \"a\" { policy = \"read\" }",` + end
	expectJSON("GET acl/policy/"+p1, "", policy)
	expectJSON("GET acl/policy/name/p1", "", policy)
	expectJSON("PUT acl/policy/"+p1, `{"Name":"p1","Description":"new"}`, `{"ID":"P1","Name":"p1","Description":"new","Rules":"",`+end)
	expectJSON("PUT acl/policy/"+p1, `{"Name":"p1","Rules":"key \"a\" { policy = \"read\" }"}`, policy)

	r1 := s.createObject("PUT acl/role", `{"Name":"r1","Policies":[{"Name":"p1"},{"Name":"p1"}],"ServiceIdentities":[{"ServiceName":"web"}],"NodeIdentities":[{"NodeName":"n1","Datacenter":"dc1"}]}`, "ID")
	ids[r1] = "R1"
	role := `{"ID":"R1","Name":"r1","Description":"","Policies":[{"ID":"P1","Name":"p1"}],"ServiceIdentities":[{"ServiceName":"web"}],"NodeIdentities":[{"NodeName":"n1","Datacenter":"dc1"}],` + end
	expectJSON("GET acl/role/name/r1", "", role)
	expectJSON("GET acl/roles", "", "["+role+"]")

	const tokenEnd = `"CreateTime":"@",` + end
	t0 := s.createObject("PUT acl/token", `{}`, "AccessorID")
	ids[t0] = "T0"
	secret := regexp.MustCompile(`"SecretID":"([^"]+)"`).FindStringSubmatch(s.doRequest("GET acl/token/"+t0, ""))[1]
	ids[secret] = "S0"
	expectJSON("GET acl/token/"+t0, "", `{"AccessorID":"T0","SecretID":"S0","Description":"","Local":false,`+tokenEnd)

	t1 := s.createObject("PUT acl/token", `{"Description":"d","Policies":[{"Name":"p1"}],"Roles":[{"Name":"r1"}],"ServiceIdentities":[{"ServiceName":"api"}],`+
		`"NodeIdentities":[{"NodeName":"n1","Datacenter":"dc1"}],"Local":true,"ExpirationTTL":"1h"}`, "AccessorID")
	ids[t1] = "T1"
	ids[regexp.MustCompile(`"SecretID":"([^"]+)"`).FindStringSubmatch(s.doRequest("GET acl/token/"+t1, ""))[1]] = "S1"
	token := `{"AccessorID":"T1","SecretID":"S1","Description":"d","Policies":[{"ID":"P1","Name":"p1"}],"Roles":[{"ID":"R1","Name":"r1"}],` +
		`"ServiceIdentities":[{"ServiceName":"api"}],"NodeIdentities":[{"NodeName":"n1","Datacenter":"dc1"}],"Local":true,"ExpirationTime":"@",` + tokenEnd
	expectJSON("GET acl/token/"+t1, "", token)
	expanded := plain(s.doRequest("GET acl/token/"+t1+"?expanded", ""))
	for _, part := range []string{
		strings.TrimSuffix(token, "}") + `,"ExpandedPolicies":[{"ID":"P1","Name":"p1"`, `"Description":"synthetic policy for service identity \"api\""`,
		`"ExpandedRoles":[` + role + `],"NamespaceDefaultPolicyIDs":null,"NamespaceDefaultRoleIDs":null,"AgentACLDefaultPolicy":"deny","AgentACLDownPolicy":"extend-cache","ResolvedByAgent":"s1"}`,
	} {
		if !strings.Contains(expanded, part) {
			t.Errorf("%s\ndoes not contain %s", expanded, part)
		}
	}
	expectJSON("PUT acl/token/"+t1, `{"Local":true,"Description":"x"}`, `{"AccessorID":"T1","SecretID":"S1","Description":"x","Local":true,"ExpirationTime":"@",`+tokenEnd)
	clone := s.createObject("PUT acl/token/"+t1+"/clone", `{"Description":"c"}`, "AccessorID")
	if clone == t1 || clone == "" {
		t.Errorf("clone has the accessor %q", clone)
	}

	// A token with only acl:read sees no secret but its own.
	s.createObject("PUT acl/policy", `{"Name":"aclread","Rules":"acl = \"read\""}`, "ID")
	reader := s.createObject("PUT acl/token", `{"Policies":[{"Name":"aclread"}]}`, "SecretID")
	s.withToken(reader, func() {
		if got := s.doRequest("GET acl/token/"+t0, ""); !strings.Contains(got, `"SecretID":"\u003chidden\u003e"`) {
			t.Errorf("secret is not hidden: %s", got)
		}
		if got := s.doRequest("GET acl/tokens", ""); strings.Contains(got, managementSecret) || strings.Contains(got, secret) {
			t.Errorf("list shows secrets: %s", got)
		}
		if got := s.doRequest("GET acl/token/self", ""); !strings.Contains(got, reader) {
			t.Errorf("the own secret is hidden: %s", got)
		}
		s.expectResponse("PUT acl/token", "{}", "403 Permission denied: token with AccessorID '")
	})

	// A deleted policy is removed from roles and tokens.
	s.expectResponse("DELETE acl/policy/"+p1, "", "200 true")
	expectJSON("GET acl/role/"+r1, "", strings.Replace(role, `"Policies":[{"ID":"P1","Name":"p1"}],`, "", 1))
	s.expectResponse("DELETE acl/token/"+t0, "", "200 true")
	s.expectResponse("GET acl/token/"+t0, "", "403 token does not exist: ACL not found")
	s.withToken(secret, func() { s.expectResponse("GET acl/token/self", "", "403 ") })
}

func TestInvalidObjectsAreRejected(t *testing.T) {
	s := newBootstrappedServer(t)
	const unknown = "12345678-1234-4234-8234-123456789012"
	p1 := s.createObject("PUT acl/policy", `{"Name":"p1"}`, "ID")
	s.createObject("PUT acl/role", `{"Name":"r1"}`, "ID")
	t1 := s.createObject("PUT acl/token", `{}`, "AccessorID")
	own := s.createObject("GET acl/token/self", "", "AccessorID")
	for _, c := range []struct{ request, body, want string }{
		{"PUT acl/policy", `{"Name":"p1"}`, `500 Invalid Policy: A Policy with Name "p1" already exists`},
		{"PUT acl/policy", `{}`, `500 Invalid Policy: no Name is set`},
		{"PUT acl/policy", `{"Name":"a b"}`, `500 Invalid Policy: invalid Name. Only alphanumeric characters, a single '/', '-' and '_' are allowed`},
		{"PUT acl/policy", `{"Name":"a/b/c"}`, `500 Invalid Policy: invalid Name.`},
		{"PUT acl/policy", `{"ID":"` + unknown + `","Name":"z"}`, `400 Cannot specify the ID when creating a new policy`},
		{"PUT acl/policy/" + p1, `{"ID":"` + unknown + `","Name":"p1"}`, `400 Policy ID in URL and payload do not match`},
		{"PUT acl/policy/" + unknown, `{"Name":"z"}`, `500 cannot find policy ` + unknown},
		{"PUT acl/policy", `{"Name":"z","Rules":"key \"a\" { policy = \"foo\" }"}`, `500 Invalid key policy: `},
		{"PUT acl/policy", `{"Name":"z","Rules":"bogus \"a\" { policy = \"deny\" }"}`, `500 Failed to parse ACL rules: At 1:1: unknown resource "bogus"`},
		{"GET acl/policy/" + unknown, "", `404 Requested policy does not exist: ACL not found`},
		{"GET acl/policy/name/nope", "", `404 Requested policy does not exist: ACL not found`},
		{"DELETE acl/policy/" + unknown, "", `404 Cannot find policy to delete`},
		{"PUT acl/policy/" + acl.ManagementPolicy, `{"Name":"global-management"}`, `500 Changing the Rules for the builtin global-management policy is not permitted`},
		{"DELETE acl/policy/" + acl.ManagementPolicy, "", `500 Delete operation not permitted on the builtin global-management policy`},
		{"GET acl/policy/abc", "", `500 failed acl policy lookup: index error: UUID must be 36 characters`},
		{"PUT acl/role", `{"Name":"r1"}`, `500 Invalid Role: A Role with Name "r1" already exists`},
		{"PUT acl/role", `{"Name":"z","Policies":[{"Name":"nope"}]}`, `500 No such ACL policy with name "nope"`},
		{"PUT acl/role", `{"Name":"z","Policies":[{"ID":"` + unknown + `"}]}`, `500 No such ACL policy with ID "` + unknown},
		{"PUT acl/role", `{"Name":"z","ServiceIdentities":[{"ServiceName":"Web"}]}`, `500 Service identity "Web" has an invalid name.`},
		{"PUT acl/role", `{"Name":"z","NodeIdentities":[{"NodeName":"n"}]}`, `500 Node identity is missing the datacenter field on this role`},
		{"GET acl/role/name/nope", "", `404 Requested role does not exist: ACL not found`},
		{"DELETE acl/role/" + unknown, "", `404 Cannot find role to delete`},
		{"PUT acl/token", `{"Policies":[{"Name":"nope"}]}`, `500 No such ACL policy with name "nope"`},
		{"PUT acl/token", `{"Roles":[{"Name":"nope"}]}`, `500 No such ACL role with name "nope"`},
		{"PUT acl/token", `{"Policies":[{}]}`, `500 No such ACL policy with name ""`},
		{"PUT acl/token", `{"ExpirationTTL":"10s"}`, `500 ExpirationTime cannot be less than 1m0s in the future (was 10s)`},
		{"PUT acl/token", `{"ExpirationTTL":"1h","ExpirationTime":"2100-01-01T00:00:00Z"}`, `500 Token Expiration TTL and Expiration Time cannot both be set`},
		{"PUT acl/token", `{"AccessorID":"` + t1 + `"}`, `500 Invalid Token: AccessorID is already in use`},
		{"PUT acl/token", `{"SecretID":"` + managementSecret + `"}`, `500 Invalid Token: SecretID is already in use`},
		{"PUT acl/token", `{"SecretID":"abc"}`, `500 Invalid Token: SecretID - not a valid UUID`},
		{"PUT acl/token", `{"Local":true,"ServiceIdentities":[{"ServiceName":"a","Datacenters":["dc1"]}]}`, `500 Service identity "a" cannot specify a list of datacenters on a local token`},
		{"PUT acl/token", `{"TemplatedPolicies":[{"TemplateName":"builtin/service"}]}`, `500 invalid templated policy on this token: builtin/service requires the Name variable`},
		{"PUT acl/token/" + t1, `{"Local":true}`, `500 Cannot toggle local mode of ` + t1},
		{"PUT acl/token/" + t1, `{"AccessorID":"` + unknown + `"}`, `400 Token Accessor ID in URL and payload do not match`},
		{"PUT acl/token/" + t1, `{"SecretID":"` + unknown + `"}`, `500 Changing a token's SecretID is not permitted`},
		{"PUT acl/token/" + t1, `{"ExpirationTTL":"2h"}`, `500 Cannot change expiration time of ` + t1},
		{"PUT acl/token/" + t1, `{"AuthMethod":"x"}`, `500 Cannot change AuthMethod of ` + t1},
		{"PUT acl/token/" + unknown, `{}`, `500 Cannot find token "` + unknown},
		{"PUT acl/token/" + unknown + "/clone", `{}`, `403 token does not exist: ACL not found`},
		{"DELETE acl/token/" + unknown, "", `404 Cannot find token to delete`},
		{"DELETE acl/token/" + api.AnonymousAccessorID, "", `500 Delete operation not permitted on the anonymous token`},
		{"DELETE acl/token/" + own, "", `500 Deletion of the request's authorization token is not permitted`},
		{"GET acl/tokens?policy=" + p1 + "&role=" + unknown, "", `500 can only filter by one of`},
		{"GET acl/tokens?servicename=none", "", `200 []`},
	} {
		s.expectResponse(c.request, c.body, c.want)
	}
}

func TestAuthorize(t *testing.T) {
	s := newBootstrappedServer(t)
	const request, checks = "POST internal/acl/authorize", `[{"Resource":"key","Segment":"a","Access":"read"},{"Resource":"acl","Access":"write"}]`
	s.expectResponse(request, checks, `200 [{"Resource":"key","Segment":"a","Access":"read","Allow":true},{"Resource":"acl","Access":"write","Allow":true}]`)
	s.expectResponse(request, "[]", "200 []")
	s.expectResponse(request, `[{"Resource":"bogus","Access":"read"}]`, `400 Invalid ACL resource requested: "bogus"`)
	s.expectResponse(request, `[{"Resource":"key","Segment":"a","Access":"bogus"}]`, `400 Invalid access level for key resource: bogus`)
	s.expectResponse(request, "["+strings.Repeat(`{"Resource":"key","Access":"read"},`, 64)+`{"Resource":"key","Access":"read"}]`, "400 Refusing to process more than 64 authorizations at once")
	s.createObject("PUT acl/policy", `{"Name":"p","Rules":"key_prefix \"a\" { policy = \"read\" }"}`, "ID")
	s.withToken(s.createObject("PUT acl/token", `{"Policies":[{"Name":"p"}]}`, "SecretID"), func() {
		s.expectResponse(request+"?explain", `[{"Resource":"key","Segment":"ab","Access":"write"}]`,
			`200 [{"Resource":"key","Segment":"ab","Access":"write","Allow":false,"Policy":"p","Rule":"key_prefix \"a\" { policy = \"read\" }"}]`)
	})
	// A check can also select a token by accessor ID, which requires acl:read.
	accessor := s.createObject("PUT acl/token", `{"Policies":[{"Name":"p"}]}`, "AccessorID")
	other := `[{"Resource":"key","Segment":"ab","Access":"write","AccessorID":"` + accessor + `"},{"Resource":"acl","Access":"write"}]`
	s.expectResponse(request+"?explain", other, `200 [{"Resource":"key","Segment":"ab","Access":"write","Allow":false,"AccessorID":"`+accessor+
		`","Policy":"p","Rule":"key_prefix \"a\" { policy = \"read\" }"},{"Resource":"acl","Access":"write","Allow":true,`)
	s.expectResponse(request, `[{"Resource":"key","Access":"read","AccessorID":"`+api.AnonymousAccessorID+`"}]`, `200 [{"Resource":"key","Access":"read","Allow":false,`)
	s.expectResponse(request, `[{"Resource":"key","Access":"read","AccessorID":"nope"}]`, `404 Token with AccessorID "nope" not found`)
	s.withToken(s.createObject("PUT acl/token", `{"Policies":[{"Name":"p"}]}`, "SecretID"), func() { s.expectResponse(request, other, "403 Permission denied") })
	s.withToken("unknown", func() { s.expectResponse(request, checks, "403 ACL not found") })
	s.withToken("", func() {
		s.expectResponse(request, `[{"Resource":"key","Segment":"a","Access":"read"}]`, `200 [{"Resource":"key","Segment":"a","Access":"read","Allow":false}]`)
	})
}

// TestChangesTakeEffectImmediately changes each object that contributes to a token's rules.
func TestChangesTakeEffectImmediately(t *testing.T) {
	s := newBootstrappedServer(t)
	expectAllowed := func(want bool) {
		t.Helper()
		wantText := `"Allow":false`
		if want {
			wantText = `"Allow":true`
		}
		if got := s.doRequest("POST internal/acl/authorize", `[{"Resource":"key","Segment":"a","Access":"read"}]`); !strings.Contains(got, wantText) {
			t.Errorf("%s, want %s", got, wantText)
		}
	}
	policy := s.createObject("PUT acl/policy", `{"Name":"p"}`, "ID")
	role := s.createObject("PUT acl/role", `{"Name":"r","Policies":[{"Name":"p"}]}`, "ID")
	secret := s.createObject("PUT acl/token", `{"Roles":[{"Name":"r"}]}`, "SecretID")
	asToken := func(want bool) { t.Helper(); s.withToken(secret, func() { t.Helper(); expectAllowed(want) }) }
	asToken(false)
	s.expectResponse("PUT acl/policy/"+policy, `{"Name":"p","Rules":"key \"a\" { policy = \"read\" }"}`, "200")
	asToken(true)
	s.expectResponse("PUT acl/role/"+role, `{"Name":"r"}`, "200")
	asToken(false)
	s.expectResponse("PUT acl/role/"+role, `{"Name":"r","Policies":[{"Name":"p"}]}`, "200")
	asToken(true)
	s.expectResponse("DELETE acl/role/"+role, "", "200")
	asToken(false)
	// Requests without a token use the anonymous token's rules.
	s.withToken("", func() { expectAllowed(false) })
	s.expectResponse("PUT acl/token/"+api.AnonymousAccessorID, `{"Policies":[{"Name":"p"}]}`, "200")
	s.withToken("", func() { expectAllowed(true) })
}

func TestTokensExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newBootstrappedServer(t)
		secret := s.createObject("PUT acl/token", `{"ExpirationTTL":"5m"}`, "SecretID")
		late := s.createObject("PUT acl/token", `{"ExpirationTime":"2400-01-01T00:00:00Z"}`, "SecretID")
		self := func(token, want string) {
			t.Helper()
			s.withToken(token, func() { t.Helper(); s.expectResponse("GET acl/token/self", "", want) })
		}
		self(secret, "200 ")
		time.Sleep(5*time.Minute - time.Second)
		self(secret, "200 ")
		time.Sleep(2 * time.Second)
		self(secret, "403 ")
		s.withToken(secret, func() { s.expectResponse("POST internal/acl/authorize", "[]", "403 ACL not found") })
		self(late, "200 ")
	})
}

// TestChangeIsReportedOnce uses a deleted token repeatedly.
func TestChangeIsReportedOnce(t *testing.T) {
	s := newBootstrappedServer(t)
	accessor := s.createObject("PUT acl/token", `{}`, "AccessorID")
	secret := regexp.MustCompile(`"SecretID":"([^"]+)"`).FindStringSubmatch(s.doRequest("GET acl/token/"+accessor, ""))[1]
	changed := 0
	r := s.newResolver(func(func(string) bool) { changed++ })
	if _, err := r.Resolve(t.Context(), secret); err != nil {
		t.Fatal(err)
	}
	s.expectResponse("DELETE acl/token/"+accessor, "", "200 true")
	for range 3 {
		if _, err := r.Resolve(t.Context(), secret); err == nil {
			t.Fatal("the deleted token is valid")
		}
	}
	if changed != 1 {
		t.Errorf("the change was reported %d times", changed)
	}
}

func TestLocalTokenDoesNotExistForOtherDatacenters(t *testing.T) {
	s := newBootstrappedServer(t)
	r := s.newResolver(nil)
	for _, c := range []struct {
		local      bool
		datacenter string
		exists     bool
	}{{true, "", true}, {true, "dc1", true}, {true, "dc2", false}, {false, "dc2", true}} {
		secret := s.createObject("PUT acl/token", fmt.Sprintf(`{"Local":%t,"Policies":[{"Name":"global-management"}]}`, c.local), "SecretID")
		if _, err := r.RulesFor(t.Context(), secret, c.datacenter); (err == nil) != c.exists {
			t.Errorf("%+v: RulesFor fails with %v", c, err)
		}
	}
}

// TestNoBootstrapBeforeConfiguredToken sends a bootstrap before the leader has created the configured management token.
func TestNoBootstrapBeforeConfiguredToken(t *testing.T) {
	s := &testServer{t: t, db: storetest.Open(t, acl.Module())}
	deps := endpoint.Deps{Datacenter: "dc1", DB: s.db, Reader: query.New(query.Config{DB: s.db, Freshness: s}), Applier: s}
	e := aclapi.New(deps, aclapi.Config{Enabled: true, InitialManagement: managementSecret})
	var err error
	if s.mux, err = httpapi.NewMux(httpapi.Config{Routes: e.Routes, Dispatcher: s}); err != nil {
		t.Fatal(err)
	}
	s.expectResponse("PUT acl/bootstrap", "", "403 Permission denied: ACL bootstrap no longer allowed")
	if s.index != 0 {
		t.Errorf("%d entries were written, want none", s.index)
	}
}

func TestTemplates(t *testing.T) {
	s := newBootstrappedServer(t)
	s.expectResponse("GET acl/templated-policies", "", `200 {"builtin/api-gateway":{"TemplateName":"builtin/api-gateway"`)
	s.expectResponse("GET acl/templated-policy/name/builtin/service", "", `200 {"TemplateName":"builtin/service","Schema":"{`)
	s.expectResponse("GET acl/templated-policy/name/nope", "", `404 `)
	s.expectResponse("POST acl/templated-policy/preview/builtin/service", `{"name":"api"}`, `200 {"ID":"`)
	s.expectResponse("POST acl/templated-policy/preview/builtin/service", `{}`, `400 builtin/service requires the Name variable`)
}

// TestCheckAndSet writes and deletes objects with a stale index and with the current one.
func TestCheckAndSet(t *testing.T) {
	t.Parallel()
	s := newBootstrappedServer(t)
	for _, c := range []struct{ kind, body, by string }{
		{"policy", `{"Name":"a"}`, "ID"},
		{"role", `{"Name":"a"}`, "ID"},
		{"auth-method", `{"Name":"a","Type":"jwt","Config":{"JWKSURL":"https://id.example.com/keys"}}`, "Name"},
	} {
		path := "acl/" + c.kind + "/" + s.createObject("PUT acl/"+c.kind, c.body, c.by)
		created := s.index
		s.expectResponse("PUT "+path+"?cas=x", c.body, `400 invalid cas parameter "x": must be the object's ModifyIndex`)
		s.expectResponse(fmt.Sprint("PUT ", path, "?cas=", created), c.body, "200 ")
		s.expectResponse(fmt.Sprint("PUT ", path, "?cas=", created), c.body, "409 ")
		s.expectResponse(fmt.Sprint("DELETE ", path, "?cas=", created), "", "409 ")
		s.expectResponse("GET "+path, "", "200 ")
		s.expectResponse(fmt.Sprint("DELETE ", path, "?cas=", created+1), "", "200 true")
		s.expectResponse("GET "+path, "", "404 ")
	}
}
