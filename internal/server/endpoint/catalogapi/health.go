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

func (a *api) serviceHealth(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	return a.health(ctx, r, lookup{Target: catalog.Target{Service: r.PathValue("service")}})
}

// ingressHealth returns the instances of the ingress gateways that lead to a service.
func (a *api) ingressHealth(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Service, r.PathValue("service"), authz.Read); err != nil {
		return nil, err
	}
	return a.health(ctx, r, lookup{Target: catalog.Target{Service: r.PathValue("service")}, ingress: true})
}

func (a *api) connectHealth(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Service, r.PathValue("service"), authz.Read); err != nil {
		return nil, err
	}
	return a.health(ctx, r, lookup{Target: catalog.Target{Service: r.PathValue("service"), Connect: true}})
}

// gatewayHealth returns all mesh gateways, whatever their names are.
func (a *api) gatewayHealth(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	return a.health(ctx, r, lookup{Target: catalog.Target{Gateways: true}})
}

// health returns the instances of a target with their checks.
func (a *api) health(ctx context.Context, r *httpapi.Request, target lookup) (*httpapi.Response, error) {
	if target.Service == "" && !target.Gateways {
		return nil, errMissingService
	}
	want, err := a.wantedHealth(ctx, r)
	if err != nil {
		return nil, err
	}
	target.hidden = want.blind()
	found, resp, err := a.find(ctx, r, target, &want.here)
	if err == nil {
		resp.Shared, err = found.healths(want)
	}
	return resp, err
}

// instances returns the instances of a target.
func (a *api) instances(ctx context.Context, r *httpapi.Request, target catalog.Target) (*httpapi.Response, error) {
	if target.Service == "" {
		return nil, errMissingService
	}
	want, err := newWanted[serviceNode](ctx, a, r)
	if err != nil {
		return nil, err
	}
	found, resp, err := a.find(ctx, r, lookup{Target: target, hidden: want.blind()}, &want.here)
	if err == nil {
		resp.Shared, err = found.instances(want)
	}
	return resp, err
}

// find reads a target for r, and sets here to the node by whose distance the response is sorted.
func (a *api) find(ctx context.Context, r *httpapi.Request, target lookup, here *coordinate.Origin) (*Found, *httpapi.Response, error) {
	var found *Found
	target.merge = merges(r, a.Mesh)
	target.peer, target.outside = r.Query.Get("peer"), r.NeedsWANAddresses(a.Datacenter)
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		if target.peer != "" {
			found, res, err = target.findImported(ws, tx, a)
			return res, err
		}
		if found, res, err = target.find(ws, tx, &a.bodies, a.Mesh); err != nil {
			return res, err
		}
		*here, err = near(tx, r)
		return res, err
	})
	return found, &httpapi.Response{Meta: &meta}, err
}

// findImported returns the instances of a service of another cluster.
func (l lookup) findImported(ws store.WatchSet, tx *store.Txn, a *api) (*Found, query.Result, error) {
	if a.Imported == nil || l.Gateways || l.ingress {
		return &Found{}, query.Result{}, nil
	}
	if l.Connect {
		rows, res, err := a.ImportedMesh(ws, tx, l.peer, l.Service)
		if err != nil {
			return nil, res, err
		}
		found := &Found{rows: rows}
		return found, res, found.encode(nil)
	}
	head, read, res, err := a.Imported(ws, tx, l.peer, l.Service)
	if err != nil || head == nil {
		return &Found{}, res, err
	}
	found, err := a.bodies.get(origin{l.Target, l.peer, l.outside}, head, func() ([]catalog.Health, error) { return read(), nil })
	return found, res, err
}

// wanted is the selection of a request for a target. Apart from permissions, it is the same for all
// requests with the same text.
type wanted[Row any] struct {
	selection[Row]
	passing bool
	tags    []string
	meta    metaPairs
	text    string
	here    coordinate.Origin // origin of the sorting by distance; the zero value does not sort
}

