// Package aclapi serves /v1/acl, including authorization checks on servers, and runs the leader task that creates the
// built-in objects and deletes expired tokens.
//
// Source: the public documentation of the ACL HTTP API. Status codes, messages and response fields match the public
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

// Config configures the endpoint.
type Config struct {
	// Enabled reports whether the configuration enables ACLs. If not, the cluster's ACL phase determines whether tokens
	// are checked, and while it is off all routes except the phase routes return 401.
	Enabled bool
	// DefaultAllow is the result when no rule matches, and DownPolicy is the behavior while no server is reachable.
	// Both are reported in expanded tokens.
	DefaultAllow bool
	DownPolicy   string
	// InitialManagement is the secret of a management token that the leader creates, or "".
	InitialManagement string
	// InitialAgents maps node names to the secrets of the agent tokens that the leader of a new cluster creates.
	InitialAgents map[string]string
	// InitialPrometheus is the secret of the token for Prometheus that the leader of a new cluster creates, or "".
	InitialPrometheus string
	// NodeName is the agent's name, which is reported in expanded tokens.
	NodeName string
	// DataDir may contain the file ResetFile.
	DataDir string
	// ReplicateTokens makes a datacenter replicate the primary's tokens and allows it to have local tokens. Otherwise
	// each token's rules are fetched from the primary datacenter.
	ReplicateTokens bool
	// ReplicationStatus returns the status of this server's replication.
	ReplicationStatus func() map[string]endpoint.ReplicationStatus
	// RulesFor returns a token's rules in a datacenter; "" is the local one.
	RulesFor func(ctx context.Context, token, datacenter string) (*Rules, error)
}

// ResetFile is the file in the leader's data directory that holds the index of the last bootstrap. It lets an operator
// who has lost all management tokens bootstrap again.
const ResetFile = "acl-bootstrap-reset"

type aclAPI struct {
	endpoint.Deps
	Config
}

// New returns the ACL endpoint.
func New(d endpoint.Deps, c Config) endpoint.Endpoint {
	a := &aclAPI{d, c}
	e := endpoint.Endpoint{Routes: a.routes()}
	if !c.Enabled {
		for i := range e.Routes {
			e.Routes[i].Handle = a.requireACLsEnabled(e.Routes[i].Handle)
		}
	}
	e.Routes = append(e.Routes, a.phaseRoutes()...)
	e.Tasks = []leader.Task{{Name: "acl", Run: a.initACLsAndReapTokens}}
	if c.Enabled {
		e.Shared = a.replicationSpec()
	}
	return e
}

var errDisabled = &httpapi.StatusError{Status: http.StatusUnauthorized, Text: failure.TextACLDisabled}

