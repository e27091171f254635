package configentryapi_test

import (
	"context"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/server/endpoint/configentryapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
)

// meshPermission allows everything, except the resource mesh if it is false.
type meshPermission bool

func (m meshPermission) Resolve(context.Context, string) (authz.Authorizer, error) { return m, nil }
func (m meshPermission) AllowPrefix(authz.Resource, string, authz.Access) bool     { return true }
func (m meshPermission) Allow(r authz.Resource, _ string, _ authz.Access) bool {
	return bool(m) || r != authz.Mesh
}

func TestProtectionsAreEnforcedOrRejected(t *testing.T) {
	t.Parallel()
	const (
		web      = `"Kind":"service-defaults","Name":"web",`
		required = `"EnvoyExtensions":[{"Name":"builtin/wasm"},{"Name":"builtin/ext-authz","Required":true}]`
		jwt      = `{"JWT":{"Providers":[{"Name":"p"}]}}`
	)
	for _, c := range []struct {
		entry string
		mesh  meshPermission
		want  string
	}{
		{web + `"UpstreamConfig":{"Defaults":{"ConnectTimeoutMs":1}}`, false, "true"},
		{web + `"UpstreamConfig":{"Defaults":{"envoy_listener_json":"x"}}`, false, "mesh:write"},
		{web + `"UpstreamConfig":{"Overrides":[{"Name":"db","EnvoyClusterJSON":"x"}]}`, false, "mesh:write"},
		{web + `"UpstreamConfig":{"Overrides":[{"Name":"db","EnvoyClusterJSON":"x"}]}`, true, "true"},
		{web + `"EnvoyExtensions":[{"Name":"builtin/wasm"}]`, true, "true"},
		{web + required, true, "does not apply Envoy extensions"},
		{`"Kind":"proxy-defaults","Name":"global",` + required, true, "does not apply Envoy extensions"},
		{`"Kind":"api-gateway","Name":"gw","Listeners":[{"Name":"l","Port":1,"Protocol":"tcp","Default":` + jwt + `}]`, true, "do not verify JWTs"},
		{`"Kind":"http-route","Name":"r","Rules":[{"Services":[{"Name":"web","Filters":` + jwt + `}]}]`, true, "do not verify JWTs"},
		{
			`"Kind":"jwt-provider","Name":"p","JSONWebKeySet":{"Remote":{"URI":"http://a/keys",
				"JWKSCluster":{"TLSCertificates":{"TrustedCA":{"Filename":"ca.pem"}}}}}`, true, "use an https URI",
		},
	} {
		s := newServer(t, c.mesh, configentryapi.Config{})
		for _, route := range []string{"POST /v1/ctl/config/check", "PUT /v1/config"} {
			status, got := s.doRequest(route + " {" + c.entry + "}")
			if (status == 200) != (c.want == "true") || !strings.Contains(got, c.want) {
				t.Errorf("%s {%s} with mesh:write %t: got %d %s, want %s", route, c.entry, c.mesh, status, got, c.want)
			}
		}
	}
}
