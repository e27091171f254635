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
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/aclapi"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
)

const management = "22222222-2222-4222-8222-222222222222"

// site is a server whose default policy is deny.
type site struct {
	t     testing.TB
	db    *store.DB
	mux   http.Handler
	index uint64
	dir   string
	token string // of the next requests
}

func (s *site) Apply(_ context.Context, typ uint8, body codec.Message) (any, error) {
	s.index++
	return storetest.TryApply(s.t, s.db, s.index, typ, body)
}

func (*site) CanServeLocally(httpapi.Placement, string) bool { return true }
func (*site) Forward(context.Context, httpapi.Placement, string, *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	panic("nothing is elsewhere")
}
func (*site) ReadBarrier(context.Context) error { return nil }
func (*site) Contact() (bool, time.Duration)    { return true, 0 }
func (*site) Complete() bool                    { return true }

// newSite returns a server that is not bootstrapped.
func newSite(t testing.TB) *site {
	t.Helper()
	s := &site{t: t, db: storetest.Open(t, acl.Module()), dir: t.TempDir()}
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

// newResolver returns a resolver for the state of the site.
func (s *site) newResolver(invalidate func(func(string) bool)) *auth.Resolver {
	s.t.Helper()
	r, err := auth.NewResolver(auth.Config{Enabled: true, Datacenter: "dc1", Invalidate: invalidate})
	if err != nil {
		s.t.Fatal(err)
	}
	r.UseState(s.db, query.New(query.Config{DB: s.db, Freshness: s}))
	return r
}

// newCluster returns a server with a management token, which requests have.
func newCluster(t testing.TB) *site {
	t.Helper()
	s := newSite(t)
	s.want("PUT acl/bootstrap", `{"BootstrapSecret":"`+management+`"}`, "200 {")
	s.token = management
	return s
}

// do sends a request, such as "PUT acl/token", and returns the status and the body.
func (s *site) do(request, body string) string {
	s.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	w := httptest.NewRecorder()
	r := httptest.NewRequest(method, "/v1/"+path, strings.NewReader(body))
	r.Header.Set("X-Consul-Token", s.token)
	s.mux.ServeHTTP(w, r)
	return strings.TrimSpace(fmt.Sprint(w.Code, " ", w.Body.String()))
}

// want fails the test unless the answer begins with a text.
func (s *site) want(request, body, want string) string {
	s.t.Helper()
	got := s.do(request, body)
	if !strings.HasPrefix(got, want) {
		s.t.Errorf("%s %s: %s, want %s", request, body, got, want)
	}
	return got
}

// create returns a member of a created object.
func (s *site) create(request, body, member string) string {
	s.t.Helper()
	answer := s.want(request, body, "200 ")
	var m map[string]any
	if err := json.Unmarshal([]byte(answer[4:]), &m); err != nil {
		s.t.Fatalf("%s: %v", answer, err)
	}
	text, _ := m[member].(string)
	return text
}

// as runs do with another token.
func (s *site) as(token string, do func()) {
	before := s.token
	s.token = token
	defer func() { s.token = before }()
	do()
}

func TestBootstrap(t *testing.T) {
	s := newSite(t)
	s.want("GET acl/tokens", "", "403 Permission denied: anonymous token lacks permission 'acl:read'. The anonymous token is used implicitly when a request does not specify a token.")
	s.as("unknown", func() {
		s.want("GET acl/tokens", "", "403 ACL system must be bootstrapped before making any requests that require authorization: ACL not found")
		s.want("GET acl/token/self", "", "403 ")
	})
	s.want("PUT acl/bootstrap", `{"BootstrapSecret":"short"}`, "500 uuid string is wrong length")
	s.want("PUT acl/bootstrap", `{`, "400 ")
	first := s.want("PUT acl/bootstrap", `{"BootstrapSecret":"`+management+`"}`, `200 {"ID":"`+management+`","AccessorID":"`)
	for _, part := range []string{
		`"SecretID":"` + management + `","Description":"Bootstrap Token (Global Management)","Policies":[{"ID":"00000000-0000-0000-0000-000000000001","Name":"global-management"}],"Local":false,"CreateTime":"`,
	} {
		if !strings.Contains(first, part) {
			t.Errorf("%s does not contain %s", first, part)
		}
	}
	refused := s.want("PUT acl/bootstrap", "", "403 Permission denied: ACL bootstrap no longer allowed (reset index: ")
	s.as("unknown", func() { s.want("GET acl/tokens", "", "403 ACL not found") })

	reset := filepath.Join(s.dir, aclapi.ResetFile)
	write := func(text string) {
		if err := os.WriteFile(reset, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("1")
	s.want("PUT acl/bootstrap", "", "500 Invalid bootstrap reset index (specified 1, reset index: ")
	write("one")
	s.want("PUT acl/bootstrap", "", "500 the file ")
	write(regexp.MustCompile(`index: (\d+)`).FindStringSubmatch(refused)[1] + "\n")
	s.want("PUT acl/bootstrap", "", "200 {")
	if _, err := os.Stat(reset); !os.IsNotExist(err) {
		t.Errorf("the file is still there: %v", err)
	}
	s.as(management, func() { s.want("GET acl/token/self", "", "200 {") })
}

// TestObjects compares objects with those of a Consul of release 1.16, member for member.
func TestObjects(t *testing.T) {
	s := newCluster(t)
	ids := map[string]string{}
	plain := func(text string) string {
		for id, name := range ids {
			text = strings.ReplaceAll(text, id, name)
		}
		text = regexp.MustCompile(`"(Hash)":"[^"]+"`).ReplaceAllString(text, `"$1":"#"`)
		text = regexp.MustCompile(`"((?:Create|Expiration)Time)":"20[^"]+"`).ReplaceAllString(text, `"$1":"@"`)
		return regexp.MustCompile(`"(CreateIndex|ModifyIndex)":\d+`).ReplaceAllString(text, `"$1":0`)
	}
	shows := func(request, body, want string) {
		t.Helper()
		if got := plain(s.do(request, body)); got != "200 "+want {
			t.Errorf("%s\n got %s\nwant 200 %s", request, got, want)
		}
	}
	const end = `"Hash":"#","CreateIndex":0,"ModifyIndex":0}`
	shows("GET acl/roles", "", "[]")
	p1 := s.create("PUT acl/policy", `{"Name":"p1","Rules":"key \"a\" { policy = \"read\" }"}`, "ID")
	ids[p1] = "P1"
	policy := `{"ID":"P1","Name":"p1","Description":"","Rules":"key \"a\" { policy = \"read\" }",` + end
	shows("GET acl/policy/"+p1, "", policy)
	shows("GET acl/policy/name/p1", "", policy)
	shows("PUT acl/policy/"+p1, `{"Name":"p1","Description":"new"}`, `{"ID":"P1","Name":"p1","Description":"new","Rules":"",`+end)
	shows("PUT acl/policy/"+p1, `{"Name":"p1","Rules":"key \"a\" { policy = \"read\" }"}`, policy)

	r1 := s.create("PUT acl/role", `{"Name":"r1","Policies":[{"Name":"p1"},{"Name":"p1"}],"ServiceIdentities":[{"ServiceName":"web"}],"NodeIdentities":[{"NodeName":"n1","Datacenter":"dc1"}]}`, "ID")
	ids[r1] = "R1"
	role := `{"ID":"R1","Name":"r1","Description":"","Policies":[{"ID":"P1","Name":"p1"}],"ServiceIdentities":[{"ServiceName":"web"}],"NodeIdentities":[{"NodeName":"n1","Datacenter":"dc1"}],` + end
	shows("GET acl/role/name/r1", "", role)
	shows("GET acl/roles", "", "["+role+"]")

	const tokenEnd = `"CreateTime":"@",` + end
	t0 := s.create("PUT acl/token", `{}`, "AccessorID")
	ids[t0] = "T0"
	secret := regexp.MustCompile(`"SecretID":"([^"]+)"`).FindStringSubmatch(s.do("GET acl/token/"+t0, ""))[1]
	ids[secret] = "S0"
	shows("GET acl/token/"+t0, "", `{"AccessorID":"T0","SecretID":"S0","Description":"","Local":false,`+tokenEnd)

	t1 := s.create("PUT acl/token", `{"Description":"d","Policies":[{"Name":"p1"}],"Roles":[{"Name":"r1"}],"ServiceIdentities":[{"ServiceName":"api"}],`+
		`"NodeIdentities":[{"NodeName":"n1","Datacenter":"dc1"}],"Local":true,"ExpirationTTL":"1h"}`, "AccessorID")
	ids[t1] = "T1"
	ids[regexp.MustCompile(`"SecretID":"([^"]+)"`).FindStringSubmatch(s.do("GET acl/token/"+t1, ""))[1]] = "S1"
	token := `{"AccessorID":"T1","SecretID":"S1","Description":"d","Policies":[{"ID":"P1","Name":"p1"}],"Roles":[{"ID":"R1","Name":"r1"}],` +
		`"ServiceIdentities":[{"ServiceName":"api"}],"NodeIdentities":[{"NodeName":"n1","Datacenter":"dc1"}],"Local":true,"ExpirationTime":"@",` + tokenEnd
	shows("GET acl/token/"+t1, "", token)
	expanded := plain(s.do("GET acl/token/"+t1+"?expanded", ""))
	for _, part := range []string{
		strings.TrimSuffix(token, "}") + `,"ExpandedPolicies":[{"ID":"P1","Name":"p1"`, `"Description":"synthetic policy for service identity \"api\""`,
		`"ExpandedRoles":[` + role + `],"NamespaceDefaultPolicyIDs":null,"NamespaceDefaultRoleIDs":null,"AgentACLDefaultPolicy":"deny","AgentACLDownPolicy":"extend-cache","ResolvedByAgent":"s1"}`,
	} {
		if !strings.Contains(expanded, part) {
			t.Errorf("%s\ndoes not contain %s", expanded, part)
		}
	}
	shows("PUT acl/token/"+t1, `{"Local":true,"Description":"x"}`, `{"AccessorID":"T1","SecretID":"S1","Description":"x","Local":true,"ExpirationTime":"@",`+tokenEnd)
	clone := s.create("PUT acl/token/"+t1+"/clone", `{"Description":"c"}`, "AccessorID")
	if clone == t1 || clone == "" {
		t.Errorf("clone has the accessor %q", clone)
	}

	// Who may only read sees no secrets but the own one.
	s.create("PUT acl/policy", `{"Name":"aclread","Rules":"acl = \"read\""}`, "ID")
	reader := s.create("PUT acl/token", `{"Policies":[{"Name":"aclread"}]}`, "SecretID")
	s.as(reader, func() {
		if got := s.do("GET acl/token/"+t0, ""); !strings.Contains(got, `"SecretID":"\u003chidden\u003e"`) {
			t.Errorf("secret is not hidden: %s", got)
		}
		if got := s.do("GET acl/tokens", ""); strings.Contains(got, management) || strings.Contains(got, secret) {
			t.Errorf("list shows secrets: %s", got)
		}
		if got := s.do("GET acl/token/self", ""); !strings.Contains(got, reader) {
			t.Errorf("the own secret is hidden: %s", got)
		}
		s.want("PUT acl/token", "{}", "403 Permission denied: token with AccessorID '")
	})

	// A deleted policy is removed from roles and tokens.
	s.want("DELETE acl/policy/"+p1, "", "200 true")
	shows("GET acl/role/"+r1, "", strings.Replace(role, `"Policies":[{"ID":"P1","Name":"p1"}],`, "", 1))
	s.want("DELETE acl/token/"+t0, "", "200 true")
	s.want("GET acl/token/"+t0, "", "403 token does not exist: ACL not found")
	s.as(secret, func() { s.want("GET acl/token/self", "", "403 ") })
}

func TestRefusedObjects(t *testing.T) {
	s := newCluster(t)
	const unknown = "12345678-1234-4234-8234-123456789012"
	p1 := s.create("PUT acl/policy", `{"Name":"p1"}`, "ID")
	s.create("PUT acl/role", `{"Name":"r1"}`, "ID")
	t1 := s.create("PUT acl/token", `{}`, "AccessorID")
	own := s.create("GET acl/token/self", "", "AccessorID")
	for _, c := range []struct{ request, body, want string }{
		{"PUT acl/policy", `{"Name":"p1"}`, `500 Invalid Policy: A Policy with Name "p1" already exists`},
		{"PUT acl/policy", `{}`, `500 Invalid Policy: no Name is set`},
		{"PUT acl/policy", `{"Name":"a b"}`, `500 Invalid Policy: invalid Name. Only alphanumeric characters, a single '/', '-' and '_' are allowed`},
		{"PUT acl/policy", `{"Name":"a/b/c"}`, `500 Invalid Policy: invalid Name.`},
		{"PUT acl/policy", `{"ID":"` + unknown + `","Name":"z"}`, `400 Cannot specify the ID when creating a new policy`},
		{"PUT acl/policy/" + p1, `{"ID":"` + unknown + `","Name":"p1"}`, `400 Policy ID in URL and payload do not match`},
		{"PUT acl/policy/" + unknown, `{"Name":"z"}`, `500 cannot find policy ` + unknown},
		{"PUT acl/policy", `{"Name":"z","Rules":"key \"a\" { policy = \"foo\" }"}`, `500 Invalid key policy: `},
		{"PUT acl/policy", `{"Name":"z","Rules":"bogus \"a\" { policy = \"deny\" }"}`, `500 Failed to parse ACL rules: At 1:1: there is no resource "bogus"`},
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
		{"PUT acl/token", `{"SecretID":"` + management + `"}`, `500 Invalid Token: SecretID is already in use`},
		{"PUT acl/token", `{"SecretID":"abc"}`, `500 Invalid Token: SecretID - not a valid UUID`},
		{"PUT acl/token", `{"Local":true,"ServiceIdentities":[{"ServiceName":"a","Datacenters":["dc1"]}]}`, `500 Service identity "a" cannot specify a list of datacenters on a local token`},
		{"PUT acl/token", `{"TemplatedPolicies":[{"TemplateName":"builtin/service"}]}`, `500 templated policy of this token: builtin/service needs the variable Name`},
		{"PUT acl/token/" + t1, `{"Local":true}`, `500 Cannot toggle local mode of ` + t1},
		{"PUT acl/token/" + t1, `{"AccessorID":"` + unknown + `"}`, `400 Token Accessor ID in URL and payload do not match`},
		{"PUT acl/token/" + t1, `{"SecretID":"` + unknown + `"}`, `500 Changing a token's SecretID is not permitted`},
		{"PUT acl/token/" + t1, `{"ExpirationTTL":"2h"}`, `500 Cannot change expiration time of ` + t1},
		{"PUT acl/token/" + t1, `{"AuthMethod":"x"}`, `500 Cannot change AuthMethod of ` + t1},
		{"PUT acl/token/" + unknown, `{}`, `500 Cannot find token "` + unknown},
		{"PUT acl/token/" + unknown + "/clone", `{}`, `403 token does not exist: ACL not found`},
		{"DELETE acl/token/" + unknown, "", `404 Cannot find token to delete`},
		{"DELETE acl/token/" + acl.AnonymousToken, "", `500 Delete operation not permitted on the anonymous token`},
		{"DELETE acl/token/" + own, "", `500 Deletion of the request's authorization token is not permitted`},
		{"GET acl/tokens?policy=" + p1 + "&role=" + unknown, "", `500 can only filter by one of`},
		{"GET acl/tokens?servicename=none", "", `200 []`},
	} {
		s.want(c.request, c.body, c.want)
	}
}

func TestAuthorize(t *testing.T) {
	s := newCluster(t)
	const ask, questions = "POST internal/acl/authorize", `[{"Resource":"key","Segment":"a","Access":"read"},{"Resource":"acl","Access":"write"}]`
	s.want(ask, questions, `200 [{"Resource":"key","Segment":"a","Access":"read","Allow":true},{"Resource":"acl","Access":"write","Allow":true}]`)
	s.want(ask, "[]", "200 []")
	s.want(ask, `[{"Resource":"bogus","Access":"read"}]`, `400 Invalid ACL resource requested: "bogus"`)
	s.want(ask, `[{"Resource":"key","Segment":"a","Access":"bogus"}]`, `400 Invalid access level for key resource: bogus`)
	s.want(ask, "["+strings.Repeat(`{"Resource":"key","Access":"read"},`, 64)+`{"Resource":"key","Access":"read"}]`, "400 Refusing to process more than 64 authorizations at once")
	s.create("PUT acl/policy", `{"Name":"p","Rules":"key_prefix \"a\" { policy = \"read\" }"}`, "ID")
	s.as(s.create("PUT acl/token", `{"Policies":[{"Name":"p"}]}`, "SecretID"), func() {
		s.want(ask+"?explain", `[{"Resource":"key","Segment":"ab","Access":"write"}]`,
			`200 [{"Resource":"key","Segment":"ab","Access":"write","Allow":false,"Policy":"p","Rule":"key_prefix \"a\" { policy = \"read\" }"}]`)
	})
	// A token is also selected by its accessor, for which the request needs acl:read.
	accessor := s.create("PUT acl/token", `{"Policies":[{"Name":"p"}]}`, "AccessorID")
	other := `[{"Resource":"key","Segment":"ab","Access":"write","AccessorID":"` + accessor + `"},{"Resource":"acl","Access":"write"}]`
	s.want(ask+"?explain", other, `200 [{"Resource":"key","Segment":"ab","Access":"write","Allow":false,"AccessorID":"`+accessor+
		`","Policy":"p","Rule":"key_prefix \"a\" { policy = \"read\" }"},{"Resource":"acl","Access":"write","Allow":true,`)
	s.want(ask, `[{"Resource":"key","Access":"read","AccessorID":"`+acl.AnonymousToken+`"}]`, `200 [{"Resource":"key","Access":"read","Allow":false,`)
	s.want(ask, `[{"Resource":"key","Access":"read","AccessorID":"nope"}]`, `404 There is no token with the accessor ID "nope"`)
	s.as(s.create("PUT acl/token", `{"Policies":[{"Name":"p"}]}`, "SecretID"), func() { s.want(ask, other, "403 Permission denied") })
	s.as("unknown", func() { s.want(ask, questions, "403 ACL not found") })
	s.as("", func() {
		s.want(ask, `[{"Resource":"key","Segment":"a","Access":"read"}]`, `200 [{"Resource":"key","Segment":"a","Access":"read","Allow":false}]`)
	})
}

// TestChangesHaveEffectAtOnce changes each object from which a token has its rules.
func TestChangesHaveEffectAtOnce(t *testing.T) {
	s := newCluster(t)
	may := func(want bool) {
		t.Helper()
		answer := `"Allow":false`
		if want {
			answer = `"Allow":true`
		}
		if got := s.do("POST internal/acl/authorize", `[{"Resource":"key","Segment":"a","Access":"read"}]`); !strings.Contains(got, answer) {
			t.Errorf("%s, want %s", got, answer)
		}
	}
	policy := s.create("PUT acl/policy", `{"Name":"p"}`, "ID")
	role := s.create("PUT acl/role", `{"Name":"r","Policies":[{"Name":"p"}]}`, "ID")
	secret := s.create("PUT acl/token", `{"Roles":[{"Name":"r"}]}`, "SecretID")
	asToken := func(want bool) { t.Helper(); s.as(secret, func() { t.Helper(); may(want) }) }
	asToken(false)
	s.want("PUT acl/policy/"+policy, `{"Name":"p","Rules":"key \"a\" { policy = \"read\" }"}`, "200")
	asToken(true)
	s.want("PUT acl/role/"+role, `{"Name":"r"}`, "200")
	asToken(false)
	s.want("PUT acl/role/"+role, `{"Name":"r","Policies":[{"Name":"p"}]}`, "200")
	asToken(true)
	s.want("DELETE acl/role/"+role, "", "200")
	asToken(false)
	// Requests without a token have the rules of the anonymous one.
	s.as("", func() { may(false) })
	s.want("PUT acl/token/"+acl.AnonymousToken, `{"Policies":[{"Name":"p"}]}`, "200")
	s.as("", func() { may(true) })
}

func TestTokensEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newCluster(t)
		secret := s.create("PUT acl/token", `{"ExpirationTTL":"5m"}`, "SecretID")
		late := s.create("PUT acl/token", `{"ExpirationTime":"2400-01-01T00:00:00Z"}`, "SecretID")
		self := func(token, want string) {
			t.Helper()
			s.as(token, func() { t.Helper(); s.want("GET acl/token/self", "", want) })
		}
		self(secret, "200 ")
		time.Sleep(5*time.Minute - time.Second)
		self(secret, "200 ")
		time.Sleep(2 * time.Second)
		self(secret, "403 ")
		s.as(secret, func() { s.want("POST internal/acl/authorize", "[]", "403 ACL not found") })
		self(late, "200 ")
	})
}

