package agent

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/coordinatesync"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/server/endpoint/coordinateapi"
	"github.com/ctl-sh/ctl/internal/state/coordinate"
	"github.com/ctl-sh/ctl/internal/util/lifecycle"
)

// coordinateSyncComponent returns the component that sends this node's network coordinate to the servers.
func (a *Agent) coordinateSyncComponent(rt *config.Runtime) lifecycle.Component {
	s := coordinatesync.New(coordinatesync.Config{
		Node:        rt.NodeName,
		Current:     func() coordinate.Coordinate { return coordinate.Coordinate(a.lan.Coordinate()) },
		Nodes:       a.lan.Size,
		RateTarget:  rt.SyncCoordinateRateTarget,
		MinInterval: rt.SyncCoordinateIntervalMin,
		Logger:      a.componentLogger("agent.coordinates"),
	}, client.New(failAfterLeaveTransport{a.apiWithAgentToken(), &a.services.left}))
	return lifecycle.Component{Name: "coordinates", Run: s.Run}
}

// wanCoordinates gives a server access to the network coordinates of every datacenter's servers.
type wanCoordinates struct {
	datacenter string       // the local datacenter
	pool       *gossip.Pool // WAN pool; nil if it is disabled
}

// datacentersByDistance returns the servers of each known datacenter, nearest first: the local datacenter, then the
// others by their servers' median distance from this one or, if that is unknown, by name.
func (w wanCoordinates) datacentersByDistance() []coordinateapi.Datacenter {
	servers := map[string][]coordinateapi.Entry{w.datacenter: {}}
	if w.pool != nil {
		for _, s := range w.pool.Servers() {
			if s.Status == gossip.StatusAlive || s.Status == gossip.StatusFailed {
				servers[s.Datacenter] = append(servers[s.Datacenter], coordinateapi.Entry{
					Node:  strings.TrimSuffix(s.Name, "."+s.Datacenter),
					Coord: w.memberCoordinate(s.Name),
				})
			}
		}
	}
	list := make([]coordinateapi.Datacenter, 0, len(servers))
	distances := map[string]float64{w.datacenter: -1}
	for dc, entries := range servers {
		if dc != w.datacenter {
			distances[dc] = w.medianDistance(entries)
		}
		list = append(list, coordinateapi.Datacenter{
			Datacenter:  dc,
			AreaID:      "wan",
			Coordinates: slices.DeleteFunc(entries, func(e coordinateapi.Entry) bool { return e.Coord == nil }),
		})
	}
	slices.SortFunc(list, func(a, b coordinateapi.Datacenter) int {
		byDistance := cmp.Compare(distances[a.Datacenter], distances[b.Datacenter])
		return cmp.Or(byDistance, cmp.Compare(a.Datacenter, b.Datacenter))
	})
	return list
}

// datacenterNamesByDistance returns the names of the datacenters, nearest first.
func (w wanCoordinates) datacenterNamesByDistance() []string {
	list := w.datacentersByDistance()
	names := make([]string, len(list))
	for i, d := range list {
		names[i] = d.Datacenter
	}
	return names
}

// memberCoordinate returns the coordinate of a pool member, or nil if it is unknown.
func (w wanCoordinates) memberCoordinate(member string) *coordinate.Coordinate {
	c, ok := w.pool.CachedCoordinate(member)
	if !ok {
		return nil
	}
	coord := coordinate.Coordinate(c)
	return &coord
}

// estimateRTT returns the estimated round-trip time to a server in the WAN pool, or false if it is unknown.
func (w wanCoordinates) estimateRTT(s gossip.Server) (time.Duration, bool) {
	if w.pool == nil {
		return 0, false
	}
	remote := w.memberCoordinate(s.Name)
	if remote == nil {
		return 0, false
	}
	local := coordinate.Coordinate(w.pool.Coordinate())
	seconds := coordinate.Distance(&local, remote)
	return time.Duration(seconds * float64(time.Second)), !math.IsInf(seconds, 1)
}

// medianDistance returns the median of the known distances from this server, or +Inf if none is known.
func (w wanCoordinates) medianDistance(entries []coordinateapi.Entry) float64 {
	local := coordinate.Coordinate(w.pool.Coordinate())
	var distances []float64
	for _, e := range entries {
		if e.Coord != nil {
			distances = append(distances, coordinate.Distance(&local, e.Coord))
		}
	}
	if len(distances) == 0 {
		return math.Inf(1)
	}
	slices.Sort(distances)
	return distances[len(distances)/2]
}
