package envoy

import (
	"cmp"
	"slices"
	"strings"
	"time"

	cluster "github.com/envoyproxy/go-control-plane/envoy/config/cluster/v3"
	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	listener "github.com/envoyproxy/go-control-plane/envoy/config/listener/v3"
	hcm "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/mesh/xds"
	"github.com/ctl-sh/ctl/internal/state/discochain"
)

// upstreamRouting describes how connections to an upstream are routed.
type upstreamRouting struct {
	filter *listener.Filter
	// routes holds the name of the RDS route configuration, if there is one.
	routes []string
}

// addUpstreamResources adds the resources of an upstream.
func (t *translation) addUpstreamResources(u *proxycfg.Upstream) {
	if u.Err != nil && u.Chain == nil && len(u.Endpoints) == 0 {
		return // the Watcher reports it
	}
	t.addUpstreamClusters(u)
	to := t.buildUpstreamRouting(u)
	if to == nil {
		return
	}
	t.route = to
	if len(to.routes) > 0 {
		t.addRouteConfig(to.routes[0], u)
	}
	if u.LocalBindPort == 0 && u.LocalBindSocketPath == "" {
		return // only reachable through a transparent proxy
	}
	addr, addrName := listenerAddress(cmp.Or(u.LocalBindAddress, "127.0.0.1"), u.LocalBindPort, u.LocalBindSocketPath, u.LocalBindSocketMode)
	if other := (&listener.Listener{}); (u.Chain == nil || u.Chain.Default) && t.decodeEscapeHatch(u.Config, "envoy_listener_json", other) {
		t.addResource(xds.Listeners, other.GetName(), other)
		return
	}
	name := upstreamID(u) + ":" + addrName
	t.addResource(xds.Listeners, name, &listener.Listener{
		Name:                    name,
		Address:                 addr,
		FilterChains:            []*listener.FilterChain{{Filters: []*listener.Filter{to.filter}}},
		TrafficDirection:        core.TrafficDirection_OUTBOUND,
		ConnectionBalanceConfig: connectionBalanceConfig(opaqueConfig(u.Config).getString("balance_outbound_connections")),
	}, to.routes...)
}

// addUpstreamClusters adds the clusters of an upstream, and their endpoints.
func (t *translation) addUpstreamClusters(u *proxycfg.Upstream) {
	switch {
	case u.DestinationType == api.UpstreamTypePreparedQuery:
		t.addPreparedQueryCluster(u)
	case u.Chain != nil:
		t.addDiscoveryChainClusters(u)
	}
}

// upstreamID returns the name of an upstream within its proxy.
func upstreamID(u *proxycfg.Upstream) string {
	name := u.DestinationName
	if u.DestinationType == api.UpstreamTypePreparedQuery {
		name = api.UpstreamTypePreparedQuery + ":" + name
	}
	var options []string
	if u.Datacenter != "" {
		options = append(options, "dc="+u.Datacenter)
	}
	if u.DestinationPeer != "" {
		options = append(options, "peer="+u.DestinationPeer)
	}
	if len(options) > 0 {
		name += "?" + strings.Join(options, "&")
	}
	return name
}

// buildUpstreamRouting returns the filter for connections to an upstream, or nil if there is no cluster for it.
func (t *translation) buildUpstreamRouting(u *proxycfg.Upstream) *upstreamRouting {
	host := serviceStatName(u.DestinationName, cmp.Or(u.Datacenter, t.Datacenter))
	statPrefix, protocol := "upstream."+host, upstreamProtocol(u)
	var name string
	routed := false
	if u.DestinationType == api.UpstreamTypePreparedQuery {
		name = t.preparedQueryClusterName(u)
	} else {
		if u.Chain == nil {
			return nil
		}
		start := u.Chain.Nodes[u.Chain.StartNode]
		if routed = isHTTP(protocol) && !u.Chain.Default; !routed {
			if start == nil || start.Type != discochain.TypeResolver {
				return nil // a TCP connection cannot be split
			}
			name = ClusterName(u.Chain, start.Resolver.Target)
		}
	}
	if !routed && t.resources[xds.Clusters][name] == nil {
		return nil
	}
	if !isHTTP(protocol) {
		return &upstreamRouting{filter: tcpProxyFilter(statPrefix, name)}
	}
	m := httpConnectionManager(statPrefix, protocol)
	to := &upstreamRouting{}
	if routed {
		to.routes = []string{upstreamID(u)}
		m.RouteSpecifier = &hcm.HttpConnectionManager_Rds{Rds: &hcm.Rds{ConfigSource: ADSConfigSource(), RouteConfigName: upstreamID(u)}}
	} else {
		m.RouteSpecifier = &hcm.HttpConnectionManager_RouteConfig{RouteConfig: catchAllRouteConfig(upstreamID(u), host, routeToCluster(name))}
	}
	to.filter = networkFilter(httpManagerName, m)
	return to
}

// preparedQueryClusterName returns the name of the cluster for a prepared query.
func (t *translation) preparedQueryClusterName(u *proxycfg.Upstream) string {
	return strings.Join([]string{u.DestinationName, "default", cmp.Or(u.Datacenter, t.Datacenter), "query", t.Roots.TrustDomain}, ".")
}

// addPreparedQueryCluster adds the cluster of a prepared query.
func (t *translation) addPreparedQueryCluster(u *proxycfg.Upstream) {
	name := t.preparedQueryClusterName(u)
	to := &clusterTarget{name: name, endpoints: u.Endpoints[""], timeout: opaqueConfig(u.Config).getMilliseconds("connect_timeout_ms", connectTimeout)}
	var identities []string
	if to.endpoints != nil {
		for i := range to.endpoints.Instances {
			// The query may find instances in any datacenter, and their certificates name theirs.
			e := &to.endpoints.Instances[i]
			datacenter := cmp.Or(to.endpoints.Datacenter, u.Datacenter, t.Datacenter)
			if id := serviceSPIFFEID(t.Roots, e.Service, datacenter); !slices.Contains(identities, id) {
				identities = append(identities, id)
			}
		}
	}
	if len(identities) == 0 { // without a SAN match, any mesh certificate would be valid
		identities = []string{serviceSPIFFEID(t.Roots, u.DestinationName, cmp.Or(u.Datacenter, t.Datacenter))}
	}
	to.transportSocket = t.upstreamTLSSocket(name, t.Roots, identities...)
	t.addTargetCluster(upstreamProtocol(u), u.Config, to)
}

// addPassthroughCluster adds the cluster that forwards to a connection's original destination.
func (t *translation) addPassthroughCluster() {
	t.addResource(xds.Clusters, originalDestination, &cluster.Cluster{
		Name:                 originalDestination,
		ClusterDiscoveryType: &cluster.Cluster_Type{Type: cluster.Cluster_ORIGINAL_DST},
		ConnectTimeout:       protoDuration(5 * time.Second),
		LbPolicy:             cluster.Cluster_CLUSTER_PROVIDED,
	})
}

func upstreamProtocol(u *proxycfg.Upstream) string {
	if u.Chain != nil {
		return cmp.Or(u.Chain.Protocol, protocolTCP)
	}
	return opaqueConfig(u.Config).protocol()
}
