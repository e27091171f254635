package routing

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
)

const (
	// measureEvery is the interval at which the servers of other datacenters are sorted again. Shorter follows
	// changes of the network sooner; longer keeps connections longer.
	measureEvery = 15 * time.Second
	// Servers whose distances differ by less than similarTime or by less than a quarter are equally near. With a
	// smaller difference, all requests to a datacenter would go to one of its servers.
	similarTime = 2 * time.Millisecond
)

// nearestFirst sorts the servers of other datacenters by distance, and reports whether the order changed. The
// order of servers that are equally near stays the same. Failed servers stay last.
func (r *Router) nearestFirst(t *table) bool {
	if r.cfg.Distance == nil {
		return false
	}
	changed := false
	for dc, servers := range t.byDC {
		if dc == r.cfg.Datacenter || len(servers) < 2 {
			continue
		}
		sorted := r.byDistance(servers)
		changed = changed || !slices.Equal(sorted, servers)
		t.byDC[dc] = sorted
	}
	return changed
}

func (r *Router) byDistance(servers []gossip.Server) []gossip.Server {
	far := make(map[key]time.Duration, len(servers))
	nearest := time.Duration(math.MaxInt64)
	for _, s := range servers {
		d, ok := r.cfg.Distance(s)
		if !ok {
			d = math.MaxInt64
		}
		far[keyOf(s)] = d
		nearest = min(nearest, d)
	}
	if nearest == math.MaxInt64 {
		return servers
	}
	near := nearest + max(similarTime, nearest/4)
	servers = slices.Clone(servers)
	slices.SortStableFunc(servers, func(a, b gossip.Server) int {
		return cmp.Compare(max(far[keyOf(a)], near), max(far[keyOf(b)], near))
	})
	return aliveFirst(servers)
}
