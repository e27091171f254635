package serviceapi_test

import (
	"context"
	"encoding/json"
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/acl/rules"
)

// tokenRules maps token secrets to their rules.
type tokenRules map[string]string

func (ts tokenRules) Resolve(_ context.Context, secret string) (authz.Authorizer, error) {
	list, err := rules.Parse(ts[secret])
	return rules.NewSet([]rules.Policy{{Name: secret, Rules: list}}, secret == "root"), err
}

const registerPath = "/v1/agent/service/register"

// newMultiTenantFixture returns an agent with registrations that the token "web" has no permission for.
func newMultiTenantFixture(t *testing.T) *fixture {
	t.Helper()
	const web = `service_prefix "web" { policy = "write" } `
	f := newFixture(t)
	f.api.Authz = tokenRules{
		"":       web,
		"web":    web,
		"reader": web + `service "db" { policy = "read" } node_prefix "" { policy = "read" }`,
		"app":    `service "web-app" { policy = "write" }`,
	}
	f.api.AnonymousToken = func() string { return "anonymous" }
	f.buildMux(t)
	for _, r := range [][2]string{
		{registerPath, `{"Name":"db","Port":1,"Checks":[{"TTL":"1h"},{"TTL":"1h"}],"Connect":{"SidecarService":{}}}`},
		{registerPath, `{"ID":"x-sidecar-proxy","Name":"db"}`},
		{registerPath, `{"ID":"y-sidecar-proxy:2","Name":"db","Check":{"TTL":"1h"}}`},
		{registerPath, `{"Name":"web-app","Port":2,"Connect":{"SidecarService":{}}}`},
		{registerPath, `{"Name":"web-odd","Connect":{"SidecarService":{"Name":"db-px","Proxy":{"DestinationServiceName":"db"}}}}`},
		{"/v1/agent/check/register", `{"Name":"service:z","TTL":"1h"}`},
		{"/v1/agent/service/maintenance/db?enable=true", ""},
	} {
		if w := f.do("PUT", r[0], r[1], "X-Consul-Token", "root"); w.Code != 200 {
			t.Fatalf("%s: %d %s", r, w.Code, w.Body)
		}
	}
	return f
}

