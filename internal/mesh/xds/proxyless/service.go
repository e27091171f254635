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

func (t *translation) addUpstreamResources(u *proxycfg.Upstream) {
	name := u.DestinationName
	for _, n := range u.Chain.Nodes {
		if n.Resolver != nil && isPeerClusterTarget(u.Chain, n.Resolver.Target) {
			t.addProblem("service %s: proxyless gRPC cannot connect to peer clusters", name)
			return
		}
	}
	list, err := envoy.ChainRoutes(u.Chain)
	if err != nil {
		t.addProblem("service %s: %w", name, err)
		return
	}
	for _, r := range list {
		for _, h := range r.GetMatch().GetHeaders() {
			toLegacyHeaderMatcher(h)
		}
		action := r.GetRoute()
		if w := action.GetWeightedClusters(); w != nil {
			w.Clusters = sumWeightsByCluster(w.GetClusters())
		}
		if action.GetTimeout() != nil {
			action.MaxStreamDuration = &route.RouteAction_MaxStreamDuration{MaxStreamDuration: action.GetTimeout()}
		}
	}
	t.addResource(xds.Listeners, name, &listener.Listener{Name: name, ApiListener: &listener.ApiListener{ApiListener: envoy.MustMarshalAny(&hcm.HttpConnectionManager{
		StatPrefix:     name,
		RouteSpecifier: &hcm.HttpConnectionManager_Rds{Rds: &hcm.Rds{ConfigSource: envoy.ADSConfigSource(), RouteConfigName: name}},
		HttpFilters:    []*hcm.HttpFilter{routerFilter()},
	})}}, name)
	t.addResource(xds.Routes, name, &route.RouteConfiguration{
		Name: name, VirtualHosts: []*route.VirtualHost{{Name: name, Domains: []string{"*"}, Routes: list}},
	})
	for _, n := range u.Chain.Nodes {
		if n.Resolver != nil {
			t.addResolverCluster(u, n)
		}
	}
}

// sumWeightsByCluster merges the splits that lead to the same cluster, because some gRPC clients use only the last one.
// Header changes are dropped: gRPC does not apply them.
func sumWeightsByCluster(splits []*route.WeightedCluster_ClusterWeight) (merged []*route.WeightedCluster_ClusterWeight) {
	weights := map[string]*wrapperspb.UInt32Value{}
	for _, s := range splits {
		name := s.GetName()
		if weights[name] == nil {
			weights[name] = wrapperspb.UInt32(0)
			merged = append(merged, &route.WeightedCluster_ClusterWeight{Name: name, Weight: weights[name]})
		}
		weights[name].Value += s.GetWeight().GetValue()
	}
	return merged
}

// isPeerClusterTarget reports whether a target is in a peer cluster. Peers are reached through gateways, for which gRPC
// has no setting.
func isPeerClusterTarget(c *discochain.Chain, targetID string) bool {
	t := c.Targets[targetID]
	return t == nil || t.Peer != ""
}

// addResolverCluster adds the cluster of a resolver, with its endpoints. Targets for failover have lower priorities.
func (t *translation) addResolverCluster(u *proxycfg.Upstream, n *discochain.Node) {
	name := envoy.ClusterName(u.Chain, n.Resolver.Target)
	targets := []string{n.Resolver.Target}
	if f := n.Resolver.Failover; f != nil {
		targets = append(targets, f.Targets...)
	}
	// Without an exact match, every certificate of the mesh would be valid.
	validation := &tls.CertificateValidationContext{}
	assignment := &endpoint.ClusterLoadAssignment{ClusterName: name}
	known := false
	a := localityBuilder{used: map[netip.AddrPort]bool{}, ring: usesHashPolicy(n)}
	for _, id := range targets {
		if isPeerClusterTarget(u.Chain, id) {
			t.addProblem("service %s: proxyless gRPC cannot fail over to peer clusters", u.DestinationName)
			continue
		}
		to := u.Chain.Targets[id]
		identity := spiffe.ID{Kind: spiffe.Service, TrustDomain: t.Roots.TrustDomain, Datacenter: to.Datacenter, Name: to.Service}.String()
		//nolint:staticcheck // gRPC does not support its successor
		validation.MatchSubjectAltNames = append(validation.MatchSubjectAltNames,
			&matcher.StringMatcher{MatchPattern: &matcher.StringMatcher_Exact{Exact: identity}})
		if e := u.Endpoints[id]; e != nil {
			known = true
			for _, skipped := range a.addTarget(id, to.Datacenter, e) {
				t.addProblem("service %s: skipping the instance at %s because gRPC requires an IP address", u.DestinationName, skipped)
			}
		}
	}
	assignment.Endpoints = a.localities
	c := &cluster.Cluster{
		Name:                 name,
		ClusterDiscoveryType: &cluster.Cluster_Type{Type: cluster.Cluster_EDS},
		EdsClusterConfig:     &cluster.Cluster_EdsClusterConfig{EdsConfig: envoy.ADSConfigSource()},
		TransportSocket:      transportSocket(&tls.UpstreamTlsContext{CommonTlsContext: commonTLSContext(validation)}),
	}
	if a.ring {
		c.LbPolicy = cluster.Cluster_RING_HASH
	}
	t.addResource(xds.Clusters, name, c, name)
	if known { // RPCs wait for the first endpoints, and fail if there are none
		t.addResource(xds.Endpoints, name, assignment)
	}
}

// usesHashPolicy reports whether the load balancer selects instances by hash. All other policies become round robin,
// the only other one that all implementations have.
func usesHashPolicy(n *discochain.Node) bool {
	return n.LoadBalancer != nil && (n.LoadBalancer.Policy == "ring_hash" || n.LoadBalancer.Policy == "maglev")
}

// localityBuilder groups the healthy instances of a cluster's targets into localities.
type localityBuilder struct {
	localities []*endpoint.LocalityLbEndpoints
	priority   uint32
	// used holds the addresses seen so far. gRPC rejects all endpoints if an address occurs twice.
	used map[netip.AddrPort]bool
	ring bool
}

// addTarget adds the instances of a target with the next priority. It returns the addresses of instances that are not
// IP addresses.
//
// gRPC ignores the weights of single instances unless it hashes, but respects those of localities. Instances of equal
// weight therefore share one.
func (a *localityBuilder) addTarget(target, datacenter string, e *proxycfg.Endpoints) (nonIPAddrs []string) {
	weights := map[int][]*endpoint.LbEndpoint{}
	for i := range e.Instances {
		one := &e.Instances[i]
		if !one.Passing {
			continue
		}
		ip, err := netip.ParseAddr(one.Address)
		if err != nil {
			nonIPAddrs = append(nonIPAddrs, one.Address)
			continue
		}
		at := netip.AddrPortFrom(ip, uint16(one.Port)) // ports are validated at registration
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
				Address: envoy.TCPAddress(ip.String(), int(at.Port())),
			}},
			HealthStatus:        core.HealthStatus_HEALTHY,
			LoadBalancingWeight: wrapperspb.UInt32(uint32(one.Weight)),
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
			LoadBalancingWeight: wrapperspb.UInt32(uint32(total)),
			Priority:            a.priority,
		})
	}
	if len(weights) > 0 {
		a.priority++ // they must not have gaps
	}
	return nonIPAddrs
}

// toLegacyHeaderMatcher replaces a matcher that old gRPC versions reject with an equivalent one. They also compare
// names verbatim with request headers, which are always lowercase, so any other name would never match.
//
//nolint:staticcheck // the deprecated fields are the purpose
func toLegacyHeaderMatcher(h *route.HeaderMatcher) {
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
