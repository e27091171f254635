package catalogapi

import (
	"cmp"

	"github.com/ctl-sh/ctl/internal/state/catalog"
)

// outsideTags are the names of the addresses at which objects are reached from other datacenters, in order of
// preference.
var outsideTags = []string{"wan_ipv6", "wan_ipv4", "wan"}

// Outside returns an instance as clients in other datacenters reach it.
func Outside(in catalog.Instance) catalog.Instance {
	return catalog.Instance{Node: outsideNode(in.Node), Service: outsideService(in.Service)}
}

func outsideNode(n *catalog.Node) *catalog.Node {
	for _, tag := range outsideTags {
		if address := n.TaggedAddresses[tag]; address != "" {
			moved := *n
			moved.Address = address
			return &moved
		}
	}
	return n
}

func outsideService(s *catalog.Service) *catalog.Service {
	for _, tag := range outsideTags {
		if at := s.TaggedAddresses[tag]; at.Address != "" {
			moved := *s
			moved.Address, moved.Port = at.Address, cmp.Or(at.Port, s.Port)
			return &moved
		}
	}
	return s
}

// shown returns a row as it is encoded.
func (f *Found) shown(h *catalog.Health) *catalog.Health {
	if !f.outside {
		return h
	}
	return &catalog.Health{Instance: Outside(h.Instance), Checks: h.Checks}
}
