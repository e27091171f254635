package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"runtime/debug"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/httpapi/httpserver"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/util/failpoint"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// maxHops is the maximum number of times a request is forwarded: from the receiving agent to a server in its
// datacenter, then to a server in the requested datacenter, then to the leader. If the last receiver is no longer the
// right agent, the request fails with a retryable error.
const maxHops = 3

// errStopping is the cancellation cause of contexts when this agent is shutting down.
var errStopping = errors.New("the agent is shutting down")

// backgroundRetryKey is the context key for WithBackgroundRetry.
type backgroundRetryKey struct{}

// WithBackgroundRetry returns a context for requests that no client is waiting for, such as cache refreshes. They are
// retried until a server is available; other requests fail once all servers are known to be unavailable.
func WithBackgroundRetry(ctx context.Context) context.Context {
	return context.WithValue(ctx, backgroundRetryKey{}, true)
}

// HasBackgroundRetry reports whether ctx was derived from WithBackgroundRetry.
func HasBackgroundRetry(ctx context.Context) bool { return ctx.Value(backgroundRetryKey{}) != nil }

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

// dispatch serves c on the agent that its route requires. A request that was definitely not applied is retried until
// RetryTimeout expires, but only by the agent that received it from the client, so that retries do not multiply.
func (m *Mux) dispatch(ctx context.Context, c routedRequest) *encodedResponse {
	var err error
	if c.elements, err = measureBody(c.route, c.req); err != nil {
		return errorResponse(err)
	}
	if err := c.setDatacenterFromBody(); err != nil {
		return errorResponse(err)
	}
	if c.req.Options.MinIndex > 0 || c.req.Query.Get("hash") != "" { // both wait for a change
		blocking, end, rejection := m.beginBlockingQuery(ctx, c)
		if rejection != nil {
			return rejection
		}
		defer end()
		ctx = blocking
	}
	a := m.serveOrForward(ctx, c)
	if c.hops > 0 || m.cfg.RetryTimeout == 0 || !shouldRetry(c, a) {
		return a
	}
	return m.retryWhileUnavailable(ctx, c, a)
}

// setDatacenterFromBody sets the request's datacenter if its body names one. It returns an error if the query string
// names a different one.
func (c routedRequest) setDatacenterFromBody() error {
	if c.route.DatacenterOf == nil {
		return nil
	}
	inQuery, inBody := &c.req.Options.Datacenter, c.route.DatacenterOf(c.req)
	if len(inBody) > maxDatacenterBytes {
		return failure.Newf(failure.BadRequest, "the datacenter in the body has %d bytes, the limit is %d", len(inBody), maxDatacenterBytes)
	}
	if *inQuery != "" && inBody != "" && !strings.EqualFold(*inQuery, inBody) {
		return failure.Newf(failure.BadRequest, "the query names the datacenter %q, the body %q: remove one of them", *inQuery, inBody)
	}
	*inQuery = cmp.Or(inBody, *inQuery)
	return nil
}

// beginBlockingQuery counts a blocking query and returns its context, or returns an error response if there are too
// many. The caller must call end afterwards.
func (m *Mux) beginBlockingQuery(ctx context.Context, c routedRequest) (blocking context.Context, end func(), rejection *encodedResponse) {
	if n := m.blocking.Add(1); c.blocking.resumedFrom() == nil && m.exceedsBlockingLimit(ctx, c, n) {
		m.endBlockingQuery()
		return nil, nil, errorResponse(failure.Newf(failure.RateLimited, "too many blocking queries at this agent (limit %d)", m.cfg.MaxBlocking))
	}
	ctx, cancel := withCancelOnShutdown(c.blocking.withParking(ctx))
	return ctx, func() {
		cancel()
		m.endBlockingQuery()
	}, nil
}

// exceedsBlockingLimit reports whether the nth blocking query must be rejected. Half of the limit is reserved for
// callers that have some permission.
func (m *Mux) exceedsBlockingLimit(ctx context.Context, c routedRequest, n int64) bool {
	limit := int64(m.cfg.MaxBlocking)
	return n > limit || n > limit/2 && !m.hasAnyPermission(ctx, c.req)
}

func (m *Mux) endBlockingQuery() { m.blocking.Add(-1) }

func shouldRetry(c routedRequest, a *encodedResponse) bool {
	retryable := a.kind.Retryable() || failpoint.On(failpoint.RetriedWrite) && a.kind == failure.OutcomeUnknown
	return a.failed && retryable && !a.waitedForLeader && c.route.Where != Local
}

