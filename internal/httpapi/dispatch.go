package httpapi

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failpoint"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// dispatch runs the handler on the agent that the route requires: on this one, or by forwarding the request.
//
// While there is no leader or no server, it waits for one and tries again. The last attempt is made when
// Config.RetryTimeout expires.
func (m *Mux) dispatch(ctx context.Context, x *exchange) result {
	if x.req.isBlocking() {
		ctx = m.withParking(ctx, x)
	}
	if x.hops > 0 && x.req.Options.MinIndex > 0 {
		ctx = query.WithForwarded(ctx)
	}
	var deadline time.Time
	for delay := 5 * time.Millisecond; ; delay = min(2*delay, 100*time.Millisecond) {
		var res result
		w := x.placement()
		// A resumed query continues here, even if this agent would no longer be the right one for a new request.
		local := w == Local || x.resumed != nil || m.cfg.Dispatcher.CanServeLocally(w, x.req.Options.Datacenter)
		if x.forwarded = !local; local {
			res = m.handleLocally(ctx, x, w)
		} else {
			res = m.forwardRequest(ctx, x)
		}
		if !m.shouldRetry(x, res) {
			return res
		}
		if deadline.IsZero() {
			deadline = time.Now().Add(m.cfg.RetryTimeout)
		}
		if !time.Now().Before(deadline) || !backoff.Sleep(ctx, delay/2+rand.N(delay)) {
			return res
		}
		if m.awaitRetry(ctx, x.req, res.need(w, local), deadline); ctx.Err() != nil {
			return res
		}
	}
}

// Need is what a request is waiting for. The values are sent to other agents.
type Need uint8

const (
	// NeedConnection is a connection to a server.
	NeedConnection Need = iota
	// NeedState is a server that can serve stale reads.
	NeedState
	// NeedLeader is a server that can reach the leader.
	NeedLeader
)

// need returns what a request with placement w lacked. local is whether it ran on this agent.
func (r *result) need(w Placement, local bool) Need {
	switch kind, _ := r.failureKind(); {
	case !local && r.forwarded == nil:
		return NeedConnection
	case w == Leader || kind == failure.NoLeader:
		return NeedLeader
	default:
		return NeedState
	}
}

// awaitRetry blocks until req is worth retrying, but not beyond deadline.
func (m *Mux) awaitRetry(ctx context.Context, req *Request, need Need, deadline time.Time) {
	if m.cfg.Await == nil {
		return
	}
	if req.isBlocking() {
		ctx = WithBackgroundRetry(ctx) // its client expects to wait
	}
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	m.cfg.Await(ctx, req.Options.Datacenter, need)
}

// placement returns which agent must run the handler for this request.
func (x *exchange) placement() Placement {
	w := x.route.Where
	if x.route.WhereOf != nil {
		w = x.route.WhereOf(x.req)
	}
	if w == Server && x.req.Options.Mode != query.Stale && !x.route.AnyServer {
		return Current
	}
	return w
}

// shouldRetry reports whether the request was definitely not applied and may succeed later. Only the agent that
// received it from the client retries, so that retries do not multiply.
func (m *Mux) shouldRetry(x *exchange, res result) bool {
	kind, failed := res.failureKind()
	if !failed || x.hops > 0 || m.cfg.RetryTimeout == 0 || x.route.Where == Local {
		return false
	}
	if errors.Is(res.err, query.ErrLeaderLost) {
		return false // the query has already waited that long for a leader
	}
	return kind.Retryable() || failpoint.On(failpoint.RetriedWrite) && kind == failure.OutcomeUnknown
}

// result is what the cache, a handler or another agent made of a request, before it is encoded.
type result struct {
	resp      *Response // resp and err are as returned by a Handler
	err       error
	forwarded *encodedResponse // the response of another agent
	parked    *query.Parked    // see outcome
	restart   bool             // see outcome

	cacheMiss   bool
	headerLines []byte // added to the response
	object      string // see AuditEvent.Object
}

// newResult converts the return values of a handler or the cache. They report a parked query as an error, so that
// endpoints need no code for it; from here on it is not one.
func newResult(ctx context.Context, resp *Response, err error) result {
	if p, ok := errors.AsType[*query.Parked](err); ok {
		return result{parked: p}
	}
	return result{resp: resp, err: replaceErrorIfShuttingDown(ctx, err)}
}

// failureKind returns the kind of a failed result. A [StatusError] has none.
func (r *result) failureKind() (kind failure.Kind, failed bool) {
	if r.forwarded != nil {
		return r.forwarded.kind, r.forwarded.failed
	}
	if r.err == nil {
		return 0, false
	}
	_, hasStatus := errors.AsType[*StatusError](r.err)
	return failure.KindOf(r.err), !hasStatus
}

// backgroundRetryKey is the context key for WithBackgroundRetry.
type backgroundRetryKey struct{}

// WithBackgroundRetry returns a context for requests that no client is waiting for, such as cache refreshes. They are
// retried until a server is available; other requests fail once all servers are known to be unavailable.
func WithBackgroundRetry(ctx context.Context) context.Context {
	return context.WithValue(ctx, backgroundRetryKey{}, true)
}

// HasBackgroundRetry reports whether ctx was derived from WithBackgroundRetry.
func HasBackgroundRetry(ctx context.Context) bool { return ctx.Value(backgroundRetryKey{}) != nil }
