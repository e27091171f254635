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

// serveFromCache serves a ?cached request, or a blocking query that would otherwise be forwarded. It returns false if
// the request must be dispatched.
func (m *Mux) serveFromCache(ctx context.Context, x *exchange) (result, bool) {
	if !m.isCacheable(x) {
		return result{}, false
	}
	o := &x.req.Options
	mustForward := !m.cfg.Dispatcher.CanServeLocally(x.route.Where, o.Datacenter)
	if !o.Cached && (o.MinIndex == 0 || !mustForward) {
		return result{}, false
	}
	// A cache entry outlives its request, so tokens without permissions get none. The handler rejects them.
	if m.cfg.ACLs == nil || m.cfg.ACLs.CanReadAny(ctx, o.Token) {
		if o.MinIndex > 0 {
			ctx = m.withParking(ctx, x)
		}
		if resp, err := m.cfg.Cache.Get(ctx, x.req, mustForward); resp != nil || err != nil {
			m.countBlockingQuery(x)
			return newResult(ctx, resp, err), true
		}
	}
	if x.resumed != nil && x.resumed.inCache {
		// The query was parked in the cache, which can no longer serve it. It starts over, and may then block.
		x.resumed = nil
		if x.detached {
			return result{restart: true}, true
		}
	}
	return result{}, false
}

// fallBackToCache completes the result of a ?cached request that had to be dispatched: it replaces a server's failure
// with stale data if the client allows that, and otherwise reports the cache miss.
func (m *Mux) fallBackToCache(x *exchange, res result) result {
	if !x.req.Options.Cached || !m.isCacheable(x) {
		return res
	}
	if kind, failed := res.failureKind(); failed && isServerFailure(kind) && x.req.Options.StaleIfError > 0 {
		if resp := m.cfg.Cache.GetStale(x.req); resp != nil {
			return result{resp: resp}
		}
	}
	res.cacheMiss = true
	return res
}

// isCacheable reports whether the request may use the cache. Agents' requests fill it, so they must opt in.
func (m *Mux) isCacheable(x *exchange) bool {
	return m.cfg.Cache != nil && x.route.Cacheable && (x.r != nil || x.wire.UseCache)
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
