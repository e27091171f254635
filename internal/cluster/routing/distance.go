package routing

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
)

const (
	// resortInterval is the interval at which the servers of other datacenters are sorted again. Shorter reacts to
	// network changes sooner; longer keeps connections longer.
	resortInterval = 15 * time.Second
	// Servers whose round-trip times differ by less than rttTolerance or by less than a quarter are equally near. With
	// a smaller tolerance, all requests to a datacenter would go to one of its servers.
	rttTolerance = 2 * time.Millisecond
)

// sortRemoteServersByDistance sorts the servers of other datacenters by distance, and reports whether the order
// changed. The order of servers that are equally near stays the same. Failed servers stay last.
func (r *Router) sortRemoteServersByDistance(t *serverTable) bool {
	if r.cfg.Distance == nil {
		return false
	}
	changed := false
	for dc, servers := range t.byDC {
		if dc == r.cfg.Datacenter || len(servers) < 2 {
			continue
		}
		sorted := r.preferAliveThenNear(servers)
		changed = changed || !slices.Equal(sorted, servers)
		t.byDC[dc] = sorted
	}
	return changed
}

func (r *Router) preferAliveThenNear(servers []gossip.Server) []gossip.Server {
	distances := make(map[serverKey]time.Duration, len(servers))
	nearest := time.Duration(math.MaxInt64)
	for _, s := range servers {
		d, ok := r.cfg.Distance(s)
		if !ok {
			d = math.MaxInt64
		}
		distances[serverKeyOf(s)] = d
		nearest = min(nearest, d)
	}
	if nearest == math.MaxInt64 {
		return servers
	}
	near := nearest + max(rttTolerance, nearest/4)
	servers = slices.Clone(servers)
	slices.SortStableFunc(servers, func(a, b gossip.Server) int {
		return cmp.Compare(max(distances[serverKeyOf(a)], near), max(distances[serverKeyOf(b)], near))
	})
	return sortAliveFirst(servers)
}
