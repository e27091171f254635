package manifest

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/state/acl/names"
	"github.com/ctl-sh/ctl/internal/state/acl/rules"
)

// Policy is the spec of an ACL policy.
type Policy struct {
	Description string
	// Rules is the text of the rules, such as key_prefix "config/" { policy = "read" }.
	Rules string
	// Datacenters limits the policy to these datacenters; empty means all.
	Datacenters []string
}

// Role is the spec of an ACL role.
type Role struct {
	Description string
	// Policies are the policies attached to the role, by name.
	Policies []PolicyName
	// ServiceIdentities grant the permissions that service instances need.
	ServiceIdentities []ServiceIdentity
	// NodeIdentities grant the permissions that agents need.
	NodeIdentities []NodeIdentity
	// TemplatedPolicies grant the permissions of built-in policy templates.
	TemplatedPolicies []TemplatedPolicy
}

// PolicyName refers to a policy.
type PolicyName struct{ Name string }

// ServiceIdentity grants the permissions that a service instance needs.
type ServiceIdentity struct {
	ServiceName string
	// Datacenters limits the identity to these datacenters; empty means all.
	Datacenters []string
}

// NodeIdentity grants the permissions that an agent needs.
type NodeIdentity struct {
	NodeName   string
	Datacenter string
}

// TemplatedPolicy grants the permissions of a built-in policy template.
type TemplatedPolicy struct {
	// TemplateName is the template, such as builtin/service.
	TemplateName string
	// TemplateVariables are the values that the template needs.
	TemplateVariables *TemplateVariables
	// Datacenters limits the policy to these datacenters; empty means all.
	Datacenters []string
}

// TemplateVariables contains the values that a template needs.
type TemplateVariables struct{ Name string }

// aclObjectJSON holds the fields of policies and roles that are not part of a spec.
type aclObjectJSON struct {
	ID, Name    string
	ModifyIndex uint64
}

func (o aclObjectJSON) toObject(kind string, spec any) *clusterObject {
	return &clusterObject{Document{Kind: kind, Name: o.Name, Spec: encodeCanonical(spec), Index: o.ModifyIndex, id: o.ID}, o.omitReason()}
}

// omitReason returns the reason to omit a policy, or "". Built-in policies have the same IDs in all clusters.
func (o aclObjectJSON) omitReason() string {
	if strings.HasPrefix(o.ID, "00000000-0000-0000-0000-") {
		return reasonBuiltIn
	}
	return ""
}

// errInvalidName rejects a name that agents would reject, so that a diff reports it before apply.
var errInvalidName = errors.New("the name must contain only letters, digits, hyphens and underscores; the maximum " +
	"length is 256 characters (128 for an auth method)")

func invalidIdentityError(field, name string) error {
	return fmt.Errorf("invalid %s %q: use only lowercase letters, digits, hyphens and underscores, and start and "+
		"end with a letter or digit", field, name)
}

const pathPolicy = "/v1/acl/policy"

func newACLPolicyKind() Kind {
	type response struct {
		aclObjectJSON
		Policy
	}
	find := func(ctx context.Context, a Agent, path string) (*clusterObject, error) {
		var found response
		if ok, err := getJSONIfExists(ctx, a, pathPolicy+"/"+path, &found); !ok {
			return nil, err
		}
		slices.Sort(found.Datacenters)
		return found.toObject(KindPolicy, found.Policy), nil
	}
	return idKind{
		kind: KindPolicy, path: pathPolicy, createMethod: http.MethodPut, spec: Policy{},
		canonicalize: func(name string, spec json.RawMessage) (json.RawMessage, error) {
			var p Policy
			if err := decodeStrict(spec, &p); err != nil {
				return nil, err
			}
			if name == "global-management" || strings.HasPrefix(name, "builtin/") {
				return nil, errors.New("built-in policies cannot be changed; choose another name")
			}
			if !names.ValidPolicy(name) {
				return nil, errInvalidName
			}
			slices.Sort(p.Datacenters)
			_, err := rules.Parse(p.Rules)
			return encodeCanonical(p), err
		},
		listAll: func(ctx context.Context, a Agent) ([]clusterObject, error) {
			var list []aclObjectJSON // without rules
			if err := sendJSON(ctx, a, http.MethodGet, "/v1/acl/policies", nil, nil, &list); err != nil {
				return nil, err
			}
			list = slices.DeleteFunc(list, func(p aclObjectJSON) bool { return p.omitReason() != "" })
			return mapConcurrently(ctx, list, func(ctx context.Context, p aclObjectJSON) (*clusterObject, error) { return find(ctx, a, p.ID) })
		},
		find: find,
	}
}

