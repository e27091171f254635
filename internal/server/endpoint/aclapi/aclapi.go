// Package aclapi is the edge of access control: its HTTP routes, the decision about tokens on servers, and the leader's
// duties to create the built-in objects and to delete tokens that have expired.
//
// Source: the public documentation of the ACL HTTP API. Statuses, texts and fields of responses are those of the public
// API.
package aclapi

import (
	"context"
	"net/http"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/leader"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Config contains the settings of the edge.
type Config struct {
	// Enabled is whether the configuration enables access control. Otherwise the phase of the cluster determines whether
	// tokens are checked, and while it is off all routes but those of the phase answer 401.
	Enabled bool
	// Allow is the result for requests without a matching rule, and DownPolicy the behaviour while no server answers.
	// They are shown with the details of a token.
	Allow      bool
	DownPolicy string
	// InitialManagement is the secret of a management token that the leader creates, or "".
	InitialManagement string
	// InitialAgents contains the secrets of the tokens that the leader of a new cluster creates for agents, by name of the node.
	InitialAgents map[string]string
	// NodeName is the name of the agent, which is shown with the details of a token.
	NodeName string
	// DataDir may contain the file ResetFile.
	DataDir string
	// CopyTokens makes a datacenter copy the tokens of the primary one, and permits it to have tokens of its own. Otherwise the
	// primary datacenter is asked for the rules of each token.
	CopyTokens bool
	// Copies returns the state of the copies that this server makes.
	Copies func() map[string]endpoint.ReplicationStatus
	// RulesFor returns the rules that a token has in a datacenter; "" is this one.
	RulesFor func(ctx context.Context, token, datacenter string) (*Rules, error)
}

// ResetFile is the file in the data directory of the leader with the index of the last bootstrap. It permits another
// bootstrap, for an operator who has lost all management tokens.
const ResetFile = "acl-bootstrap-reset"

type api struct {
	endpoint.Deps
	Config
}

// New returns the edge.
func New(d endpoint.Deps, c Config) endpoint.Endpoint {
	a := &api{d, c}
	e := endpoint.Endpoint{Module: acl.Module(), Routes: a.routes()}
	if !c.Enabled {
		for i := range e.Routes {
			e.Routes[i].Handle = a.whenOn(e.Routes[i].Handle)
		}
	}
	e.Routes = append(e.Routes, a.phaseRoutes()...)
	e.Tasks = []leader.Task{{Name: "acl", Run: a.lead}}
	if c.Enabled {
		e.Shared = a.shared()
	}
	return e
}

var errDisabled = &httpapi.StatusError{Status: http.StatusUnauthorized, Text: failure.TextACLDisabled}

func (a *api) routes() (routes []httpapi.Route) {
	add := func(method, pattern string, where httpapi.Placement, handle httpapi.Handler) {
		routes = append(routes, httpapi.Route{Method: method, Pattern: "/v1/acl/" + pattern, Where: where, Handle: handle})
	}
	// public, read and write add the permission that is checked before the handler runs, and whether the request concerns
	// the primary datacenter.
	public := func(shared sharedFunc, method, pattern string, where httpapi.Placement, handle httpapi.Handler) {
		add(method, pattern, where, handle)
		routes[len(routes)-1].OwnedByPrimary, routes[len(routes)-1].Public = shared, true
	}
	read := func(shared sharedFunc, pattern string, handle httpapi.Handler) {
		add(http.MethodGet, pattern, httpapi.Server, a.needs(authz.Read, handle))
		routes[len(routes)-1].OwnedByPrimary = shared
	}
	write := func(shared sharedFunc, method, pattern string, handle httpapi.Handler) {
		add(method, pattern, httpapi.Leader, a.needs(authz.Write, handle))
		routes[len(routes)-1].OwnedByPrimary, routes[len(routes)-1].Permissions = shared, authz.Permissions(authz.Write, authz.ACL)
	}
	policies, roles, methods, of := policies{a}, roles{a}, methods{a}, sharing{a}

	public(nil, http.MethodPut, "bootstrap", httpapi.Leader, a.bootstrap)
	public(nil, http.MethodGet, "replication", httpapi.Leader, a.replication)
	public(of.withoutCopy, http.MethodGet, "token/self", httpapi.Server, a.self)

	read(nil, "policies", policies.list)
	read(nil, "policy/{id}", policies.byID)
	read(nil, "policy/name/{name}", policies.byName)
	write(of.always, http.MethodPut, "policy", policies.create)
	write(of.always, http.MethodPut, "policy/{id}", policies.update)
	write(of.always, http.MethodDelete, "policy/{id}", policies.remove)

	read(nil, "roles", roles.list)
	read(nil, "role/{id}", roles.byID)
	read(nil, "role/name/{name}", roles.byName)
	write(of.always, http.MethodPut, "role", roles.create)
	write(of.always, http.MethodPut, "role/{id}", roles.update)
	write(of.always, http.MethodDelete, "role/{id}", roles.remove)

	read(of.withoutCopy, "tokens", a.tokens)
	read(of.withoutCopy, "token/{id}", a.token)
	write(of.newToken, http.MethodPut, "token", a.createToken)
	write(of.token, http.MethodPut, "token/{id}", a.updateToken)
	write(of.token, http.MethodPut, "token/{id}/clone", a.cloneToken)
	write(of.token, http.MethodDelete, "token/{id}", a.deleteToken)

	public(of.withCopy(of.method(methodInBody)), http.MethodPost, "login", httpapi.Leader, a.login)
	public(of.ownToken, http.MethodPost, "logout", httpapi.Leader, a.logout)

	named, bound := of.method(methodInPath), of.method(of.methodOfRule)
	read(of.withoutCopy, "auth-methods", methods.authMethods)
	read(of.withoutCopy, "auth-method/{name}", methods.authMethod)
	write(of.withCopy(of.method(newMethod)), http.MethodPut, "auth-method", methods.createAuthMethod)
	write(named, http.MethodPut, "auth-method/{name}", methods.updateAuthMethod)
	write(named, http.MethodDelete, "auth-method/{name}", methods.deleteAuthMethod)

	read(of.withoutCopy, "binding-rules", methods.bindingRules)
	read(of.withoutCopy, "binding-rule/{id}", methods.bindingRule)
	write(of.method(methodInBody), http.MethodPut, "binding-rule", methods.createBindingRule)
	write(bound, http.MethodPut, "binding-rule/{id}", methods.updateBindingRule)
	write(bound, http.MethodDelete, "binding-rule/{id}", methods.deleteBindingRule)

	read(nil, "templated-policies", policies.templates)
	read(nil, "templated-policy/name/{name}", policies.template)

	preview := a.needs(authz.Read, policies.preview)
	routes = append(routes,
		httpapi.Route{Method: http.MethodPost, Pattern: "/v1/acl/templated-policy/preview/{name}", Where: httpapi.Server, Handle: preview, Permissions: authz.Permissions(authz.Read, authz.ACL)},
		httpapi.Route{Method: http.MethodPost, Pattern: "/v1/internal/acl/authorize", Where: httpapi.Server, Handle: a.authorize, Public: true},
		httpapi.Route{Method: http.MethodGet, Pattern: RulesPath, Where: httpapi.Server, Handle: a.rules, Internal: true, ClientAgents: true},
	)
	return routes
}

// needs returns a handler that requires a right for ACLs.
func (a *api) needs(access authz.Access, handle httpapi.Handler) httpapi.Handler {
	return func(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
		if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.ACL, "", access); err != nil {
			return nil, err
		}
		return handle(ctx, r)
	}
}

