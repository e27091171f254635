package doctor

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/api/health"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
)

// readSuspendedReplication returns the sources that each reachable datacenter no longer replicates. The route needs no
// token, so the local datacenter is queried even if the list of datacenters could not be read. unknown describes the
// failed reads.
func (o *options) readSuspendedReplication(ctx context.Context, v *agentView, known []*health.Datacenter) (suspended map[string][]api.ForeignError, unknown []string) {
	names := []string{v.self.Config.Datacenter}
	for _, d := range known {
		if d.RoundTrip != nil && d.Leader != "" && d.Name != names[0] {
			names = append(names, d.Name)
		}
	}
	suspended = map[string][]api.ForeignError{}
	var all sync.WaitGroup
	var mu sync.Mutex
	for _, name := range names {
		all.Go(func() {
			list, err := o.clientFor(v, nil).SuspendedSources(ctx, client.Options{Datacenter: name})
			mu.Lock()
			defer mu.Unlock()
			suspended[name] = list
			if err != nil && !agentconn.IsNotFound(err) { // older versions suspend nothing
				unknown = append(unknown, fmt.Sprintf("suspended replication in %s: %v", name, err))
			}
		})
	}
	all.Wait()
	slices.Sort(unknown)
	return suspended, unknown
}

// isReplicationSuspended reports whether a datacenter has suspended the replication from source.
func (d *datacenterReports) isReplicationSuspended(datacenter, source string) bool {
	return slices.ContainsFunc(d.suspended[datacenter], func(f api.ForeignError) bool { return strings.EqualFold(f.Datacenter, source) })
}

// checkSuspendedReplication reports datacenters whose replication source has become a different cluster.
func checkSuspendedReplication(c *clusterState) (list []finding) {
	for _, name := range slices.Sorted(maps.Keys(c.datacenters.suspended)) {
		for _, f := range c.datacenters.suspended[name] {
			list = append(list, finding{
				Severity: critical,
				Check:    "replication",
				Subject:  name + "/" + f.Datacenter,
				Summary:  fmt.Sprintf("%s has suspended replication from %s, which is now a different cluster.", name, f.Datacenter),
				Evidence: []string{
					fmt.Sprintf("%s still holds the data it replicated from cluster %s", name, f.Pinned),
					fmt.Sprintf("the cluster ID of %s is %s", f.Datacenter, cmp.Or(f.Found, "unknown (it runs an older version)")),
				},
				Fix: fmt.Sprintf("To resume replication, restore a snapshot of the old cluster in %s. To replace the data in "+
					"%s with the new cluster's data instead, run `%s`. See docs/how-to/disaster-recovery.md.",
					f.Datacenter, name, f.Command),
			})
		}
	}
	return list
}
