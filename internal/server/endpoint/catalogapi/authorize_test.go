package catalogapi_test

import (
	"bytes"
	"context"
	"net/http"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/state/acl/rules/rulestest"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

const (
	victimID = "11111111-1111-1111-1111-111111111111"
	otherID  = "22222222-2222-2222-2222-222222222222"
	// tenantRules allows writing the tenant's own node and services, and reading nothing else.
	tenantRules = `node "mine" { policy = "write" } service_prefix "web" { policy = "write" }`
)

// newTenantCatalog returns a catalog with another tenant's objects, whose service and node names contain "secret".
func newTenantCatalog(t *testing.T, rules string) (*setup, *store.DB) {
	t.Helper()
	a, db := newWritableSetup(t)
	mustRegister(t, newMux(t, a),
		`{"Node":"secret1","ID":"`+victimID+`","Address":"192.0.2.9"}`,
		`{"Node":"n1","ID":"`+otherID+`","Address":"192.0.2.9","Service":{"ID":"x","Service":"secret"},
			"Checks":[{"CheckID":"of-x","ServiceID":"x"},{"CheckID":"disk"}]}`,
		`{"Node":"n1","SkipNodeUpdate":true,"Service":{"Service":"web"},"Check":{"CheckID":"of-web","ServiceID":"web"}}`,
		`{"Node":"n1","SkipNodeUpdate":true,
			"Service":{"Kind":"connect-proxy","Service":"web-proxy","Port":1,"Proxy":{"DestinationServiceName":"secret"}}}`)
	a.Authz = &rulestest.Policy{Rules: rules}
	return a, db
}

// registrationOnN1 returns a registration that leaves the node n1 unchanged.
func registrationOnN1(fields string) string {
	return `{"Node":"n1","SkipNodeUpdate":true,` + fields + `}`
}

func TestPermissionsDependOnEffects(t *testing.T) {
	t.Parallel()
	const allButOne = `node_prefix "" { policy = "write" } node "secret1" { policy = "deny" }`
	for _, tt := range []struct {
		name, rules, path, body string
		want                    int
	}{
		{"SkipNodeUpdate creates a node", "", "register", `{"Node":"new","SkipNodeUpdate":true}`, 403},
		{"a service on a new node", tenantRules, "register", `{"Node":"new","SkipNodeUpdate":true,"Service":{"Service":"web"}}`, 403},
		{"a write without effects", "", "register", `{"Node":"n1","SkipNodeUpdate":true}`, 403},
		{"a check of a missing service", "", "register", registrationOnN1(`"Check":{"Name":"c","ServiceID":"none"}`), 403},
		{"the ID of another node", tenantRules, "register", `{"Node":"mine","Address":"a","ID":"` + victimID + `"}`, 403},
		{"that ID with SkipNodeUpdate", tenantRules, "register", `{"Node":"mine","SkipNodeUpdate":true,"ID":"` + victimID + `"}`, 403},
		{"a rename with both permissions", allButOne, "register", `{"Node":"mine","Address":"a","ID":"` + otherID + `"}`, 200},
		{"a denied node in capitals", allButOne, "register", `{"Node":"SECRET1","Address":"a"}`, 403},
		{"its removal", allButOne, "deregister", `{"Node":"SECRET1"}`, 403},
		{"an unchanged node", tenantRules, "register", `{"Node":"n1","ID":"` + otherID + `","Address":"192.0.2.9","Service":{"Service":"web"}}`, 200},
		{"a changed node", tenantRules, "register", `{"Node":"n1","Address":"192.0.2.9","Service":{"Service":"web"}}`, 403},
		{"the ID of another service", tenantRules, "register", registrationOnN1(`"Service":{"ID":"x","Service":"web"}`), 403},
		{"the ID of another service's proxy", tenantRules, "register", registrationOnN1(`"Service":{"Service":"web-proxy"}`), 403},
		{"the removal of that proxy", tenantRules, "deregister", `{"Node":"n1","ServiceID":"web-proxy"}`, 403},
		{"another service's check by its implied ID", tenantRules, "register", registrationOnN1(`"Check":{"Name":"of-x","ServiceID":"web"}`), 403},
		{"a check of the node", tenantRules, "register", registrationOnN1(`"Check":{"Name":"disk","ServiceID":"web"}`), 403},
		{"a service's check for the node", allButOne, "register", registrationOnN1(`"Check":{"Name":"of-x"}`), 403},
		{"serfHealth on a service", tenantRules, "register", registrationOnN1(`"Check":{"Name":"serfHealth","ServiceID":"web"}`), 403},
		{"node maintenance on a service", tenantRules, "register", registrationOnN1(`"Check":{"Name":"_node_maintenance","ServiceID":"web"}`), 403},
		{"another service's maintenance", tenantRules, "register", registrationOnN1(`"Check":{"Name":"_service_maintenance:x","ServiceID":"web"}`), 403},
		{"its own maintenance", tenantRules, "register", registrationOnN1(`"Check":{"Name":"_service_maintenance:web","ServiceID":"web"}`), 200},
		{"the removal of another service", tenantRules, "deregister", `{"Node":"n1","ServiceID":"x"}`, 403},
		{"the removal of its check", tenantRules, "deregister", `{"Node":"n1","CheckID":"of-x"}`, 403},
		{"node:write removes services", allButOne, "deregister", `{"Node":"n1","ServiceID":"x"}`, 200},
		{"a conflict without permissions", "", "register?node-id=" + victimID, registrationOnN1(`"Service":{"Service":"web"}`), 403},
		{"a conflict on removal", "", "deregister?node-id=" + victimID, `{"Node":"n1"}`, 403},
		{"a conflict without node:read", tenantRules, "register?node-id=" + victimID, registrationOnN1(`"Service":{"Service":"web"}`), 409},
		{"two spellings of the destination", tenantRules, "register", registrationOnN1(`"Service":{"Kind":"connect-proxy","Service":"web2","Port":1,
			"Proxy":{"DestinationServiceName":"web","destinationservicename":"db"}}`), 403},
		{"too many checks", tenantRules, "register", registrationOnN1(`"Checks":[` + strings.Repeat(`{},`, 2048) + `{}]`), 413},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			a, db := newTenantCatalog(t, tt.rules)
			before := storetest.Dump(t, db)
			w := doRequest(newMux(t, a), http.MethodPut, "/v1/catalog/"+tt.path, tt.body)
			if w.Code != tt.want {
				t.Errorf("%s: got %d %s, want %d", tt.body, w.Code, w.Body, tt.want)
			}
			if tt.want != http.StatusOK && !bytes.Equal(storetest.Dump(t, db), before) {
				t.Errorf("%s changed the state", tt.body)
			}
			for _, hidden := range []string{"secret", "192.0.2.9", otherID} {
				if strings.Contains(w.Body.String(), hidden) {
					t.Errorf("%s: the response %s reveals %s", tt.body, w.Body, hidden)
				}
			}
		})
	}
}

