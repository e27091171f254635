package gossip

import (
	"context"
	"log/slog"
	"net"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// clusterTagPublisher publishes a client agent's cluster ID, so that members can distinguish it from the clients of
// another cluster.
type clusterTagPublisher struct {
	members   *membership
	admission *admission
	tags      *localTags
	join      *joiner
	log       *slog.Logger
}

// run sets the tag to the cluster of the alive servers whenever that changes. Without such a
// server the tag is empty, so that a cluster that was rebuilt admits this agent.
func (c *clusterTagPublisher) run(ctx context.Context) {
	for last := ""; ctx.Err() == nil; {
		_, changed := c.members.changes.Watch()
		cluster := c.admission.confirmedClusterID()
		if err := c.tags.mergeAndPublish(map[string]string{tagCluster: cluster}); err != nil {
			c.log.Debug("failed to publish the cluster ID, will retry", logging.KeyError, err)
		}
		if cluster != "" {
			if last != "" && cluster != last {
				c.pushPullWithServers(ctx)
			}
			last = cluster
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// pushPullWithServers does a push/pull with a few servers. They rejected this agent while it was in another cluster,
// and drop its packets for a while after that.
func (c *clusterTagPublisher) pushPullWithServers(ctx context.Context) {
	const enough = 3
	visited := 0
	for _, m := range c.members.sortedMembers() {
		if m.Tags[tagRole] == api.RoleServer && m.Status == StatusAlive && visited < enough {
			c.join.pushPullIfReachable(ctx, hostPort(net.ParseIP(m.Addr), m.Port))
			visited++
		}
	}
}