// retryWhileUnavailable retries c with exponential backoff while no agent can serve it.
func (m *Mux) retryWhileUnavailable(ctx context.Context, c routedRequest, a *encodedResponse) *encodedResponse {
	deadline := time.Now().Add(m.cfg.RetryTimeout)
	delay := 5 * time.Millisecond
	timer := time.NewTimer(0)
	defer timer.Stop()
	for shouldRetry(c, a) && time.Now().Before(deadline) {
		timer.Reset(delay/2 + rand.N(delay))
		select {
		case <-timer.C:
		case <-ctx.Done():
			return a
		}
		delay = min(2*delay, 100*time.Millisecond)
		a = m.serveOrForward(ctx, c)
	}
	return a
}

func (m *Mux) serveOrForward(ctx context.Context, c routedRequest) *encodedResponse {
	w, dc := c.route.Where, c.req.Options.Datacenter
	if c.route.WhereOf != nil {
		w = c.route.WhereOf(c.req)
	}
	if w == Server && c.req.Options.Mode != query.Stale {
		w = Current
	}
	// A resumed read continues here, even if this agent would no longer be the right one for a new request.
	resumed := c.blocking.resumedFrom() != nil
	if w != Local && !resumed && !m.cfg.Dispatcher.CanServeLocally(w, dc) {
		return m.forwardRequest(ctx, c)
	}
	serve := m.serveLocally
	if m.cfg.Lineage != nil && w != Local && c.req.Query.Has(LineageParam) {
		serve = m.serveWithLineageCheck
	}
	if m.cfg.ClusterID == nil || w == Local || !c.fromAgent || c.req.Method != http.MethodGet {
		return serve(ctx, c)
	}
	if from := c.req.Query.Get(api.ClusterParam); from != "" && from != m.cfg.ClusterID() {
		c.req.Options.MinIndex = 0
	}
	a := serve(ctx, c)
	a.wireHeader += string(appendHeaderLine(nil, api.ClusterHeader, m.cfg.ClusterID()))
	return a
}

// LineageParam is the query parameter in which another datacenter names the clusters that it expects to serve the
// request.
const LineageParam = "ctl-lineage"

// serveWithLineageCheck is serveLocally for a request with LineageParam. The lineage is read before the handler runs;
// afterwards, it could belong to a restore that the response does not reflect.
func (m *Mux) serveWithLineageCheck(ctx context.Context, c routedRequest) (a *encodedResponse) {
	header, err := m.cfg.Lineage(ctx, c.req.Query.Get(LineageParam))
	if err != nil {
		a = errorResponse(err)
	} else {
		a = m.serveLocally(ctx, c)
	}
	for key := range header {
		a.wireHeader += string(appendHeaderLine(nil, key, firstHeaderValue(header, key)))
	}
	return a
}

// serveLocally serves c on this agent.
func (m *Mux) serveLocally(ctx context.Context, c routedRequest) *encodedResponse {
	if m.cfg.Admit != nil && c.route.rateLimited && !c.fromAgent && c.blocking.resumedFrom() == nil {
		if err := m.cfg.Admit(c.req.Method != http.MethodGet); err != nil {
			return errorResponse(err)
		}
	}
	if err := m.checkInputLimits(ctx, c); err != nil {
		return errorResponse(err)
	}
	if m.cfg.Primary != nil && c.route.OwnedByPrimary != nil {
		shared, err := c.route.OwnedByPrimary(ctx, c.req)
		if err != nil {
			return errorResponse(err)
		}
		if shared {
			return c.forwardToPrimary(ctx, m.cfg.Primary)
		}
	}
	resp, err := m.runHandlerWithRecover(ctx, c)
	return m.addAuditObject(c, m.responseForResult(ctx, c, resp, err))
}

// responseForResult converts a handler's results to a response, including parked reads and shutdown errors.
func (m *Mux) responseForResult(ctx context.Context, c routedRequest, resp *Response, err error) *encodedResponse {
	if p, ok := errors.AsType[*query.Parked](err); ok {
		return &encodedResponse{parked: p}
	}
	if err != nil && errors.Is(context.Cause(ctx), errStopping) {
		err = failure.Wrap(failure.Unavailable, errStopping)
	}
	a := m.buildResponse(ctx, c.req, c.route, resp, err)
	a.waitedForLeader = errors.Is(err, query.ErrLeaderLost)
	return a
}

