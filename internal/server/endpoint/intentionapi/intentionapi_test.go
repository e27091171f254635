package intentionapi_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint/intentionapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/acl/rules"
	"github.com/ctl-sh/ctl/internal/state/intention"
	"github.com/ctl-sh/ctl/internal/state/virtualip"
)

// permissionListResolver grants the permissions that a token's secret lists: "service:write db, intention:read db".
type permissionListResolver struct{}

func (permissionListResolver) Resolve(_ context.Context, token string) (authz.Authorizer, error) {
	return permissionList(strings.Split(token, ", ")), nil
}

type permissionList []string

func (r permissionList) Allow(resource authz.Resource, name string, a authz.Access) bool {
	for _, permission := range r {
		if permission == string(resource)+":"+string(a)+" "+name || permission == "all" {
			return true
		}
	}
	return false
}
func (permissionList) AllowPrefix(authz.Resource, string, authz.Access) bool { return false }

func TestPermissions(t *testing.T) {
	t.Parallel()
	s := newServer(t, permissionListResolver{}, intentionapi.Config{})
	created := s.doRequest(`POST /connect/intentions {"SourceName":"web","DestinationName":"db","Action":"allow"}`, "all")
	id := regexp.MustCompile(`[0-9a-f-]{36}`).FindString(created)
	if id == "" {
		t.Fatal(created)
	}
	for _, c := range []struct{ request, permission, want string }{
		{"GET /connect/intentions", "intention:read db", `"SourceName":"web"`},
		{"GET /connect/intentions/" + id, "intention:read db", ""},
		{"GET /connect/intentions/exact?source=web&destination=db", "intention:read db", ""},
		{"GET /connect/intentions/match?by=destination&name=db", "intention:read db", ""},
		{"GET /connect/intentions/check?source=web&destination=db", "service:read db", ""},
		{"GET /connect/intentions/check?source=web&destination=db&explain", "service:read db, intention:read db", ""},
		{`POST /agent/connect/authorize {"Target":"db","ClientCertURI":"spiffe://a.consul/ns/default/dc/dc1/svc/web"}`, "service:write db, intention:read db", ""},
		{"PUT /connect/intentions/" + id + ` {"SourceName":"api","DestinationName":"db","Action":"allow"}`, "intention:write db", ""},
		{`POST /connect/intentions {"SourceName":"x","DestinationName":"db","Action":"deny"}`, "intention:write db", ""},
		{"DELETE /connect/intentions/" + id, "intention:write db", ""},
		{`PUT /connect/intentions/exact?source=web&destination=db {"Action":"deny"}`, "intention:write db", ""},
		{"DELETE /connect/intentions/exact?source=web&destination=db", "intention:write db", ""},
	} {
		for _, token := range []string{"", "all but one", "service:write web, service:read web, intention:write web, service:read db"} {
			if strings.Contains(c.permission, "service:read db") && !strings.Contains(c.permission, "intention") {
				token = strings.TrimSuffix(token, ", service:read db")
			}
			got := s.doRequest(c.request, token)
			if denied := strings.HasPrefix(got, "403 Permission denied"); denied == (c.want != "") || c.want != "" && strings.Contains(got, c.want) {
				t.Errorf("%s with %q: %s, want no access", c.request, token, got)
			}
		}
		if got := s.doRequest(c.request, c.permission); !strings.HasPrefix(got, "200") || !strings.Contains(got, c.want) {
			t.Errorf("%s with %q: %s, want access", c.request, c.permission, got)
		}
	}
}

func TestDenialByIDDoesNotRevealTheIntention(t *testing.T) {
	t.Parallel()
	s := newServer(t, permissionListResolver{}, intentionapi.Config{})
	created := s.doRequest(`POST /connect/intentions {"SourceName":"web","DestinationName":"secret","Action":"allow"}`, "all")
	path := " /connect/intentions/" + regexp.MustCompile(`[0-9a-f-]{36}`).FindString(created)
	for _, request := range []string{"GET" + path, "PUT" + path + " {}", "DELETE" + path} {
		if got := s.doRequest(request, ""); !strings.HasPrefix(got, "403") || strings.Contains(got, "secret") {
			t.Errorf("%s: got %s, want 403 without the destination", request, got)
		}
	}
}

