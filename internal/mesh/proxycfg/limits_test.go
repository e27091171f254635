package proxycfg

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ctl-sh/ctl/internal/api/entry"
)

func TestRouteLimitsOverrideDefaults(t *testing.T) {
	t.Parallel()
	defaults := &entry.RouteLimits{MaxConnections: new(uint32(1)), MaxPendingRequests: new(uint32(2))}
	own := &entry.RouteLimits{MaxConnections: new(uint32(0))}
	want := map[string]any{"limits": map[string]any{"max_connections": 0.0, "max_pending_requests": 2.0}}
	if d := cmp.Diff(routeUpstreamConfig(defaults, own), want); d != "" {
		t.Errorf("got - want +:\n%s", d)
	}
}
