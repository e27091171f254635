package serviceapi

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/local"
	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// agentService is a service in the format of the agent's routes.
type agentService struct {
	*local.Service
	Proxy       *agentProxy `json:",omitempty"`
	ContentHash string      `json:",omitempty"`
	Datacenter  string
	// PeerName is always empty. Filters can select it.
	PeerName string `json:",omitempty"`
}

func (a *API) toAgentService(s *local.Service) *agentService {
	row := &agentService{Service: s, Proxy: (*agentProxy)(s.Proxy), Datacenter: a.Datacenter}
	if s.Proxy == nil && local.IsProxyKind(s.Kind) {
		row.Proxy = &agentProxy{}
	}
	return row
}

const (
	defaultWait = 5 * time.Minute
	maxWait     = 10 * time.Minute
)

// handleGetService returns one service. With ?hash it blocks until the service's content hash differs.
func (a *API) handleGetService(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	clientHash := r.Query.Get("hash")
	wait := defaultWait
	if r.Options.MaxWait > 0 {
		wait = min(r.Options.MaxWait, maxWait)
	}
	timer := time.NewTimer(wait)
	defer timer.Stop()
	for {
		_, changed := a.State.Changed().Watch()
		resp, hash, err := a.readServiceWithHash(ctx, r)
		if err != nil || clientHash == "" || hash != clientHash {
			return resp, err
		}
		select {
		case <-changed:
		case <-timer.C:
			return resp, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (a *API) readServiceWithHash(ctx context.Context, r *httpapi.Request) (*httpapi.Response, string, error) {
	id := r.PathValue("id")
	s := a.State.Service(id)
	if s == nil {
		return nil, "", failure.Newf(failure.NotFound, "unknown service ID: %s", id)
	}
	if err := a.requireServiceAccess(ctx, r, s.Service, authz.Read); err != nil {
		return nil, "", err
	}
	if r.Has("exposed-checks") {
		s = withExposedPaths(s, local.ExposedChecks(a.State, id))
	}
	hash, err := contentHash(s)
	if err != nil {
		return nil, "", err
	}
	body := a.toAgentService(s)
	body.ContentHash = hash
	return &httpapi.Response{Body: body, Header: http.Header{api.ContentHashHeader: {hash}}}, hash, nil
}

// withExposedPaths returns a proxy with additional exposed paths. s is not changed.
func withExposedPaths(s *local.Service, paths []local.ExposePath) *local.Service {
	if len(paths) == 0 {
		return s
	}
	row, proxy := *s, *s.Proxy
	proxy.Expose.Paths = slices.Concat(proxy.Expose.Paths, paths)
	row.Proxy = &proxy
	return &row
}

// instanceHealth is an instance with the combined status of its checks.
type instanceHealth struct {
	AggregatedStatus string
	Service          *agentService
	Checks           []healthCheck
}

var severity = []string{api.Passing, api.Warning, api.Critical, api.Maintenance}

func worseStatus(a, b string) string {
	return severity[max(slices.Index(severity, a), slices.Index(severity, b), 0)]
}

// aggregateStatus returns the worst status of the checks, or passing if there are none.
func aggregateStatus(list []*local.Check) string {
	status := api.Passing
	for _, c := range list {
		s := c.Status
		if c.CheckID == api.NodeMaintenanceCheckID || c.Type == api.Maintenance {
			s = api.Maintenance
		}
		status = worseStatus(status, s)
	}
	return status
}

// buildInstanceHealth returns the health of an instance that the token is allowed to read. Node checks count toward its
// status, but are only listed if the token is allowed to read the node.
func (a *API) buildInstanceHealth(r *httpapi.Request, auth authz.Authorizer, s *local.Service) instanceHealth {
	list := a.State.ChecksOf(s.ID)
	status := aggregateStatus(list)
	list = slices.DeleteFunc(list, func(c *local.Check) bool {
		if c.ServiceID == "" {
			return !r.Visible(auth.Allow(authz.Node, a.NodeName, authz.Read))
		}
		return c.ServiceName != s.Service // another service has taken the ID since s was read
	})
	h := instanceHealth{AggregatedStatus: status, Service: a.toAgentService(s), Checks: make([]healthCheck, len(list))}
	for i, c := range list {
		h.Checks[i] = newHealthCheck(c)
	}
	return h
}

// authorizeServiceRead returns the authorizer for the request's token, and fails unless it has service:read.
func (a *API) authorizeServiceRead(ctx context.Context, r *httpapi.Request, service string) (authz.Authorizer, error) {
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err == nil && !auth.Allow(authz.Service, service, authz.Read) {
		err = authz.DeniedError(auth, authz.Service, service, authz.Read)
	}
	return auth, err
}

// httpStatusForHealth returns the HTTP status for the status of a service, for load balancers.
func httpStatusForHealth(healthStatus string) int {
	switch healthStatus {
	case api.Passing:
		return http.StatusOK
	case api.Warning:
		return http.StatusTooManyRequests
	default:
		return http.StatusServiceUnavailable
	}
}

func wantsText(r *httpapi.Request) bool {
	return r.Query.Get("format") == "text" || strings.HasPrefix(r.Header.Get("Accept"), "text/plain")
}

// newHealthResponse returns a response whose HTTP status and reason describe the health.
func newHealthResponse(r *httpapi.Request, httpStatus int, reason string, body any) *httpapi.Response {
	resp := &httpapi.Response{Status: httpStatus, Header: http.Header{"X-Consul-Reason": {reason}}, Body: body}
	if wantsText(r) {
		resp.Body, resp.Raw, resp.ContentType = nil, []byte(reason), "text/plain; charset=utf-8"
	}
	return resp
}

func (a *API) handleGetHealthByID(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	id := r.PathValue("id")
	if id == "" {
		return nil, failure.New(failure.Invalid, "Missing serviceID")
	}
	s := a.State.Service(id)
	if s == nil {
		return newHealthResponse(r, http.StatusNotFound, "ServiceId "+id+" not found", instanceHealth{AggregatedStatus: api.Critical}), nil
	}
	auth, err := a.authorizeServiceRead(ctx, r, s.Service)
	if err != nil {
		return nil, err
	}
	h := a.buildInstanceHealth(r, auth, s)
	return newHealthResponse(r, httpStatusForHealth(h.AggregatedStatus), h.AggregatedStatus, h), nil
}

func (a *API) handleGetHealthByName(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	name := r.PathValue("name")
	if name == "" {
		return nil, errMissingName
	}
	auth, err := a.authorizeServiceRead(ctx, r, name)
	if err != nil {
		return nil, err
	}
	list, status := []instanceHealth{}, api.Passing
	for _, s := range a.State.Services() {
		if s.Service == name {
			h := a.buildInstanceHealth(r, auth, s)
			list, status = append(list, h), worseStatus(status, h.AggregatedStatus)
		}
	}
	if len(list) == 0 {
		return newHealthResponse(r, http.StatusNotFound, "ServiceName "+name+" Not Found", list), nil
	}
	slices.SortFunc(list, func(a, b instanceHealth) int { return strings.Compare(a.Service.ID, b.Service.ID) })
	return newHealthResponse(r, httpStatusForHealth(status), status, list), nil
}