const pathRole = "/v1/acl/role"

func newACLRoleKind() Kind {
	type response struct {
		aclObjectJSON
		Role
	}
	return idKind{
		kind: KindRole, path: pathRole, createMethod: http.MethodPut, spec: Role{},
		canonicalize: func(name string, spec json.RawMessage) (json.RawMessage, error) {
			var r Role
			if !names.ValidRole(name) {
				return nil, errInvalidName
			}
			if err := decodeStrict(spec, &r); err != nil {
				return nil, err
			}
			for _, s := range r.ServiceIdentities {
				if !names.ValidIdentity(s.ServiceName) {
					return nil, invalidIdentityError("ServiceName", s.ServiceName)
				}
			}
			for _, n := range r.NodeIdentities {
				if !names.ValidIdentity(n.NodeName) {
					return nil, invalidIdentityError("NodeName", n.NodeName)
				}
			}
			r.sortLists()
			return encodeCanonical(r), nil
		},
		listAll: func(ctx context.Context, a Agent) ([]clusterObject, error) {
			var list []response
			err := sendJSON(ctx, a, http.MethodGet, "/v1/acl/roles", nil, nil, &list)
			var all []clusterObject
			for _, r := range list {
				r.sortLists()
				all = append(all, *r.toObject(KindRole, r.Role))
			}
			return all, err
		},
		find: func(ctx context.Context, a Agent, path string) (*clusterObject, error) {
			var found response
			if ok, err := getJSONIfExists(ctx, a, pathRole+"/"+path, &found); !ok {
				return nil, err
			}
			found.sortLists()
			return found.toObject(KindRole, found.Role), nil
		},
	}
}

// sortLists sorts the lists, whose order is insignificant, and merges duplicates as servers do.
func (r *Role) sortLists() {
	slices.SortFunc(r.Policies, func(a, b PolicyName) int { return cmp.Compare(a.Name, b.Name) })
	r.Policies = slices.Compact(r.Policies)
	services := map[string][]string{}
	for _, s := range r.ServiceIdentities {
		services[s.ServiceName] = append(services[s.ServiceName], s.Datacenters...)
	}
	r.ServiceIdentities = nil
	for name, datacenters := range services {
		slices.Sort(datacenters)
		r.ServiceIdentities = append(r.ServiceIdentities, ServiceIdentity{name, slices.Compact(datacenters)})
	}
	for i := range r.TemplatedPolicies {
		slices.Sort(r.TemplatedPolicies[i].Datacenters)
	}
	sortByJSON(r.ServiceIdentities)
	sortByJSON(r.NodeIdentities)
	sortByJSON(r.TemplatedPolicies)
	r.NodeIdentities = slices.Compact(r.NodeIdentities)
	r.TemplatedPolicies = slices.CompactFunc(r.TemplatedPolicies, func(a, b TemplatedPolicy) bool { return equalSpecs(a, b) })
}

// sortByJSON sorts structs by their canonical form.
func sortByJSON[T any](list []T) {
	slices.SortFunc(list, func(a, b T) int { return cmp.Compare(string(encodeCanonical(a)), string(encodeCanonical(b))) })
}
