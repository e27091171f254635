// Package serviceapi serves the routes below /v1/agent/ for this agent's services and checks: they register and
// deregister them, report and read their status, and set maintenance mode.
//
// The agent that receives a request serves it without a server. A change is stored on disk and sent to the catalog
// before the response. If the catalog is unreachable, this is only logged: the change takes effect on this agent, and
// anti-entropy sends it later. This package parses requests, authorizes reads and formats responses; package local
// authorizes and applies changes.
//
// Source: the public documentation of the agent's service, check and health HTTP API.
package serviceapi

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"strconv"

	"github.com/ctl-sh/ctl/internal/agent/checks"
	"github.com/ctl-sh/ctl/internal/agent/local"
	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/filter"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// Pusher sends the changes of this agent to the catalog.
type Pusher interface {
	// Push returns when the catalog has applied the changes, or an error.
	Push(ctx context.Context) error
}

// API contains the dependencies of the routes. State, Push, Authz and Logger are required.
type API struct {
	State  *local.State
	Push   Pusher
	Authz  authz.Resolver
	Logger *slog.Logger
	// NodeName is the resource name in ACL checks for node-level health checks. Datacenter is the node's datacenter.
	NodeName, Datacenter string
	// AllowScripts allows script checks to be registered over HTTP (enable_script_checks).
	AllowScripts bool
	// AnonymousToken returns the token that is stored with a registration whose client sent none. It is used for all
	// later work for that registration; "" makes the registration the agent's own. nil is the same as "".
	AnonymousToken func() string
}

// Routes returns the routes.
func (a *API) Routes() []httpapi.Route {
	routes := []httpapi.Route{
		{Method: http.MethodGet, Pattern: "/v1/agent/services", Handle: a.handleListServices},
		{Method: http.MethodGet, Pattern: "/v1/agent/service/{id}", Handle: a.handleGetService},
		{Method: http.MethodGet, Pattern: "/v1/agent/checks", Handle: a.handleListChecks},
		{Method: http.MethodGet, Pattern: "/v1/ctl/blocked", Handle: a.handleListUnsyncableRegistrations},
		{Method: http.MethodGet, Pattern: "/v1/agent/health/service/id/{id}", Handle: a.handleGetHealthByID},
		{Method: http.MethodGet, Pattern: "/v1/agent/health/service/name/{name}", Handle: a.handleGetHealthByName},
		{Method: http.MethodPut, Pattern: "/v1/agent/service/register", Handle: a.authorizedWriteHandler(a.handleRegisterService)},
		{Method: http.MethodPut, Pattern: "/v1/agent/service/deregister/{id}", Handle: a.authorizedWriteHandler(a.handleDeregisterService)},
		{Method: http.MethodPut, Pattern: "/v1/agent/service/maintenance/{id}", Handle: a.authorizedWriteHandler(a.handleSetServiceMaintenance)},
		{Method: http.MethodPut, Pattern: "/v1/agent/maintenance", Handle: a.authorizedWriteHandler(a.handleSetNodeMaintenance)},
		{Method: http.MethodPut, Pattern: "/v1/agent/check/register", Handle: a.authorizedWriteHandler(a.handleRegisterCheck)},
		{Method: http.MethodPut, Pattern: "/v1/agent/check/deregister/{id}", Handle: a.authorizedWriteHandler(a.handleDeregisterCheck)},
		{Method: http.MethodPut, Pattern: "/v1/agent/check/pass/{id}", Handle: a.authorizedWriteHandler(a.ttlStatusHandler(api.Passing))},
		{Method: http.MethodPut, Pattern: "/v1/agent/check/warn/{id}", Handle: a.authorizedWriteHandler(a.ttlStatusHandler(api.Warning))},
		{Method: http.MethodPut, Pattern: "/v1/agent/check/fail/{id}", Handle: a.authorizedWriteHandler(a.ttlStatusHandler(api.Critical))},
		{Method: http.MethodPut, Pattern: "/v1/agent/check/update/{id}", Handle: a.authorizedWriteHandler(a.handleUpdateTTLCheck)},
	}
	for i := range routes {
		routes[i].Where = httpapi.Local
		if routes[i].Method == http.MethodGet {
			routes[i].Handle = a.requireKnownToken(routes[i].Handle)
		} else {
			routes[i].Permissions = authz.PermissionsFor(authz.Write, authz.Service, authz.Node)
		}
	}
	return routes
}

// requireKnownToken rejects unknown tokens before the handler reveals whether a service or check exists.
func (a *API) requireKnownToken(handle httpapi.Handler) httpapi.Handler {
	return func(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
		if _, err := a.Authz.Resolve(ctx, r.Options.Token); err != nil {
			return nil, err
		}
		return handle(ctx, r)
	}
}

