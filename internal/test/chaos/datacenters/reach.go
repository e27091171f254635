package datacenters

import (
	"context"
	"fmt"
	"strings"

	"github.com/ctl-sh/ctl/internal/test/chaos"
	"github.com/ctl-sh/ctl/internal/test/workload"
)

func name(dc int) string { return fmt.Sprintf("dc%d", dc+1) }

// reach is one datacenter, as clients at the agents of all datacenters reach it. It implements
// workload.Cluster: the agents are numbered through all datacenters, servers before client agents.
type reach struct {
	clusters []*chaos.Cluster // of all datacenters
	dc       int
}

// agent returns the datacenter of an agent and its number there.
func (r reach) agent(i int) (dc, number int) { return i / r.clusters[0].Len(), i % r.clusters[0].Len() }

// Len implements workload.Cluster.
func (r reach) Len() int { return len(r.clusters) * r.clusters[0].Len() }

// Run implements workload.Cluster.
func (r reach) Run(i int) int {
	dc, number := r.agent(i)
	return r.clusters[dc].Run(number)
}

// Ask implements workload.Cluster.
func (r reach) Ask(ctx context.Context, i int, method, path, body string) (workload.Answer, error) {
	dc, number := r.agent(i)
	if dc != r.dc {
		separator := "?"
		if strings.Contains(path, "?") {
			separator = "&"
		}
		path += separator + "dc=" + name(r.dc)
	}
	return r.clusters[dc].Ask(ctx, number, method, path, body)
}
