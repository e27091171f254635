package routing

import (
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
)

// refreshTable updates the table from the sources and keeps the order of known servers.
func (r *Router) refreshTable() {
	serversByDC, members := r.collectGossipServers()
	responding := r.prober.trackAndReinsertResponding(serversByDC, r.cfg.Datacenter)
	r.updateTable(func(t *serverTable) bool {
		next := make(map[string][]gossip.Server, len(serversByDC))
		for dc, servers := range serversByDC {
			next[dc] = mergeKeepingOrder(t.byDC[dc], servers)
		}
		before := t.byDC
		changed := t.members != members || !maps.Equal(t.responding, responding)
		t.byDC, t.members, t.responding = next, members, responding
		r.sortRemoteServersByDistance(t)
		return changed || !maps.EqualFunc(before, t.byDC, slices.Equal)
	})
}

// serverKey identifies a server by its node ID or, if it has none, by its name.
type serverKey struct{ id, name string }

func serverKeyOf(s gossip.Server) serverKey {
	if s.ID != "" {
		return serverKey{id: s.ID}
	}
	return serverKey{name: s.Name}
}

// collectGossipServers returns the servers of all sources by datacenter, and the number of members.
func (r *Router) collectGossipServers() (serversByDC map[string]map[serverKey]gossip.Server, memberCount int) {
	serversByDC = make(map[string]map[serverKey]gossip.Server)
	// owner is the source whose servers of a datacenter count. Without it, a server that left the LAN pool
	// would return with its WAN address, because the WAN pool still knows it.
	owner := map[string]int{r.cfg.Datacenter: 0}
	for i, source := range r.cfg.Sources {
		for _, m := range source.Members() {
			memberCount++
			s, ok := gossip.ServerFromMember(m)
			if !ok {
				continue
			}
			if _, ok := owner[s.Datacenter]; !ok {
				owner[s.Datacenter] = i
			}
			if owner[s.Datacenter] == i && s.Status != gossip.StatusLeft && s.Status != gossip.StatusNone {
				putServerPreferringAlive(serversByDC, s)
			}
		}
	}
	return serversByDC, memberCount
}

func putServerPreferringAlive(serversByDC map[string]map[serverKey]gossip.Server, s gossip.Server) {
	dc := serversByDC[s.Datacenter]
	if dc == nil {
		dc = make(map[serverKey]gossip.Server)
		serversByDC[s.Datacenter] = dc
	}
	// Gossip reports a renamed server under both names for some time: the alive member counts.
	if old, ok := dc[serverKeyOf(s)]; !ok || failedLastRank(s) < failedLastRank(old) {
		dc[serverKeyOf(s)] = s
	}
}

// mergeKeepingOrder returns the found servers in the order of old. New servers get random positions after the first, so
// that the current server stays the same.
func mergeKeepingOrder(old []gossip.Server, serversByDC map[serverKey]gossip.Server) []gossip.Server {
	next := make([]gossip.Server, 0, len(serversByDC))
	placed := make(map[serverKey]bool, len(serversByDC))
	for _, o := range old {
		if s, ok := serversByDC[serverKeyOf(o)]; ok {
			next = append(next, s)
			placed[serverKeyOf(o)] = true
		}
	}
	if len(next) == 0 {
		return shuffledAliveFirst(slices.Collect(maps.Values(serversByDC)))
	}
	for k, s := range serversByDC {
		if !placed[k] {
			next = slices.Insert(next, 1+rand.IntN(len(next)), s)
		}
	}
	return sortAliveFirst(next)
}