// rulesAsToken resolves a token whose secret is the text of its rules.
type rulesAsToken struct{}

func (rulesAsToken) Resolve(_ context.Context, token string) (authz.Authorizer, error) {
	parsed, err := rules.Parse(token)
	return rules.NewSet([]rules.Policy{{Rules: parsed}}, false), err
}

// TestWildcardIntentionsNeedAllPermissions writes and deletes intentions that also apply to services for which the
// token has no permission.
func TestWildcardIntentionsNeedAllPermissions(t *testing.T) {
	t.Parallel()
	s := newServer(t, rulesAsToken{}, intentionapi.Config{})
	const all = `service_prefix "" { policy = "read" intentions = "write" }`
	for _, c := range []struct{ rules, want string }{
		{all + ` service "db" { policy = "deny" intentions = "deny" }`, "403 Permission denied"},
		{`service "*" { policy = "write" intentions = "write" }`, "403 Permission denied"},
		{all, "200"},
	} {
		for _, request := range []string{
			`POST /connect/intentions {"SourceName":"web","DestinationName":"*","Action":"allow"}`,
			`PUT /connect/intentions/exact?source=*&destination=* {"Action":"allow"}`,
			`PUT /config {"Kind":"service-intentions","Name":"*","Sources":[{"Name":"*","Action":"allow"}]}`,
			"DELETE /connect/intentions/exact?source=*&destination=*",
			"DELETE /config/service-intentions/*",
		} {
			if got := s.doRequest(request, c.rules); !strings.HasPrefix(got, c.want) {
				t.Errorf("%s with the rules %s: %s, want %s", request, c.rules, got, c.want)
			}
		}
	}
}

// TestRulesRequireServiceWrite requests the rules for a service over HTTP, and within an agent.
func TestRulesRequireServiceWrite(t *testing.T) {
	t.Parallel()
	s := newServer(t, permissionListResolver{}, intentionapi.Config{})
	for token, want := range map[string]int{"service:read db": http.StatusForbidden, "all": http.StatusOK} {
		if got := s.doRequest("GET "+strings.TrimPrefix(intention.RulesPath, "/v1")+"db", token); !strings.HasPrefix(got, strconv.Itoa(want)) {
			t.Errorf("a client with the token %q got %s, want %d", token, got, want)
		}
		resp := s.mux.Do(t.Context(), &httpapi.WireRequest{Method: http.MethodGet, Path: intention.RulesPath + "db", Token: token})
		if resp.Status != want {
			t.Errorf("an agent with the token %q got %d %s, want %d", token, resp.Status, resp.Body, want)
		}
	}
}

// TestRulesContainProviders reads the JWT providers that intentions require, and checks that changing one advances the
// index.
func TestRulesContainProviders(t *testing.T) {
	t.Parallel()
	s := newServer(t, authz.Open{}, intentionapi.Config{})
	for _, write := range []string{
		`PUT /config {"Kind":"jwt-provider","Name":"okta","Issuer":"a","JSONWebKeySet":{"Remote":{"URI":"https://okta.example.com/keys","CacheDuration":"1m"}}}`,
		`PUT /config {"Kind":"jwt-provider","Name":"other","JSONWebKeySet":{"Local":{"Filename":"/keys"}}}`,
		`PUT /config {"Kind":"service-intentions","Name":"db","Sources":[{"Name":"web","Action":"allow"}],"JWT":{"Providers":[{"Name":"okta"}]}}`,
	} {
		s.expectResponse(write, "200 true")
	}
	rules, err := s.fetchRules(t.Context(), "", "db")
	if err != nil {
		t.Fatal(err)
	}
	p := rules.Provider("okta")
	if len(rules.Providers) != 1 || p == nil || p.Issuer != "a" || time.Duration(p.JSONWebKeySet.Remote.CacheDuration) != time.Minute {
		t.Fatalf("providers %+v, want okta as written", rules.Providers)
	}
	index := func() string {
		resp := s.mux.Do(t.Context(), &httpapi.WireRequest{Method: http.MethodGet, Path: intention.RulesPath + "db"})
		_, text, _ := strings.Cut(resp.Header, "X-Consul-Index")
		text, _, _ = strings.Cut(text, "\n")
		return text
	}
	before := index()
	s.expectResponse(`PUT /config {"Kind":"jwt-provider","Name":"okta","Issuer":"b","JSONWebKeySet":{"Local":{"Filename":"/keys"}}}`, "200 true")
	if after := index(); after == before || before == "" {
		t.Errorf("the index is still %s after a change of the provider", after)
	}
}

