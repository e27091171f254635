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

// maxHops is the maximum number of times that a request is forwarded: from the agent that received
// it to a server of its datacenter, from there to a server of the requested datacenter, and from
// there to the leader. If the receiver is no longer the right agent, the request fails with a
// retryable error.
const maxHops = 3

// errStopping is the cause of contexts that end because this agent is stopping.
var errStopping = errors.New("the agent is shutting down")

// patientKey is the context key for requests that may wait.
type patientKey struct{}

// Patient returns a context for requests without a waiting client, such as those that update a
// view. They are retried until a server is available; other requests fail once all servers are
// known to be unavailable.
func Patient(ctx context.Context) context.Context { return context.WithValue(ctx, patientKey{}, true) }

// IsPatient reports whether ctx was created by Patient.
func IsPatient(ctx context.Context) bool { return ctx.Value(patientKey{}) != nil }

// call is a request on its way to its handler, on this or another agent.
type call struct {
	req      *Request
	route    *boundRoute
	path     target
	rawQuery string
	elements int // of the body; see measureJSON
	hops     uint8
	own      bool // the request comes from this agent itself
	stay     *stay
}

// dispatch answers c on the agent that its route requires. A request that was certainly not applied
// is retried until the hold time is over, but only by the agent that received it from the client,
// so that retries do not multiply.
func (m *Mux) dispatch(ctx context.Context, c call) *answer {
	var err error
	if c.elements, err = measureBody(c.route, c.req); err != nil {
		return failedAnswer(err)
	}
	if err := c.chooseDatacenter(); err != nil {
		return failedAnswer(err)
	}
	if c.req.Options.MinIndex > 0 || c.req.Query.Get("hash") != "" { // both wait for a change
		blocking, end, refused := m.beginBlocking(ctx, c)
		if refused != nil {
			return refused
		}
		defer end()
		ctx = blocking
	}
	a := m.attempt(ctx, c)
	if c.hops > 0 || m.cfg.Hold == 0 || !retryable(c, a) {
		return a
	}
	return m.hold(ctx, c, a)
}

