package why

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/api/health"
	"github.com/hashicorp/consul/api"
)

// failingProxy is a sidecar proxy with its first critical check.
type failingProxy struct {
	ServiceID, Check, Reason string
}

func (p *failingProxy) String() string {
	text := fmt.Sprintf("unreachable through the mesh because sidecar proxy %s is failing: check %s is critical", p.ServiceID, p.Check)
	if p.Reason != "" {
		text += ": " + p.Reason
	}
	return text
}

// annotateFailingProxies sets FailingProxy, only for the instances that DNS returns, because a sidecar fails with its
// instance anyway. It adds to gaps if proxies cannot be read, and reports whether the service has proxies and all of
// them fail.
func (o *whyOptions) annotateFailingProxies(ctx context.Context, service string, list []instanceReport, gaps *health.Gaps) (allFail bool) {
	path := "/v1/health/connect/" + url.PathEscape(service)
	var endpoints []*api.ServiceEntry
	resp, err := o.conn.API().Get(ctx, path, client.Options{Stale: gaps.NoLeader}, &endpoints)
	if err != nil && client.StatusCode(err) != http.StatusNotFound {
		gaps.Error = cmp.Or(gaps.Error, err.Error())
	}
	if err == nil && resp.IsFiltered() && !gaps.IsFiltered() {
		gaps.ServicesHidden = true // a proxy has a service name of its own
	}
	failing := 0
	for _, e := range endpoints {
		n := slices.IndexFunc(e.Checks, func(c *api.HealthCheck) bool { return c.Status == api.HealthCritical })
		if n < 0 || e.Service.Kind != api.ServiceKindConnectProxy || e.Service.Proxy == nil {
			continue
		}
		failing++
		c := e.Checks[n]
		for i := range list {
			in := &list[i]
			if in.DNS && in.Node == e.Node.Node && cmp.Or(e.Service.Proxy.DestinationServiceID, in.ServiceID) == in.ServiceID {
				in.FailingProxy = &failingProxy{e.Service.ID, c.CheckID, health.ShortCheckReason(c.CheckID, c.Output, c.Notes)}
			}
		}
	}
	return failing > 0 && failing == len(endpoints) && !gaps.IsFiltered()
}
