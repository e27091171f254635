package catalogapi

import (
	"context"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// serviceSummary counts a service's instances by health, which is the worst status among an instance's own checks and
// its node's.
type serviceSummary struct {
	Name        string
	Kind        string
	Tags        []string
	Instances   int
	Passing     int
	Warning     int
	Critical    int
	Maintenance int // number of critical instances in maintenance mode
}

// handleListServiceSummaries returns all services with the health of their instances. Consul's API returns this only
// for one service at a time.
func (a *catalogAPI) handleListServiceSummaries(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	sel, err := newRequestFilter[serviceSummary](ctx, a, r)
	if err != nil {
		return nil, err
	}
	body := []*serviceSummary{}
	tables := []string{catalog.TableServices, catalog.TableChecks}
	return serveList(ctx, a, &sel, listSpec{"summaries", tables}, func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
		body = []*serviceSummary{} // a blocking query calls this repeatedly
		canRead := func(s *catalog.Service) bool { return sel.canReadService(s.Service) && sel.canReadNode(s.Node) }
		err := catalog.ForEachServiceSummary(ws, tx, canRead, func(s *catalog.ServiceSummary) error {
			row := &serviceSummary{s.Name, s.Kind, emptyIfNil(s.Tags), s.Instances, s.Passing, s.Warning, s.Critical, s.Maintenance}
			if sel.filter.Match(row) {
				body = append(body, row)
			}
			return nil
		})
		return query.Result{Index: store.MaxIndex(tx, tables...), Found: true}, err
	}, func() (any, error) { return body, nil })
}
