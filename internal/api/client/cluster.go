package client

import (
	"context"
	"sync"
)

type clustersKey struct{}

// TrackCluster returns a context for a series of reads in which each blocks on the index of an earlier one. If the datacenter
// has become another cluster in between, the read returns immediately; see api.ClusterParam. [Watch] does this itself
// unless it starts from an index.
func TrackCluster(ctx context.Context) context.Context {
	return context.WithValue(ctx, clustersKey{}, new(clusters))
}

// clusters has the ID of the cluster that returned the last index, by datacenter. A nil *clusters tracks nothing.
type clusters struct{ ids sync.Map }

func clustersOf(ctx context.Context) *clusters {
	c, _ := ctx.Value(clustersKey{}).(*clusters)
	return c
}

func (c *clusters) get(datacenter string) string {
	if c == nil {
		return ""
	}
	stored, _ := c.ids.Load(datacenter)
	id, _ := stored.(string)
	return id
}

func (c *clusters) set(datacenter, id string) {
	if c != nil && c.get(datacenter) != id {
		c.ids.Store(datacenter, id)
	}
}
