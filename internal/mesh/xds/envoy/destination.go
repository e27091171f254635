package envoy

import (
	"slices"

	listener "github.com/envoyproxy/go-control-plane/envoy/config/listener/v3"
	envoytype "github.com/envoyproxy/go-control-plane/envoy/type/v3"

	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/state/discochain"
)

// A service-defaults entry with a Destination turns addresses outside the mesh into a service. Transparent proxies
// recognize connections to them and send them to a terminating gateway, with an SNI that contains the address.

// addExternalDestinationChains adds the clusters for an external service's addresses and returns their filter chains. A
// hostname is recognized by the SNI that the application sends.
func (t *translation) addExternalDestinationChains(u *proxycfg.Upstream) []*listener.FilterChain {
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
		one := t.buildClusterTarget(u, to.ID, name, nil)
		one.allowOverride, one.transportSocket = false, t.upstreamTLSSocket(name, t.Roots, serviceSPIFFEID(t.Roots, to.Service, to.Datacenter))
		t.addTargetCluster(protocolTCP, u.Config, one)
		match := &listener.FilterChainMatch{DestinationPort: uint32Value(d.Port)}
		if isIP(address) {
			match.PrefixRanges = append(match.PrefixRanges, singleIPRange(address))
		} else {
			match.ServerNames = []string{address}
		}
		chains = append(chains, &listener.FilterChain{FilterChainMatch: match, Filters: []*listener.Filter{tcpProxyFilter("upstream."+name, name)}})
	}
	return chains
}

// nonSNIPortsPredicate matches all ports except those on which a filter chain needs the SNI, or returns nil if none
// does. Reading the SNI makes a connection wait for the client's first bytes, and some clients wait for the server.
func nonSNIPortsPredicate(chains []*listener.FilterChain) *listener.ListenerFilterChainMatchPredicate {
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
			DestinationPortRange: &envoytype.Int32Range{Start: int32(port), End: int32(port) + 1},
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