func (f *fixture) dumpState(t *testing.T) string {
	t.Helper()
	b, err := json.Marshal([]any{f.state.Services(), f.state.Checks()})
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestPermissionsMatchEffects(t *testing.T) {
	const check, proxy = "/v1/agent/check/register", `{"Name":"web-proxy","Kind":"connect-proxy","Port":9,"Proxy":`
	for _, c := range []struct {
		name, token, path, body string
		status                  int
		text                    string
	}{
		{"implied ID of another service's check", "web", registerPath, `{"ID":"db:1","Name":"web","Check":{"TTL":"1h"}}`, 403, `'service:write' on "db"`},
		{"implied ID of a node check", "web", registerPath, `{"ID":"z","Name":"web","Check":{"TTL":"1h"}}`, 403, `'node:write'`},
		{"ID has precedence over CheckID", "web", registerPath, `{"Name":"web","Check":{"CheckID":"mine","ID":"service:db:1","TTL":"1h"}}`, 403, `"db"`},
		{"implied ID of a sidecar", "web", registerPath, `{"ID":"x","Name":"web","Connect":{"SidecarService":{}}}`, 403, `"db"`},
		{"default check of a sidecar", "web", registerPath, `{"ID":"y","Name":"web","Connect":{"SidecarService":{}}}`, 403, `"db"`},
		{"name of a sidecar", "web", registerPath, `{"Name":"web","Connect":{"SidecarService":{"Name":"db"}}}`, 403, `"db"`},
		{"token in the body", "web", registerPath, `{"Name":"db","Token":"root"}`, 403, `"db"`},
		{"destination ID of a sidecar", "web", registerPath, `{"Name":"web","Connect":{"SidecarService":{"Proxy":{"DestinationServiceID":"db"}}}}`, 403, `"db"`},
		{"destination ID of a proxy", "reader", registerPath, proxy + `{"DestinationServiceName":"web","DestinationServiceID":"db"}}`, 403, `'service:write' on "db"`},
		{"denial before a port conflict", "app", registerPath, `{"Name":"web-app","Connect":{"SidecarService":{"Port":21000}}}`, 403, `"web-app-sidecar-proxy"`},
		{"ID in another case is another service", "web", registerPath, `{"ID":"DB","Name":"web","Checks":[{"TTL":"1h"},{"TTL":"1h"}]}`, 200, ""},
		{"alias of a service", "web", registerPath, `{"Name":"web","Check":{"AliasService":"db"}}`, 403, `'service:read' on "db"`},
		{"alias through the node's name", "web", check, `{"Name":"c","ServiceID":"web-app","AliasNode":"N1","AliasService":"db"}`, 403, `'service:read' on "db"`},
		{"alias of this node", "web", registerPath, `{"Name":"web","Check":{"AliasNode":"n1"}}`, 403, `'node:read' on "n1"`},
		{"alias of another node", "web", registerPath, `{"Name":"web","Check":{"AliasNode":"n2","AliasService":"db"}}`, 403, `'node:read' on "n2"`},
		{"alias in a sidecar", "web", registerPath, `{"Name":"web","Connect":{"SidecarService":{"Check":{"AliasService":"db"}}}}`, 403, `"db"`},
		{"aliases with permission", "reader", registerPath, `{"Name":"web","Checks":[{"AliasService":"db"},{"AliasNode":"n2"}]}`, 200, ""},
		{"node maintenance by ID", "web", registerPath, `{"Name":"web","Check":{"CheckID":"_node_maintenance","TTL":"1h"}}`, 400, "reserved"},
		{"service maintenance by ID", "root", registerPath, `{"Name":"web","Checks":[{"ID":"_service_maintenance:x","TTL":"1h"}]}`, 400, "reserved"},
		{"serfHealth in a sidecar", "web", registerPath, `{"Name":"web","Connect":{"SidecarService":{"Check":{"ID":"serfHealth","TTL":"1h"}}}}`, 400, "reserved"},
		{"serfHealth in another case", "web", check, `{"Name":"SERFHEALTH","ServiceID":"web-app","TTL":"1h"}`, 400, "reserved"},
		{"an ID that the catalog cannot store", "web", registerPath, `{"ID":"db\u0000","Name":"web"}`, 400, "NUL"},
		{"the servers' ID in another case", "web", registerPath, `{"ID":"Consul","Name":"web"}`, 403, "consul"},
		{"check with another's ID", "web", check, `{"Name":"service:db:1","ServiceID":"web-app","TTL":"1h"}`, 403, `"db"`},
		{"script check of another service", "web", check, `{"Name":"c","ServiceID":"db","Args":["x"],"Interval":"1s"}`, 403, `"db"`},
		{"update", "reader", "/v1/agent/check/pass/service:db:1", "", 403, `"db"`},
		{"update of a check without TTL", "web", "/v1/agent/check/pass/_service_maintenance:db", "", 403, `"db"`},
		{"end of maintenance", "web", "/v1/agent/service/maintenance/db?enable=false", "", 403, `"db"`},
		{"repeated maintenance", "web", "/v1/agent/service/maintenance/db?enable=true", "", 403, `"db"`},
		{"end of no maintenance", "web", "/v1/agent/maintenance?enable=false", "", 403, `'node:write'`},
		{"removal of maintenance", "web", "/v1/agent/check/deregister/_service_maintenance:db", "", 403, `"db"`},
		{"sidecar goes with its service", "app", "/v1/agent/service/deregister/web-app", "", 200, ""},
		{"sidecar of another service stays", "web", "/v1/agent/service/deregister/web-odd", "", 403, `"db-px"`},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newMultiTenantFixture(t)
			before := f.dumpState(t)
			w := f.do("PUT", c.path, c.body, "X-Consul-Token", c.token)
			if w.Code != c.status || !strings.Contains(w.Body.String(), c.text) {
				t.Errorf("%s %s: got %d %s, want %d with %s", c.path, c.body, w.Code, w.Body, c.status, c.text)
			}
			if after := f.dumpState(t); c.status != 200 && after != before {
				t.Errorf("the state changed:\n got %s\nwant %s", after, before)
			}
			if check := f.state.Check("service:db:1"); check == nil || check.ServiceName != "db" {
				t.Errorf("db's check is now %+v", check)
			}
		})
	}
}

