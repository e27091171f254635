package serviceapi

import (
	"context"

	"github.com/ctl-sh/ctl/internal/agent/local"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// authorizeProxySettings requires mesh:write if the proxy settings of a service contain raw Envoy configuration, and
// rejects required Envoy extensions.
func (a *API) authorizeProxySettings(ctx context.Context, r *httpapi.Request, d *local.ServiceDefinition) error {
	restricted := d.RestrictedSettings()
	if restricted.EscapeHatch {
		if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Mesh, "", authz.Write); err != nil {
			return err
		}
	}
	return failure.Wrap(failure.BadRequest, restricted.Unenforced)
}
