package httpapi

import (
	"context"
	"net/http"
	"time"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// maxHops is the maximum number of times a request is forwarded: from the receiving agent to a server in its
// datacenter, then to a server in the requested datacenter, then to the leader. If the last receiver is no longer the
// right agent, the request fails with a retryable error.
const maxHops = 3

// forwardRequest sends the request to another agent. If the response is too large to accept without reserving memory,
// the other agent sends only its size, and the request is repeated; see largebody.go.
func (m *Mux) forwardRequest(ctx context.Context, x *exchange) result {
	if x.hops >= maxHops {
		return result{err: failure.New(failure.NoLeader, failure.TextNoLeader)}
	}
	request := x.toWireRequest()
	resp, err := m.forwardOnce(ctx, x, request)
	var reservation *largeBody
	for err == nil && resp.Size > 0 && x.hops == 0 {
		if reservation != nil {
			reservation.release() // the body has grown
		}
		request.MaxResponseBytes = resp.Size + resp.Size/8
		if reservation, err = m.budget.reserveBytes(ctx, request.MaxResponseBytes); err != nil {
			return result{err: err}
		}
		resp, err = m.forwardOnce(ctx, x, request)
	}
	if reservation != nil && (err != nil || resp.Kind != 0) {
		reservation.release() // a failure may be retried, so nothing else would release it
		reservation = nil
	}
	if err != nil {
		return result{err: err}
	}
	if reservation != nil {
		reservation.setAccountedSize(int64(cap(resp.Body)))
	}
	a := responseFromWire(resp)
	a.large, a.oversizeBytes = reservation, resp.Size
	if a.oversizeBytes > 0 {
		a.status = http.StatusOK
	}
	return result{forwarded: a}
}

// forwardOnce makes one attempt to forward request to another agent.
func (m *Mux) forwardOnce(ctx context.Context, x *exchange, request *WireRequest) (*WireResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, m.forwardTimeout(x.req))
	defer cancel()
	resp, err := m.cfg.Dispatcher.Forward(ctx, x.route.Where, x.req.Options.Datacenter, request)
	return resp, replaceErrorIfShuttingDown(ctx, err)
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

// forwardToPrimary sends the request to the primary datacenter.
func (m *Mux) forwardToPrimary(ctx context.Context, x *exchange) result {
	resp, err := m.cfg.Primary(ctx, x.toWireRequest())
	if err != nil {
		return result{err: err}
	}
	return result{forwarded: responseFromWire(resp)}
}

func (x *exchange) toWireRequest() *WireRequest {
	maxResponseBytes := x.req.maxResponseBytes
	if x.hops == 0 {
		maxResponseBytes = maxUnreservedBytes
	}
	return &WireRequest{
		FromAgent:        x.fromAgent,
		MaxResponseBytes: maxResponseBytes,
		Method:           x.req.Method,
		Path:             x.path.escapedPath(),
		RawQuery:         x.rawQuery,
		Header:           encodeForwardedHeaders(x.req.Header),
		Body:             x.req.Body,
		RemoteAddr:       x.req.RemoteAddr,
		Token:            x.req.Options.Token,
		Hops:             x.hops + 1,
		Agent:            x.req.Agent,
		Pretty:           x.req.pretty,
		Audit:            x.req.audited,
		Remote:           x.wire != nil && x.wire.Remote,
	}
}

func responseFromWire(resp *WireResponse) *encodedResponse {
	kind := failure.Kind(resp.Kind)
	return &encodedResponse{
		status:     resp.Status,
		wireHeader: resp.Header,
		body:       resp.Body,
		object:     resp.Object,
		kind:       kind,
		failed:     kind != failure.Internal,
	}
}
