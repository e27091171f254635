package httpapi

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/util/failpoint"
)

// routedRequest is a request that has been matched to a route, whose handler runs on this or another agent.
type routedRequest struct {
	req       *Request
	route     *boundRoute
	path      requestPath
	rawQuery  string
	elements  int // JSON elements in the body; see measureJSON
	hops      uint8
	fromAgent bool // made by an agent itself, not by a client
	blocking  *blockingState
}

// serveClientRequest serves a request on the agent that receives it from the client. The route is nil if none matches.
func (m *Mux) serveClientRequest(w http.ResponseWriter, r *http.Request, record *auditRecord, s *blockingState) (*boundRoute, *encodedResponse) {
	if !m.cfg.AllowUnprintable && !isPrintable(r.URL.Path) {
		return nil, textResponse(http.StatusBadRequest, "Invalid URL path: it has unprintable characters")
	}
	path := requestPath{decoded: r.URL.Path, raw: r.URL.RawPath}
	found := m.table.matchPath(path)
	if found.endpoint != nil && found.endpoint.internal {
		return nil, m.unknownPathResponse(path.decoded)
	}
	route, a := m.selectRoute(found, r.Method, r.URL)
	if a != nil {
		return route, a
	}
	if a := m.rejectDisallowedWrite(r); a != nil {
		return route, a
	}
	req, a := m.parseRequest(r, route, found)
	if a != nil {
		return route, a
	}
	if route.StreamBody {
		body := &bodyReader{rc: http.NewResponseController(w), body: r.Body, idleTimeout: m.cfg.BodyIdleTimeout}
		defer func() { _ = body.rc.SetReadDeadline(time.Time{}) }() // see readBody
		req.Reader = body
		a := m.serveFromCacheOrDispatch(r.Context(), routedRequest{req: req, route: route, path: path, rawQuery: r.URL.RawQuery})
		a.close, a.bodyUnread = a.close || !body.sawEOF, a.bodyUnread || !body.sawEOF
		return route, a
	}
	quota := bodyQuota{mux: m, route: route, req: req}
	defer quota.release()
	if a := m.readBody(w, r, &quota); a != nil {
		return route, a
	}
	record.captureBody(req)
	return route, m.serveFromCacheOrDispatch(r.Context(), routedRequest{req: req, route: route, path: path, blocking: s, rawQuery: m.options.queryForForwarding(r.URL.RawQuery, req.Query, req.Options)})
}

// ServeHTTP implements http.Handler.
func (m *Mux) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	start := time.Now()
	r = substituteDotSegment(r)
	s := newBlockingState(m, r)
	if prev := s.resumedFrom(); prev != nil {
		start = prev.start
	}
	record := m.beginAuditRecord(r, start)
	if a := m.browserPolicy.Load().rejectUntrustedPage(r); a != nil {
		record.recordResponse(a)
		m.logRequest(r.Context(), "request finished", r.Method, r.URL.Path, r.RemoteAddr, a, start)
		m.writeResponse(w, r, a)
		return
	}
	if h := m.cfg.mountedHandler(r.URL.Path); h != nil {
		m.setStaticHeaders(w.Header())
		h.ServeHTTP(w, r)
		return
	}
	route, a := m.serveClientRequest(w, r, record, s)
	if a.parked != nil {
		if s.parkConnection(w, r, a.parked, start) {
			return
		}
		route, a = m.serveClientRequest(w, r, record, s)
	}
	m.auditAndWriteResponse(w, r, route, a, record, start)
	if a.bodyUnread {
		flushAndDiscardBody(w, r)
	}
}

