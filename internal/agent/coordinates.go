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
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// coordinatesPart returns the part that sends this node's network coordinate to the servers.
func (a *Agent) coordinatesPart(rt *config.Runtime) lifecycle.Component {
	s := coordinatesync.New(coordinatesync.Config{
		Node:       rt.NodeName,
		Here:       func() coordinate.Coordinate { return coordinate.Coordinate(a.lan.Coordinate()) },
		Nodes:      a.lan.Size,
		RateTarget: rt.SyncCoordinateRateTarget, MinInterval: rt.SyncCoordinateIntervalMin,
		Logger: a.log.With(logging.KeyComponent, "agent.coordinates"),
	}, client.New(untilLeft{a.ownAPI(), &a.services.left}))
	return lifecycle.Component{Name: "coordinates", Run: s.Run}
}

// wide contains the coordinates of the servers of all datacenters, as known by a server.
type wide struct {
	datacenter string       // the agent's own
	pool       *gossip.Pool // WAN pool; nil if it is disabled
}

// datacenters returns the servers of each known datacenter, nearest first: the agent's own, then by
// the median distance of the servers from this one and, if unknown, by name.
func (w wide) datacenters() []coordinateapi.Datacenter {
	servers := map[string][]coordinateapi.Entry{w.datacenter: {}}
	if w.pool != nil {
		for _, s := range w.pool.Servers() {
			if s.Status == gossip.StatusAlive || s.Status == gossip.StatusFailed {
				servers[s.Datacenter] = append(servers[s.Datacenter], coordinateapi.Entry{
					Node: strings.TrimSuffix(s.Name, "."+s.Datacenter), Coord: w.of(s.Name),
				})
			}
		}
	}
	list := make([]coordinateapi.Datacenter, 0, len(servers))
	far := map[string]float64{w.datacenter: -1}
	for dc, entries := range servers {
		if dc != w.datacenter {
			far[dc] = w.median(entries)
		}
		list = append(list, coordinateapi.Datacenter{
			Datacenter: dc, AreaID: "wan",
			Coordinates: slices.DeleteFunc(entries, func(e coordinateapi.Entry) bool { return e.Coord == nil }),
		})
	}
	slices.SortFunc(list, func(a, b coordinateapi.Datacenter) int {
		return cmp.Or(cmp.Compare(far[a.Datacenter], far[b.Datacenter]), cmp.Compare(a.Datacenter, b.Datacenter))
	})
	return list
}

// names returns the names of the datacenters in the same order.
func (w wide) names() []string {
	list := w.datacenters()
	names := make([]string, len(list))
	for i, d := range list {
		names[i] = d.Datacenter
	}
	return names
}

// of returns the coordinate of a member of the pool, or nil if unknown.
func (w wide) of(member string) *coordinate.Coordinate {
	c, ok := w.pool.CachedCoordinate(member)
	if !ok {
		return nil
	}
	at := coordinate.Coordinate(c)
	return &at
}

// distance returns the estimated round-trip time to a server in the WAN pool, or false if it is unknown.
func (w wide) distance(s gossip.Server) (time.Duration, bool) {
	if w.pool == nil {
		return 0, false
	}
	there := w.of(s.Name)
	if there == nil {
		return 0, false
	}
	here := coordinate.Coordinate(w.pool.Coordinate())
	seconds := coordinate.Distance(&here, there)
	return time.Duration(seconds * float64(time.Second)), !math.IsInf(seconds, 1)
}

// median returns the median of the known distances from this server, or +Inf if none is known.
func (w wide) median(entries []coordinateapi.Entry) float64 {
	here := coordinate.Coordinate(w.pool.Coordinate())
	var far []float64
	for _, e := range entries {
		if e.Coord != nil {
			far = append(far, coordinate.Distance(&here, e.Coord))
		}
	}
	if len(far) == 0 {
		return math.Inf(1)
	}
	slices.Sort(far)
	return far[len(far)/2]
}
