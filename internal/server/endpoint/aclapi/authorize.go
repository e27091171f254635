package aclapi

import (
	"context"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/acl/rules"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// maxQuestions is the maximum number of questions of one request.
const maxQuestions = 64

// question is a question to authorize, and in responses also the answer.
type question struct {
	Resource authz.Resource
	Segment  string `json:",omitempty"`
	Access   authz.Access
	Allow    bool
	// AccessorID selects a token other than that of the request. It is an addition to the public API.
	AccessorID string `json:",omitempty"`
	// Policy and Rule contain which rule decided, and are empty if the default policy did. They are an addition to the
	// public API.
	Policy string `json:",omitempty"`
	Rule   string `json:",omitempty"`
}

// authorize answers what the token of the request, or that of a question, may do. With ?explain it also reports why.
func (a *api) authorize(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	questions := []question{}
	if err := r.DecodeBody(&questions, true); err != nil {
		return nil, err
	}
	if len(questions) > maxQuestions {
		return nil, failure.Newf(failure.BadRequest, "Refusing to process more than %d authorizations at once", maxQuestions)
	}
	own, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	for i := range questions {
		q, auth := &questions[i], own
		if !rules.Known(q.Resource) {
			return nil, failure.Newf(failure.BadRequest, "Invalid ACL resource requested: %q", q.Resource)
		}
		if q.Access != authz.Read && q.Access != authz.Write && (q.Access != authz.List || q.Resource != authz.Key) {
			return nil, failure.Newf(failure.BadRequest, "Invalid access level for %s resource: %s", q.Resource, q.Access)
		}
		if q.AccessorID != "" {
			if auth, err = a.resolveAccessor(ctx, r.Options, q.AccessorID); err != nil {
				return nil, err
			}
		}
		q.Policy, q.Rule = "", ""
		if e, ok := auth.(rules.Explainer); ok {
			d := e.Explain(q.Resource, q.Segment, q.Access)
			q.Allow = d.Allow
			if d.Policy != "" && r.Has("explain") {
				q.Policy, q.Rule = d.Policy, d.Rule.String()
			}
		} else {
			q.Allow = auth.Allow(q.Resource, q.Segment, q.Access)
		}
	}
	return &httpapi.Response{Body: questions}, nil
}

// resolveAccessor returns the permissions of a token, which the token of the request must be allowed to read.
func (a *api) resolveAccessor(ctx context.Context, o query.Options, accessor string) (authz.Authorizer, error) {
	if err := authz.Require(ctx, a.Authz, o.Token, authz.ACL, "", authz.Read); err != nil {
		return nil, err
	}
	var found *acl.Token
	_, err := a.Reader.Read(ctx, query.Options{Mode: query.Stale}, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		found, res, err = acl.TokenByAccessor(ws, tx, accessor)
		return res, err
	})
	if err != nil {
		return nil, err
	}
	if found == nil {
		return nil, failure.Newf(failure.NotFound, "There is no token with the accessor ID %q", accessor)
	}
	return a.Authz.Resolve(ctx, found.SecretID)
}

// RulesPath is the internal route at which a client agent gets the rules of a token that a request to it has.
const RulesPath = "/v1/internal/acl/rules"

// RulesIn is the parameter of RulesPath with the datacenter in which the rules must have effect; by default that of the server.
const RulesIn = "in"

// Rules are the rules of a token in the datacenter of the server.
type Rules struct {
	AccessorID  string
	Description string
	// Expires is a Unix time in nanoseconds; 0 for never.
	Expires int64
	// Policies contains the texts of the policies by name.
	Policies []PolicyText
}

// PolicyText is a policy with its rules as text.
type PolicyText struct{ Name, Rules string }

// rules returns the rules of the token of the request.
func (a *api) rules(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	found, err := a.RulesFor(ctx, r.Options.Token, r.Query.Get(RulesIn))
	return &httpapi.Response{Body: found}, err
}
