package proxyless

import (
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	cluster "github.com/envoyproxy/go-control-plane/envoy/config/cluster/v3"
	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	endpoint "github.com/envoyproxy/go-control-plane/envoy/config/endpoint/v3"
	listener "github.com/envoyproxy/go-control-plane/envoy/config/listener/v3"
	route "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	hcm "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"
	tls "github.com/envoyproxy/go-control-plane/envoy/extensions/transport_sockets/tls/v3"
	matcher "github.com/envoyproxy/go-control-plane/envoy/type/matcher/v3"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/mesh/xds"
	"github.com/ctl-sh/ctl/internal/mesh/xds/envoy"
	"github.com/ctl-sh/ctl/internal/pki/spiffe"
	"github.com/ctl-sh/ctl/internal/state/discochain"
)

// service adds the resources for calls to a service.
func (t *translation) service(u *proxycfg.Upstream) {
	name := u.DestinationName
	for _, n := range u.Chain.Nodes {
		if n.Resolver != nil && isPeer(u.Chain, n.Resolver.Target) {
			t.problem("service %s: gRPC without a proxy cannot call other clusters", name)
			return
		}
	}
	list, err := envoy.ChainRoutes(u.Chain)
	if err != nil {
		t.problem("service %s: %w", name, err)
		return
	}
	for _, r := range list {
		for _, h := range r.GetMatch().GetHeaders() {
			simplifyHeader(h)
		}
		action := r.GetRoute()
		if action.GetTimeout() != nil {
			action.MaxStreamDuration = &route.RouteAction_MaxStreamDuration{MaxStreamDuration: action.GetTimeout()}
		}
	}
	t.add(xds.Listeners, name, &listener.Listener{Name: name, ApiListener: &listener.ApiListener{ApiListener: envoy.Packed(&hcm.HttpConnectionManager{
		StatPrefix:     name,
		RouteSpecifier: &hcm.HttpConnectionManager_Rds{Rds: &hcm.Rds{ConfigSource: envoy.ADS(), RouteConfigName: name}},
		HttpFilters:    []*hcm.HttpFilter{routerFilter()},
	})}}, name)
	t.add(xds.Routes, name, &route.RouteConfiguration{
		Name: name, VirtualHosts: []*route.VirtualHost{{Name: name, Domains: []string{"*"}, Routes: list}},
	})
	for _, n := range u.Chain.Nodes {
		if n.Resolver != nil {
			t.cluster(u, n)
		}
	}
}

// isPeer reports whether a target is in another cluster. It is reached through gateways, for which gRPC has no setting.
func isPeer(c *discochain.Chain, id string) bool {
	t := c.Targets[id]
	return t == nil || t.Peer != ""
}

// cluster adds the cluster of a resolver, with its endpoints. Targets for failover have lower priorities.
func (t *translation) cluster(u *proxycfg.Upstream, n *discochain.Node) {
	name := envoy.ClusterName(u.Chain, n.Resolver.Target)
	targets := []string{n.Resolver.Target}
	if f := n.Resolver.Failover; f != nil {
		targets = append(targets, f.Targets...)
	}
	// Without an exact match, every certificate of the mesh would be valid.
	validation := &tls.CertificateValidationContext{}
	assignment := &endpoint.ClusterLoadAssignment{ClusterName: name}
	known := false
	a := assigned{used: map[netip.AddrPort]bool{}, ring: hashes(n)}
	for _, id := range targets {
		if isPeer(u.Chain, id) {
			t.problem("service %s: gRPC without a proxy cannot fail over to other clusters", u.DestinationName)
			continue
		}
		to := u.Chain.Targets[id]
		identity := spiffe.ID{Kind: spiffe.Service, TrustDomain: t.Roots.TrustDomain, Datacenter: to.Datacenter, Name: to.Service}.String()
		//nolint:staticcheck // its successor is not known to gRPC
		validation.MatchSubjectAltNames = append(validation.MatchSubjectAltNames,
			&matcher.StringMatcher{MatchPattern: &matcher.StringMatcher_Exact{Exact: identity}})
		if e := u.Endpoints[id]; e != nil {
			known = true
			for _, skipped := range a.add(id, to.Datacenter, e) {
				t.problem("service %s: the instance at %s is left out, because gRPC needs an IP address", u.DestinationName, skipped)
			}
		}
	}
	assignment.Endpoints = a.localities
	c := &cluster.Cluster{
		Name:                 name,
		ClusterDiscoveryType: &cluster.Cluster_Type{Type: cluster.Cluster_EDS},
		EdsClusterConfig:     &cluster.Cluster_EdsClusterConfig{EdsConfig: envoy.ADS()},
		TransportSocket:      transportSocket(&tls.UpstreamTlsContext{CommonTlsContext: certificates(validation)}),
	}
	if a.ring {
		c.LbPolicy = cluster.Cluster_RING_HASH
	}
	t.add(xds.Clusters, name, c, name)
	if known { // calls wait for the first instances, and fail without any
		t.add(xds.Endpoints, name, assignment)
	}
}

