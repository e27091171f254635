package local

import (
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
)

// caller is the client on whose behalf changes are made. It derives the required permissions from the rows that a
// change creates, replaces, deletes or references. storage.writeMu is held from then until the change is made, so no
// other registration can interleave.
type caller struct {
	auth authz.Authorizer // nil for the agent itself
	reg  *registry
}

// WithAuthorizer returns a State for a client's request. It has the same registrations as s, but its methods that
// register, deregister or update fail with PermissionDenied, and change nothing, unless auth allows all their effects.
func (s *State) WithAuthorizer(auth authz.Authorizer) *State {
	return &State{s.storage, caller{auth: auth, reg: s.registry}}
}

// requirePermission fails with PermissionDenied unless the caller has the permission.
func (cl caller) requirePermission(r authz.Resource, name string, a authz.Access) error {
	if cl.auth == nil || cl.auth.Allow(r, name, a) {
		return nil
	}
	return authz.DeniedError(cl.auth, r, name, a)
}

// requireServiceOrNodeWrite requires write permission for a service or, if its name is "", for this node.
func (cl caller) requireServiceOrNodeWrite(service string) error {
	if service == "" {
		return cl.requirePermission(authz.Node, cl.reg.cfg.Node.Name, authz.Write)
	}
	return cl.requirePermission(authz.Service, service, authz.Write)
}

// authorizeService authorizes the registration of a service with its checks. The caller holds registry.mu.
func (cl caller) authorizeService(reg *registration) error {
	row := reg.instance.row
	if err := cl.requireServiceOrNodeWrite(row.Service); err != nil {
		return err
	}
	// The other services that it affects; "" is none.
	var replaced, represented, destination string
	if old := cl.reg.services[row.ID]; old != nil {
		replaced = old.row.Service
	}
	if strings.EqualFold(row.ID, api.ConsulService) { // on a server, it takes the place of the leader's registration
		if err := cl.requireServiceOrNodeWrite(api.ConsulService); err != nil {
			return err
		}
	}
	if row.Kind == api.KindConnectProxy && row.Proxy != nil {
		represented = row.Proxy.DestinationServiceName
		// The destination of a sidecar is usually the service that the same request replaces.
		if i := cl.reg.services[row.Proxy.DestinationServiceID]; i != nil {
			destination = i.row.Service
		}
	}
	for _, name := range [...]string{represented, replaced, destination} {
		if name == "" || name == row.Service {
			continue
		}
		if err := cl.requireServiceOrNodeWrite(name); err != nil {
			return err
		}
	}
	for id, c := range reg.checks {
		if err := cl.authorizeCheck(id, c); err != nil {
			return err
		}
	}
	return nil
}

// authorizeCheck authorizes the effects of a new check beyond its own service: on the check that it replaces, and on
// the target of an alias. The caller holds registry.mu.
func (cl caller) authorizeCheck(id string, c *checkState) error {
	if old := cl.reg.checks[id]; old != nil && old.row.ServiceName != c.row.ServiceName {
		if err := cl.requireServiceOrNodeWrite(old.row.ServiceName); err != nil {
			return err
		}
	}
	return cl.authorizeAlias(c)
}

// authorizeDeregistration authorizes the removal of an existing service. Its sidecar is removed with it, which needs no
// further permission as long as the sidecar is a proxy of this service. The caller holds registry.mu.
func (cl caller) authorizeDeregistration(i *instance) error {
	if err := cl.requireServiceOrNodeWrite(i.row.Service); err != nil {
		return err
	}
	sidecar := cl.reg.services[i.row.ID+sidecarSuffix]
	if sidecar == nil || !sidecar.sidecar || sidecar.destinationService() == i.row.Service {
		return nil
	}
	return cl.requireServiceOrNodeWrite(sidecar.row.Service)
}

// isReservedCheckID reports whether only the agent or the leader is allowed to register a check with this ID. It
// ignores case, so that no check can impersonate one of theirs.
func isReservedCheckID(id string) bool {
	hasPrefix := len(id) >= len(api.ServiceMaintenanceCheckPrefix) && strings.EqualFold(id[:len(api.ServiceMaintenanceCheckPrefix)], api.ServiceMaintenanceCheckPrefix)
	return hasPrefix || strings.EqualFold(id, api.NodeMaintenanceCheckID) || strings.EqualFold(id, api.SerfHealthCheckID)
}
