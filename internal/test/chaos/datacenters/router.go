package datacenters

import (
	"context"
	"fmt"
	"strings"

	"github.com/ctl-sh/ctl/internal/test/chaos"
	"github.com/ctl-sh/ctl/internal/test/workload"
)

func dcName(dc int) string { return fmt.Sprintf("dc%d", dc+1) }

// dcRouter routes requests to one datacenter through the agents of all datacenters. It implements workload.Cluster:
// agents are numbered across all datacenters, servers before client agents.
type dcRouter struct {
	clusters []*chaos.Cluster // one per datacenter
	dc       int
}

// locateAgent returns the datacenter of an agent and its number there.
func (r dcRouter) locateAgent(i int) (dc, number int) {
	return i / r.clusters[0].Len(), i % r.clusters[0].Len()
}

// Len implements workload.Cluster.
func (r dcRouter) Len() int { return len(r.clusters) * r.clusters[0].Len() }

// StartCount implements workload.Cluster.
func (r dcRouter) StartCount(i int) int {
	dc, number := r.locateAgent(i)
	return r.clusters[dc].StartCount(number)
}

// Request implements workload.Cluster.
func (r dcRouter) Request(ctx context.Context, i int, method, path, body string) (workload.Response, error) {
	dc, number := r.locateAgent(i)
	if dc != r.dc {
		separator := "?"
		if strings.Contains(path, "?") {
			separator = "&"
		}
		path += separator + "dc=" + dcName(r.dc)
	}
	return r.clusters[dc].Request(ctx, number, method, path, body)
}
