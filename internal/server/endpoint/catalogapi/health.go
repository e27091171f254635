package catalogapi

import (
	"context"
	"encoding/hex"
	"net/url"
	"strconv"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/coordinate"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/filter"
)

func (a *catalogAPI) handleGetServiceHealth(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	return a.serveInstancesWithChecks(ctx, r, instanceQuery{Target: catalog.Target{Service: r.PathValue("service")}})
}

// handleGetIngressHealth returns the instances of the ingress gateways that expose a service.
func (a *catalogAPI) handleGetIngressHealth(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Service, r.PathValue("service"), authz.Read); err != nil {
		return nil, err
	}
	return a.serveInstancesWithChecks(ctx, r, instanceQuery{Target: catalog.Target{Service: r.PathValue("service")}, ingress: true})
}

func (a *catalogAPI) handleGetConnectHealth(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Service, r.PathValue("service"), authz.Read); err != nil {
		return nil, err
	}
	return a.serveInstancesWithChecks(ctx, r, instanceQuery{Target: catalog.Target{Service: r.PathValue("service"), Connect: true}})
}

// handleGetMeshGatewayHealth returns all mesh gateways, regardless of name.
func (a *catalogAPI) handleGetMeshGatewayHealth(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	return a.serveInstancesWithChecks(ctx, r, instanceQuery{Target: catalog.Target{Gateways: true}})
}

// serveInstancesWithChecks returns the instances of a target with their checks.
func (a *catalogAPI) serveInstancesWithChecks(ctx context.Context, r *httpapi.Request, target instanceQuery) (*httpapi.Response, error) {
	if target.Service == "" && !target.Gateways {
		return nil, errMissingService
	}
	want, err := a.newHealthFilter(ctx, r)
	if err != nil {
		return nil, err
	}
	target.hidden = want.isAnonymousWithoutReadAccess()
	found, resp, err := a.queryHealth(ctx, r, target, &want.origin)
	if err == nil {
		resp.Shared, err = found.healthResponse(want)
	}
	return resp, err
}

// serveInstances returns the instances of a target.
func (a *catalogAPI) serveInstances(ctx context.Context, r *httpapi.Request, target catalog.Target) (*httpapi.Response, error) {
	if target.Service == "" {
		return nil, errMissingService
	}
	want, err := newInstanceFilter[serviceNode](ctx, a, r)
	if err != nil {
		return nil, err
	}
	hidden := want.isAnonymousWithoutReadAccess() ||
		target.Connect && !r.Visible(want.auth.Allow(authz.Service, target.Service, authz.Read))
	found, resp, err := a.queryHealth(ctx, r, instanceQuery{Target: target, hidden: hidden}, &want.origin)
	if err == nil {
		resp.Shared, err = found.instancesResponse(want)
	}
	return resp, err
}

// queryHealth reads a target for r, and sets origin to the node from which distances are measured.
func (a *catalogAPI) queryHealth(ctx context.Context, r *httpapi.Request, target instanceQuery, origin *coordinate.Origin) (*HealthResult, *httpapi.Response, error) {
	var found *HealthResult
	target.merge = shouldMergeCentralConfig(r, a.Mesh)
	target.peer, target.useWAN = r.Query.Get("peer"), r.NeedsWANAddresses(a.Datacenter)
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		if found, res, err = a.findHealth(ws, tx, target); err != nil || target.peer != "" {
			return res, err
		}
		*origin, err = distanceOrigin(tx, r)
		return res, err
	})
	return found, &httpapi.Response{Meta: &meta}, err
}

// findHealth returns the instances of a target, with their encoded rows.
func (a *catalogAPI) findHealth(ws store.WatchSet, tx *store.Txn, target instanceQuery) (*HealthResult, query.Result, error) {
	if target.peer != "" {
		return target.findImportedInstances(ws, tx, a)
	}
	return target.findInstances(ws, tx, &a.healthCache, a.Mesh)
}

// findImportedInstances returns the instances of a peer's service.
func (l instanceQuery) findImportedInstances(ws store.WatchSet, tx *store.Txn, a *catalogAPI) (*HealthResult, query.Result, error) {
	if a.Imported == nil || l.Gateways || l.ingress {
		return &HealthResult{}, query.Result{}, nil
	}
	if l.Connect {
		rows, res, err := a.ImportedMesh(ws, tx, l.peer, l.Service)
		if err != nil {
			return nil, res, err
		}
		found := &HealthResult{rows: rows}
		return found, res, found.encodeRows(nil)
	}
	head, read, res, err := a.Imported(ws, tx, l.peer, l.Service)
	if err != nil || head == nil {
		return &HealthResult{}, res, err
	}
	found, err := a.healthCache.getOrLoad(healthCacheKey{l.Target, l.peer, l.useWAN}, head, func() ([]catalog.Health, error) { return read(), nil })
	return found, res, err
}

