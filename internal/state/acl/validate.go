package acl

import (
	"strings"

	"github.com/ctl-sh/ctl/internal/state/acl/names"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// validatePolicyName fails if a policy cannot have this name.
func validatePolicyName(name string, builtin, allowTrailingSlash bool) error {
	switch {
	case name == "":
		return invalidf("Invalid Policy: no Name is set")
	case strings.HasPrefix(name, "builtin/") && !builtin:
		return invalidf("Invalid Policy: names that start with builtin/ are reserved")
	case !names.ValidPolicy(name), strings.HasSuffix(name, "/") && !allowTrailingSlash:
		return invalidf("Invalid Policy: invalid Name. Only alphanumeric characters, a single '/', '-' and '_' are allowed")
	default:
		return nil
	}
}

// validateName checks the name of a role or auth method; kind names the object in errors.
func validateName(kind, name string, valid func(string) bool) error {
	switch {
	case name == "":
		return invalidf("Invalid %s: no Name is set", kind)
	case !valid(name):
		return invalidf("Invalid %s: invalid Name. Only alphanumeric characters, '-' and '_' are allowed", kind)
	default:
		return nil
	}
}

// validateGrants checks the identities and templates of a role or token; kind names the object in errors.
func validateGrants(g Grants, kind string, isLocalToken bool) error {
	for _, s := range g.ServiceIdentities {
		switch {
		case s.ServiceName == "":
			return invalidf("Service identity is missing the service name field on this %s", kind)
		case isLocalToken && len(s.Datacenters) > 0:
			return invalidf("Service identity %q cannot specify a list of datacenters on a local token", s.ServiceName)
		case !names.ValidIdentity(s.ServiceName):
			return invalidf("Service identity %q has an invalid name. Only lowercase alphanumeric characters, '-' and '_' are allowed", s.ServiceName)
		}
	}
	for _, n := range g.NodeIdentities {
		switch {
		case n.NodeName == "":
			return invalidf("Node identity is missing the node name field on this %s", kind)
		case n.Datacenter == "":
			return invalidf("Node identity is missing the datacenter field on this %s", kind)
		case !names.ValidIdentity(n.NodeName):
			return invalidf("Node identity has an invalid name. Only lowercase alphanumeric characters, '-' and '_' are allowed: %q", n.NodeName)
		}
	}
	for _, t := range g.TemplatedPolicies {
		if _, err := t.renderRules(); err != nil {
			return failure.Newf(failure.Invalid, "invalid templated policy on this %s: %w", kind, err)
		}
	}
	return nil
}
