package local

import (
	"strings"

	"github.com/ctl-sh/ctl/internal/state/acl/authz"
)

// caller is the client for whom changes are made. It derives the permissions for a change from the rows that the change
// creates, replaces, deletes or names. storage.registering is held from then until the change is made, so no other
// registration can come between.
type caller struct {
	auth   authz.Authorizer // nil for the agent itself
	target *registry
}

// WithAuthorizer returns a State for a client's request. It has the same registrations as s, but its methods that
// register, deregister or update fail with PermissionDenied, and change nothing, unless auth allows all their effects.
func (s *State) WithAuthorizer(auth authz.Authorizer) *State {
	return &State{s.storage, caller{auth: auth, target: s.registry}}
}

// require fails with PermissionDenied unless the caller has a permission.
func (cl caller) require(r authz.Resource, name string, a authz.Access) error {
	if cl.auth == nil || cl.auth.Allow(r, name, a) {
		return nil
	}
	return authz.DeniedError(cl.auth, r, name, a)
}

// requireWrite requires write permission for a service or, if its name is "", for this node.
func (cl caller) requireWrite(service string) error {
	if service == "" {
		return cl.require(authz.Node, cl.target.cfg.Node.Name, authz.Write)
	}
	return cl.require(authz.Service, service, authz.Write)
}

// authorizeService authorizes the registration of a service with its checks. The caller holds registry.mu.
func (cl caller) authorizeService(one *registration) error {
	row := one.instance.row
	if err := cl.requireWrite(row.Service); err != nil {
		return err
	}
	// The other services that it affects; "" is none.
	var replaced, represented, destination string
	if old := cl.target.services[row.ID]; old != nil {
		replaced = old.row.Service
	}
	if row.Kind == kindProxy && row.Proxy != nil {
		represented = row.Proxy.DestinationServiceName
		// The destination of a sidecar is usually the service that the same request replaces.
		if i := cl.target.services[row.Proxy.DestinationServiceID]; i != nil {
			destination = i.row.Service
		}
	}
	for _, name := range [...]string{represented, replaced, destination} {
		if name == "" || name == row.Service {
			continue
		}
		if err := cl.requireWrite(name); err != nil {
			return err
		}
	}
	for id, c := range one.checks {
		if err := cl.authorizeCheck(id, c); err != nil {
			return err
		}
	}
	return nil
}

// authorizeCheck authorizes the effects of a new check beyond its own service: on the check that it replaces, and on
// the target of an alias. The caller holds registry.mu.
func (cl caller) authorizeCheck(id string, c *check) error {
	if old := cl.target.checks[id]; old != nil && old.row.ServiceName != c.row.ServiceName {
		if err := cl.requireWrite(old.row.ServiceName); err != nil {
			return err
		}
	}
	return cl.authorizeAlias(c)
}

// authorizeDeregistration authorizes the removal of an existing service. Its sidecar is removed with it, which needs no
// further permission as long as the sidecar is a proxy of this service. The caller holds registry.mu.
func (cl caller) authorizeDeregistration(i *instance) error {
	if err := cl.requireWrite(i.row.Service); err != nil {
		return err
	}
	sidecar := cl.target.services[i.row.ID+sidecarSuffix]
	if sidecar == nil || !sidecar.sidecar || sidecar.represents() == i.row.Service {
		return nil
	}
	return cl.requireWrite(sidecar.row.Service)
}

// isReservedCheck reports whether only the agent or the leader may register a check with this ID. Letter case is
// ignored, so that no check can pass for one of theirs.
func isReservedCheck(id string) bool {
	hasPrefix := len(id) >= len(serviceMaintenance) && strings.EqualFold(id[:len(serviceMaintenance)], serviceMaintenance)
	return hasPrefix || strings.EqualFold(id, NodeMaintenance) || strings.EqualFold(id, serfHealth)
}
