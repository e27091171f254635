package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"runtime/debug"

	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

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

// handleFailClosed runs the handler, and replaces its response with an error if it did not authorize the request.
func (m *Mux) handleFailClosed(ctx context.Context, c routedRequest) (*Response, error) {
	if m.cfg.ACLs == nil {
		return m.handleAndRecheckACL(ctx, c)
	}
	var trace *authz.Trace
	if !c.route.Public {
		trace = new(authz.Trace)
	}
	ctx = authz.WithTrace(ctx, trace)
	wasEnabled := m.cfg.ACLs.Enabled()
	resp, err := m.handleAndRecheckACL(ctx, c)
	if err == nil && !wasEnabled && m.cfg.ACLs.Enabled() && (c.route.Method == http.MethodGet || c.route.Reads) && c.route.Where != Local {
		// A new server learns that ACLs are enabled from the state that the read waited for.
		c.req.Options.MinIndex = 0
		resp, err = m.handleAndRecheckACL(ctx, c)
	}
	if err != nil {
		return resp, err
	}
	if err := trace.RequireResolve(); err != nil {
		return nil, err
	}
	return resp, nil
}

// handleAndRecheckACL runs the handler. If the token's permissions change while a blocking query waits, it reruns the
// handler with the new permissions, without blocking.
func (m *Mux) handleAndRecheckACL(ctx context.Context, c routedRequest) (*Response, error) {
	o := &c.req.Options
	if m.cfg.PermissionsVersion == nil || o.MinIndex == 0 && c.route.Where != Local {
		return c.route.Handle(ctx, c.req)
	}
	before, err := m.cfg.PermissionsVersion(ctx, o.Token, false)
	if err != nil {
		return c.route.Handle(ctx, c.req)
	}
	before = c.blocking.pinPermissions(before)
	resp, err := c.route.Handle(ctx, c.req)
	switch {
	case err == nil && resp != nil && resp.Stream != nil:
		guarded := *resp
		guarded.Stream = m.guardStreamPermissions(o.Token, before, resp.Stream)
		return &guarded, nil
	case o.MinIndex > 0:
		if after, checkErr := m.cfg.PermissionsVersion(ctx, o.Token, false); checkErr != nil || after != before {
			if p, ok := errors.AsType[*query.Parked](err); ok {
				p.End()
			}
			o.MinIndex = 0
			return c.route.Handle(ctx, c.req)
		}
	}
	return resp, err
}
