package configentryapi

import (
	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/proxydefaults"
)

// authorizeEscapeHatches requires mesh:write if a service's upstream settings contain raw Envoy configuration. The only
// other kind that can contain it, proxy-defaults, always needs that permission.
func authorizeEscapeHatches(auth authz.Authorizer, e entry.Entry) error {
	defaults, ok := e.(*entry.ServiceDefaults)
	if !ok {
		return nil
	}
	text, err := entry.Encode(&entry.ServiceDefaults{UpstreamConfig: defaults.UpstreamConfig})
	if err != nil || !proxydefaults.FindRestricted(text).EscapeHatch || auth.Allow(authz.Mesh, "", authz.Write) {
		return err
	}
	return authz.DeniedError(auth, authz.Mesh, "", authz.Write)
}
