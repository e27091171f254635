package httpapi

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// maxHops is the maximum number of times a request is forwarded: from the receiving agent to a server in its
// datacenter, then to a server in the requested datacenter, then to the leader. If the last receiver is no longer the
// right agent, the request fails with a retryable error.
const maxHops = 3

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

// forwardToPrimary sends c to the primary datacenter and returns its response.
func (c routedRequest) forwardToPrimary(ctx context.Context, send func(context.Context, *WireRequest) (*WireResponse, error)) *encodedResponse {
	resp, err := send(ctx, c.toWireRequest())
	if err != nil {
		return errorResponse(err)
	}
	return responseFromWire(resp)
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

func responseFromWire(resp *WireResponse) *encodedResponse {
	kind := failure.Kind(resp.Kind)
	return &encodedResponse{status: resp.Status, wireHeader: resp.Header, body: resp.Body, object: resp.Object, kind: kind, failed: kind != failure.Internal}
}
