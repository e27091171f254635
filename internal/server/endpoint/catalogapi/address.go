package catalogapi

import (
	"context"
	"net/netip"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// handleGetAddressOwner returns the node or service that has the address ?ip, for reverse DNS lookups. The response for a
// hidden owner is the same as for none, including its headers.
func (a *catalogAPI) handleGetAddressOwner(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	ip, err := netip.ParseAddr(r.Query.Get("ip"))
	if err != nil {
		return nil, failure.New(failure.BadRequest, "Invalid value for ?ip: must be an IPv4 or IPv6 address")
	}
	if _, permissive := auth.(authz.Lenient); !permissive { // the header must not depend on the address
		r.Visible(auth.AllowPrefix(authz.Node, "", authz.Read) && auth.AllowPrefix(authz.Service, "", authz.Read))
	}
	var owner api.AddressOwner
	_, err = a.Reader.Read(ctx, r.Options, func(_ store.WatchSet, tx *store.Txn) (_ query.Result, err error) {
		owner, err = findAddressOwner(tx, auth, ip)
		return query.Result{Found: true}, err
	})
	return &httpapi.Response{Body: owner}, err
}

// findAddressOwner returns the first readable node with the address or, if there is none, the first readable service.
func findAddressOwner(tx *store.Txn, auth authz.Authorizer, ip netip.Addr) (owner api.AddressOwner, err error) {
	nodes, err := catalog.NodesWithIP(tx, ip)
	if err != nil {
		return owner, err
	}
	for _, n := range nodes {
		if auth.Allow(authz.Node, n.Node, authz.Read) {
			return api.AddressOwner{Node: n.Node}, nil
		}
	}
	instances, err := catalog.ServicesWithIP(tx, ip)
	for _, s := range instances {
		isFirst := owner.Service == "" || s.Service < owner.Service
		if isFirst && auth.Allow(authz.Service, s.Service, authz.Read) && auth.Allow(authz.Node, s.Node, authz.Read) {
			owner.Service = s.Service
		}
	}
	return owner, err
}
