package acl

import (
	"strings"

	"github.com/ctl-sh/ctl/internal/state/acl/names"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// validatePolicyName fails if a policy cannot have this name.
func validatePolicyName(name string, builtin bool) error {
	switch {
	case name == "":
		return invalid("Invalid Policy: no Name is set")
	case strings.HasPrefix(name, "builtin/") && !builtin:
		return invalid("Invalid Policy: names that begin with builtin/ are reserved")
	case !names.Policy(name):
		return invalid("Invalid Policy: invalid Name. Only alphanumeric characters, a single '/', '-' and '_' are allowed")
	default:
		return nil
	}
}

// validateName checks the name of a role or auth method; what names the object.
func validateName(what, name string, valid func(string) bool) error {
	switch {
	case name == "":
		return invalid("Invalid %s: no Name is set", what)
	case !valid(name):
		return invalid("Invalid %s: invalid Name. Only alphanumeric characters, '-' and '_' are allowed", what)
	default:
		return nil
	}
}

// validateGrants checks the identities and templates of a role or token, which what names.
func validateGrants(g Grants, what string, local bool) error {
	for _, s := range g.ServiceIdentities {
		switch {
		case s.ServiceName == "":
			return invalid("Service identity is missing the service name field on this %s", what)
		case local && len(s.Datacenters) > 0:
			return invalid("Service identity %q cannot specify a list of datacenters on a local token", s.ServiceName)
		case !names.Identity(s.ServiceName):
			return invalid("Service identity %q has an invalid name. Only lowercase alphanumeric characters, '-' and '_' are allowed", s.ServiceName)
		}
	}
	for _, n := range g.NodeIdentities {
		switch {
		case n.NodeName == "":
			return invalid("Node identity is missing the node name field on this %s", what)
		case n.Datacenter == "":
			return invalid("Node identity is missing the datacenter field on this %s", what)
		case !names.Identity(n.NodeName):
			return invalid("Node identity has an invalid name. Only lowercase alphanumeric characters, '-' and '_' are allowed: %q", n.NodeName)
		}
	}
	for _, t := range g.TemplatedPolicies {
		if _, err := t.rules(); err != nil {
			return failure.Newf(failure.Invalid, "templated policy of this %s: %w", what, err)
		}
	}
	return nil
}
