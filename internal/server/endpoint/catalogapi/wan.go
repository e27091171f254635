package catalogapi

import (
	"cmp"

	"github.com/ctl-sh/ctl/internal/state/catalog"
)

// wanAddressTags are the keys of the tagged addresses that other datacenters use, in order of preference.
var wanAddressTags = []string{"wan_ipv6", "wan_ipv4", "wan"}

// WithWANAddresses returns in with the addresses that clients in other datacenters use.
func WithWANAddresses(in catalog.Instance) catalog.Instance {
	return catalog.Instance{Node: nodeWithWANAddress(in.Node), Service: serviceWithWANAddress(in.Service)}
}

func nodeWithWANAddress(n *catalog.Node) *catalog.Node {
	for _, tag := range wanAddressTags {
		if address := n.TaggedAddresses[tag]; address != "" {
			translated := *n
			translated.Address = address
			return &translated
		}
	}
	return n
}

func serviceWithWANAddress(s *catalog.Service) *catalog.Service {
	for _, tag := range wanAddressTags {
		if at := s.TaggedAddresses[tag]; at.Address != "" {
			translated := *s
			translated.Address, translated.Port = at.Address, cmp.Or(at.Port, s.Port)
			return &translated
		}
	}
	return s
}

// withWANAddressesIfEnabled returns h with WAN addresses if f.useWAN is set.
func (f *HealthResult) withWANAddressesIfEnabled(h *catalog.Health) *catalog.Health {
	if !f.useWAN {
		return h
	}
	return &catalog.Health{Instance: WithWANAddresses(h.Instance), Checks: h.Checks}
}
