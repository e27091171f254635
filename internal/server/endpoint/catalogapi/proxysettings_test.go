package catalogapi_test

import (
	"context"
	"net/http"
	"testing"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/configentry"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
)

// meshPermission allows everything, except the resource mesh if it is false.
type meshPermission bool

func (m meshPermission) Resolve(context.Context, string) (authz.Authorizer, error) { return m, nil }
func (m meshPermission) AllowPrefix(authz.Resource, string, authz.Access) bool     { return true }
func (m meshPermission) Allow(r authz.Resource, _ string, _ authz.Access) bool {
	return bool(m) || r != authz.Mesh
}

func TestRestrictedProxySettings(t *testing.T) {
	db := storetest.Open(t, catalog.Module(), configentry.Module())
	a := newSetup(db)
	a.Applier = &immediateApplier{t: t, db: db, index: 10}
	defaults, err := entry.Parse([]byte(`{"Kind":"proxy-defaults","Name":"global","Config":{"envoy_tracing_json":"central"},
		"EnvoyExtensions":[{"Name":"builtin/wasm","Required":true}]}`))
	if err != nil {
		t.Fatal(err)
	}
	tx, _ := db.Read()
	change, _, err := configentry.Prepare(tx, &configentry.Proposal{Kind: entry.KindProxyDefaults, Name: entry.GlobalName, Entry: defaults})
	if err == nil {
		_, err = a.Applier.Apply(t.Context(), configentry.TypeChange, change)
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name, settings string
		mesh           meshPermission
		want           int
	}{
		{"ordinary settings", `"Config":{"protocol":"http"}`, false, 200},
		{"escape hatch", `"Config":{"envoy_local_cluster_json":"a"}`, false, 403},
		{"escape hatch of an upstream", `"upstreams":[{"destinationName":"db","localBindPort":1,"config":{"EnvoyListenerJSON":"a"}}]`, false, 403},
		{"escape hatch with mesh:write", `"Config":{"envoy_local_cluster_json":"a"}`, true, 200},
		{"stored escape hatch", `"Config":{"envoy_local_cluster_json":"a","protocol":"tcp"}`, false, 200},
		{"changed escape hatch", `"Config":{"envoy_local_cluster_json":"b"}`, false, 403},
		{"inherited escape hatch", `"Config":{"envoy_tracing_json":"central"}`, false, 200},
		{"replaced inherited escape hatch", `"Config":{"envoy_tracing_json":"own"}`, false, 403},
		{"required extension", `"EnvoyExtensions":[{"Name":"builtin/lua","Required":true}]`, true, 400},
		{"inherited required extension", `"EnvoyExtensions":[{"Name":"builtin/wasm","Required":true}]`, false, 200},
	} {
		a.Authz = c.mesh
		body := `{"Node":"n1","Address":"10.0.0.1","Service":{"Kind":"connect-proxy","Service":"web-proxy","Port":1,
			"Proxy":{"DestinationServiceName":"web",` + c.settings + `}}}`
		if w := doRequest(newMux(t, a), http.MethodPut, "/v1/catalog/register", body); w.Code != c.want {
			t.Errorf("%s: got %d %s, want %d", c.name, w.Code, w.Body, c.want)
		}
	}
}