// apply proposes a command and ignores its result.
func (a *api) apply(ctx context.Context, typ uint8, body codec.Message) error {
	_, err := a.Applier.Apply(ctx, typ, body)
	return err
}

// applyChecked proposes a change. If the request has the parameter cas, the change requires that the object has this
// ModifyIndex; checked contains the same change.
func (a *api) applyChecked(ctx context.Context, r *httpapi.Request, typ uint8, body codec.Message, checked acl.Checked) error {
	index, err := endpoint.CASIndex(r)
	if err != nil {
		return err
	}
	if index == nil {
		return a.apply(ctx, typ, body)
	}
	checked.Index = *index
	return a.apply(ctx, acl.TypeChecked, &checked)
}

// find performs a read of one object.
func find[Row any](ctx context.Context, a *api, o query.Options, get func(ws store.WatchSet, tx *store.Txn) (*Row, query.Result, error)) (row *Row, meta query.Meta, err error) {
	meta, err = a.Reader.Read(ctx, o, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		row, res, err = get(ws, tx)
		return res, err
	})
	return row, meta, err
}

// byKey adapts a function that finds an object by its ID or name.
func byKey[Row any](get func(store.WatchSet, *store.Txn, string) (*Row, query.Result, error), key string) func(store.WatchSet, *store.Txn) (*Row, query.Result, error) {
	return func(ws store.WatchSet, tx *store.Txn) (*Row, query.Result, error) { return get(ws, tx, key) }
}

// list performs a read of many objects.
func list[Row any](ctx context.Context, a *api, o query.Options, get func(ws store.WatchSet, tx *store.Txn) ([]*Row, query.Result, error)) (rows []*Row, meta query.Meta, err error) {
	meta, err = a.Reader.Read(ctx, o, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		rows, res, err = get(ws, tx)
		return res, err
	})
	return rows, meta, err
}

// unknown returns the error for an object that does not exist. Clients recognize it by its end.
func unknown(kind failure.Kind, what string) error {
	return failure.Newf(kind, "%s does not exist: %s", what, failure.TextACLNotFound)
}

// validID fails if an ID is no UUID.
func validID(what, id string) error {
	if len(id) != 36 {
		return failure.Newf(failure.Invalid, "failed acl %s lookup: index error: UUID must be 36 characters", what)
	}
	return nil
}

var succeeded = &httpapi.Response{Body: true}