// instanceFilter selects a target's instances for a request. Apart from permissions, requests with the same cacheKey
// select the same rows.
type instanceFilter[Row any] struct {
	requestFilter[Row]
	passing  bool
	tags     []string
	meta     nodeMetaFilter
	cacheKey string
	origin   coordinate.Origin // for sorting by distance; the zero value does not sort
}

// newHealthFilter parses the filters of a request for instances with checks.
func (a *catalogAPI) newHealthFilter(ctx context.Context, r *httpapi.Request) (*instanceFilter[instanceHealth], error) {
	passing, err := parsePassingParam(r)
	if err != nil {
		return nil, err
	}
	w, err := newInstanceFilter[instanceHealth](ctx, a, r)
	if err != nil {
		return nil, err
	}
	if w.passing = passing; passing {
		w.cacheKey += "&passing"
	}
	return w, nil
}

// newInstanceFilter parses the filters of a request for instances.
func newInstanceFilter[Row any](ctx context.Context, a *catalogAPI, r *httpapi.Request) (*instanceFilter[Row], error) {
	sel, err := newRequestFilter[Row](ctx, a, r)
	if err != nil {
		return nil, err
	}
	sel.imported = sel.peer
	w := &instanceFilter[Row]{requestFilter: sel, tags: r.Query["tag"], meta: parseNodeMetaFilter(r)}
	if by := (url.Values{"tag": w.tags, "node-meta": r.Query["node-meta"]}); len(w.tags)+len(w.meta) > 0 {
		w.cacheKey = by.Encode()
	}
	if sel.filter != nil {
		w.cacheKey += "&filter=" + url.QueryEscape(r.Query.Get("filter"))
	}
	return w, nil
}

// buildFilteredResponse returns the rows of l that match w and are readable by the token. toRow converts a row to the
// type that filters apply to.
func buildFilteredResponse[Row any](f *HealthResult, l *encodedRows, w *instanceFilter[Row], toRow func(*catalog.Health) *Row) (*httpapi.SharedBody, error) {
	var hidden []byte // a bit for each row, because a request with other permissions may get other rows
	for i := range f.rows {
		if !w.canReadInstance(f.rows[i].Instance) {
			if hidden == nil {
				hidden = make([]byte, len(f.rows)/8+1)
			}
			hidden[i/8] |= 1 << (i % 8)
		}
	}
	text := w.cacheKey
	if hidden != nil {
		text += "&without=" + hex.EncodeToString(hidden)
	}
	// Distances change while the rows do not, so a sorted list must not be cached.
	sorted := w.origin.HasCoordinate()
	if cached := f.cachedResponse(l, text); cached != nil && !sorted {
		return cached, nil
	}
	selected := make([]int, 0, len(f.rows))
	for i := range f.rows {
		h := &f.rows[i]
		if w.passing && !h.Passing() || !hasAllTags(h.Service, w.tags) || !w.meta.matchesNode(h.Node) || !w.canReadInstance(h.Instance) {
			continue
		}
		if w.filter == nil || w.filter.Match(toRow(h)) {
			selected = append(selected, i)
		}
	}
	if sorted {
		err := coordinate.SortByDistance(&w.origin, selected, func(i int) string { return f.rows[i].Node.Node })
		return joinJSONArray(l, selected), err
	}
	return f.cacheResponse(l, text, joinJSONArray(l, selected)), nil
}

// healthResponse returns the selected instances with their checks.
func (f *HealthResult) healthResponse(w *instanceFilter[instanceHealth]) (*httpapi.SharedBody, error) {
	return buildFilteredResponse(f, &f.health, w, newInstanceHealth)
}

// instancesResponse returns the selected instances.
func (f *HealthResult) instancesResponse(w *instanceFilter[serviceNode]) (*httpapi.SharedBody, error) {
	if err := f.encodeRowsWithoutChecks(); err != nil {
		return nil, err
	}
	return buildFilteredResponse(f, &f.flat, w, func(h *catalog.Health) *serviceNode { return newFlatInstanceRow(h.Instance) })
}

// CompileHealthFilter compiles a filter expression, such as a subset's, for instances with their checks; "" matches
// all.
func CompileHealthFilter(expression string) (func(*catalog.Health) bool, error) {
	if expression == "" {
		return func(*catalog.Health) bool { return true }, nil
	}
	f, err := filter.Compile[instanceHealth](expression)
	if err != nil {
		return nil, err
	}
	return func(h *catalog.Health) bool { return f.Match(newInstanceHealth(h)) }, nil
}

// parsePassingParam parses ?passing, which is true if it has no value.
func parsePassingParam(r *httpapi.Request) (bool, error) {
	value := r.Query.Get("passing")
	if value == "" {
		return r.Has("passing"), nil
	}
	passing, err := strconv.ParseBool(value)
	if err != nil {
		return false, failure.New(failure.BadRequest, "Invalid value for ?passing")
	}
	return passing, nil
}
