package envoy

import (
	"maps"
	"slices"
	"strings"

	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	listener "github.com/envoyproxy/go-control-plane/envoy/config/listener/v3"
	snicluster "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/sni_cluster/v3"
	"google.golang.org/protobuf/proto"

	"github.com/ctl-sh/ctl/internal/mesh/xds"
)

// addMeshGatewayListeners adds a mesh gateway's listeners. They route connections by SNI without terminating TLS. A
// service's cluster is named after its SNI, so the listener does not change with the services.
func (t *translation) addMeshGatewayListeners() {
	l := &listener.Listener{
		TrafficDirection: core.TrafficDirection_INBOUND,
		ListenerFilters:  []*listener.ListenerFilter{tlsInspectorFilter()},
		DefaultFilterChain: &listener.FilterChain{Filters: []*listener.Filter{
			networkFilter("envoy.filters.network.sni_cluster", &snicluster.SniCluster{}), tcpProxyFilter("mesh_gateway_local", ""),
		}},
	}
	for _, name := range slices.Sorted(maps.Keys(t.Gateway.EndpointsBySNI)) {
		e := t.Gateway.EndpointsBySNI[name]
		cluster, all := strings.CutPrefix(name, "*.")
		if !all && (e == nil || len(e.Instances) == 0) {
			continue // a service without proxies
		}
		t.addTargetCluster(protocolTCP, nil, &clusterTarget{name: cluster, timeout: connectTimeout, endpoints: e})
		if all {
			l.FilterChains = append(l.FilterChains, &listener.FilterChain{
				FilterChainMatch: &listener.FilterChainMatch{ServerNames: []string{name}},
				Filters:          []*listener.Filter{tcpProxyFilter("mesh_gateway_remote."+cluster, cluster)},
			})
		}
	}
	t.addListenerPerAddress(l)
}

// addListenerPerAddress adds a listener for each address of a gateway.
func (t *translation) addListenerPerAddress(l *listener.Listener) {
	all, invalid := t.Registration.ListenAddresses()
	if len(invalid) > 0 {
		t.addProblem("ignoring invalid settings for gateway %s: %s", t.Registration.Service, strings.Join(invalid, ", "))
	}
	for _, a := range all {
		one := proto.CloneOf(l)
		addr, addrName := listenerAddress(a.Host, a.Port, "", "")
		one.Name, one.Address = a.Name+":"+addrName, addr
		t.addResource(xds.Listeners, one.Name, one)
	}
}
