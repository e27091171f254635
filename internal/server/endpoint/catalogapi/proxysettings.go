package catalogapi

import (
	"cmp"

	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/configentry"
	"github.com/ctl-sh/ctl/internal/state/proxydefaults"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// AuthorizeProxySettings fails if registering s on a node adds an Envoy escape hatch without mesh:write, or a required
// Envoy extension. The caller must have checked service:write.
//
// Settings that the stored instance or the config entries already contain are allowed: agents register merged settings
// with the service's token.
func AuthorizeProxySettings(tx *store.Txn, auth authz.Authorizer, node string, s *catalog.Service) error {
	if s == nil {
		return nil
	}
	if r := proxydefaults.FindRestricted(s.Proxy); !r.EscapeHatch && r.Unenforced == nil {
		return nil
	}
	approved := proxydefaults.InheritedDocuments(cmp.Or(s.MeshServiceName(), s.Service), configentry.Entries{Tx: tx})
	stored, err := catalog.ServiceByID(tx, node, cmp.Or(s.ID, s.Service))
	if err != nil {
		return err
	}
	if stored != nil {
		approved = append(approved, stored.Proxy)
	}
	r := proxydefaults.FindRestricted(s.Proxy, approved...)
	if r.EscapeHatch && !auth.Allow(authz.Mesh, "", authz.Write) {
		return authz.DeniedError(auth, authz.Mesh, "", authz.Write)
	}
	return failure.Wrap(failure.BadRequest, r.Unenforced)
}
