// Package serviceapi contains the routes below /v1/agent/ for the services and checks of this
// agent: they register and deregister them, report and read their status, and set maintenance mode.
//
// The agent that receives a request answers it without a server. A change is stored on disk and
// sent to the catalog before the response. If the catalog cannot be reached, this is only logged:
// the change is effective on this agent, and anti-entropy sends it later. This package reads
// requests, authorizes reads and formats responses; package local authorizes and applies changes.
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
	// NodeName is the name in permissions for checks of the node, and Datacenter the datacenter of
	// the node.
	NodeName, Datacenter string
	// AllowScripts allows checks that run programs to be registered over HTTP
	// (enable_script_checks).
	AllowScripts bool
	// AnonymousToken returns the token that is stored with a registration whose client sent none. It is used for all
	// later work for that registration; "" makes the registration the agent's own. nil is the same as "".
	AnonymousToken func() string
}

// Routes returns the routes.
func (a *API) Routes() []httpapi.Route {
	routes := []httpapi.Route{
		{Method: http.MethodGet, Pattern: "/v1/agent/services", Handle: a.services},
		{Method: http.MethodGet, Pattern: "/v1/agent/service/{id}", Handle: a.service},
		{Method: http.MethodGet, Pattern: "/v1/agent/checks", Handle: a.checks},
		{Method: http.MethodGet, Pattern: "/v1/ctl/blocked", Handle: a.blocked},
		{Method: http.MethodGet, Pattern: "/v1/agent/health/service/id/{id}", Handle: a.healthByID},
		{Method: http.MethodGet, Pattern: "/v1/agent/health/service/name/{name}", Handle: a.healthByName},
		{Method: http.MethodPut, Pattern: "/v1/agent/service/register", Handle: a.write(a.registerService)},
		{Method: http.MethodPut, Pattern: "/v1/agent/service/deregister/{id}", Handle: a.write(a.deregisterService)},
		{Method: http.MethodPut, Pattern: "/v1/agent/service/maintenance/{id}", Handle: a.write(a.serviceMaintenance)},
		{Method: http.MethodPut, Pattern: "/v1/agent/maintenance", Handle: a.write(a.nodeMaintenance)},
		{Method: http.MethodPut, Pattern: "/v1/agent/check/register", Handle: a.write(a.registerCheck)},
		{Method: http.MethodPut, Pattern: "/v1/agent/check/deregister/{id}", Handle: a.write(a.deregisterCheck)},
		{Method: http.MethodPut, Pattern: "/v1/agent/check/pass/{id}", Handle: a.write(a.report(checks.Passing))},
		{Method: http.MethodPut, Pattern: "/v1/agent/check/warn/{id}", Handle: a.write(a.report(checks.Warning))},
		{Method: http.MethodPut, Pattern: "/v1/agent/check/fail/{id}", Handle: a.write(a.report(checks.Critical))},
		{Method: http.MethodPut, Pattern: "/v1/agent/check/update/{id}", Handle: a.write(a.update)},
	}
	for i := range routes {
		routes[i].Where = httpapi.Local
		if routes[i].Method == http.MethodGet {
			routes[i].Handle = a.knownToken(routes[i].Handle)
		} else {
			routes[i].Permissions = authz.PermissionsFor(authz.Write, authz.Service, authz.Node)
		}
	}
	return routes
}

// knownToken refuses unknown tokens before the handler reports whether a service or check exists.
func (a *API) knownToken(handle httpapi.Handler) httpapi.Handler {
	return func(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
		if _, err := a.Authz.Resolve(ctx, r.Options.Token); err != nil {
			return nil, err
		}
		return handle(ctx, r)
	}
}

// push sends a change to the catalog. Errors are only logged: the change is effective here, and
// anti-entropy sends it later.
func (a *API) push(ctx context.Context) {
	if err := a.Push.Push(ctx); err != nil {
		a.Logger.Warn("a change of this agent has not been sent to the catalog yet", logging.KeyError, err)
		if err := a.State.PersistPending(); err != nil {
			a.Logger.Warn("could not write the file of registrations", logging.KeyError, err)
		}
	}
}