// TestAllowedUpstreams compares a service's allowed upstreams with the decision for a connection to each.
func TestAllowedUpstreams(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name       string
		allow      bool
		intentions []string
		want       string
	}{
		{"default allow", true, nil, `200 {"Services":{"240.0.0.1":"api","240.0.0.2":"db"}}`},
		{"default deny", false, nil, `200 {"Services":{}}`},
		{"one allowed", false, []string{"web api allow"}, `200 {"Services":{"240.0.0.1":"api"}}`},
		{"that of another service", false, []string{"other api allow"}, `200 {"Services":{}}`},
		{"all but one", false, []string{"* * allow", "* db deny"}, `200 {"Services":{"240.0.0.1":"api"}}`},
		{"the destination precedes the source", true, []string{"web * deny", "* api allow"}, `200 {"Services":{"240.0.0.1":"api"}}`},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := newServer(t, authz.Open{}, intentionapi.Config{DefaultAllow: c.allow})
			if _, err := s.Apply(t.Context(), virtualip.TypeAssign, &virtualip.Assignment{Services: []string{"api", "db"}}); err != nil {
				t.Fatal(err)
			}
			for _, text := range c.intentions {
				x := strings.Fields(text)
				s.expectResponse(fmt.Sprintf(`PUT /connect/intentions/exact?source=%s&destination=%s {"Action":%q}`, x[0], x[1], x[2]), "200 true")
			}
			s.expectResponse("GET "+strings.TrimPrefix(intention.CallablePath, "/v1")+"web", c.want)
		})
	}
}

// TestAllowedUpstreamsWithL7Permissions includes a service to which some requests are allowed.
func TestAllowedUpstreamsWithL7Permissions(t *testing.T) {
	t.Parallel()
	s := newServer(t, authz.Open{}, intentionapi.Config{})
	if _, err := s.Apply(t.Context(), virtualip.TypeAssign, &virtualip.Assignment{Services: []string{"api"}}); err != nil {
		t.Fatal(err)
	}
	s.expectResponse(`PUT /config {"Kind":"service-defaults","Name":"api","Protocol":"http"}`, "200 true")
	s.expectResponse(`PUT /config {"Kind":"service-intentions","Name":"api","Sources":[{"Name":"web","Permissions":[{"Action":"allow","HTTP":{"PathExact":"/a"}}]}]}`, "200 true")
	s.expectResponse("GET "+strings.TrimPrefix(intention.CallablePath, "/v1")+"web", `200 {"Services":{"240.0.0.1":"api"}}`)
	s.expectResponse(`PUT /config {"Kind":"service-defaults","Name":"api","Protocol":"http","Destination":{"Addresses":["a.example"],"Port":443}}`, "200 true")
	s.expectResponse("GET "+strings.TrimPrefix(intention.CallablePath, "/v1")+"web",
		`200 {"Services":{"240.0.0.1":"api"},"Destinations":{"api":{"Addresses":["a.example"],"Port":443}}}`)
}