// pushToCatalog sends a change to the catalog. Errors are only logged: the change is effective here, and
// anti-entropy sends it later.
func (a *API) pushToCatalog(ctx context.Context) {
	if err := a.Push.Push(ctx); err != nil {
		a.Logger.Warn("failed to sync local change to the catalog, will retry", logging.KeyError, err)
		if err := a.State.PersistPending(); err != nil {
			a.Logger.Warn("failed to persist registrations to disk", logging.KeyError, err)
		}
	}
}

// catalogPushFunc returns pushToCatalog as a callback, which runs while the change is written to disk.
func (a *API) catalogPushFunc(ctx context.Context) func() { return func() { a.pushToCatalog(ctx) } }

// requireServiceAccess fails unless the request's token has the given access to the service.
func (a *API) requireServiceAccess(ctx context.Context, r *httpapi.Request, name string, access authz.Access) error {
	return authz.Require(ctx, a.Authz, r.Options.Token, authz.Service, name, access)
}

// writeHandler handles a write. state enforces the permissions of the request's token.
type writeHandler func(ctx context.Context, r *httpapi.Request, state *local.State) error

// authorizedWriteHandler returns a handler that resolves the request's token and calls apply.
func (a *API) authorizedWriteHandler(apply writeHandler) httpapi.Handler {
	return func(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
		auth, err := a.Authz.Resolve(ctx, r.Options.Token)
		if err != nil {
			return nil, err
		}
		return nil, apply(ctx, r, a.State.WithAuthorizer(auth))
	}
}

// registrationToken returns the token to store with a registration. bodyToken is the token in its definition.
func (a *API) registrationToken(r *httpapi.Request, bodyToken string) string {
	token := cmp.Or(bodyToken, r.Options.Token)
	if token == "" && a.AnonymousToken != nil {
		return a.AnonymousToken()
	}
	return token
}

var errScriptsDisabled = failure.New(failure.Invalid,
	"Scripts are disabled on this agent from remote calls; to enable, configure 'enable_script_checks' to true")

func (a *API) handleRegisterService(ctx context.Context, r *httpapi.Request, state *local.State) error {
	d := &local.ServiceDefinition{}
	if err := r.DecodeBody(d, true); err != nil {
		return err
	}
	r.CountFor("", d.Name)
	if err := validateCheckCount(d); err != nil {
		return err
	}
	d.Token = a.registrationToken(r, d.Token)
	if err := d.Validate(); err != nil {
		return err
	}
	if err := a.authorizeProxySettings(ctx, r, d); err != nil {
		return err
	}
	err := d.ValidateTaggedAddresses()
	if err == nil && d.RunsScript() && !a.AllowScripts {
		err = errScriptsDisabled
	}
	if err != nil {
		return cmp.Or(a.requireServiceAccess(ctx, r, d.Name, authz.Write), err)
	}
	value := r.Query.Get("replace-existing-checks")
	replace := r.Has("replace-existing-checks") && (value == "" || value == "true") // Consul ignores other values
	return state.RegisterService(d, local.FromAPI, replace, a.catalogPushFunc(ctx))
}

// maxChecks is the maximum number of checks in one service definition. Each is a row in the catalog, and they are sent
// in one request. It applies only to requests: configuration files and stored registrations have no limit.
const maxChecks = 1024

// validateCheckCount fails if a service or its sidecar has more than maxChecks checks.
func validateCheckCount(d *local.ServiceDefinition) error {
	n := len(d.Checks)
	if d.Connect != nil && d.Connect.SidecarService != nil {
		n = max(n, len(d.Connect.SidecarService.Checks))
	}
	if n > maxChecks {
		return failure.Newf(failure.TooLarge, "too many health checks in the service definition: got %d, the limit is %d", n, maxChecks)
	}
	return nil
}

func (a *API) handleDeregisterService(ctx context.Context, r *httpapi.Request, state *local.State) error {
	return state.DeregisterService(r.PathValue("id"), a.catalogPushFunc(ctx))
}

func (a *API) handleRegisterCheck(ctx context.Context, r *httpapi.Request, state *local.State) error {
	d := &checks.Definition{}
	if err := r.DecodeBody(d, true); err != nil {
		return err
	}
	if err := local.ValidateCheck(d); err != nil {
		return err
	}
	d.Token = a.registrationToken(r, d.Token)
	if d.RunsScript() && !a.AllowScripts {
		return cmp.Or(state.AuthorizeCheck(d), errScriptsDisabled)
	}
	return state.RegisterCheck(d, local.FromAPI, a.catalogPushFunc(ctx))
}

func (a *API) handleDeregisterCheck(ctx context.Context, r *httpapi.Request, state *local.State) error {
	return state.DeregisterCheck(r.PathValue("id"), a.catalogPushFunc(ctx))
}

