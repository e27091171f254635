package catalogapi

import (
	"context"
	"slices"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// handleListServiceSummaries returns all services with the health of their instances. Consul's API returns this only
// for one service at a time.
func (a *catalogAPI) handleListServiceSummaries(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	sel, err := newRequestFilter[api.ServiceSummary](ctx, a, r)
	if err != nil {
		return nil, err
	}
	l := listSpec{"summaries", summaryTables}
	return serveList(ctx, a, &sel, l, []struct{}{}, watchTables(l.tables), func(tx *store.Txn) (any, error) {
		rows, err := readServiceSummaries(tx, &sel)
		return slices.DeleteFunc(rows, func(s *api.ServiceSummary) bool { return !sel.filter.Match(s) }), err
	})
}

// summaryTables are the tables that determine the service summaries.
var summaryTables = []string{catalog.TableServices, catalog.TableChecks}

// readServiceSummaries summarizes the instances that the token is allowed to read. rows is not nil.
func readServiceSummaries[Row any](tx *store.Txn, sel *requestFilter[Row]) (rows []*api.ServiceSummary, err error) {
	var all []*catalog.ServiceSummary
	if sel.canReadAll(authz.Node) {
		all, err = catalog.SummarizeServices(tx)
		all = slices.DeleteFunc(all, func(s *catalog.ServiceSummary) bool { return !sel.canReadService(s.Name) })
	} else {
		all, err = catalog.SummarizeInstances(tx, func(s *catalog.Service) bool {
			return sel.canReadService(s.Service) && sel.canReadNode(s.Node)
		})
	}
	rows = make([]*api.ServiceSummary, 0, len(all))
	for _, s := range all {
		rows = append(rows, &api.ServiceSummary{
			Name:        s.Name,
			Kind:        s.Kind,
			Tags:        emptyIfNil(s.Tags),
			Instances:   s.Instances,
			Passing:     s.Passing,
			Warning:     s.Warning,
			Critical:    s.Critical,
			Maintenance: s.Maintenance,
		})
	}
	return rows, err
}

// catalogHealth counts the services and checks that a token is allowed to read, and lists those that are not passing.
type catalogHealth struct {
	Services int
	Checks   int
	// NotPassingServices are the services with an instance that is not passing.
	NotPassingServices []*api.ServiceSummary
	NotPassingChecks   []*healthCheck
}

// handleGetCatalogHealth returns the catalogHealth. With Consul's API, a client has to read every check for this.
func (a *catalogAPI) handleGetCatalogHealth(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	sel, l := requestFilter[catalogHealth]{auth: auth, req: r}, listSpec{"health", summaryTables}
	body := catalogHealth{NotPassingServices: []*api.ServiceSummary{}, NotPassingChecks: []*healthCheck{}}
	return serveList(ctx, a, &sel, l, body, watchTables(l.tables), func(tx *store.Txn) (any, error) {
		services, err := readServiceSummaries(tx, &sel)
		if err != nil {
			return nil, err
		}
		body.Services = len(services)
		body.NotPassingServices = slices.DeleteFunc(services, func(s *api.ServiceSummary) bool {
			return s.Passing == s.Instances
		})
		var checks []*catalog.Check
		body.Checks, checks, err = countAndListFailingChecks(tx, &sel)
		for _, c := range checks {
			body.NotPassingChecks = append(body.NotPassingChecks, newHealthCheck(c))
		}
		return body, err
	})
}

// countAndListFailingChecks returns the number of checks that the token is allowed to read, and the failing ones among
// them.
func countAndListFailingChecks[Row any](tx *store.Txn, sel *requestFilter[Row]) (int, []*catalog.Check, error) {
	if sel.canReadAll(authz.Node) && sel.canReadAll(authz.Service) {
		n, err := tx.Len(catalog.TableChecks)
		if err != nil {
			return 0, nil, err
		}
		failing, err := catalog.FailingChecks(tx)
		return n, failing, err
	}
	checks, _, err := catalog.ChecksInState(nil, tx, "any")
	checks = slices.DeleteFunc(checks, func(c *catalog.Check) bool {
		return !sel.canReadNode(c.Node) || c.ServiceName != "" && !sel.canReadService(c.ServiceName)
	})
	return len(checks), slices.DeleteFunc(checks, func(c *catalog.Check) bool { return c.Status == api.Passing }), err
}
