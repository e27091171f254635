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

	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/mesh/xds"
	"github.com/ctl-sh/ctl/internal/state/discochain"
)

// preparedQuery is the type of an upstream whose instances a prepared query selects.
const preparedQuery = "prepared_query"

// outgoing is how connections to an upstream are processed.
type outgoing struct {
	filter *listener.Filter
	// routes contains the name of the separate routes, if there are any.
	routes []string
}

// upstream adds the resources of an upstream.
func (t *translation) upstream(u *proxycfg.Upstream) {
	if u.Err != nil && u.Chain == nil && len(u.Endpoints) == 0 {
		return // the Watcher reports it
	}
	t.clusters(u)
	to := t.outgoing(u)
	if to == nil {
		return
	}
	t.to = to
	if len(to.routes) > 0 {
		t.routes(to.routes[0], u)
	}
	if u.LocalBindPort == 0 && u.LocalBindSocketPath == "" {
		return // only a transparent proxy leads to it
	}
	at, place := listenAt(cmp.Or(u.LocalBindAddress, "127.0.0.1"), u.LocalBindPort, u.LocalBindSocketPath, u.LocalBindSocketMode)
	if other := (&listener.Listener{}); (u.Chain == nil || u.Chain.Default) && t.custom(u.Config, "envoy_listener_json", other) {
		t.add(xds.Listeners, other.GetName(), other)
		return
	}
	name := id(u) + ":" + place
	t.add(xds.Listeners, name, &listener.Listener{
		Name:                    name,
		Address:                 at,
		FilterChains:            []*listener.FilterChain{{Filters: []*listener.Filter{to.filter}}},
		TrafficDirection:        core.TrafficDirection_OUTBOUND,
		ConnectionBalanceConfig: balancing(settings(u.Config).text("balance_outbound_connections")),
	}, to.routes...)
}

// clusters adds the clusters of an upstream, and their endpoints.
func (t *translation) clusters(u *proxycfg.Upstream) {
	switch {
	case u.DestinationType == preparedQuery:
		t.queryCluster(u)
	case u.Chain != nil:
		t.chainClusters(u)
	}
}

// id returns the name of an upstream within its proxy.
func id(u *proxycfg.Upstream) string {
	name := u.DestinationName
	if u.DestinationType == preparedQuery {
		name = preparedQuery + ":" + name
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

// outgoing returns the filter for connections to an upstream, or nil if there is no cluster for it.
func (t *translation) outgoing(u *proxycfg.Upstream) *outgoing {
	host := service(u.DestinationName, cmp.Or(u.Datacenter, t.Datacenter))
	statistics, protocol := "upstream."+host, protocol(u)
	var name string
	routed := false
	if u.DestinationType == preparedQuery {
		name = t.queryName(u)
	} else {
		if u.Chain == nil {
			return nil
		}
		start := u.Chain.Nodes[u.Chain.StartNode]
		if routed = isHTTP(protocol) && !u.Chain.Default; !routed {
			if start == nil || start.Type != discochain.TypeResolver {
				return nil // a connection cannot be divided
			}
			name = ClusterName(u.Chain, start.Resolver.Target)
		}
	}
	if !routed && t.resources[xds.Clusters][name] == nil {
		return nil
	}
	if !isHTTP(protocol) {
		return &outgoing{filter: tcpProxy(statistics, name)}
	}
	m := httpManager(statistics, protocol)
	to := &outgoing{}
	if routed {
		to.routes = []string{id(u)}
		m.RouteSpecifier = &hcm.HttpConnectionManager_Rds{Rds: &hcm.Rds{ConfigSource: ADS(), RouteConfigName: id(u)}}
	} else {
		m.RouteSpecifier = &hcm.HttpConnectionManager_RouteConfig{RouteConfig: oneRoute(id(u), host, toCluster(name))}
	}
	to.filter = networkFilter(httpManagerName, m)
	return to
}

// queryName returns the name of the cluster for a prepared query.
func (t *translation) queryName(u *proxycfg.Upstream) string {
	return strings.Join([]string{u.DestinationName, "default", cmp.Or(u.Datacenter, t.Datacenter), "query", t.Roots.TrustDomain}, ".")
}

// queryCluster adds the cluster of a prepared query.
func (t *translation) queryCluster(u *proxycfg.Upstream) {
	name := t.queryName(u)
	to := &target{name: name, endpoints: u.Endpoints[""], timeout: settings(u.Config).milliseconds("connect_timeout_ms", connectTimeout)}
	var identities []string
	if to.endpoints != nil {
		for i := range to.endpoints.Instances {
			// The query may find instances in any datacenter, and their certificates name theirs.
			e := &to.endpoints.Instances[i]
			if who := identityIn(t.Roots, e.Service, cmp.Or(u.Datacenter, t.Datacenter)); !slices.Contains(identities, who) {
				identities = append(identities, who)
			}
		}
	}
	if len(identities) == 0 { // without a condition, all certificates of the mesh would be valid
		identities = []string{identityIn(t.Roots, u.DestinationName, cmp.Or(u.Datacenter, t.Datacenter))}
	}
	to.security = t.outgoingTLS(name, t.Roots, identities...)
	t.targetCluster(protocol(u), u.Config, to)
}

// passthrough adds the cluster that leads to the address which the application has called.
func (t *translation) passthrough() {
	t.add(xds.Clusters, originalDestination, &cluster.Cluster{
		Name:                 originalDestination,
		ClusterDiscoveryType: &cluster.Cluster_Type{Type: cluster.Cluster_ORIGINAL_DST},
		ConnectTimeout:       duration(5 * time.Second),
		LbPolicy:             cluster.Cluster_CLUSTER_PROVIDED,
	})
}

// protocol returns the protocol of an upstream.
func protocol(u *proxycfg.Upstream) string {
	if u.Chain != nil {
		return cmp.Or(u.Chain.Protocol, protocolTCP)
	}
	return cmp.Or(settings(u.Config).text("protocol"), protocolTCP)
}
