// Package limitapi serves the routes that set, list and lift rate limits on single tokens and nodes, and the route from
// which client agents read them. Consul has no such routes.
package limitapi

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/ratelimit"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// RulesPath is the internal route that returns the limits as a list of [Rule].
const RulesPath = "/v1/internal/ctl/limits"

// Rule is what an agent needs to enforce a limit. Either Digest or Node is set.
type Rule struct {
	// Digest is the [ratelimit.Digest] of a token's secret.
	Digest string `json:",omitempty"`
	Node   string `json:",omitempty"`
	Rate   float64
	// TTL is the time that is left. Unlike an expiration time, it does not depend on the agent's clock.
	TTL time.Duration
}

// NewRule returns the rule for a limit at the time now.
func NewRule(l *ratelimit.Limit, now time.Time) Rule {
	return Rule{
		Digest: l.Digest,
		Node:   l.Node,
		Rate:   l.Rate,
		TTL:    time.Unix(0, l.Expires).Sub(now),
	}
}

// Config contains the dependencies of the routes.
type Config struct {
	// ACLsEnabled reports whether tokens are checked.
	ACLsEnabled func() bool
	// PrimaryAPI reaches the primary datacenter if only that has the tokens; it is nil otherwise.
	PrimaryAPI *client.Client
	// Member reports whether an agent with a name is alive.
	Member func(name string) (id, address string, alive bool)
}

type limitAPI struct {
	endpoint.Deps
	Config
}

// New returns the endpoint.
func New(d endpoint.Deps, c Config) endpoint.Endpoint {
	a := &limitAPI{d, c}
	operator := authz.PermissionsFor(authz.Write, authz.Operator)
	return endpoint.Endpoint{Routes: []httpapi.Route{
		{Method: http.MethodGet, Pattern: api.LimitsPath, Where: httpapi.Server, Handle: a.handleListLimits},
		{Method: http.MethodPut, Pattern: api.LimitsPath, Where: httpapi.Leader, Handle: a.handleSetLimit, Permissions: operator},
		{Method: http.MethodDelete, Pattern: api.LimitsPath, Where: httpapi.Leader, Handle: a.handleLiftLimit},
		{Method: http.MethodGet, Pattern: tokenPath, Where: httpapi.Server, Handle: a.handleDescribeToken, Internal: true},
		{
			Method:       http.MethodGet,
			Pattern:      RulesPath,
			Where:        httpapi.Server,
			Handle:       a.handleListRules,
			Public:       true, // an agent must enforce limits even if it has no token
			Internal:     true,
			ClientAgents: true,
		},
	}}
}

func (a *limitAPI) readLimits(ctx context.Context, o query.Options) (rows []*ratelimit.Limit, meta query.Meta, err error) {
	meta, err = a.Reader.Read(ctx, o, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		rows, res, err = ratelimit.List(ws, tx, time.Now().UnixNano())
		return res, err
	})
	return rows, meta, err
}

// handleListRules omits the digests from which a compromised client host could recover the secret. Only servers enforce
// those limits.
func (a *limitAPI) handleListRules(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	rows, meta, err := a.readLimits(ctx, r.Options)
	if err != nil {
		return nil, err
	}
	rules := []Rule{}
	for _, l := range rows {
		if !l.Guessable {
			rules = append(rules, NewRule(l, time.Now()))
		}
	}
	return &httpapi.Response{Meta: &meta, Body: rules}, nil
}

// authorizeOperator returns the request's permissions if they include the given access to the operator resource.
func (a *limitAPI) authorizeOperator(ctx context.Context, r *httpapi.Request, access authz.Access) (authz.Authorizer, error) {
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err == nil && !auth.Allow(authz.Operator, "", access) {
		err = authz.DeniedError(auth, authz.Operator, "", access)
	}
	return auth, err
}

// accessorOf returns the AccessorID of auth's token, or "" if ACLs are disabled.
func accessorOf(auth authz.Authorizer) string {
	if s, ok := auth.(authz.Subject); ok {
		return s.Subject()
	}
	return ""
}