func (a *aclAPI) routes() (routes []httpapi.Route) {
	add := func(method, pattern string, where httpapi.Placement, handle httpapi.Handler) {
		routes = append(routes, httpapi.Route{Method: method, Pattern: "/v1/acl/" + pattern, Where: where, Handle: handle})
	}
	// public, read and write set the permission that is checked before the handler runs, and whether the request goes
	// to the primary datacenter.
	public := func(needsPrimary needsPrimaryFunc, method, pattern string, where httpapi.Placement, handle httpapi.Handler) {
		add(method, pattern, where, handle)
		routes[len(routes)-1].OwnedByPrimary, routes[len(routes)-1].Public = needsPrimary, true
	}
	read := func(needsPrimary needsPrimaryFunc, pattern string, handle httpapi.Handler) {
		add(http.MethodGet, pattern, httpapi.Server, a.withACLAccess(authz.Read, handle))
		routes[len(routes)-1].OwnedByPrimary = needsPrimary
	}
	write := func(needsPrimary needsPrimaryFunc, method, pattern string, handle httpapi.Handler) {
		add(method, pattern, httpapi.Leader, a.withACLAccess(authz.Write, handle))
		routes[len(routes)-1].OwnedByPrimary, routes[len(routes)-1].Permissions = needsPrimary, authz.PermissionsFor(authz.Write, authz.ACL)
	}
	policies, roles, methods, primary := policyHandlers{a}, roleHandlers{a}, authMethodHandlers{a}, forwardToPrimaryRules{a}

	public(nil, http.MethodPut, "bootstrap", httpapi.Leader, a.handleBootstrap)
	public(nil, http.MethodGet, "replication", httpapi.Leader, a.handleGetReplicationStatus)
	public(primary.unlessTokensReplicated, http.MethodGet, "token/self", httpapi.Server, a.handleGetSelfToken)

	read(nil, "policies", policies.handleListPolicies)
	read(nil, "policy/{id}", policies.handleGetPolicyByID)
	read(nil, "policy/name/{name}", policies.handleGetPolicyByName)
	write(primary.whenACLsEnabled, http.MethodPut, "policy", policies.handlePutPolicy)
	write(primary.whenACLsEnabled, http.MethodPut, "policy/{id}", policies.handlePutPolicy)
	write(primary.whenACLsEnabled, http.MethodDelete, "policy/{id}", policies.handleDeletePolicy)

	read(nil, "roles", roles.handleListRoles)
	read(nil, "role/{id}", roles.handleGetRoleByID)
	read(nil, "role/name/{name}", roles.handleGetRoleByName)
	write(primary.whenACLsEnabled, http.MethodPut, "role", roles.handlePutRole)
	write(primary.whenACLsEnabled, http.MethodPut, "role/{id}", roles.handlePutRole)
	write(primary.whenACLsEnabled, http.MethodDelete, "role/{id}", roles.handleDeleteRole)

	read(primary.unlessTokensReplicated, "tokens", a.handleListTokens)
	read(primary.unlessTokensReplicated, "token/{id}", a.handleGetToken)
	write(primary.whenNewTokenIsGlobal, http.MethodPut, "token", a.handleCreateToken)
	write(primary.whenPathTokenIsGlobal, http.MethodPut, "token/{id}", a.handleUpdateToken)
	write(primary.whenPathTokenIsGlobal, http.MethodPut, "token/{id}/clone", a.handleCloneToken)
	write(primary.whenPathTokenIsGlobal, http.MethodDelete, "token/{id}", a.handleDeleteToken)

	public(primary.onlyIfTokensReplicated(primary.whenAuthMethodIsGlobal(authMethodNameFromBody)), http.MethodPost, "login", httpapi.Leader, a.handleLogin)
	public(primary.whenRequestTokenIsGlobal, http.MethodPost, "logout", httpapi.Leader, a.handleLogout)

	byMethodName, byRuleMethod := primary.whenAuthMethodIsGlobal(authMethodNameFromPath), primary.whenAuthMethodIsGlobal(primary.methodNameFromBindingRule)
	read(primary.unlessTokensReplicated, "auth-methods", methods.handleListAuthMethods)
	read(primary.unlessTokensReplicated, "auth-method/{name}", methods.handleGetAuthMethod)
	write(primary.onlyIfTokensReplicated(primary.whenAuthMethodIsGlobal(authMethodNameFromCreateBody)), http.MethodPut, "auth-method", methods.handlePutAuthMethod)
	write(byMethodName, http.MethodPut, "auth-method/{name}", methods.handlePutAuthMethod)
	write(byMethodName, http.MethodDelete, "auth-method/{name}", methods.handleDeleteAuthMethod)

	read(primary.unlessTokensReplicated, "binding-rules", methods.handleListBindingRules)
	read(primary.unlessTokensReplicated, "binding-rule/{id}", methods.handleGetBindingRule)
	write(primary.whenAuthMethodIsGlobal(authMethodNameFromBody), http.MethodPut, "binding-rule", methods.handlePutBindingRule)
	write(byRuleMethod, http.MethodPut, "binding-rule/{id}", methods.handlePutBindingRule)
	write(byRuleMethod, http.MethodDelete, "binding-rule/{id}", methods.handleDeleteBindingRule)

	read(nil, "templated-policies", policies.handleListTemplates)
	read(nil, "templated-policy/name/{name}", policies.handleGetTemplate)

	preview := a.withACLAccess(authz.Read, policies.handlePreviewTemplate)
	routes = append(routes,
		httpapi.Route{Method: http.MethodPost, Pattern: "/v1/acl/templated-policy/preview/{name}", Where: httpapi.Server, Handle: preview, Permissions: authz.PermissionsFor(authz.Read, authz.ACL)},
		httpapi.Route{Method: http.MethodPost, Pattern: "/v1/internal/acl/authorize", Where: httpapi.Server, Handle: a.handleCheckPermissions, Public: true},
		httpapi.Route{Method: http.MethodGet, Pattern: RulesPath, Where: httpapi.Server, Handle: a.handleGetTokenRules, Internal: true, ClientAgents: true},
	)
	return routes
}

// withACLAccess wraps handle to require the given access to the acl resource.
func (a *aclAPI) withACLAccess(access authz.Access, handle httpapi.Handler) httpapi.Handler {
	return func(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
		if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.ACL, "", access); err != nil {
			return nil, err
		}
		return handle(ctx, r)
	}
}

// applyCommand proposes a command and discards its result.
func (a *aclAPI) applyCommand(ctx context.Context, typ uint8, body codec.Message) error {
	_, err := a.Applier.Apply(ctx, typ, body)
	return err
}

// applyWithOptionalCAS proposes a change. With ?cas=, the change applies only if the object has that ModifyIndex;
// casVariant must hold the same change.
func (a *aclAPI) applyWithOptionalCAS(ctx context.Context, r *httpapi.Request, typ uint8, body codec.Message, casVariant acl.CASChange) error {
	index, err := endpoint.CASIndex(r)
	if err != nil {
		return err
	}
	if index == nil {
		return a.applyCommand(ctx, typ, body)
	}
	casVariant.Index = *index
	return a.applyCommand(ctx, acl.TypeCASChange, &casVariant)
}

// readRow runs a query for one object.
func readRow[Row any](ctx context.Context, a *aclAPI, o query.Options, get func(ws store.WatchSet, tx *store.Txn) (*Row, query.Result, error)) (row *Row, meta query.Meta, err error) {
	meta, err = a.Reader.Read(ctx, o, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		row, res, err = get(ws, tx)
		return res, err
	})
	return row, meta, err
}

// bindLookupArg binds the ID or name argument of a lookup function.
func bindLookupArg[Row any](get func(store.WatchSet, *store.Txn, string) (*Row, query.Result, error), idOrName string) func(store.WatchSet, *store.Txn) (*Row, query.Result, error) {
	return func(ws store.WatchSet, tx *store.Txn) (*Row, query.Result, error) { return get(ws, tx, idOrName) }
}

// readRows runs a query for a list of objects.
func readRows[Row any](ctx context.Context, a *aclAPI, o query.Options, get func(ws store.WatchSet, tx *store.Txn) ([]*Row, query.Result, error)) (rows []*Row, meta query.Meta, err error) {
	meta, err = a.Reader.Read(ctx, o, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		rows, res, err = get(ws, tx)
		return res, err
	})
	return rows, meta, err
}

// notExistError returns the error for a missing object. Clients match its suffix.
func notExistError(kind failure.Kind, what string) error {
	return failure.Newf(kind, "%s does not exist: %s", what, failure.TextACLNotFound)
}

var successResponse = &httpapi.Response{Body: true}
