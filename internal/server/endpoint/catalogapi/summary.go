package catalogapi

import (
	"context"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// summary is a service with the number of its instances by health: the worst state of their own
// checks and those of their nodes.
type summary struct {
	Name        string
	Kind        string
	Tags        []string
	Instances   int
	Passing     int
	Warning     int
	Critical    int
	Maintenance int // number of critical instances in maintenance mode
}

// summaries returns all services with the health of their instances. Consul's API returns this only
// for one service at a time.
func (a *api) summaries(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	sel, err := selecting[summary](ctx, a, r)
	if err != nil {
		return nil, err
	}
	body := []*summary{}
	tables := []string{catalog.TableServices, catalog.TableChecks}
	return respond(ctx, a, &sel, listing{"summaries", tables}, func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
		body = []*summary{} // a blocking query calls this repeatedly
		mayRead := func(s *catalog.Service) bool { return sel.mayReadService(s.Service) && sel.mayReadNode(s.Node) }
		err := catalog.Summaries(ws, tx, mayRead, func(s *catalog.ServiceSummary) error {
			row := &summary{s.Name, s.Kind, listed(s.Tags), s.Instances, s.Passing, s.Warning, s.Critical, s.Maintenance}
			if sel.filter.Match(row) {
				body = append(body, row)
			}
			return nil
		})
		return query.Result{Index: store.MaxIndex(tx, tables...), Found: true}, err
	}, func() (any, error) { return body, nil })
}