func TestAgentRetriesUntilTheLeaderRegistersItsNode(t *testing.T) {
	t.Parallel()
	const memberID = "33333333-3333-3333-3333-333333333333"
	for _, tt := range []struct {
		name, rules, node, from string
		want                    int
	}{
		{"the member's agent", tenantRules, "new", memberID, 503},
		{"without a permission for the service", "", "new", memberID, 403},
		{"another client", tenantRules, "new", otherID, 403},
		{"a denial on a registered node", tenantRules, "n1", memberID, 403},
	} {
		a, _ := newTenantCatalog(t, tt.rules)
		a.Member = func(string) (id, address string, alive bool) { return memberID, "192.0.2.1", true }
		body := `{"Node":"` + tt.node + `","SkipNodeUpdate":true,"Service":{"ID":"x","Service":"web"}}`
		if w := doRequest(newMux(t, a), http.MethodPut, "/v1/catalog/register?node-id="+tt.from, body); w.Code != tt.want {
			t.Errorf("%s: got %d %s, want %d", tt.name, w.Code, w.Body, tt.want)
		}
	}
}

func TestDenialDoesNotDependOnState(t *testing.T) {
	t.Parallel()
	full, _ := newTenantCatalog(t, "")
	empty, _ := newWritableSetup(t)
	empty.Authz = full.Authz
	for _, tt := range []struct{ path, body string }{
		{"catalog/register", `{"Node":"n1","SkipNodeUpdate":true}`},
		{"catalog/register", registrationOnN1(`"Check":{"Name":"c","ServiceID":"x"}`)},
		{"catalog/register", registrationOnN1(`"Service":{"ID":"x","Service":"web"}`)},
		{"catalog/deregister", `{"Node":"n1","ServiceID":"x"}`},
		{"catalog/deregister", `{"Node":"n1","CheckID":"of-x"}`},
		{"ctl/catalog?node-id=" + victimID, `[{"Deregister":{"Node":"n1"}},{"Register":{"Node":"n1","SkipNodeUpdate":true}}]`},
	} {
		got := doRequest(newMux(t, full), http.MethodPut, "/v1/"+tt.path, tt.body).Body.String()
		want := doRequest(newMux(t, empty), http.MethodPut, "/v1/"+tt.path, tt.body).Body.String()
		if got != want || !strings.Contains(got, failure.TextPermissionDenied) {
			t.Errorf("%s %s: got %s, want the denial of an empty catalog, %s", tt.path, tt.body, got, want)
		}
	}
}

