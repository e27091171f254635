package configentryapi_test

import (
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/server/endpoint/configentryapi"
	"github.com/ctl-sh/ctl/internal/state/acl/rules/rulestest"
)

const webAndMesh = `service "web" { policy = "write" } mesh = "write" `

func TestEntryNeedsReadOnTheServicesItNames(t *testing.T) {
	t.Parallel()
	const parents = `"Parents":[{"Kind":"api-gateway","Name":"g"}],`
	for _, tt := range []struct{ name, kind, fields string }{
		{"redirect", "service-resolver", `"Redirect":{"Service":"DB"}`},
		{"redirect to a peer", "service-resolver", `"Redirect":{"Service":"db","Peer":"p"}`},
		{"failover", "service-resolver", `"Failover":{"*":{"Service":"db"}}`},
		{"failover target", "service-resolver", `"Failover":{"*":{"Targets":[{"Service":"db"}]}}`},
		{"route", "service-router", `"Routes":[{"Destination":{"Service":"db"}}]`},
		{"split", "service-splitter", `"Splits":[{"Weight":100,"Service":"db"}]`},
		{"ingress", "ingress-gateway", `"Listeners":[{"Port":80,"Protocol":"http","Services":[{"Name":"db"}]}]`},
		{"ingress for all", "ingress-gateway", `"Listeners":[{"Port":80,"Protocol":"http","Services":[{"Name":"*"}]}]`},
		{"terminating", "terminating-gateway", `"Services":[{"Name":"db"}]`},
		{"HTTP route", "http-route", parents + `"Rules":[{"Services":[{"Name":"db"}]}]`},
		{"TCP route", "tcp-route", parents + `"Services":[{"Name":"db"}]`},
		{"export", "exported-services", `"Services":[{"Name":"db","Consumers":[{"Peer":"p"}]}]`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			const readsAll = webAndMesh + `service_prefix "" { policy = "read" } `
			policy := &rulestest.Policy{Rules: readsAll}
			s := newServer(t, policy, configentryapi.Config{})
			s.expectExchanges([]exchange{{`PUT /v1/config {"Kind":"proxy-defaults","Name":"global","Config":{"protocol":"http"}}`, 200, "true"}})
			name := "web"
			if tt.kind == "exported-services" {
				name = "default"
			}
			body := `{"Kind":"` + tt.kind + `","Name":"` + name + `",` + tt.fields + `}`
			for _, request := range []string{"POST /v1/ctl/config/check " + body, "PUT /v1/config " + body} {
				policy.Rules = readsAll + `service "db" { policy = "deny" }`
				if status, got := s.doRequest(request); status != 403 || !strings.Contains(got, "service:read") {
					t.Errorf("%s without access to db: got %d %s, want 403", request, status, got)
				}
				policy.Rules = readsAll
				if status, got := s.doRequest(request); status != 200 {
					t.Errorf("%s: got %d %s, want 200", request, status, got)
				}
			}
		})
	}
}

func TestErrorsDoNotRevealOtherEntries(t *testing.T) {
	t.Parallel()
	const all = webAndMesh + `service "secret" { policy = "write" intentions = "write" }`
	policy := &rulestest.Policy{Rules: all}
	s := newServer(t, policy, configentryapi.Config{})
	s.expectExchanges([]exchange{
		{`PUT /v1/config {"Kind":"service-resolver","Name":"secret","Redirect":{"Service":"web"}}`, 200, "true"},
		{`PUT /v1/config {"Kind":"jwt-provider","Name":"p","JSONWebKeySet":{"Local":{"Filename":"/keys"}}}`, 200, "true"},
		{`PUT /v1/config {"Kind":"service-intentions","Name":"secret","Sources":[{"Name":"a","Action":"allow"}],
			"JWT":{"Providers":[{"Name":"p"}]}}`, 200, "true"},
	})
	for _, request := range []string{
		`PUT /v1/config {"Kind":"service-defaults","Name":"web","Protocol":"http"}`,
		`POST /v1/ctl/config/check {"Kind":"service-defaults","Name":"web","Protocol":"http"}`,
		`DELETE /v1/config/jwt-provider/p`,
	} {
		for rules, want := range map[string]bool{all: true, webAndMesh: false} {
			policy.Rules = rules
			if status, got := s.doRequest(request); status != 500 || strings.Contains(got, "secret") != want {
				t.Errorf("%s with %s: got %d %s, want 500 that names the other service: %t", request, rules, status, got, want)
			}
		}
	}
}

func TestSimilarNameDoesNotPassForAnotherEntry(t *testing.T) {
	t.Parallel()
	// strings.EqualFold matches U+017F with "s". If the resolver passed for that of shop, the redirect would be
	// circular.
	s := newServer(t, &rulestest.Policy{Rules: `service_prefix "" { policy = "write" }`}, configentryapi.Config{})
	s.expectExchanges([]exchange{
		{`PUT /v1/config {"Kind":"service-resolver","Name":"web","Redirect":{"Service":"shop"}}`, 200, "true"},
		{`PUT /v1/config {"Kind":"service-resolver","Name":"\u017fhop","Redirect":{"Service":"web"}}`, 200, "true"},
	})
}