// TestChecks checks which intention and permission decide.
func TestChecks(t *testing.T) {
	t.Parallel()
	s := newServer(t, authz.Open{}, intentionapi.Config{DefaultAllow: false, ExplicitDefault: true})
	const check, reason = "GET /connect/intentions/check?explain&", `Matched L7 intention: default/web =\u003e default/api (Precedence: 9, Permissions: 2)`
	for _, write := range []string{
		`PUT /config {"Kind":"service-defaults","Name":"api","Protocol":"http"}`,
		`PUT /config {"Kind":"service-intentions","Name":"api","Sources":[{"Name":"web","Permissions":[{"Action":"deny","HTTP":{"PathPrefix":"/admin"}},` +
			`{"Action":"allow","HTTP":{"PathPrefix":"/","Methods":["GET"],"Header":[{"Name":"x-team","Exact":"a"}]}}]}]}`,
	} {
		s.expectResponse(write, "200 true")
	}
	for _, c := range []struct{ request, want string }{
		{"source=db&destination=api", `"Allowed":false,"Reason":"Default behavior configured by default_intention_policy"}`},
		{"source=web&destination=api", `"Allowed":false,"Reason":"` + reason + `","Intention":`},
		{"source=web&destination=api&path=/x&header=X-Team:+a", `"Allowed":true,`},
		{"source=web&destination=api&path=/x&header=X-Team:+a", `"Permission":2}`},
		{"source=web&destination=api&path=/x/%252e%252e/admin&header=X-Team:+a", `"Permission":1}`},
		{"source=web&destination=api&path=/x&header=X-Team:+b", `"Allowed":false,`},
		{"source=web&destination=api&path=x", `"Problem":"the path does not start with a slash"`},
		{"source=web&destination=api&path=/x&header=nonsense", `400 Invalid header "nonsense"`},
	} {
		if got := s.doRequest(check+c.request, ""); !strings.Contains(got, c.want) {
			t.Errorf("%s\ngot  %s\nwant %s", c.request, got, c.want)
		}
	}
	s.expectResponse(`PUT /config {"Kind":"mesh","HTTP":{"Incoming":{"RequestNormalization":{"MergeSlashes":true}}}}`, "200 true")
	s.expectResponse("GET /connect/intentions/check?source=web&destination=api&path=//admin&header=X-Team:+a", `200 {"Allowed":false}`)
}

// TestHash reads an intention with an ID before and after a change.
func TestHash(t *testing.T) {
	t.Parallel()
	s := newServer(t, authz.Open{}, intentionapi.Config{})
	id := regexp.MustCompile(`[0-9a-f-]{36}`).FindString(s.doRequest(`POST /connect/intentions {"SourceName":"web","DestinationName":"db","Action":"allow"}`, ""))
	hash := regexp.MustCompile(`"Hash":"[^"]{44}"`)
	before := hash.FindString(s.doRequest("GET /connect/intentions/"+id, ""))
	s.doRequest("PUT /connect/intentions/"+id+` {"SourceName":"web","DestinationName":"db","Action":"deny"}`, "")
	if after := hash.FindString(s.doRequest("GET /connect/intentions/"+id, "")); before == "" || after == "" || before == after {
		t.Errorf("hashes before and after a change: %s and %s, want two different ones", before, after)
	}
}

// TestWritesAreSerialized writes an intention while another change is being written. The other change must not be
// rejected because of it, however slow it is, and the intention must not overwrite one that it has not seen.
func TestWritesAreSerialized(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ slow, want string }{
		{`PUT /config {"Kind":"service-defaults","Name":"db","Protocol":"http"}`, `"SourceName":"web"`},
		{`PUT /config {"Kind":"service-intentions","Name":"db","Sources":[{"Name":"api","Action":"allow"}]}`, `"SourceName":"api"`},
		{`PUT /connect/intentions/exact?source=api&destination=db {"Action":"deny"}`, `"SourceName":"api"`},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newServer(t, authz.Open{}, intentionapi.Config{})
			s.before = func() {
				go s.expectResponse(`PUT /connect/intentions/exact?source=web&destination=db {"Action":"deny"}`, "200 true")
				synctest.Wait()
			}
			s.expectResponse(c.slow, "200 true")
			synctest.Wait()
			if got := s.doRequest("GET /connect/intentions", ""); !strings.Contains(got, `"SourceName":"web"`) || !strings.Contains(got, c.want) {
				t.Errorf("%s: got %s, want both changes", c.slow, got)
			}
			if s.index != 2 {
				t.Errorf("%s: %d proposals for two changes", c.slow, s.index)
			}
		})
	}
}

// TestDisabled requests the routes of a cluster without a CA.
func TestDisabled(t *testing.T) {
	t.Parallel()
	s := newServer(t, authz.Open{}, intentionapi.Config{Disabled: true})
	for _, request := range []string{"GET /connect/intentions", "GET /connect/intentions/match?by=source&name=a", "POST /agent/connect/authorize {}"} {
		s.expectResponse(request, "500 Connect must be enabled in order to use this endpoint")
	}
}

