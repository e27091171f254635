package api

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/source"
)

// SelfTokenPath is the path that returns the request's own token.
const SelfTokenPath = "/v1/acl/token/self"

// aclLink is a reference to a policy or role.
type aclLink struct{ Name string }

// ACLObject is a token, role or policy. It has no field for a token's secret, so that the dashboard never stores one.
type ACLObject struct {
	AccessorID, ID, Name, Description string
	Policies, Roles                   []aclLink
	ServiceIdentities                 []struct{ ServiceName string }
	NodeIdentities                    []struct{ NodeName string }
	TemplatedPolicies                 []struct {
		TemplateName      string
		TemplateVariables struct{ Name string }
	}
	Datacenters                []string
	AuthMethod                 string
	Local                      bool
	CreateTime, ExpirationTime time.Time
	ModifyIndex                uint64
	Rules                      string
	ExpandedPolicies           []source.PolicyRules
}

// ToRow converts it for display.
func (j *ACLObject) ToRow(kind string) *source.ACLObject {
	o := &source.ACLObject{Kind: kind, ID: j.ID, Name: j.Name, Description: j.Description, Policies: linkNames(j.Policies), Roles: linkNames(j.Roles),
		Datacenters: j.Datacenters, Method: j.AuthMethod, Local: j.Local, Created: j.CreateTime, Expires: j.ExpirationTime, Index: j.ModifyIndex}
	if kind == source.Token {
		o.ID = j.AccessorID
	}
	for _, s := range j.ServiceIdentities {
		o.Identities = append(o.Identities, "service "+s.ServiceName)
	}
	for _, n := range j.NodeIdentities {
		o.Identities = append(o.Identities, "node "+n.NodeName)
	}
	for _, t := range j.TemplatedPolicies {
		o.Identities = append(o.Identities, strings.TrimSpace(t.TemplateName+" "+t.TemplateVariables.Name))
	}
	return o
}

func linkNames(links []aclLink) []string {
	var all []string
	for _, l := range links {
		all = append(all, l.Name)
	}
	return all
}

// ReadACLRules reads the policies that apply to an ACL object, with their rules; path is its ACLObject.Path. Rules from
// a role's identities are not included.
func (c *Client) ReadACLRules(ctx context.Context, path string) ([]source.PolicyRules, error) {
	kind, id, _ := strings.Cut(path, "/")
	var o ACLObject
	if _, err := c.Get(ctx, "/v1/acl/"+kind+"/"+url.PathEscape(id), url.Values{"expanded": {"true"}}, &o); err != nil {
		return nil, err
	}
	switch kind {
	case source.Token:
		return o.ExpandedPolicies, nil
	case source.Policy:
		return []source.PolicyRules{{Name: o.Name, Rules: o.Rules}}, nil
	}
	var all []source.PolicyRules
	for _, l := range o.Policies {
		var p source.PolicyRules
		if _, err := c.Get(ctx, "/v1/acl/policy/name/"+url.PathEscape(l.Name), nil, &p); err != nil {
			return nil, err
		}
		all = append(all, p)
	}
	return all, nil
}

// CheckPermissions reports, for each permission, whether the client's token has it.
func (c *Client) CheckPermissions(ctx context.Context, perms []source.Permission) ([]bool, error) {
	type authzRequest struct {
		Resource, Segment, Access string
		Allow                     bool
	}
	all := make([]authzRequest, len(perms))
	for i, r := range perms {
		all[i] = authzRequest{Resource: r.Resource, Segment: r.Name, Access: r.Access}
	}
	body, err := json.Marshal(all)
	if err != nil {
		return nil, err
	}
	text, err := c.requestText(ctx, http.MethodPost, "/v1/internal/acl/authorize", nil, body)
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal([]byte(text), &all); err != nil || len(all) != len(perms) {
		return nil, &source.Problem{Kind: source.Other, Text: "invalid response to the token permissions check", At: c.Now()}
	}
	allowed := make([]bool, len(all))
	for i, q := range all {
		allowed[i] = q.Allow
	}
	return allowed, nil
}