// TestChangeIsReportedOnce uses a deleted token repeatedly.
func TestChangeIsReportedOnce(t *testing.T) {
	s := newCluster(t)
	accessor := s.create("PUT acl/token", `{}`, "AccessorID")
	secret := regexp.MustCompile(`"SecretID":"([^"]+)"`).FindStringSubmatch(s.do("GET acl/token/"+accessor, ""))[1]
	changed := 0
	r := s.newResolver(func(func(string) bool) { changed++ })
	if _, err := r.Resolve(t.Context(), secret); err != nil {
		t.Fatal(err)
	}
	s.want("DELETE acl/token/"+accessor, "", "200 true")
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
	s := newCluster(t)
	r := s.newResolver(nil)
	for _, c := range []struct {
		local      bool
		datacenter string
		exists     bool
	}{{true, "", true}, {true, "dc1", true}, {true, "dc2", false}, {false, "dc2", true}} {
		secret := s.create("PUT acl/token", fmt.Sprintf(`{"Local":%t,"Policies":[{"Name":"global-management"}]}`, c.local), "SecretID")
		if _, err := r.RulesFor(t.Context(), secret, c.datacenter); (err == nil) != c.exists {
			t.Errorf("%+v: RulesFor fails with %v", c, err)
		}
	}
}