// pushing returns push as a function, which runs while the change is written to disk.
func (a *API) pushing(ctx context.Context) func() { return func() { a.push(ctx) } }

// mayService fails if the request's token may not access the service.
func (a *API) mayService(ctx context.Context, r *httpapi.Request, name string, access authz.Access) error {
	return authz.Require(ctx, a.Authz, r.Options.Token, authz.Service, name, access)
}

// change is the handler of a write. state has the permissions of the request's token.
type change func(ctx context.Context, r *httpapi.Request, state *local.State) error

// write returns the handler for a change.
func (a *API) write(apply change) httpapi.Handler {
	return func(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
		auth, err := a.Authz.Resolve(ctx, r.Options.Token)
		if err != nil {
			return nil, err
		}
		return nil, apply(ctx, r, a.State.WithAuthorizer(auth))
	}
}

// registrationToken returns the token to store with a registration. inBody is that of its definition.
func (a *API) registrationToken(r *httpapi.Request, inBody string) string {
	token := cmp.Or(inBody, r.Options.Token)
	if token == "" && a.AnonymousToken != nil {
		return a.AnonymousToken()
	}
	return token
}

var errScripts = failure.New(failure.Invalid,
	"Scripts are disabled on this agent; to enable, configure 'enable_script_checks' to true")

func (a *API) registerService(ctx context.Context, r *httpapi.Request, state *local.State) error {
	d := &local.ServiceDefinition{}
	if err := r.DecodeBody(d, true); err != nil {
		return err
	}
	if err := limitChecks(d); err != nil {
		return err
	}
	d.Token = a.registrationToken(r, d.Token)
	if err := d.Validate(); err != nil {
		return err
	}
	if err := a.authorizeProxySettings(ctx, r, d); err != nil {
		return err
	}
	if d.RunsProgram() && !a.AllowScripts {
		return cmp.Or(a.mayService(ctx, r, d.Name, authz.Write), errScripts)
	}
	replace, err := flag(r, "replace-existing-checks")
	if err != nil {
		return err
	}
	return state.RegisterService(d, local.FromAPI, replace, a.pushing(ctx))
}

// maxChecks is the number of checks in the definition of one service. Each is a row in the catalog, and they are sent
// in one request. It applies only to requests: configuration files and stored registrations have no limit.
const maxChecks = 1024

// limitChecks fails if a service or its sidecar has more than maxChecks checks.
func limitChecks(d *local.ServiceDefinition) error {
	n := len(d.Checks)
	if d.Connect != nil && d.Connect.SidecarService != nil {
		n = max(n, len(d.Connect.SidecarService.Checks))
	}
	if n > maxChecks {
		return failure.Newf(failure.TooLarge, "Checks has too many entries (%d > %d): register fewer", n, maxChecks)
	}
	return nil
}

// flag returns a boolean parameter. Without a value it is true.
func flag(r *httpapi.Request, name string) (bool, error) {
	if !r.Has(name) {
		return false, nil
	}
	v := r.Query.Get(name)
	if v == "" {
		return true, nil
	}
	on, err := strconv.ParseBool(v)
	if err != nil {
		return false, failure.Newf(failure.BadRequest, "Invalid value for ?%s", name)
	}
	return on, nil
}

func (a *API) deregisterService(ctx context.Context, r *httpapi.Request, state *local.State) error {
	return state.DeregisterService(r.PathValue("id"), a.pushing(ctx))
}

func (a *API) registerCheck(ctx context.Context, r *httpapi.Request, state *local.State) error {
	d := &checks.Definition{}
	if err := r.DecodeBody(d, true); err != nil {
		return err
	}
	if err := local.ValidateCheck(d); err != nil {
		return err
	}
	d.Token = a.registrationToken(r, d.Token)
	if d.Runs() && !a.AllowScripts {
		return cmp.Or(state.AuthorizeCheck(d), errScripts)
	}
	return state.RegisterCheck(d, local.FromAPI, a.pushing(ctx))
}

