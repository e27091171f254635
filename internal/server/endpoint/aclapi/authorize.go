package aclapi

import (
	"context"
	"strings"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/acl/rules"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// maxAuthzChecks is the maximum number of authorization checks per request.
const maxAuthzChecks = 64

// writePrefix is the access level that asks whether all keys with a prefix can be written.
const writePrefix authz.Access = "write-prefix"

// authzCheck is one authorization check. In responses it includes the result.
type authzCheck struct {
	Resource authz.Resource
	Segment  string `json:",omitempty"`
	Access   authz.Access
	Allow    bool
	// AccessorID selects a token other than the request's. It is an extension to the public API.
	AccessorID string `json:",omitempty"`
	// Policy and Rule identify the deciding rule, and are empty if the default policy applied. They are an extension to
	// the public API.
	Policy string `json:",omitempty"`
	Rule   string `json:",omitempty"`
}

// handleCheckPermissions evaluates each check for the request's token, or for the token that the check names. With
// ?explain it also reports the deciding rule.
func (a *aclAPI) handleCheckPermissions(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	var checks []authzCheck
	if err := r.DecodeStrict("Failed to decode request body", &checks); err != nil {
		return nil, err
	}
	if len(checks) > maxAuthzChecks {
		return nil, failure.Newf(failure.BadRequest, "Refusing to process more than %d authorizations at once", maxAuthzChecks)
	}
	requestAuth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	for i := range checks {
		q, auth := &checks[i], requestAuth
		if !rules.IsKnownResource(q.Resource) {
			return nil, failure.Newf(failure.BadRequest, "Invalid ACL resource requested: %q", q.Resource)
		}
		access := authz.Access(strings.ToLower(string(q.Access)))
		forKeys := access == authz.List || access == writePrefix
		if access != authz.Read && access != authz.Write && (!forKeys || q.Resource != authz.Key) {
			return nil, failure.Newf(failure.BadRequest, "Invalid access level for %s resource: %s", q.Resource, q.Access)
		}
		if q.AccessorID != "" {
			if auth, err = a.authorizerForAccessorID(ctx, r.Options, q.AccessorID); err != nil {
				return nil, err
			}
		}
		q.Policy, q.Rule = "", ""
		switch e, explains := auth.(rules.Explainer); {
		case access == writePrefix:
			q.Allow = auth.AllowPrefix(q.Resource, q.Segment, authz.Write)
		case explains:
			d := e.Explain(q.Resource, q.Segment, access)
			q.Allow = d.Allow
			if d.Policy != "" && r.Has("explain") {
				q.Policy, q.Rule = d.Policy, d.Rule.String()
			}
		default:
			q.Allow = auth.Allow(q.Resource, q.Segment, access)
		}
	}
	return &httpapi.Response{Body: append([]authzCheck{}, checks...)}, nil
}

// authorizerForAccessorID returns the permissions of the token with the given accessor ID. The request's token needs
// acl:read.
func (a *aclAPI) authorizerForAccessorID(ctx context.Context, o query.Options, accessorID string) (authz.Authorizer, error) {
	if err := authz.Require(ctx, a.Authz, o.Token, authz.ACL, "", authz.Read); err != nil {
		return nil, err
	}
	var found *acl.Token
	_, err := a.Reader.Read(ctx, query.Options{Mode: query.Stale}, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		found, res, err = acl.TokenByAccessor(ws, tx, accessorID)
		return res, err
	})
	if err != nil {
		return nil, err
	}
	if found == nil {
		return nil, failure.Newf(failure.NotFound, "Token with AccessorID %q not found", accessorID)
	}
	return a.Authz.Resolve(ctx, found.SecretID)
}

// RulesPath is the internal route from which client agents fetch a token's rules.
const RulesPath = "/v1/internal/acl/rules"

// RulesDatacenterParam is the RulesPath parameter that names the datacenter in which the rules apply. It defaults to
// the server's.
const RulesDatacenterParam = "in"

// Rules are a token's rules in the server's datacenter.
type Rules struct {
	AccessorID  string
	Description string
	// Expires is a Unix time in nanoseconds; 0 for never.
	Expires int64
	// Policies holds the name and rule text of each policy.
	Policies []PolicyText
}

// PolicyText is a policy with its rules as text.
type PolicyText struct{ Name, Rules string }

// handleGetTokenRules returns the rules of the request's token.
func (a *aclAPI) handleGetTokenRules(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	found, err := a.RulesFor(ctx, r.Options.Token, r.Query.Get(RulesDatacenterParam))
	return &httpapi.Response{Body: found}, err
}
