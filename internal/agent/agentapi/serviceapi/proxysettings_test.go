package serviceapi_test

import (
	"context"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/state/acl/authz"
)

// meshPermission allows everything, except the resource mesh if it is false.
type meshPermission bool

func (m meshPermission) Resolve(context.Context, string) (authz.Authorizer, error) { return m, nil }
func (m meshPermission) AllowPrefix(authz.Resource, string, authz.Access) bool     { return true }
func (m meshPermission) Allow(r authz.Resource, _ string, _ authz.Access) bool {
	return bool(m) || r != authz.Mesh
}

func TestRestrictedProxySettings(t *testing.T) {
	const (
		proxy   = `{"Name":"p","Kind":"connect-proxy","Port":1,"Proxy":{"DestinationServiceName":"web",SETTINGS}}`
		sidecar = `{"Name":"web","Port":1,"Connect":{"sidecar_service":{"proxy":{SETTINGS}}}}`
		gateway = `{"Name":"gw","Kind":"mesh-gateway","Port":1,"Proxy":{SETTINGS}}`
	)
	for _, c := range []struct {
		settings string
		mesh     meshPermission
		want     int
	}{
		{`"Config":{"protocol":"http"}`, false, 200},
		{`"Config":{"envoy_bootstrap_json_tpl":"x"}`, false, 403},
		{`"Config":{"envoy_bootstrap_json_tpl":"x"}`, true, 200},
		{`"Upstreams":[{"DestinationName":"db","LocalBindPort":2,"Config":{"ENVOY_CLUSTER_JSON":"x"}}]`, false, 403},
		{`"EnvoyExtensions":[{"Name":"builtin/lua"}]`, false, 200},
		{`"envoy_extensions":[{"Name":"builtin/ext-authz","required":true}]`, true, 400},
	} {
		for _, form := range []string{proxy, sidecar, gateway} {
			if form == gateway && strings.Contains(c.settings, "Upstreams") {
				continue // invalid for a gateway
			}
			f := newFixture(t)
			f.api.Authz = c.mesh
			f.buildMux(t)
			body := strings.Replace(form, "SETTINGS", c.settings, 1)
			if w := f.do("PUT", "/v1/agent/service/register", body); w.Code != c.want {
				t.Errorf("%s with mesh:write %t: got %d %s, want %d", body, c.mesh, w.Code, w.Body, c.want)
			}
		}
	}
}