func TestAnonymousRegistrationsHaveTheAnonymousToken(t *testing.T) {
	f := newMultiTenantFixture(t)
	for _, item := range f.state.Pending() {
		f.state.Acknowledge(&item)
	}
	f.do("PUT", registerPath, `{"Name":"web","Check":{"TTL":"1h"},"Connect":{"SidecarService":{}}}`)
	f.do("PUT", "/v1/agent/check/register", `{"Name":"c","ServiceID":"web","TTL":"1h"}`)
	pending := f.state.Pending()
	if len(pending) != 2 {
		t.Fatalf("got %d writes, want the service and its sidecar with their checks: %+v", len(pending), pending)
	}
	for _, item := range pending {
		if item.Token != "anonymous" {
			t.Errorf("%+v: got token %q, want anonymous", item, item.Token)
		}
	}
}

func TestHealthListsNodeChecksOnlyWithNodeRead(t *testing.T) {
	f := newMultiTenantFixture(t)
	for _, path := range []string{"/v1/agent/health/service/id/web-app", "/v1/agent/health/service/name/web-app"} {
		for token, want := range map[string]bool{"web": false, "reader": true} {
			w := f.do("GET", path, "", "X-Consul-Token", token)
			if got := strings.Contains(w.Body.String(), "service:z"); got != want || w.Code != 503 {
				t.Errorf("%s as %s: got %d %s, want 503 and the node check listed: %v", path, token, w.Code, w.Body, want)
			}
		}
	}
}

func TestListsAndErrorsAreBounded(t *testing.T) {
	list := func(n int) string { return "[" + strings.Repeat("{},", n-1) + "{}]" }
	for _, c := range []struct {
		name, body string
		status     int
	}{
		{"checks", `{"Name":"x","Checks":` + list(1025) + `}`, 413},
		{"checks of a sidecar", `{"Name":"x","Connect":{"SidecarService":{"Checks":` + list(1025) + `}}}`, 413},
		{"errors", `{"Name":"x","Kind":"connect-proxy","Proxy":{"Upstreams":` + list(2000) + `}}`, 400},
	} {
		f := newFixture(t)
		f.buildMux(t)
		if w := f.do("PUT", registerPath, c.body); w.Code != c.status || w.Body.Len() > 2048 {
			t.Errorf("%s: got %d with %d bytes (%.200s), want %d and a short text", c.name, w.Code, w.Body.Len(), w.Body, c.status)
		}
	}
}

// TestSmallBodiesTakeLittleMemory sends the largest bodies that are decoded for callers without any permission.
func TestSmallBodiesTakeLittleMemory(t *testing.T) {
	const size, limit = 4 << 10, 20*(4<<10) + 256<<10
	f := newFixture(t)
	f.buildMux(t)
	nested := `{"Connect":{"SidecarService":{"Proxy":{"Upstreams":[{%s}]}}}}`
	var members strings.Builder
	for i := 0; members.Len() < size-100; i++ {
		fmt.Fprintf(&members, `"%x":1,`, i)
	}
	for name, body := range map[string]string{
		"an error at the deepest level": fmt.Sprintf(nested, `"Datacenter":"`+strings.Repeat("a", size-100)+`","Unknown":1`),
		"the same with an underscore":   fmt.Sprintf(nested, `"Datacenter":"`+strings.Repeat("<", size-100)+`","Un_known":1`),
		"many unknown members":          fmt.Sprintf(nested, members.String()+`"last":1`),
		"the same in snake case":        fmt.Sprintf(nested, members.String()+`"la_st":1`),
		"repeated members":              "{" + strings.Repeat(`"Check":{},`, 31) + `"Unknown":1}`,
	} {
		f.do("PUT", registerPath, body) // fills the caches of encoding/json
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		w := f.do("PUT", registerPath, body)
		runtime.ReadMemStats(&after)
		if got := after.TotalAlloc - before.TotalAlloc; w.Code != 400 || got > limit {
			t.Errorf("%s: got status %d and allocated %d bytes, want 400 and at most %d", name, w.Code, got, limit)
		}
	}
}
