package envoy

import (
	"slices"

	listener "github.com/envoyproxy/go-control-plane/envoy/config/listener/v3"
	envoytype "github.com/envoyproxy/go-control-plane/envoy/type/v3"

	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/state/discochain"
)

// A service-defaults entry with a Destination makes addresses outside the mesh a service. Transparent proxies recognise
// connections to them, and send them to a terminating gateway, with a name in the TLS handshake that contains the address.

// toDestination returns the filter chains for connections to the addresses of a service outside the mesh, and adds their clusters.
// A host name is recognised by the TLS handshake of the application.
func (t *translation) toDestination(u *proxycfg.Upstream) []*listener.FilterChain {
	if t.Virtual == nil || u.Chain == nil {
		return nil
	}
	d := t.Virtual.Destinations[u.DestinationName]
	start := u.Chain.Nodes[u.Chain.StartNode]
	if d == nil || start == nil || start.Type != discochain.TypeResolver {
		return nil
	}
	to := u.Chain.Targets[start.Resolver.Target]
	if to == nil || to.Name == "" {
		return nil
	}
	var chains []*listener.FilterChain
	for _, address := range d.Addresses {
		name := proxycfg.DestinationServerName(address, to.Name)
		one := t.chainTarget(u, to.ID, name, nil)
		one.custom, one.security = false, t.outgoingTLS(name, t.Roots, identityIn(t.Roots, to.Service, to.Datacenter))
		t.targetCluster(protocolTCP, u.Config, one)
		match := &listener.FilterChainMatch{DestinationPort: number(d.Port)}
		if isIP(address) {
			match.PrefixRanges = append(match.PrefixRanges, single(address))
		} else {
			match.ServerNames = []string{address}
		}
		chains = append(chains, &listener.FilterChain{FilterChainMatch: match, Filters: []*listener.Filter{tcpProxy("upstream."+name, name)}})
	}
	return chains
}

// namedPorts returns a condition for connections to other ports than those for which a filter chain needs the server name, or nil
// if no filter chain does. Where it is read, connections wait for the first bytes of the client, and some clients wait, too.
func namedPorts(chains []*listener.FilterChain) *listener.ListenerFilterChainMatchPredicate {
	var ports []uint32
	for _, c := range chains {
		if m := c.GetFilterChainMatch(); len(m.GetServerNames()) > 0 {
			ports = append(ports, m.GetDestinationPort().GetValue())
		}
	}
	slices.Sort(ports)
	var any []*listener.ListenerFilterChainMatchPredicate
	for _, port := range slices.Compact(ports) {
		any = append(any, &listener.ListenerFilterChainMatchPredicate{Rule: &listener.ListenerFilterChainMatchPredicate_DestinationPortRange{
			DestinationPortRange: &envoytype.Int32Range{Start: int32(port), End: int32(port) + 1}, //nolint:gosec // ports
		}})
	}
	if len(any) == 0 {
		return nil
	}
	one := any[0]
	if len(any) > 1 {
		one = &listener.ListenerFilterChainMatchPredicate{Rule: &listener.ListenerFilterChainMatchPredicate_OrMatch{
			OrMatch: &listener.ListenerFilterChainMatchPredicate_MatchSet{Rules: any},
		}}
	}
	return &listener.ListenerFilterChainMatchPredicate{Rule: &listener.ListenerFilterChainMatchPredicate_NotMatch{NotMatch: one}}
}