// ttlStatusHandler returns the handler that sets a TTL check to status, with a note.
func (a *API) ttlStatusHandler(status string) writeHandler {
	return func(ctx context.Context, r *httpapi.Request, state *local.State) error {
		return a.updateTTLAndPush(ctx, r, state, ttlResult{Status: status, Output: r.Query.Get("note")})
	}
}

type ttlResult struct{ Status, Output string }

func (a *API) handleUpdateTTLCheck(ctx context.Context, r *httpapi.Request, state *local.State) error {
	var body ttlResult
	if err := r.DecodeBody(&body, false); err != nil {
		return err
	}
	if !checks.ValidStatus(body.Status) {
		return failure.Newf(failure.BadRequest, "Invalid check status: '%s'", body.Status)
	}
	return a.updateTTLAndPush(ctx, r, state, body)
}

func (a *API) updateTTLAndPush(ctx context.Context, r *httpapi.Request, state *local.State, res ttlResult) error {
	if err := state.UpdateTTL(r.PathValue("id"), res.Status, res.Output); err != nil {
		return err
	}
	a.pushToCatalog(ctx)
	return nil
}

var errMissingEnable = failure.New(failure.BadRequest, "Missing value for enable")

// parseEnableParam reports whether the request enables or disables maintenance mode.
func parseEnableParam(r *httpapi.Request) (bool, error) {
	if !r.Has("enable") {
		return false, errMissingEnable
	}
	v := r.Query.Get("enable")
	on, err := strconv.ParseBool(v)
	if err != nil {
		return false, failure.Newf(failure.BadRequest, "Invalid value for enable: %q", v)
	}
	return on, nil
}

func (a *API) handleSetServiceMaintenance(ctx context.Context, r *httpapi.Request, state *local.State) error {
	id := r.PathValue("id")
	if id == "" {
		return failure.New(failure.BadRequest, "Missing service ID")
	}
	on, err := parseEnableParam(r)
	if err != nil {
		return err
	}
	return state.SetServiceMaintenance(id, on, r.Query.Get("reason"), a.catalogPushFunc(ctx))
}

func (a *API) handleSetNodeMaintenance(ctx context.Context, r *httpapi.Request, state *local.State) error {
	on, err := parseEnableParam(r)
	if err != nil {
		return err
	}
	return state.SetNodeMaintenance(on, r.Query.Get("reason"), a.catalogPushFunc(ctx))
}

// compileFilterAndResolveToken compiles the filter of the request and resolves its token.
func compileFilterAndResolveToken[Row any](ctx context.Context, a *API, r *httpapi.Request) (*filter.Filter[Row], authz.Authorizer, error) {
	f, err := filter.Compile[Row](r.Query.Get("filter"))
	if err != nil {
		return nil, nil, failure.Wrap(failure.Invalid, err)
	}
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	return f, auth, err
}

func (a *API) handleListServices(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	filter, auth, err := compileFilterAndResolveToken[agentService](ctx, a, r)
	if err != nil {
		return nil, err
	}
	body := map[string]*agentService{}
	for id, s := range a.State.Services() {
		if row := a.toAgentService(s); r.Visible(auth.Allow(authz.Service, s.Service, authz.Read)) && filter.Match(row) {
			body[id] = row
		}
	}
	return &httpapi.Response{Body: body}, nil
}

func (a *API) handleListChecks(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	filter, auth, err := compileFilterAndResolveToken[local.Check](ctx, a, r)
	if err != nil {
		return nil, err
	}
	body := a.State.Checks()
	for id, c := range body {
		allowed := auth.Allow(authz.Node, a.NodeName, authz.Read)
		if c.ServiceName != "" {
			allowed = auth.Allow(authz.Service, c.ServiceName, authz.Read)
		}
		if !r.Visible(allowed) || !filter.Match(c) {
			delete(body, id)
		}
	}
	return &httpapi.Response{Body: body}, nil
}

// handleListUnsyncableRegistrations lists the registrations whose changes do not reach the catalog. agent:read shows
// all of them, as it does in the agent's log.
func (a *API) handleListUnsyncableRegistrations(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	return &httpapi.Response{Body: a.State.Blocked(ctx, func(b api.Blocked) bool {
		var readable bool
		switch {
		case b.ServiceName != "":
			readable = auth.Allow(authz.Service, b.ServiceName, authz.Read)
		case !b.Deregistered:
			readable = auth.Allow(authz.Node, a.NodeName, authz.Read)
		}
		return r.Visible(readable || auth.Allow(authz.Agent, a.NodeName, authz.Read))
	})}, nil
}

var errMissingName = failure.Wrap(failure.Invalid, errors.New("Missing service Name")) //nolint:staticcheck // Consul's text
