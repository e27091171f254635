package routing

import (
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
)

// refresh updates the table from the sources and keeps the order of known servers.
func (r *Router) refresh() {
	found, members := r.read()
	responding := r.remotes.correct(found, r.cfg.Datacenter)
	r.update(func(t *table) bool {
		next := make(map[string][]gossip.Server, len(found))
		for dc, servers := range found {
			next[dc] = merge(t.byDC[dc], servers)
		}
		before := t.byDC
		changed := t.members != members || !maps.Equal(t.responding, responding)
		t.byDC, t.members, t.responding = next, members, responding
		r.nearestFirst(t)
		return changed || !maps.EqualFunc(before, t.byDC, slices.Equal)
	})
}

// key identifies a server: by its node id or, if it has none, by its name.
type key struct{ id, name string }

func keyOf(s gossip.Server) key {
	if s.ID != "" {
		return key{id: s.ID}
	}
	return key{name: s.Name}
}

// read returns the servers of all sources by datacenter, and the number of members.
func (r *Router) read() (found map[string]map[key]gossip.Server, members int) {
	found = make(map[string]map[key]gossip.Server)
	// owner is the source whose servers of a datacenter count. Without it, a server that left the LAN pool
	// would return with its WAN address, because the WAN pool still knows it.
	owner := map[string]int{r.cfg.Datacenter: 0}
	for i, source := range r.cfg.Sources {
		for _, m := range source.Members() {
			members++
			s, ok := gossip.ServerOf(m)
			if !ok {
				continue
			}
			if _, ok := owner[s.Datacenter]; !ok {
				owner[s.Datacenter] = i
			}
			if owner[s.Datacenter] == i && s.Status != gossip.StatusLeft && s.Status != gossip.StatusNone {
				add(found, s)
			}
		}
	}
	return found, members
}

func add(found map[string]map[key]gossip.Server, s gossip.Server) {
	dc := found[s.Datacenter]
	if dc == nil {
		dc = make(map[key]gossip.Server)
		found[s.Datacenter] = dc
	}
	// Gossip reports a renamed server under both names for some time: the alive member counts.
	if old, ok := dc[keyOf(s)]; !ok || rank(s) < rank(old) {
		dc[keyOf(s)] = s
	}
}

// merge returns the found servers in the order of old. New servers get random positions after the first, so
// that the current server stays the same.
func merge(old []gossip.Server, found map[key]gossip.Server) []gossip.Server {
	next := make([]gossip.Server, 0, len(found))
	placed := make(map[key]bool, len(found))
	for _, o := range old {
		if s, ok := found[keyOf(o)]; ok {
			next = append(next, s)
			placed[keyOf(o)] = true
		}
	}
	if len(next) == 0 {
		return shuffled(slices.Collect(maps.Values(found)))
	}
	for k, s := range found {
		if !placed[k] {
			next = slices.Insert(next, 1+rand.IntN(len(next)), s)
		}
	}
	return aliveFirst(next)
}
