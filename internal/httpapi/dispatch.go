package httpapi

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/util/failpoint"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// backgroundRetryKey is the context key for WithBackgroundRetry.
type backgroundRetryKey struct{}

// WithBackgroundRetry returns a context for requests that no client is waiting for, such as cache refreshes. They are
// retried until a server is available; other requests fail once all servers are known to be unavailable.
func WithBackgroundRetry(ctx context.Context) context.Context {
	return context.WithValue(ctx, backgroundRetryKey{}, true)
}

// HasBackgroundRetry reports whether ctx was derived from WithBackgroundRetry.
func HasBackgroundRetry(ctx context.Context) bool { return ctx.Value(backgroundRetryKey{}) != nil }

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