// hashes reports whether the contents of a call select the instance. All other policies become round robin, the only other
// one that all implementations have.
func hashes(n *discochain.Node) bool {
	return n.LoadBalancer != nil && (n.LoadBalancer.Policy == "ring_hash" || n.LoadBalancer.Policy == "maglev")
}

// assigned collects the healthy instances of the targets of a cluster.
type assigned struct {
	localities []*endpoint.LocalityLbEndpoints
	priority   uint32
	// used contains the addresses so far. A program refuses all instances if an address occurs twice.
	used map[netip.AddrPort]bool
	ring bool
}

// add adds the instances of a target with the next priority. It returns the addresses of instances that are not IP
// addresses.
//
// gRPC ignores the weights of single instances unless it hashes, but respects those of localities. Instances of equal weight
// therefore share one.
func (a *assigned) add(target, datacenter string, e *proxycfg.Endpoints) (skipped []string) {
	weights := map[int][]*endpoint.LbEndpoint{}
	for i := range e.Instances {
		one := &e.Instances[i]
		if !one.Passing {
			continue
		}
		ip, err := netip.ParseAddr(one.Address)
		if err != nil {
			skipped = append(skipped, one.Address)
			continue
		}
		at := netip.AddrPortFrom(ip, uint16(one.Port)) //nolint:gosec // ports are validated at registration
		if a.used[at] {
			continue
		}
		a.used[at] = true
		weight := one.Weight
		if a.ring {
			weight = 1
		}
		weights[weight] = append(weights[weight], &endpoint.LbEndpoint{
			HostIdentifier: &endpoint.LbEndpoint_Endpoint{Endpoint: &endpoint.Endpoint{
				Address: envoy.Address(ip.String(), int(at.Port())),
			}},
			HealthStatus:        core.HealthStatus_HEALTHY,
			LoadBalancingWeight: wrapperspb.UInt32(uint32(one.Weight)), //nolint:gosec // at most 65535
		})
	}
	for _, weight := range slices.Sorted(maps.Keys(weights)) {
		list := weights[weight]
		total := weight * len(list)
		if a.ring {
			total = 1
		}
		a.localities = append(a.localities, &endpoint.LocalityLbEndpoints{
			Locality:            &core.Locality{Region: datacenter, Zone: target, SubZone: strconv.Itoa(weight)},
			LbEndpoints:         list,
			LoadBalancingWeight: wrapperspb.UInt32(uint32(total)), //nolint:gosec // a sum of weights
			Priority:            a.priority,
		})
	}
	if len(weights) > 0 {
		a.priority++ // they must not have gaps
	}
	return skipped
}

// simplifyHeader replaces a condition that old versions of gRPC refuse by an equivalent one. They also compare names as they
// are with those of requests, which are always in lower case: a condition for another name would never be met.
func simplifyHeader(h *route.HeaderMatcher) {
	h.Name = strings.ToLower(h.GetName())
	text := h.GetStringMatch()
	if text == nil || text.GetIgnoreCase() { // there is no other form for the latter
		return
	}
	switch m := text.GetMatchPattern().(type) {
	case *matcher.StringMatcher_Exact:
		h.HeaderMatchSpecifier = &route.HeaderMatcher_ExactMatch{ExactMatch: m.Exact}
	case *matcher.StringMatcher_Prefix:
		h.HeaderMatchSpecifier = &route.HeaderMatcher_PrefixMatch{PrefixMatch: m.Prefix}
	case *matcher.StringMatcher_Suffix:
		h.HeaderMatchSpecifier = &route.HeaderMatcher_SuffixMatch{SuffixMatch: m.Suffix}
	case *matcher.StringMatcher_Contains:
		h.HeaderMatchSpecifier = &route.HeaderMatcher_ContainsMatch{ContainsMatch: m.Contains}
	case *matcher.StringMatcher_SafeRegex:
		h.HeaderMatchSpecifier = &route.HeaderMatcher_SafeRegexMatch{SafeRegexMatch: m.SafeRegex}
	default:
	}
}
