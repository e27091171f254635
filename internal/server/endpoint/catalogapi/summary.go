package catalogapi

import (
	"context"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// handleListServiceSummaries returns all services with the health of their instances. Consul's API returns this only
// for one service at a time.
func (a *catalogAPI) handleListServiceSummaries(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	sel, err := newRequestFilter[api.ServiceSummary](ctx, a, r)
	if err != nil {
		return nil, err
	}
	body := []*api.ServiceSummary{}
	tables := []string{catalog.TableServices, catalog.TableChecks}
	return serveCachedList(ctx, a, &sel, listSpec{"summaries", tables}, func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
		body = []*api.ServiceSummary{} // a blocking query calls this repeatedly
		canRead := func(s *catalog.Service) bool { return sel.canReadService(s.Service) && sel.canReadNode(s.Node) }
		err := catalog.ForEachServiceSummary(ws, tx, canRead, func(s *catalog.ServiceSummary) error {
			row := &api.ServiceSummary{
				Name:        s.Name,
				Kind:        s.Kind,
				Tags:        emptyIfNil(s.Tags),
				Instances:   s.Instances,
				Passing:     s.Passing,
				Warning:     s.Warning,
				Critical:    s.Critical,
				Maintenance: s.Maintenance,
			}
			if sel.filter.Match(row) {
				body = append(body, row)
			}
			return nil
		})
		return query.Result{Index: store.MaxIndex(tx, tables...), Found: true}, err
	}, func() (any, error) { return body, nil })
}
