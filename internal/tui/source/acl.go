package source

import (
	"cmp"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
)

// ACL holds the cluster's tokens, roles and policies. Secrets are never read.
type ACL struct {
	Status
	// Off means that ACLs are disabled: every request is allowed.
	Off bool
	// Rows are the tokens, roles and policies, in that order, each sorted by name. If the dashboard's token is not
	// allowed to list them, it is the only row, and MissingPermission names the missing permission.
	Rows              []*ACLObject
	MissingPermission string
	// OwnAccessorID is the accessor ID of the dashboard's token, or "" if unknown.
	OwnAccessorID string
	// Rules are the rules of the object in Interest.ACL.
	Rules ACLRules
}

// The values of ACLObject.Kind.
const (
	Token  = "token"
	Role   = "role"
	Policy = "policy"
)

// ACLObject is a token, a role or a policy. The fields that its kind does not have are empty.
type ACLObject struct {
	Kind string
	// ID is the accessor ID for a token.
	ID   string
	Name string `json:",omitempty"`
	// Description is free text set by the operator. Tokens have no other name.
	Description string `json:",omitempty"`
	// Policies and Roles are the names of the policies and roles linked to a token or role. Identities are its service
	// identities, node identities and templated policies, such as "service web".
	Policies   []string `json:",omitempty"`
	Roles      []string `json:",omitempty"`
	Identities []string `json:",omitempty"`
	// Datacenters lists where a policy applies; empty means everywhere.
	Datacenters []string `json:",omitempty"`
	// Method is the auth method that created a token, or "".
	Method string `json:",omitempty"`
	// Local means that a token exists only in its datacenter.
	Local bool `json:",omitempty"`
	// Created and Expires are set for tokens; a zero Expires means never.
	Created time.Time `json:",omitzero"`
	Expires time.Time `json:",omitzero"`
	Index   uint64
}

// Path returns the value of Interest.ACL for the object.
func (o *ACLObject) Path() string { return o.Kind + "/" + o.ID }

// Title returns the name; for a token, its description or the beginning of its accessor id.
func (o *ACLObject) Title() string {
	if o.ID == api.AnonymousAccessorID {
		return "anonymous"
	}
	return cmp.Or(o.Name, o.Description, o.ID[:min(8, len(o.ID))])
}

// ACLRules are the rules of a token, a role or a policy.
type ACLRules struct {
	// Of is the ACLObject.Path of the object; it is "" until the rules were read.
	Of       string
	Policies []PolicyRules
	// Problem is the reason why they could not be read, or nil.
	Problem *Problem
}

// PolicyRules is a policy with its rules as text.
type PolicyRules struct{ Name, Description, Rules string }

// Title returns the policy's name or, for a synthetic policy, the identity that the agent generated it from.
func (p *PolicyRules) Title() string {
	if identity, ok := strings.CutPrefix(p.Description, "synthetic policy for "); ok {
		return identity
	}
	return p.Name
}

// Permission is an ACL permission that an action requires.
type Permission struct {
	Resource string // such as key or operator
	Name     string // name of the object; "" for resources without names
	Access   string // read or write
}

// WritePermission returns the permission to write an object.
func WritePermission(resource, name string) Permission {
	return Permission{Resource: resource, Name: name, Access: "write"}
}

// String formats the permission as the permissions reference does: key:write app/color.
func (r Permission) String() string {
	text := r.Resource + ":" + r.Access
	if r.Name != "" {
		text += " " + r.Name
	}
	return text
}
