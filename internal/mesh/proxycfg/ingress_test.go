package proxycfg

import (
	"fmt"
	"testing"

	"github.com/ctl-sh/ctl/internal/api/entry"
)

// TestIngressLimits checks which limits of an ingress gateway apply to a service.
func TestIngressLimits(t *testing.T) {
	half := uint32(50)
	defaults := &entry.IngressDefaults{MaxConnections: 10, MaxPendingRequests: 20, PassiveHealthCheck: &entry.PassiveHealthCheck{MaxFailures: 3}}
	services := []entry.IngressService{
		{Name: "*", MaxConcurrentRequests: 30},
		{Name: "API", MaxConnections: 1, PassiveHealthCheck: &entry.PassiveHealthCheck{MaxFailures: 4, MaxEjectionPercent: &half}},
	}
	for _, c := range []struct {
		name, service string
		defaults      *entry.IngressDefaults
		services      []entry.IngressService
		want          string
	}{
		{"no limits", "api", nil, services[:0], "map[]"},
		{
			"a service before the defaults", "api", defaults, services,
			"map[limits:map[max_connections:1 max_pending_requests:20] passive_health_check:map[MaxEjectionPercent:50 MaxFailures:4]]",
		},
		{
			"the wildcard for others", "web", defaults, services,
			"map[limits:map[max_concurrent_requests:30 max_connections:10 max_pending_requests:20] passive_health_check:map[MaxFailures:3]]",
		},
	} {
		if got := fmt.Sprint(ingressUpstreamConfig(c.defaults, c.services, c.service)); got != c.want {
			t.Errorf("%s: settings\n%s, want\n%s", c.name, got, c.want)
		}
	}
}

func TestMaxConnections(t *testing.T) {
	for value, want := range map[any]string{100.0: "100 true", 1e7: "10000000 true", "100": "100 true", "many": "0 false", nil: "0 false"} {
		u := UpstreamSettings{Config: map[string]any{"limits": map[string]any{"max_connections": value}}}
		if got := fmt.Sprint(u.MaxConnections()); got != want {
			t.Errorf("the limit for %#v is %s, want %s", value, got, want)
		}
	}
}
