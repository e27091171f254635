package httpapi

import (
	"context"
	"net/http"
	"time"

	"github.com/ctl-sh/ctl/internal/state/query"
)

// runStages is the path of every request. The package comment has a diagram, with the file of each stage.
func (m *Mux) runStages(ctx context.Context, x *exchange) outcome {
	if rejection := m.matchRoute(x); rejection != nil {
		return outcome{resp: rejection}
	}
	if rejection := m.rejectDisallowedSender(x); rejection != nil {
		return outcome{resp: rejection}
	}
	if rejection := m.parseRequest(x); rejection != nil {
		return outcome{resp: rejection}
	}
	m.selectToken(x)
	if rejection := m.throttleCaller(ctx, x); rejection != nil {
		return outcome{resp: rejection}
	}

	defer m.releaseLimits(x)
	ctx, rejection := m.readBodyAndApplyLimits(ctx, x)
	if rejection != nil {
		return outcome{resp: rejection}
	}

	res, inCache := m.serveFromCache(ctx, x)
	if !inCache {
		res = m.dispatch(ctx, x) // forward or handle
		res = m.fallBackToCache(x, res)
	}
	if res.parked != nil || res.restart {
		return x.suspendedOutcome(res, inCache) // block
	}
	return outcome{resp: m.encodeResult(ctx, x, res)}
}

// ServeHTTP implements http.Handler. It serves a request from a client.
func (m *Mux) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	r = substituteDotSegment(r)
	conn, resumed := parkableConn(r)
	x := newExchange(resumed)
	x.w, x.r, x.canPark = w, r, conn != nil
	x.audit = m.beginAuditRecord(r, x.start)
	if rejection := m.browserPolicy.Load().rejectUntrustedPage(r); rejection != nil {
		m.respondToClient(&x, rejection)
		return
	}
	if h := m.cfg.mountedHandler(r.URL.Path); h != nil {
		m.setStaticHeaders(w.Header())
		h.ServeHTTP(w, r)
		return
	}
	for {
		out := m.runStages(r.Context(), &x)
		if out.parked == nil {
			m.respondToClient(&x, out.resp)
			return
		}
		if m.tryParkConnection(conn, w, r, out) {
			return // parkedRequest.resumeAndRespond continues after a change
		}
		// The connection cannot be parked, so the blocking query runs again and waits in its handler.
		x.resumed, x.canPark = out.resume, false
	}
}

// ServeWire serves a request forwarded by another agent, which has already read the body and applied its configured
// restrictions. The response to a failed request carries the error's kind.
func (m *Mux) ServeWire(ctx context.Context, w *WireRequest) *WireResponse {
	x := newExchange(nil)
	x.wire, x.hops, x.fromAgent = w, max(w.Hops, 1), w.FromAgent
	a := m.runStages(ctx, &x).resp
	resp := m.respondToAgent(ctx, &x, a)
	if a.large == nil && len(a.body) >= LargeBodyBytes {
		a.large = m.budget.trackEncodedBody(a.body)
	}
	if a.large != nil {
		resp.sending = newInFlightBody(a.large)
	}
	return resp
}

// Do serves a request from the local agent like a client request: it is handled here or forwarded, and waits for a
// leader if there is none. The request's Hops are ignored. A [FromSecondary] request has reached its destination, and
// is neither forwarded nor retried.
func (m *Mux) Do(ctx context.Context, w *WireRequest) *WireResponse {
	ctx, waiter := takeWaiter(ctx)
	var resumed *checkpoint
	if waiter != nil {
		resumed = waiter.resume
	}
	for {
		x := newExchange(resumed)
		x.wire, x.fromAgent, x.canPark = w, true, true
		if w.From == FromSecondary {
			x.hops, x.fromAgent, x.canPark = maxHops, w.FromAgent, false
		}
		out := m.runStages(ctx, &x)
		if out.parked == nil {
			resp := m.respondToAgent(ctx, &x, out.resp)
			if out.resp.large != nil {
				out.resp.large.detachAndRelease()
			}
			return resp
		}
		if waiter != nil { // the caller waits, and then calls Do again
			waiter.mux, waiter.parked, waiter.resume = m, out.parked, out.resume
			return &WireResponse{Status: http.StatusServiceUnavailable}
		}
		// The blocking query runs again after a change or its timeout.
		m.waitForParkedQuery(ctx, out.parked)
		resumed = out.resume
	}
}

// exchange is the state of one request. The entry point creates it, and the stages fill it in from top to bottom. It
// stays on the stack and is gone while the request is parked; only a checkpoint is kept.
type exchange struct {
	// A request from a client has w and r. One from an agent, this or another, has wire.
	w         http.ResponseWriter
	r         *http.Request
	wire      *WireRequest
	audit     *auditRecord // nil unless this agent audits the request
	start     time.Time
	hops      uint8       // number of agents that have forwarded the request
	fromAgent bool        // made by an agent itself, not by a client
	canPark   bool        // a blocking query may return before it has a result, to be run again later
	detached  bool        // the connection is parked: there is no net/http goroutine, so the request must not block
	resumed   *checkpoint // set if the request has been parked before

	// Set by matchRoute.
	path  requestPath
	match match
	route *boundRoute

	// Set by parseRequest.
	req      *Request
	rawQuery string // for forwarding

	// Set by readBodyAndApplyLimits.
	quota          bodyQuota
	streamedBody   *bodyReader        // see Route.StreamBody
	elements       int                // JSON elements in the body; see measureJSON
	cancelBlocking context.CancelFunc // set while the request counts as a blocking query

	// Set by dispatch.
	forwarded bool // the last attempt was to forward the request
	overLimit bool // Config.Admit has rejected it

	// Set by runHandler: the token's permissions when the request first ran.
	permissions any
}

// newExchange returns the state of a new request, or of a parked one if resumed is not nil.
func newExchange(resumed *checkpoint) exchange {
	if resumed == nil {
		return exchange{start: time.Now()}
	}
	return exchange{
		start:       resumed.start,
		resumed:     resumed,
		permissions: resumed.permissions,
	}
}

// outcome is what runStages returns to an entry point. Exactly one of resp, parked and restart is set.
type outcome struct {
	resp *encodedResponse
	// parked describes what a blocking query waits for. The entry point waits, and runs the stages again with resume.
	// It is set only if exchange.canPark is.
	parked *query.Parked
	resume *checkpoint
	// restart means that the request must start over on a net/http goroutine. It is set only if exchange.detached is.
	restart bool
}