func (a *API) deregisterCheck(ctx context.Context, r *httpapi.Request, state *local.State) error {
	return state.DeregisterCheck(r.PathValue("id"), a.pushing(ctx))
}

// report returns the handler that stores a status with a note.
func (a *API) report(status string) change {
	return func(ctx context.Context, r *httpapi.Request, state *local.State) error {
		return a.updateTTL(ctx, r, state, result{Status: status, Output: r.Query.Get("note")})
	}
}

// result is the result of a TTL check.
type result struct{ Status, Output string }

func (a *API) update(ctx context.Context, r *httpapi.Request, state *local.State) error {
	var body result
	if err := r.DecodeBody(&body, false); err != nil {
		return err
	}
	if !checks.ValidStatus(body.Status) {
		return failure.Newf(failure.BadRequest, "Invalid check status: '%s'", body.Status)
	}
	return a.updateTTL(ctx, r, state, body)
}

func (a *API) updateTTL(ctx context.Context, r *httpapi.Request, state *local.State, res result) error {
	if err := state.UpdateTTL(r.PathValue("id"), res.Status, res.Output); err != nil {
		return err
	}
	a.push(ctx)
	return nil
}

var errMissingEnable = failure.New(failure.BadRequest, "Missing value for enable")

// enable returns whether the request enables or disables maintenance mode.
func enable(r *httpapi.Request) (bool, error) {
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

func (a *API) serviceMaintenance(ctx context.Context, r *httpapi.Request, state *local.State) error {
	id := r.PathValue("id")
	if id == "" {
		return failure.New(failure.BadRequest, "Missing service ID")
	}
	on, err := enable(r)
	if err != nil {
		return err
	}
	return state.SetServiceMaintenance(id, on, r.Query.Get("reason"), a.pushing(ctx))
}

func (a *API) nodeMaintenance(ctx context.Context, r *httpapi.Request, state *local.State) error {
	on, err := enable(r)
	if err != nil {
		return err
	}
	return state.SetNodeMaintenance(on, r.Query.Get("reason"), a.pushing(ctx))
}

// selecting compiles the filter of the request and resolves its token.
func selecting[Row any](ctx context.Context, a *API, r *httpapi.Request) (*filter.Filter[Row], authz.Authorizer, error) {
	f, err := filter.Compile[Row](r.Query.Get("filter"))
	if err != nil {
		return nil, nil, failure.Wrap(failure.Invalid, err)
	}
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	return f, auth, err
}

func (a *API) services(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	filter, auth, err := selecting[local.Service](ctx, a, r)
	if err != nil {
		return nil, err
	}
	body := map[string]*agentService{}
	for id, s := range a.State.Services() {
		if r.Visible(auth.Allow(authz.Service, s.Service, authz.Read)) && filter.Match(s) {
			body[id] = a.shown(s)
		}
	}
	return &httpapi.Response{Body: body}, nil
}

func (a *API) checks(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	filter, auth, err := selecting[local.Check](ctx, a, r)
	if err != nil {
		return nil, err
	}
	body := a.State.Checks()
	for id, c := range body {
		may := auth.Allow(authz.Node, a.NodeName, authz.Read)
		if c.ServiceName != "" {
			may = auth.Allow(authz.Service, c.ServiceName, authz.Read)
		}
		if !r.Visible(may) || !filter.Match(c) {
			delete(body, id)
		}
	}
	return &httpapi.Response{Body: body}, nil
}

// blocked lists the registrations whose changes do not reach the catalog. agent:read shows all of them, as it does in
// the agent's log.
func (a *API) blocked(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	return &httpapi.Response{Body: a.State.Blocked(ctx, func(b local.Blocked) bool {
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