// chooseDatacenter sets the datacenter of a request whose body names one. It fails if the query names another one.
func (c call) chooseDatacenter() error {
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

// beginBlocking counts a blocking read, or returns the error response if there are too many. It returns the context of the
// read; end must be called afterwards.
func (m *Mux) beginBlocking(ctx context.Context, c call) (blocking context.Context, end func(), refused *answer) {
	if n := m.blocking.Add(1); c.stay.repeated() == nil && m.tooManyBlocking(ctx, c, n) {
		m.endBlocking()
		return nil, nil, failedAnswer(failure.Newf(failure.RateLimited, "too many blocking queries at this agent (limit %d)", m.cfg.MaxBlocking))
	}
	ctx, cancel := untilStop(c.stay.context(ctx))
	return ctx, func() {
		cancel()
		m.endBlocking()
	}, nil
}

// tooManyBlocking reports whether the nth blocking read must be rejected. Half of the limit is reserved for callers with a
// permission.
func (m *Mux) tooManyBlocking(ctx context.Context, c call, n int64) bool {
	limit := int64(m.cfg.MaxBlocking)
	return n > limit || n > limit/2 && !m.readsAnything(ctx, c.req)
}

func (m *Mux) endBlocking() { m.blocking.Add(-1) }

func retryable(c call, a *answer) bool {
	again := a.kind.Retryable() || failpoint.On(failpoint.RetriedWrite) && a.kind == failure.OutcomeUnknown
	return a.failed && again && !a.held && c.route.Where != Local
}

// hold retries at growing intervals while no agent can answer.
func (m *Mux) hold(ctx context.Context, c call, a *answer) *answer {
	until := time.Now().Add(m.cfg.Hold)
	pause := 5 * time.Millisecond
	timer := time.NewTimer(0)
	defer timer.Stop()
	for retryable(c, a) && time.Now().Before(until) {
		timer.Reset(pause/2 + rand.N(pause))
		select {
		case <-timer.C:
		case <-ctx.Done():
			return a
		}
		pause = min(2*pause, 100*time.Millisecond)
		a = m.attempt(ctx, c)
	}
	return a
}

func (m *Mux) attempt(ctx context.Context, c call) *answer {
	w, dc := c.route.Where, c.req.Options.Datacenter
	if c.route.WhereOf != nil {
		w = c.route.WhereOf(c.req)
	}
	if w == Server && c.req.Options.Mode != query.Stale {
		w = Current
	}
	// A repeated read continues here, even if this agent is no longer the right one for a new request.
	repeated := c.stay.repeated() != nil
	if w != Local && !repeated && !m.cfg.Dispatcher.Here(w, dc) {
		return m.forward(ctx, c)
	}
	evaluate := m.evaluate
	if m.cfg.Lineage != nil && w != Local && c.req.Query.Has(LineageParam) {
		evaluate = m.evaluateIfLineage
	}
	if m.cfg.ClusterID == nil || w == Local || !c.own || c.req.Method != http.MethodGet {
		return evaluate(ctx, c)
	}
	if from := c.req.Query.Get(api.ClusterParam); from != "" && from != m.cfg.ClusterID() {
		c.req.Options.MinIndex = 0
	}
	a := evaluate(ctx, c)
	a.wire += string(appendLine(nil, api.ClusterHeader, m.cfg.ClusterID()))
	return a
}

// LineageParam is the query parameter with which another datacenter names the clusters that it expects to serve a request.
const LineageParam = "ctl-lineage"

// evaluateIfLineage is evaluate for a request with LineageParam. The lineage is read before the handler runs: read afterwards,
// it could be that of a restore that the response does not reflect.
func (m *Mux) evaluateIfLineage(ctx context.Context, c call) (a *answer) {
	header, err := m.cfg.Lineage(ctx, c.req.Query.Get(LineageParam))
	if err != nil {
		a = failedAnswer(err)
	} else {
		a = m.evaluate(ctx, c)
	}
	for key := range header {
		a.wire += string(appendLine(nil, key, first(header, key)))
	}
	return a
}

// evaluate serves c on this agent.
func (m *Mux) evaluate(ctx context.Context, c call) *answer {
	if m.cfg.Admit != nil && c.route.limited && !c.own && c.stay.repeated() == nil {
		if err := m.cfg.Admit(c.req.Method != http.MethodGet); err != nil {
			return failedAnswer(err)
		}
	}
	if err := m.admitInput(ctx, c); err != nil {
		return failedAnswer(err)
	}
	if m.cfg.Primary != nil && c.route.Shared != nil {
		shared, err := c.route.Shared(ctx, c.req)
		if err != nil {
			return failedAnswer(err)
		}
		if shared {
			return c.toPrimary(ctx, m.cfg.Primary)
		}
	}
	resp, err := m.handle(ctx, c)
	return m.describe(c, m.result(ctx, c, resp, err))
}

// result returns the response for the results of a handler.
func (m *Mux) result(ctx context.Context, c call, resp *Response, err error) *answer {
	if p, ok := errors.AsType[*query.Parked](err); ok {
		return &answer{parked: p}
	}
	if err != nil && errors.Is(context.Cause(ctx), errStopping) {
		err = failure.Wrap(failure.Unavailable, errStopping)
	}
	a := m.answered(ctx, c.req, c.route, resp, err)
	a.held = errors.Is(err, query.ErrLeaderLost)
	return a
}

// handle runs the handler. A panic fails only this request, with an unknown outcome.
func (m *Mux) handle(ctx context.Context, c call) (resp *Response, err error) {
	defer func() {
		if p := recover(); p != nil {
			m.log.Error("handler panicked", "method", c.req.Method, "path", loggedPath(c.req.Path), "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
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
	return m.failClosed(ctx, c)
}

func (m *Mux) forward(ctx context.Context, c call) *answer {
	if c.hops >= maxHops {
		return failedAnswer(failure.New(failure.NoLeader, failure.TextNoLeader))
	}
	request := c.wire()
	resp, err := m.handOn(ctx, c, request)
	var room *largeBody
	for err == nil && resp.Size > 0 && c.hops == 0 {
		if room != nil {
			room.leave() // the body has grown
		}
		request.Room = resp.Size + resp.Size/8
		if room, err = m.unread.reserve(ctx, request.Room); err != nil {
			return failedAnswer(err)
		}
		resp, err = m.handOn(ctx, c, request)
	}
	if err != nil {
		if room != nil {
			room.leave()
		}
		return failedAnswer(err)
	}
	if room != nil {
		room.resize(int64(cap(resp.Body)))
	}
	a := receivedAnswer(resp)
	a.large, a.size = room, resp.Size
	if a.size > 0 {
		a.status = http.StatusOK
	}
	return a
}

// receivedAnswer returns the response of another agent.
func receivedAnswer(resp *WireResponse) *answer {
	kind := failure.Kind(resp.Kind)
	return &answer{status: resp.Status, wire: resp.Header, body: resp.Body, object: resp.Object, kind: kind, failed: kind != failure.Internal}
}

// toPrimary returns the response of the primary datacenter.
func (c call) toPrimary(ctx context.Context, send func(context.Context, *WireRequest) (*WireResponse, error)) *answer {
	resp, err := send(ctx, c.wire())
	if err != nil {
		return failedAnswer(err)
	}
	return receivedAnswer(resp)
}

// handOn forwards a request to another agent and returns its response.
func (m *Mux) handOn(ctx context.Context, c call, request *WireRequest) (*WireResponse, error) {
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

func (c call) wire() *WireRequest {
	room := c.req.room
	if c.hops == 0 {
		room = handedOnBytes
	}
	return &WireRequest{
		Own: c.own, Room: room,
		Method:     c.req.Method,
		Path:       c.path.escaped(),
		RawQuery:   c.rawQuery,
		Header:     headerLines(c.req.Header),
		Body:       c.req.Body,
		RemoteAddr: c.req.RemoteAddr,
		Token:      c.req.Options.Token,
		Hops:       c.hops + 1,
		Agent:      c.req.Agent,
		Pretty:     c.req.pretty,
		Audit:      c.req.audited,
	}
}

// ServeWire answers a request that another agent has forwarded, with the same steps as ServeHTTP:
// methods, options, and the handler or another hop. The receiving agent has already read the body
// and applied the restrictions in its configuration. The response to a failed request contains the
// error's kind.
func (m *Mux) ServeWire(ctx context.Context, w *WireRequest) *WireResponse {
	resp, a := m.overWire(ctx, w, max(w.Hops, 1))
	if a.large == nil && len(a.body) >= LargeBytes {
		a.large = m.unread.add(a.body)
	}
	if a.large != nil {
		resp.sending = newSendingBody(a.large)
	}
	return resp
}

// Do answers a request of this agent itself like that of a client: it is handled here or forwarded,
// and waits for a leader if there is none. The request's Hops are ignored. A request [FromSecondary]
// has reached its destination, and is neither forwarded nor retried.
func (m *Mux) Do(ctx context.Context, w *WireRequest) *WireResponse {
	var hops uint8
	if w.From == FromSecondary {
		hops = maxHops
	}
	resp, a := m.overWire(ctx, w, hops)
	if a.large != nil {
		a.large.giveAway()
	}
	return resp
}

// overWire returns the answer in both forms. The body's buffer is not pooled again: it
// still has to be sent.
func (m *Mux) overWire(ctx context.Context, w *WireRequest, hops uint8) (*WireResponse, *answer) {
	begun := time.Now()
	ctx, waiting := withoutWaiting(ctx)
	var s *stay
	if hops == 0 {
		s = newOwnStay(waiting, m)
		if s.earlier != nil {
			begun = s.earlier.begun
		}
	}
	route, a := m.serveWire(ctx, w, hops, s)
	for a.parked != nil {
		s.earlier = &note{begun: begun, rights: s.rights, state: a.parked.State}
		if waiting != nil {
			waiting.stay, waiting.parked = s, a.parked
			return &WireResponse{Status: http.StatusServiceUnavailable}, a
		}
		s.wait(ctx, a.parked)
		route, a = m.serveWire(ctx, w, hops, s)
	}
	if route != nil {
		route.observe.Observe(a.status, time.Since(begun))
	}
	msg := "own request finished"
	if hops > 0 {
		msg = "forwarded request finished"
	}
	m.logRequest(ctx, msg, w.Method, w.Path, w.RemoteAddr, a, begun)
	if a.stream != nil {
		a = text(http.StatusNotImplemented, "streams cannot be forwarded: use the agent directly")
	}
	if a.size > 0 {
		return &WireResponse{Size: a.size}, a
	}
	resp := &WireResponse{Status: a.status, Header: a.lines(), Body: a.body, Object: a.object}
	if a.failed {
		resp.Kind = uint8(a.kind)
	}
	return resp, a
}

// serveWire performs a request. s is nil for one of another agent.
func (m *Mux) serveWire(ctx context.Context, w *WireRequest, hops uint8, s *stay) (*boundRoute, *answer) {
	decoded, err := url.PathUnescape(w.Path)
	if err != nil {
		return nil, text(http.StatusBadRequest, "Invalid URL path: "+err.Error())
	}
	u := &url.URL{Path: decoded, RawPath: w.Path, RawQuery: w.RawQuery}
	path := target{decoded: decoded, raw: w.Path}
	found := m.table.find(path)
	route, a := m.pick(found, w.Method, u)
	if a != nil {
		return nil, a
	}
	if err := checkOrigin(w, route); err != nil {
		return route, failedAnswer(err)
	}
	q, a := parseQuery(w.RawQuery)
	if a != nil {
		return route, a
	}
	req := &Request{
		Method: w.Method, Path: decoded, Query: q, Header: parseLines(w.Header), Body: w.Body, RemoteAddr: w.RemoteAddr,
		Agent: w.Agent, wildcard: found.endpoint.name, value: found.value,
		newline: q.Has("pretty"), pretty: w.Pretty, room: w.Room, audited: w.Audit,
	}
	if hops == 0 { // a request of this agent itself
		req.Agent = m.cfg.NodeName
	}
	// The receiving agent has already set the allowed staleness.
	if req.Options, err = m.rules.parseOptions(q, req.Header, &route.Route, false); err != nil {
		return route, failedAnswer(err)
	}
	if failpoint.On(failpoint.RemoteStaleRead) && hops > 0 && req.Options.Datacenter != "" && req.Options.Mode == query.Default {
		req.Options.Mode = query.Stale
	}
	req.Options.Token = w.Token
	if hops > 0 && req.Options.MinIndex > 0 {
		ctx = query.WithForwarded(ctx)
	}
	return route, m.dispatch(ctx, call{
		req: req, route: route, path: path, rawQuery: w.RawQuery, hops: hops, own: hops == 0 || w.Own, stay: s,
	})
}

// untilStop returns a context that also ends when the agent begins to stop.
func untilStop(ctx context.Context) (context.Context, context.CancelFunc) {
	stop, ok := httpserver.Stopping(ctx)
	if !ok {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	if stop.Err() != nil { // AfterFunc would take a moment, in which a read begins to wait
		cancel(errStopping)
	}
	undo := context.AfterFunc(stop, func() { cancel(errStopping) })
	return ctx, func() {
		undo()
		cancel(nil)
	}
}