// wantedHealth parses the selection of a request for instances with checks.
func (a *api) wantedHealth(ctx context.Context, r *httpapi.Request) (*wanted[instanceHealth], error) {
	passing, err := passingOnly(r)
	if err != nil {
		return nil, err
	}
	w, err := newWanted[instanceHealth](ctx, a, r)
	if err != nil {
		return nil, err
	}
	if w.passing = passing; passing {
		w.text += "&passing"
	}
	return w, nil
}

// newWanted parses the selection of a request for instances.
func newWanted[Row any](ctx context.Context, a *api, r *httpapi.Request) (*wanted[Row], error) {
	sel, err := selecting[Row](ctx, a, r)
	if err != nil {
		return nil, err
	}
	sel.imported = sel.peer
	w := &wanted[Row]{selection: sel, tags: r.Query["tag"], meta: nodeMeta(r)}
	if by := (url.Values{"tag": w.tags, "node-meta": r.Query["node-meta"]}); len(w.tags)+len(w.meta) > 0 {
		w.text = by.Encode()
	}
	if sel.filter != nil {
		w.text += "&filter=" + url.QueryEscape(r.Query.Get("filter"))
	}
	return w, nil
}

// answer returns the rows of a list of f that are selected and may be read. of converts a row to
// the type that filters apply to.
func answer[Row any](f *Found, l *list, w *wanted[Row], of func(*catalog.Health) *Row) (*httpapi.SharedBody, error) {
	var hidden []byte // a bit for each row, because a request with other permissions may get other rows
	for i := range f.rows {
		if !w.mayReadInstance(f.rows[i].Instance) {
			if hidden == nil {
				hidden = make([]byte, len(f.rows)/8+1)
			}
			hidden[i/8] |= 1 << (i % 8)
		}
	}
	text := w.text
	if hidden != nil {
		text += "&without=" + hex.EncodeToString(hidden)
	}
	// Distances change while the rows do not, so a sorted list must not be cached.
	sorted := w.here.Known()
	if kept := f.kept(l, text); kept != nil && !sorted {
		return kept, nil
	}
	chosen := make([]int, 0, len(f.rows))
	for i := range f.rows {
		h := &f.rows[i]
		if w.passing && !h.Passing() || !hasTags(h.Service, w.tags) || !w.meta.match(h.Node) || !w.mayReadInstance(h.Instance) {
			continue
		}
		if w.filter == nil || w.filter.Match(of(h)) {
			chosen = append(chosen, i)
		}
	}
	if sorted {
		err := coordinate.Sort(&w.here, chosen, func(i int) string { return f.rows[i].Node.Node })
		return join(l, chosen), err
	}
	return f.keepAnswer(l, text, join(l, chosen)), nil
}

// healths returns the selected instances with their checks.
func (f *Found) healths(w *wanted[instanceHealth]) (*httpapi.SharedBody, error) {
	return answer(f, &f.health, w, newInstanceHealth)
}

// instances returns the selected instances.
func (f *Found) instances(w *wanted[serviceNode]) (*httpapi.SharedBody, error) {
	if err := f.flatten(); err != nil {
		return nil, err
	}
	return answer(f, &f.flat, w, func(h *catalog.Health) *serviceNode { return newServiceNode(h.Instance) })
}

// Selector compiles a filter for instances with their checks, such as that of a subset; "" selects all.
func Selector(expression string) (func(*catalog.Health) bool, error) {
	if expression == "" {
		return func(*catalog.Health) bool { return true }, nil
	}
	f, err := filter.Compile[instanceHealth](expression)
	if err != nil {
		return nil, err
	}
	return func(h *catalog.Health) bool { return f.Match(newInstanceHealth(h)) }, nil
}

// passingOnly parses the parameter "passing", which is true if it has no value.
func passingOnly(r *httpapi.Request) (bool, error) {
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
