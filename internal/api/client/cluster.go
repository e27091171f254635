package client

import (
	"context"
	"sync"
)

type clusterIDsKey struct{}

// TrackCluster returns a context for a series of blocking queries, each using the index of a previous one. If the
// datacenter's cluster ID changes in between, the query returns immediately; see api.ClusterParam. [Watch] does this
// itself unless it starts from an index.
func TrackCluster(ctx context.Context) context.Context {
	return context.WithValue(ctx, clusterIDsKey{}, new(clusterIDsByDatacenter))
}

// clusterIDsByDatacenter maps each datacenter to the ID of the cluster that returned the last index. A nil
// *clusterIDsByDatacenter tracks nothing.
type clusterIDsByDatacenter struct{ ids sync.Map }

func clusterIDsFromContext(ctx context.Context) *clusterIDsByDatacenter {
	c, _ := ctx.Value(clusterIDsKey{}).(*clusterIDsByDatacenter)
	return c
}

func (c *clusterIDsByDatacenter) get(datacenter string) string {
	if c == nil {
		return ""
	}
	stored, _ := c.ids.Load(datacenter)
	id, _ := stored.(string)
	return id
}

func (c *clusterIDsByDatacenter) set(datacenter, id string) {
	if c != nil && c.get(datacenter) != id {
		c.ids.Store(datacenter, id)
	}
}
