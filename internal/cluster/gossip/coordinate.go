package gossip

import (
	"math"

	"github.com/hashicorp/serf/coordinate"
)

// Coordinate is a network coordinate, estimated from round-trip times (Vivaldi with height and adjustment). All values
// are seconds, except Error, which has no unit. The fields are the public JSON.
type Coordinate struct {
	Vec        []float64
	Error      float64
	Adjustment float64
	Height     float64
}

// Coordinate returns the local agent's coordinate. It is the origin if the pool is not running, has coordinates
// disabled, or has a non-finite estimate.
func (p *Pool) Coordinate() Coordinate {
	if s := p.members.session.Load(); s != nil {
		if c, err := s.serf.GetCoordinate(); err == nil {
			return sanitizeCoordinate(c)
		}
	}
	return originCoordinate()
}

// CachedCoordinate returns the coordinate that a member had when it last responded to a probe from this agent, and
// false if it never did.
func (p *Pool) CachedCoordinate(member string) (Coordinate, bool) {
	s := p.members.session.Load()
	if s == nil {
		return Coordinate{}, false
	}
	c, ok := s.serf.GetCachedCoordinate(member)
	if !ok {
		return Coordinate{}, false
	}
	return sanitizeCoordinate(c), true
}

func originCoordinate() Coordinate {
	c := coordinate.NewCoordinate(coordinate.DefaultConfig())
	return Coordinate{Vec: c.Vec, Error: c.Error, Adjustment: c.Adjustment, Height: c.Height}
}

// sanitizeCoordinate copies c, or returns the origin if a value is NaN or infinite. Another agent can send such values.
// JSON cannot represent them, and every distance to such a coordinate would be wrong.
func sanitizeCoordinate(c *coordinate.Coordinate) Coordinate {
	out := Coordinate{Vec: make([]float64, len(c.Vec)), Error: c.Error, Adjustment: c.Adjustment, Height: c.Height}
	copy(out.Vec, c.Vec)
	for _, f := range append([]float64{c.Error, c.Adjustment, c.Height}, c.Vec...) {
		if math.IsNaN(f) || math.IsInf(f, 0) {
			return originCoordinate()
		}
	}
	return out
}
