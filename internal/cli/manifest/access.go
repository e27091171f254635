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
	// Datacenters are those in which the policy has effect; none means all.
	Datacenters []string
}

// Role is the spec of an ACL role.
type Role struct {
	Description string
	// Policies are the policies whose rules the role has, by name.
	Policies []PolicyName
	// ServiceIdentities give the rules that instances of a service need.
	ServiceIdentities []ServiceIdentity
	// NodeIdentities give the rules that agents need.
	NodeIdentities []NodeIdentity
	// TemplatedPolicies give the rules of built-in templates.
	TemplatedPolicies []TemplatedPolicy
}

// PolicyName refers to a policy.
type PolicyName struct{ Name string }

// ServiceIdentity stands for the rules that an instance of a service needs.
type ServiceIdentity struct {
	ServiceName string
	// Datacenters are those in which the rules have effect; none means all.
	Datacenters []string
}

// NodeIdentity stands for the rules that an agent needs.
type NodeIdentity struct {
	NodeName   string
	Datacenter string
}

// TemplatedPolicy stands for the rules of a built-in template.
type TemplatedPolicy struct {
	// TemplateName is the template, such as builtin/service.
	TemplateName string
	// TemplateVariables are the values that the template needs.
	TemplateVariables *TemplateVariables
	// Datacenters are those in which the rules have effect; none means all.
	Datacenters []string
}

// TemplateVariables contains the values that a template needs.
type TemplateVariables struct{ Name string }

// accessJSON contains the members of policies and roles that documents do not contain.
type accessJSON struct {
	ID, Name    string
	ModifyIndex uint64
}

func (o accessJSON) object(kind string, spec any) *object {
	return &object{Document{Kind: kind, Name: o.Name, Spec: encode(spec), Index: o.ModifyIndex, id: o.ID}, o.builtIn()}
}

// builtIn returns the reason to omit a policy, or "". All clusters have the same IDs of built-in policies.
func (o accessJSON) builtIn() string {
	if strings.HasPrefix(o.ID, "00000000-0000-0000-0000-") {
		return builtIn
	}
	return ""
}

// errName refuses a name that agents would refuse, so that a comparison shows it before apply.
var errName = errors.New("the name may only contain letters, digits, hyphens and underscores, up to 256 (128 for an auth method)")

// identityError refuses the name in a field of an identity.
func identityError(field, name string) error {
	return fmt.Errorf("%s must consist of lowercase letters and digits, with hyphens and underscores between them, not %q", field, name)
}

const pathPolicy = "/v1/acl/policy"

func policies() Kind {
	type response struct {
		accessJSON
		Policy
	}
	find := func(ctx context.Context, a Agent, path string) (*object, error) {
		var found response
		if ok, err := get(ctx, a, pathPolicy+"/"+path, &found); !ok {
			return nil, err
		}
		slices.Sort(found.Datacenters)
		return found.object(KindPolicy, found.Policy), nil
	}
	return identified{
		kind: KindPolicy, path: pathPolicy, create: http.MethodPut, spec: Policy{},
		check: func(name string, spec json.RawMessage) (json.RawMessage, error) {
			var p Policy
			if err := strict(spec, &p); err != nil {
				return nil, err
			}
			if name == "global-management" || strings.HasPrefix(name, "builtin/") {
				return nil, errors.New("built-in policies cannot be changed; choose another name")
			}
			if !names.ValidPolicy(name) {
				return nil, errName
			}
			slices.Sort(p.Datacenters)
			_, err := rules.Parse(p.Rules)
			return encode(p), err
		},
		all: func(ctx context.Context, a Agent) ([]object, error) {
			var list []accessJSON // without rules
			if err := call(ctx, a, http.MethodGet, "/v1/acl/policies", nil, nil, &list); err != nil {
				return nil, err
			}
			list = slices.DeleteFunc(list, func(p accessJSON) bool { return p.builtIn() != "" })
			return each(ctx, list, func(ctx context.Context, p accessJSON) (*object, error) { return find(ctx, a, p.ID) })
		},
		find: find,
	}
}

const pathRole = "/v1/acl/role"

func roles() Kind {
	type response struct {
		accessJSON
		Role
	}
	return identified{
		kind: KindRole, path: pathRole, create: http.MethodPut, spec: Role{},
		check: func(name string, spec json.RawMessage) (json.RawMessage, error) {
			var r Role
			if !names.ValidRole(name) {
				return nil, errName
			}
			if err := strict(spec, &r); err != nil {
				return nil, err
			}
			for _, s := range r.ServiceIdentities {
				if !names.ValidIdentity(s.ServiceName) {
					return nil, identityError("ServiceName", s.ServiceName)
				}
			}
			for _, n := range r.NodeIdentities {
				if !names.ValidIdentity(n.NodeName) {
					return nil, identityError("NodeName", n.NodeName)
				}
			}
			r.sort()
			return encode(r), nil
		},
		all: func(ctx context.Context, a Agent) ([]object, error) {
			var list []response
			err := call(ctx, a, http.MethodGet, "/v1/acl/roles", nil, nil, &list)
			var all []object
			for _, r := range list {
				r.sort()
				all = append(all, *r.object(KindRole, r.Role))
			}
			return all, err
		},
		find: func(ctx context.Context, a Agent, path string) (*object, error) {
			var found response
			if ok, err := get(ctx, a, pathRole+"/"+path, &found); !ok {
				return nil, err
			}
			found.sort()
			return found.object(KindRole, found.Role), nil
		},
	}
}

// sort sorts the lists, whose order has no meaning.
func (r *Role) sort() {
	slices.SortFunc(r.Policies, func(a, b PolicyName) int { return cmp.Compare(a.Name, b.Name) })
	r.Policies = slices.Compact(r.Policies)
	for i := range r.ServiceIdentities {
		slices.Sort(r.ServiceIdentities[i].Datacenters)
	}
	for i := range r.TemplatedPolicies {
		slices.Sort(r.TemplatedPolicies[i].Datacenters)
	}
	sortByJSON(r.ServiceIdentities)
	sortByJSON(r.NodeIdentities)
	sortByJSON(r.TemplatedPolicies)
}

// sortByJSON sorts structs by their canonical form.
func sortByJSON[T any](list []T) {
	slices.SortFunc(list, func(a, b T) int { return cmp.Compare(string(encode(a)), string(encode(b))) })
}