func (a *limitAPI) handleListLimits(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	auth, err := a.authorizeOperator(ctx, r, authz.Read)
	if err != nil {
		return nil, err
	}
	rows, meta, err := a.readLimits(ctx, r.Options)
	if err != nil {
		return nil, err
	}
	list := make([]api.Limit, len(rows))
	for i, l := range rows {
		list[i] = describeLimit(auth, l)
		r.Visible(!list[i].Hidden)
	}
	return &httpapi.Response{Meta: &meta, Body: list}, nil
}

// describeLimit returns a limit without the names that auth is not allowed to read.
func describeLimit(auth authz.Authorizer, l *ratelimit.Limit) api.Limit {
	out := api.Limit{Rate: l.Rate, Expires: time.Unix(0, l.Expires).UTC()}
	if l.Token != "" && auth.Allow(authz.ACL, "", authz.Read) || l.Node != "" && auth.Allow(authz.Node, l.Node, authz.Read) {
		out.LimitTarget, out.Description = l.Target(), l.Description
	} else {
		out.Hidden = true
	}
	return out
}

func (a *limitAPI) handleSetLimit(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	auth, err := a.authorizeOperator(ctx, r, authz.Write)
	if err != nil {
		return nil, err
	}
	var body api.LimitRequest
	if err := r.DecodeBody(&body, false); err != nil {
		return nil, err
	}
	r.SetDecoded(nil) // a secret that was sent by mistake must not reach the audit log
	ttl, err := body.Validate()
	if err != nil {
		return nil, err
	}
	var change *ratelimit.Change
	var warnings []string
	if body.Token != "" {
		change, warnings, err = a.newTokenChange(ctx, r, body.Token)
	} else {
		change, warnings, err = a.newNodeChange(r, body.Node)
	}
	if err != nil {
		return nil, err
	}
	r.SetDecoded(&body)
	now, l := time.Now(), &change.Limit
	change.Now, l.Rate, l.Expires = now.UnixNano(), max(*body.Rate, 0), now.Add(ttl).UnixNano() // not -0
	if _, err := a.Applier.Apply(ctx, ratelimit.TypeChange, change); err != nil {
		return nil, err
	}
	a.Logger.Info("operator set a rate limit", "target", l.Target().String(), "rate", l.Rate, "ttl", ttl,
		"accessor", accessorOf(auth))
	out := describeLimit(auth, l)
	if out.Hidden {
		out.LimitTarget, out.Hidden = body.LimitTarget, false // the client knows what it has sent
	}
	out.Warnings = warnings
	return &httpapi.Response{Body: out}, nil
}

// newNodeChange returns the change that limits a node, without its rate and times.
func (a *limitAPI) newNodeChange(r *httpapi.Request, name string) (c *ratelimit.Change, warnings []string, err error) {
	tx, _ := a.DB.Read()
	node, err := catalog.NodeByName(tx, name)
	if err != nil {
		return nil, nil, err
	}
	if node == nil {
		return nil, nil, failure.Newf(failure.NotFound, "node %.128q not found in datacenter %s; run `ctl members` to list the nodes",
			name, a.Datacenter)
	}
	if _, _, alive := a.Member(node.Node); !alive {
		warnings = append(warnings, "no agent is running on this node; the limit has no effect until one starts")
	} else if node.Node == r.Agent {
		warnings = append(warnings, "you are connected to this node, so the limit also applies to your own commands, "+
			"except `ctl limit` and `ctl top`")
	}
	return &ratelimit.Change{Limit: ratelimit.Limit{Node: node.Node}}, warnings, nil
}

func (a *limitAPI) handleLiftLimit(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	auth, err := a.authorizeOperator(ctx, r, authz.Write)
	target := api.LimitTarget{Token: r.Query.Get("accessor"), Node: r.Query.Get("node")}
	if err := cmp.Or(err, target.Validate()); err != nil {
		return nil, err
	}
	change := &ratelimit.Change{
		Limit: ratelimit.Limit{Token: target.Token, Node: target.Node},
		Lift:  true,
		Now:   time.Now().UnixNano(),
	}
	if _, err := a.Applier.Apply(ctx, ratelimit.TypeChange, change); err != nil {
		return nil, err
	}
	a.Logger.Info("operator lifted a rate limit", "target", target.String(), "accessor", accessorOf(auth))
	return &httpapi.Response{Body: true}, nil
}
