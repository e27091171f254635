package txnapi_test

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

func TestEscapeHatchesNeedMeshWrite(t *testing.T) {
	for _, verb := range []string{"set", "cas"} {
		body := `[{"Service":{"Verb":"` + verb + `","Node":"s1","Service":{"Kind":"connect-proxy","ID":"p","Service":"p","Port":1,
			"Proxy":{"DestinationServiceName":"web","Config":{"Envoy_Bootstrap_JSON_Tpl":"x"}}}}}]`
		if status, got := newTestCluster(t, meshPermission(false)).doTxn(body); status == 200 || !strings.Contains(got, "mesh:write") {
			t.Errorf("%s without mesh:write: got %d %s, want a denial", verb, status, got)
		}
		if status, got := newTestCluster(t, meshPermission(true)).doTxn(body); status != 200 {
			t.Errorf("%s with mesh:write: got %d %s, want 200", verb, status, got)
		}
	}
}