// runHandlerWithRecover runs the handler. A panic fails only this request, with an unknown outcome.
func (m *Mux) runHandlerWithRecover(ctx context.Context, c routedRequest) (resp *Response, err error) {
	defer func() {
		if p := recover(); p != nil {
			m.log.Error("handler panicked", "method", c.req.Method, "path", redactPath(c.req.Path), "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
			kind := failure.Internal
			if c.req.Method != http.MethodGet {
				kind = failure.OutcomeUnknown
			}
			resp, err = nil, failure.Newf(kind, "handler panicked: %v", p)
		}
	}()
	if m.cfg.Context != nil {
		ctx = m.cfg.Context(ctx, c.req.RemoteAddr)
	}
	return m.handleFailClosed(ctx, c)
}

func (m *Mux) forwardRequest(ctx context.Context, c routedRequest) *encodedResponse {
	if c.hops >= maxHops {
		return errorResponse(failure.New(failure.NoLeader, failure.TextNoLeader))
	}
	request := c.toWireRequest()
	resp, err := m.forwardOnce(ctx, c, request)
	var reservation *largeBody
	for err == nil && resp.Size > 0 && c.hops == 0 {
		if reservation != nil {
			reservation.release() // the body has grown
		}
		request.Room = resp.Size + resp.Size/8
		if reservation, err = m.budget.reserveBytes(ctx, request.Room); err != nil {
			return errorResponse(err)
		}
		resp, err = m.forwardOnce(ctx, c, request)
	}
	if err != nil {
		if reservation != nil {
			reservation.release()
		}
		return errorResponse(err)
	}
	if reservation != nil {
		reservation.resize(int64(cap(resp.Body)))
	}
	a := responseFromWire(resp)
	a.large, a.oversizeBytes = reservation, resp.Size
	if a.oversizeBytes > 0 {
		a.status = http.StatusOK
	}
	return a
}

func responseFromWire(resp *WireResponse) *encodedResponse {
	kind := failure.Kind(resp.Kind)
	return &encodedResponse{status: resp.Status, wireHeader: resp.Header, body: resp.Body, object: resp.Object, kind: kind, failed: kind != failure.Internal}
}

// forwardToPrimary sends c to the primary datacenter and returns its response.
func (c routedRequest) forwardToPrimary(ctx context.Context, send func(context.Context, *WireRequest) (*WireResponse, error)) *encodedResponse {
	resp, err := send(ctx, c.toWireRequest())
	if err != nil {
		return errorResponse(err)
	}
	return responseFromWire(resp)
}

// forwardOnce makes one attempt to forward request to another agent.
func (m *Mux) forwardOnce(ctx context.Context, c routedRequest, request *WireRequest) (*WireResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, m.forwardTimeout(c.req))
	defer cancel()
	resp, err := m.cfg.Dispatcher.Forward(ctx, c.route.Where, c.req.Options.Datacenter, request)
	if err != nil && errors.Is(context.Cause(ctx), errStopping) {
		err = failure.Wrap(failure.Unavailable, errStopping)
	}
	return resp, err
}

// forwardTimeout returns the timeout for a forwarded request, which includes the wait of a blocking
// read.
func (m *Mux) forwardTimeout(r *Request) time.Duration {
	if r.Options.MinIndex == 0 {
		return m.cfg.ForwardTimeout
	}
	wait := r.Options.MaxWait
	if wait == 0 {
		wait = m.cfg.DefaultWait
	}
	wait = min(wait, m.cfg.MaxWait)
	return wait + wait/16 + m.cfg.ForwardTimeout
}

func (c routedRequest) toWireRequest() *WireRequest {
	maxResponseBytes := c.req.maxResponseBytes
	if c.hops == 0 {
		maxResponseBytes = maxUnreservedBytes
	}
	return &WireRequest{
		Own: c.fromAgent, Room: maxResponseBytes,
		Method:     c.req.Method,
		Path:       c.path.escapedPath(),
		RawQuery:   c.rawQuery,
		Header:     encodeForwardedHeaders(c.req.Header),
		Body:       c.req.Body,
		RemoteAddr: c.req.RemoteAddr,
		Token:      c.req.Options.Token,
		Hops:       c.hops + 1,
		Agent:      c.req.Agent,
		Pretty:     c.req.pretty,
		Audit:      c.req.audited,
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

// withCancelOnShutdown returns a context that is also canceled when the agent begins to shut down.
func withCancelOnShutdown(ctx context.Context) (context.Context, context.CancelFunc) {
	stop, ok := httpserver.ShutdownContext(ctx)
	if !ok {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	if stop.Err() != nil { // AfterFunc is asynchronous, so a read could start waiting first
		cancel(errStopping)
	}
	stopAfterFunc := context.AfterFunc(stop, func() { cancel(errStopping) })
	return ctx, func() {
		stopAfterFunc()
		cancel(nil)
	}
}
