package serviceapi_test

import (
	"encoding/json"
	"net/http"
	"slices"
	"testing"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/acl/rules/rulestest"
)

func TestBlockedIsFiltered(t *testing.T) {
	f := newFixture(t)
	f.buildMux(t)
	f.do(http.MethodPut, "/v1/agent/service/register", `{"Name":"web"}`)
	f.do(http.MethodPut, "/v1/agent/service/register", `{"Name":"gone"}`)
	f.do(http.MethodPut, "/v1/agent/service/deregister/gone", "")
	f.do(http.MethodPut, "/v1/agent/check/register", `{"Name":"disk","TTL":"1h"}`)
	for _, item := range f.state.Pending() {
		f.state.Reject(&item, "denied")
	}
	for rules, want := range map[string][]string{
		``:                                  nil,
		`service "web" { policy = "read" }`: {"web"},
		`node "n1" { policy = "read" }`:     {"disk"},
		`agent "n1" { policy = "read" }`:    {"disk", "gone", "web"},
	} {
		f.api.Authz = &rulestest.Policy{Rules: rules}
		w := f.do(http.MethodGet, "/v1/ctl/blocked", "")
		var list []api.Blocked
		if err := json.Unmarshal(w.Body.Bytes(), &list); err != nil || list == nil {
			t.Fatalf("rules %q: got %d %s, want a list", rules, w.Code, w.Body)
		}
		var got []string
		for _, b := range list {
			got = append(got, b.ServiceID+b.CheckID)
		}
		if !slices.Equal(got, want) {
			t.Errorf("rules %q: got %v, want %v", rules, got, want)
		}
	}
}