// interceptor is an Applier that calls before ahead of each proposal, and fails with its error.
type interceptor struct {
	endpoint.Applier
	before func(typ uint8) error
}

func (i interceptor) Apply(ctx context.Context, typ uint8, body codec.Message) (any, error) {
	if err := i.before(typ); err != nil {
		return nil, err
	}
	return i.Applier.Apply(ctx, typ, body)
}

func TestStateChangesBetweenAuthorizationAndApply(t *testing.T) {
	t.Parallel()
	const newID = "33333333-3333-3333-3333-333333333333"
	for _, tt := range []struct {
		name, path, body, otherPath, other string
		want                               int
	}{
		{"another node takes the ID", "register", `{"Node":"mine","Address":"a","ID":"` + newID + `"}`,
			"register", `{"Node":"n2","Address":"a","ID":"` + newID + `"}`, 403},
		{"the node is deleted", "register", registrationOnN1(`"Service":{"Service":"web"}`), "deregister", `{"Node":"n1"}`, 403},
		{"another service takes the ID", "register", registrationOnN1(`"Service":{"ID":"y","Service":"web"}`),
			"register", registrationOnN1(`"Service":{"ID":"y","Service":"db"}`), 403},
		{"another service takes the check", "deregister", `{"Node":"n1","CheckID":"of-web"}`,
			"register", registrationOnN1(`"Check":{"CheckID":"of-web","ServiceID":"x"}`), 403},
		{"the instance changes its service", "deregister", `{"Node":"n1","ServiceID":"web"}`,
			"register", registrationOnN1(`"Service":{"ID":"web","Service":"db"}`), 403},
		{"a service of the same tenant takes the ID", "register", registrationOnN1(`"Service":{"ID":"y","Service":"web"}`),
			"register", registrationOnN1(`"Service":{"ID":"y","Service":"web2"}`), 200},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			a, db := newTenantCatalog(t, tenantRules)
			operator := newSetup(db)
			operator.Applier = a.Applier
			var between []byte
			a.Applier = interceptor{a.Applier, func(uint8) error {
				if between == nil {
					if w := doRequest(newMux(t, operator), http.MethodPut, "/v1/catalog/"+tt.otherPath, tt.other); w.Code != http.StatusOK {
						t.Errorf("%s: %d %s", tt.other, w.Code, w.Body)
					}
					between = storetest.Dump(t, db)
				}
				return nil
			}}
			w := doRequest(newMux(t, a), http.MethodPut, "/v1/catalog/"+tt.path, tt.body)
			changed := !bytes.Equal(storetest.Dump(t, db), between)
			if between == nil || w.Code != tt.want || changed != (tt.want == http.StatusOK) {
				t.Errorf("%s: got %d %s, state changed: %t; want %d", tt.body, w.Code, w.Body, changed, tt.want)
			}
		})
	}
}

func TestWritesWorkWithOlderServers(t *testing.T) {
	t.Parallel()
	a, db := newTenantCatalog(t, tenantRules)
	a.Applier = interceptor{a.Applier, func(typ uint8) error {
		if format, _ := db.CommandFormat(typ); format > 4 {
			return failure.New(failure.Unsupported, "upgrade the servers")
		}
		return nil
	}}
	mux, before := newMux(t, a), dumpInstances(t, db)
	mustRegister(t, mux, registrationOnN1(`"Service":{"Service":"web2"}`))
	if dumpInstances(t, db) == before {
		t.Error("the service was not registered")
	}
	w := doRequest(mux, http.MethodPut, "/v1/catalog/deregister", `{"Node":"n1","ServiceID":"web2"}`)
	if got := dumpInstances(t, db); w.Code != http.StatusOK || got != before {
		t.Errorf("deregister: %d %s; got %s, want %s", w.Code, w.Body, got, before)
	}
}
