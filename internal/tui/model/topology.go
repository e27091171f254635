package model

import (
	"context"
	"net/url"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/poll"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// topologyInterval is the minimum time between reads of a topology. The response is small, but the server reads the
// instances of every service in it.
const topologyInterval = 250 * time.Millisecond

// watchTopology watches a service's upstreams and downstreams.
func (s *meshLoader) watchTopology(ctx context.Context, a *poll.Agent, service string) {
	update := func(change func(*source.Topology)) {
		if s.topology.Of == service {
			change(&s.topology)
			s.status.Changed()
		}
	}
	fail := func(p *source.Problem) {
		update(func(t *source.Topology) {
			t.Phase, t.Problem = source.Failed, p
			if p.IsUnknownPath() {
				t.Phase = source.Unsupported
			}
		})
	}
	poll.Watch(ctx, a, "/v1/ctl/topology", url.Values{"service": {service}}, topologyInterval, fail, func(found source.Topology, stale bool) {
		found.Of, found.Status = service, source.Status{Phase: source.Ready, At: a.Now(), Stale: stale}
		update(func(t *source.Topology) { *t = found })
	})
}
