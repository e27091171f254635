package peeringapi

import (
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/catalog"
	"github.com/ctl-sh/ctl/internal/peering"
	"github.com/ctl-sh/ctl/internal/store"
)

// outer returns the description of another cluster without mesh gateways at addresses of this one. That cluster is not trusted, and all
// proxies here connect to its gateways: it could lead them to ports that only this cluster can reach.
func (a *api) outer(p *peering.Peering, from peering.Cluster) peering.Cluster {
	tx, _ := a.DB.Read()
	isInner, err := innerHosts(tx, &a.Config)
	if err != nil {
		a.Logger.Warn("cannot check the mesh gateways of another cluster", "peer", p.Name, "error", err)
		from.Gateways = nil
		return from
	}
	var outer, inner []peering.Gateway
	for _, g := range from.Gateways {
		if isInner(g.Host) {
			inner = append(inner, g)
		} else {
			outer = append(outer, g)
		}
	}
	if len(inner) > 0 {
		a.restraintOf(p.ID).ignored.Do(func() {
			a.Logger.Warn("ignored mesh gateways of another cluster, because their addresses are those of nodes here, or only valid on one machine; "+
				"the other cluster must set the tagged address wan of its gateways", "peer", p.Name, "first", inner[0].Host, "ignored", len(inner))
		})
	}
	from.Gateways = outer
	return from
}

// innerHosts returns a function that reports whether a host belongs to this cluster, so that another one must not name it.
func innerHosts(tx *store.Txn, c *Config) (func(host string) bool, error) {
	servers, _ := c.Servers()
	if onlyHere(c.Host) || slices.ContainsFunc(servers, func(s string) bool { host, _, _ := net.SplitHostPort(s); return onlyHere(host) }) {
		// The servers have such an address themselves: all clusters are on one machine, for a test.
		return func(string) bool { return false }, nil
	}
	nodes, _, err := catalog.Nodes(nil, tx)
	if err != nil {
		return nil, err
	}
	own := map[netip.Addr]bool{}
	add := func(text string) {
		if ip, err := netip.ParseAddr(text); err == nil {
			own[ip.Unmap()] = true
		}
	}
	for _, n := range nodes {
		add(n.Address)
		for _, address := range n.TaggedAddresses {
			add(address)
		}
	}
	return func(host string) bool {
		ip, err := netip.ParseAddr(host)
		return onlyHere(host) || err == nil && own[ip.Unmap().WithZone("")]
	}, nil
}

// onlyHere reports whether a host leads each machine to itself or to its direct neighbours.
func onlyHere(host string) bool {
	if name := strings.TrimSuffix(strings.ToLower(host), "."); name == "localhost" || strings.HasSuffix(name, ".localhost") {
		return true
	}
	ip, err := netip.ParseAddr(host)
	ip = ip.Unmap()
	return err == nil && (ip.IsLoopback() || ip.IsLinkLocalUnicast() || ip.IsMulticast() || ip.IsUnspecified())
}