// TestNoBootstrapBeforeConfiguredToken sends a bootstrap before the leader has created the configured management token.
func TestNoBootstrapBeforeConfiguredToken(t *testing.T) {
	s := &site{t: t, db: storetest.Open(t, acl.Module())}
	deps := endpoint.Deps{Datacenter: "dc1", DB: s.db, Reader: query.New(query.Config{DB: s.db, Freshness: s}), Applier: s}
	e := aclapi.New(deps, aclapi.Config{Enabled: true, InitialManagement: management})
	var err error
	if s.mux, err = httpapi.NewMux(httpapi.Config{Routes: e.Routes, Dispatcher: s}); err != nil {
		t.Fatal(err)
	}
	s.want("PUT acl/bootstrap", "", "403 Permission denied: ACL bootstrap no longer allowed")
	if s.index != 0 {
		t.Errorf("%d entries were written, want none", s.index)
	}
}

func TestTemplates(t *testing.T) {
	s := newCluster(t)
	s.want("GET acl/templated-policies", "", `200 {"builtin/api-gateway":{"TemplateName":"builtin/api-gateway"`)
	s.want("GET acl/templated-policy/name/builtin/service", "", `200 {"TemplateName":"builtin/service","Schema":"{`)
	s.want("GET acl/templated-policy/name/nope", "", `404 `)
	s.want("POST acl/templated-policy/preview/builtin/service", `{"name":"api"}`, `200 {"ID":"`)
	s.want("POST acl/templated-policy/preview/builtin/service", `{}`, `400 builtin/service needs the variable Name`)
}

// TestCheckAndSet writes and deletes objects with the index of an earlier version, and with the current one.
func TestCheckAndSet(t *testing.T) {
	t.Parallel()
	s := newCluster(t)
	for _, c := range []struct{ kind, body, by string }{
		{"policy", `{"Name":"a"}`, "ID"},
		{"role", `{"Name":"a"}`, "ID"},
		{"auth-method", `{"Name":"a","Type":"jwt","Config":{"JWKSURL":"https://id.example.com/keys"}}`, "Name"},
	} {
		path := "acl/" + c.kind + "/" + s.create("PUT acl/"+c.kind, c.body, c.by)
		created := s.index
		s.want("PUT "+path+"?cas=x", c.body, "400 the parameter cas must be the ModifyIndex")
		s.want(fmt.Sprint("PUT ", path, "?cas=", created), c.body, "200 ")
		s.want(fmt.Sprint("PUT ", path, "?cas=", created), c.body, "409 ")
		s.want(fmt.Sprint("DELETE ", path, "?cas=", created), "", "409 ")
		s.want("GET "+path, "", "200 ")
		s.want(fmt.Sprint("DELETE ", path, "?cas=", created+1), "", "200 true")
		s.want("GET "+path, "", "404 ")
	}
}
