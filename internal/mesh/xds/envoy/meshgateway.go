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

// mesh adds the ports of a mesh gateway. They pass TLS connections by their server name, without ending TLS. The cluster of a
// service has this name, so that the listener does not change with the services.
func (t *translation) mesh() {
	l := &listener.Listener{
		TrafficDirection: core.TrafficDirection_INBOUND,
		ListenerFilters:  []*listener.ListenerFilter{tlsInspector()},
		DefaultFilterChain: &listener.FilterChain{Filters: []*listener.Filter{
			networkFilter("envoy.filters.network.sni_cluster", &snicluster.SniCluster{}), tcpProxy("mesh_gateway_local", ""),
		}},
	}
	for _, name := range slices.Sorted(maps.Keys(t.Gateway.EndpointsBySNI)) {
		e := t.Gateway.EndpointsBySNI[name]
		cluster, all := strings.CutPrefix(name, "*.")
		if !all && (e == nil || len(e.Instances) == 0) {
			continue // a service without proxies
		}
		t.targetCluster(protocolTCP, nil, &target{name: cluster, timeout: connectTimeout, endpoints: e})
		if all {
			l.FilterChains = append(l.FilterChains, &listener.FilterChain{
				FilterChainMatch: &listener.FilterChainMatch{ServerNames: []string{name}},
				Filters:          []*listener.Filter{tcpProxy("mesh_gateway_remote."+cluster, cluster)},
			})
		}
	}
	t.listen(l)
}

// listen adds a listener for each address of a gateway.
func (t *translation) listen(l *listener.Listener) {
	all, invalid := t.Registration.ListenAddresses()
	if len(invalid) > 0 {
		t.problem("the gateway %s has invalid settings, which are ignored: %s", t.Registration.Service, strings.Join(invalid, ", "))
	}
	for _, a := range all {
		one := proto.CloneOf(l)
		at, place := listenAt(a.Host, a.Port, "", "")
		one.Name, one.Address = a.Name+":"+place, at
		t.add(xds.Listeners, one.Name, one)
	}
}
