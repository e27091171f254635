package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"runtime/debug"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// LineageParam is the query parameter in which another datacenter names the clusters that it expects to serve the
// request.
const LineageParam = "ctl-lineage"

// handleLocally serves the request on this agent, which satisfies placement w. A server also tells the agents and
// datacenters that watch it which cluster it belongs to, so that they notice when the cluster has been replaced.
func (m *Mux) handleLocally(ctx context.Context, x *exchange, w Placement) result {
	m.countBlockingQuery(x)
	req := x.req
	reportCluster := m.cfg.ClusterID != nil && w != Local && x.fromAgent && req.Method == http.MethodGet
	if reportCluster {
		if from := req.Query.Get(api.ClusterParam); from != "" && from != m.cfg.ClusterID() {
			req.Options.MinIndex = 0 // the index is from another cluster
		}
	}
	var res result
	var lines []byte
	if m.cfg.Lineage != nil && w != Local && req.Query.Has(LineageParam) {
		// After the handler, the lineage could belong to a restore that the response does not reflect.
		var lineage http.Header
		lineage, res.err = m.cfg.Lineage(ctx, req.Query.Get(LineageParam))
		for key := range lineage {
			lines = appendHeaderLine(lines, key, firstHeaderValue(lineage, key))
		}
	}
	if res.err == nil {
		res = m.admitAndRunHandler(ctx, x)
	}
	if reportCluster {
		lines = appendHeaderLine(lines, api.ClusterHeader, m.cfg.ClusterID())
	}
	res.headerLines = lines
	return res
}

// admitAndRunHandler applies this server's limits and runs the handler, unless the primary datacenter must run it.
func (m *Mux) admitAndRunHandler(ctx context.Context, x *exchange) result {
	if m.cfg.Admit != nil && x.route.rateLimited && !x.fromAgent && x.resumed == nil {
		if err := m.cfg.Admit(x.req.Method != http.MethodGet); err != nil {
			x.overLimit = true
			return result{err: err}
		}
	}
	if err := m.checkInputLimits(ctx, x); err != nil {
		return result{err: err}
	}
	if m.cfg.Primary != nil && x.route.OwnedByPrimary != nil {
		switch owned, err := x.route.OwnedByPrimary(ctx, x.req); {
		case err != nil:
			return result{err: err}
		case owned:
			return m.forwardToPrimary(ctx, x)
		}
	}
	res := m.runHandlerFailClosed(ctx, x)
	res.object = m.describeAuditedObjects(x)
	return res
}

// runHandlerFailClosed runs the handler, and replaces its response with an error if it did not authorize the request.
// A panic fails only this request; a write then has an unknown outcome.
func (m *Mux) runHandlerFailClosed(ctx context.Context, x *exchange) (res result) {
	defer func() {
		if p := recover(); p != nil {
			m.log.Error("handler panicked", "method", x.req.Method, "path", redactACLPath(x.req.Path),
				"panic", fmt.Sprint(p), "stack", string(debug.Stack()))
			kind := failure.Internal
			if x.req.Method != http.MethodGet {
				kind = failure.OutcomeUnknown
			}
			res = newResult(ctx, nil, failure.Newf(kind, "handler panicked: %v", p))
		}
	}()
	if m.cfg.Context != nil {
		ctx = m.cfg.Context(ctx, x.req.RemoteAddr)
	}
	var trace *authz.Trace // nil requires nothing
	if m.cfg.ACLs != nil {
		if !x.route.Public {
			trace = new(authz.Trace)
		}
		ctx = authz.WithTrace(ctx, trace)
	}
	res = m.runHandler(ctx, x)
	if res.err == nil && res.parked == nil {
		if err := trace.RequireResolve(); err != nil {
			return newResult(ctx, nil, err)
		}
	}
	return res
}

// runHandler is the only caller of Route.Handle. A handler authorizes a read before it waits, so if the ACLs change in
// the meantime, its result is discarded and it runs again without blocking.
func (m *Mux) runHandler(ctx context.Context, x *exchange) result {
	o, route := &x.req.Options, x.route
	isServerRead := route.Where != Local && (route.Method == http.MethodGet || route.Reads)
	for {
		blocking := o.MinIndex > 0
		wasDisabled := isServerRead && m.cfg.ACLs != nil && !m.cfg.ACLs.Enabled()
		mayStream := route.Where == Local
		pinned := (blocking || mayStream) && !route.Snapshot && m.recordPermissionsVersion(ctx, x)

		resp, err := route.Handle(ctx, x.req)
		res := newResult(ctx, resp, err)

		switch {
		case pinned && err == nil && resp != nil && resp.Stream != nil:
			guarded := *resp
			guarded.Stream = m.closeOnPermissionsChange(o.Token, x.permissions, resp.Stream)
			return result{resp: &guarded}
		case pinned && blocking && m.permissionsChanged(ctx, x):
			// The token's permissions changed while the query was waiting.
		case wasDisabled && err == nil && m.cfg.ACLs.Enabled():
			// A new server learned that ACLs are enabled from the state that the read waited for.
		default:
			return res
		}
		if res.parked != nil {
			res.parked.End()
		}
		o.MinIndex = 0
	}
}
