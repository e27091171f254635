package gossip

import (
	"context"
	"log/slog"
	"net"

	"github.com/ctl-sh/ctl/internal/util/logging"
)

// clusterTag publishes the cluster of a client agent, so that members can distinguish it from the
// clients of another cluster.
type clusterTag struct {
	members   *membership
	admission *admission
	tags      *tags
	join      *joiner
	log       *slog.Logger
}

// run sets the tag to the cluster of the alive servers whenever that changes. Without such a
// server the tag is empty, so that a cluster that was rebuilt admits this agent.
func (c *clusterTag) run(ctx context.Context) {
	for last := ""; ctx.Err() == nil; {
		_, changed := c.members.changes.Watch()
		cluster := c.admission.confirmedCluster()
		if err := c.tags.set(map[string]string{tagCluster: cluster}); err != nil {
			c.log.Debug("could not publish the cluster of this agent yet; will retry", logging.KeyError, err)
		}
		if cluster != "" {
			if last != "" && cluster != last {
				c.visitServers(ctx)
			}
			last = cluster
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// visitServers exchanges members with some servers. They refused this agent while it was in
// another cluster, and drop its packets for a while after that.
func (c *clusterTag) visitServers(ctx context.Context) {
	const enough = 3
	visited := 0
	for _, m := range c.members.all() {
		if m.Tags[tagRole] == roleServer && m.Status == StatusAlive && visited < enough {
			c.join.visit(ctx, hostPort(net.ParseIP(m.Addr), m.Port))
			visited++
		}
	}
}