// ServeWire serves a request forwarded by another agent, with the same steps as ServeHTTP: method check, option
// parsing, and the handler or another hop. The receiving agent has already read the body and applied its configured
// restrictions. The response to a failed request carries the error's kind.
func (m *Mux) ServeWire(ctx context.Context, w *WireRequest) *WireResponse {
	resp, a := m.serveWireAndWait(ctx, w, max(w.Hops, 1))
	if a.large == nil && len(a.body) >= LargeBodyBytes {
		a.large = m.budget.trackBody(a.body)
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
	var hops uint8
	if w.From == FromSecondary {
		hops = maxHops
	}
	resp, a := m.serveWireAndWait(ctx, w, hops)
	if a.large != nil {
		a.large.detachAndRelease()
	}
	return resp
}

// serveWireAndWait serves w, waiting while it is parked, and returns the response in both forms. The body's buffer is
// not returned to the pool, because it has yet to be sent.
func (m *Mux) serveWireAndWait(ctx context.Context, w *WireRequest, hops uint8) (*WireResponse, *encodedResponse) {
	start := time.Now()
	ctx, waiter := takeWaiter(ctx)
	var s *blockingState
	if hops == 0 {
		s = newInternalBlockingState(waiter, m)
		if s.checkpoint != nil {
			start = s.checkpoint.start
		}
	}
	route, a := m.routeWireRequest(ctx, w, hops, s)
	for a.parked != nil {
		s.checkpoint = &checkpoint{start: start, permissions: s.permissions, state: a.parked.State}
		if waiter != nil {
			waiter.state, waiter.parked = s, a.parked
			return &WireResponse{Status: http.StatusServiceUnavailable}, a
		}
		s.waitForChange(ctx, a.parked)
		route, a = m.routeWireRequest(ctx, w, hops, s)
	}
	if route != nil {
		route.observe.Observe(a.status, time.Since(start))
	}
	msg := "own request finished"
	if hops > 0 {
		msg = "forwarded request finished"
	}
	m.logRequest(ctx, msg, w.Method, w.Path, w.RemoteAddr, a, start)
	if a.stream != nil {
		a = textResponse(http.StatusNotImplemented, "streams cannot be forwarded: use the agent directly")
	}
	if a.oversizeBytes > 0 {
		return &WireResponse{Size: a.oversizeBytes}, a
	}
	resp := &WireResponse{Status: a.status, Header: a.encodeHeaderLines(), Body: a.body, Object: a.object}
	if a.failed {
		resp.Kind = uint8(a.kind)
	}
	return resp, a
}

// routeWireRequest routes, parses and dispatches w. s is nil for a request from another agent.
func (m *Mux) routeWireRequest(ctx context.Context, w *WireRequest, hops uint8, s *blockingState) (*boundRoute, *encodedResponse) {
	decoded, err := url.PathUnescape(w.Path)
	if err != nil {
		return nil, textResponse(http.StatusBadRequest, "Invalid URL path: "+err.Error())
	}
	u := &url.URL{Path: decoded, RawPath: w.Path, RawQuery: w.RawQuery}
	path := requestPath{decoded: decoded, raw: w.Path}
	found := m.table.matchPath(path)
	route, a := m.selectRoute(found, w.Method, u)
	if a != nil {
		return nil, a
	}
	if err := checkOrigin(w, route); err != nil {
		return route, errorResponse(err)
	}
	q, a := parseQuery(w.RawQuery)
	if a != nil {
		return route, a
	}
	req := &Request{
		Method: w.Method, Path: decoded, Query: q, Header: parseHeaderLines(w.Header), Body: w.Body, RemoteAddr: w.RemoteAddr,
		Agent: w.Agent, wildcard: found.endpoint.name, value: found.value,
		newline: q.Has("pretty"), pretty: w.Pretty, maxResponseBytes: w.Room, audited: w.Audit,
	}
	if hops == 0 { // a request from the local agent
		req.Agent = m.cfg.NodeName
	}
	// The receiving agent has already set the allowed staleness.
	if req.Options, err = m.options.parseOptions(q, req.Header, &route.Route, false); err != nil {
		return route, errorResponse(err)
	}
	if failpoint.On(failpoint.RemoteStaleRead) && hops > 0 && req.Options.Datacenter != "" && req.Options.Mode == query.Default {
		req.Options.Mode = query.Stale
	}
	req.Options.Token = w.Token
	if hops > 0 && req.Options.MinIndex > 0 {
		ctx = query.WithForwarded(ctx)
	}
	return route, m.dispatch(ctx, routedRequest{
		req: req, route: route, path: path, rawQuery: w.RawQuery, hops: hops, fromAgent: hops == 0 || w.Own, blocking: s,
	})
}