// TestIndexesCoverAllEntries changes an older entry while a newer one also applies to the service. A blocking query
// must notice.
func TestIndexesCoverAllEntries(t *testing.T) {
	s := newServer(t, authz.Open{}, intentionapi.Config{DefaultAllow: true})
	write := func(destination, action string) {
		t.Helper()
		s.expectResponse(`PUT /connect/intentions/exact?source=web&destination=`+destination+` {"Action":"`+action+`"}`, "200 true")
	}
	index := func(path string) string {
		t.Helper()
		w := httptest.NewRecorder()
		s.mux.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, http.NoBody))
		return w.Header().Get("X-Consul-Index")
	}
	for _, path := range []string{"/v1/connect/intentions/match?by=destination&name=db", "/v1/connect/intentions/match?by=destination&name=db&name=none", "/v1/connect/intentions/match?by=source&name=web&name=none"} {
		write("db", "allow")
		write("*", "allow")
		before := index(path)
		write("db", "deny")
		if after := index(path + "&wait=1ms&index=" + before); after == before {
			t.Errorf("%s: the index %s did not change", path, before)
		}
		write("*", "deny")
	}
}

// TestLetterCaseGrantsNoPermissions writes the intentions for db with tokens that can write those for DB.
func TestLetterCaseGrantsNoPermissions(t *testing.T) {
	s := newServer(t, permissionListResolver{}, intentionapi.Config{})
	if got := s.doRequest(`PUT /config {"Kind":"service-intentions","Name":"db","Sources":[{"Name":"web","Action":"deny"}]}`, "intention:write db"); got != "200 true" {
		t.Fatal(got)
	}
	for _, request := range []string{
		`PUT /connect/intentions/exact?source=web&destination=DB {"Action":"allow"}`,
		"DELETE /connect/intentions/exact?source=web&destination=DB",
		`PUT /config {"Kind":"service-intentions","Name":"DB","Sources":[{"Name":"web","Action":"allow"}]}`,
		"DELETE /config/service-intentions/DB",
		"GET /config/service-intentions/DB",
	} {
		if got := s.doRequest(request, "intention:write DB, intention:read DB"); !strings.HasPrefix(got, "403") {
			t.Errorf("%s: %s, want 403", request, got)
		}
	}
}

// TestNamesWithANamespace creates an intention whose names include the default namespace.
func TestNamesWithANamespace(t *testing.T) {
	s := newServer(t, authz.Open{}, intentionapi.Config{DefaultAllow: true})
	s.doRequest(`POST /connect/intentions {"SourceName":"default/a","DestinationName":"default/default/b","Action":"deny"}`, "")
	s.expectResponse("GET /connect/intentions/check?source=a&destination=b", `200 {"Allowed":false}`)
}

// TestMetaOfEntry checks that intentions show their entry's Meta, and that a client can write back what it has read.
func TestMetaOfEntry(t *testing.T) {
	s := newServer(t, authz.Open{}, intentionapi.Config{})
	const exact = " /connect/intentions/exact?source=web&destination=db"
	s.expectResponse("PUT"+exact+` {"Action":"deny","Meta":{"owner":"a"}}`, "500 Meta must not be specified")
	s.expectResponse(`PUT /config {"Kind":"service-intentions","Name":"db","Meta":{"owner":"a"},"Sources":[{"Name":"web","Action":"allow"}]}`, "200 true")
	s.expectResponse("PUT"+exact+` {"Action":"deny","Meta":{"owner":"a"}}`, "200 true")
	s.expectResponse("PUT"+exact+` {"Action":"deny","Meta":{"owner":"b"}}`,
		"500 Meta must not be specified, or should be unchanged during an update.")
	for _, path := range []string{exact, " /connect/intentions?filter=Meta.owner==a", " /connect/intentions/match?by=source&name=web"} {
		if got, want := s.doRequest("GET"+path, ""), `"Action":"deny","Meta":{"owner":"a"}`; !strings.Contains(got, want) {
			t.Errorf("GET%s: got %s, want %s", path, got, want)
		}
	}
}
