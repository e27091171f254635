package clusterhealth

import (
	"context"
	"fmt"
	"net/url"
	"slices"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/api/health"
	"github.com/hashicorp/consul/api"
)

// DescribeFailingProxies summarizes a service's sidecar proxies that have a critical check of their own, or returns ""
// if it sees none. It only supplements a verdict about the instances, so it ignores proxies that it cannot read.
func DescribeFailingProxies(ctx context.Context, agent *client.Client, service string, gaps health.Gaps) string {
	path := "/v1/health/connect/" + url.PathEscape(service)
	var proxies []*api.ServiceEntry
	if _, err := agent.Get(ctx, path, client.Options{Stale: gaps.NoLeader}, &proxies); err != nil {
		return ""
	}
	proxies = slices.DeleteFunc(proxies, func(e *api.ServiceEntry) bool {
		return e.Service == nil || e.Service.Kind != api.ServiceKindConnectProxy
	})
	failing := 0
	for _, e := range proxies {
		if slices.ContainsFunc(e.Checks, func(c *api.HealthCheck) bool {
			return c.Status == api.HealthCritical && c.ServiceID != "" && c.Type != "alias"
		}) {
			failing++
		}
	}
	if failing == 0 {
		return ""
	}
	return fmt.Sprintf("%d of %d sidecar proxies are failing; run `ctl why %s` for details", failing, len(proxies), service)
}
