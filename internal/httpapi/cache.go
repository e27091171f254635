package httpapi

import (
	"context"
	"net/http"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Cache serves reads from cached results, which this agent keeps up to date. It is used only by the agent that receives
// the request from the client, and only for Cacheable routes.
type Cache interface {
	// Get serves r from the cache, or returns nil if r must be served normally. mustForward is true if this agent would
	// have to forward r. Get may block until the data has been loaded, and for the duration of a blocking query. Its
	// only error is that of ctx.
	Get(ctx context.Context, r *Request, mustForward bool) (*Response, error)
	// GetStale serves the failed request r from stale data if r allows it with stale-if-error, or returns nil. It does
	// not block.
	GetStale(r *Request) *Response
}

// The values of X-Cache.
const (
	cacheHit  = "HIT"
	cacheMiss = "MISS"
)

// CacheHitHeader returns the response headers for a ?cached request whose data was in the cache. age is in seconds.
func CacheHitHeader(age string) http.Header {
	return http.Header{api.CacheHeader: {cacheHit}, "Age": {age}}
}

// CacheMissHeader returns the response headers for a ?cached request whose data had to be loaded.
func CacheMissHeader() http.Header { return http.Header{api.CacheHeader: {cacheMiss}} }

// serveFromCacheOrDispatch serves c on the agent that received it from a client.
func (m *Mux) serveFromCacheOrDispatch(ctx context.Context, c routedRequest) *encodedResponse {
	if m.cfg.Cache == nil || !c.route.Cacheable {
		return m.dispatch(ctx, c)
	}
	o := &c.req.Options
	mustForward := !m.cfg.Dispatcher.CanServeLocally(c.route.Where, o.Datacenter)
	if !o.Cached && (o.MinIndex == 0 || !mustForward) {
		return m.dispatch(ctx, c)
	}
	if m.hasValidToken(ctx, c) && m.hasAnyPermission(ctx, c.req) { // a cache entry outlives its request
		if a := m.serveFromCache(ctx, c, mustForward); a != nil {
			return a
		}
	}
	if !c.blocking.resetCacheWait() {
		return &encodedResponse{restart: true}
	}
	a := m.dispatch(ctx, c)
	if o.Cached {
		if a.failed && isServerFailure(a.kind) && o.StaleIfError > 0 {
			if resp := m.cfg.Cache.GetStale(c.req); resp != nil {
				return m.buildResponse(ctx, c.req, c.route, resp, nil)
			}
		}
		a.cacheStatus = cacheMiss
	}
	return a
}

// isServerFailure reports whether k means that no agent could serve the request, as opposed to an invalid request.
func isServerFailure(k failure.Kind) bool {
	switch k {
	case failure.NoLeader, failure.NoServer, failure.Unavailable, failure.Timeout, failure.RateLimited, failure.OutcomeUnknown, failure.Internal:
		return true
	default:
		return false
	}
}

// serveFromCache serves c from the cache, counting it if it is a blocking query, or returns nil.
func (m *Mux) serveFromCache(ctx context.Context, c routedRequest, mustForward bool) *encodedResponse {
	if c.req.Options.MinIndex > 0 {
		blocking, end, rejection := m.beginBlockingQuery(ctx, c)
		if rejection != nil {
			return rejection
		}
		defer end()
		ctx = blocking
	}
	resp, err := m.cfg.Cache.Get(ctx, c.req, mustForward)
	if resp == nil && err == nil {
		return nil
	}
	a := m.responseForResult(ctx, c, resp, err)
	if a.parked != nil {
		a.parked.State = cacheWaitState{a.parked.State}
	}
	return a
}
