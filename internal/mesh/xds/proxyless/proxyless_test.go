package proxyless

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	cluster "github.com/envoyproxy/go-control-plane/envoy/config/cluster/v3"
	endpoint "github.com/envoyproxy/go-control-plane/envoy/config/endpoint/v3"
	listener "github.com/envoyproxy/go-control-plane/envoy/config/listener/v3"
	route "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	httprbac "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/rbac/v3"
	hcm "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"
	tls "github.com/envoyproxy/go-control-plane/envoy/extensions/transport_sockets/tls/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/anypb"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/mesh/xds"
	"github.com/ctl-sh/ctl/internal/state/discochain"
	"github.com/ctl-sh/ctl/internal/state/intention"
)

// snapshotWithUpstream returns a snapshot with the upstream api, which fails over to backup in dc2.
func snapshotWithUpstream(primary, backup []proxycfg.Endpoint, balancer *entry.LoadBalancer) *proxycfg.Snapshot {
	const first, second = "api.default.default.dc1", "backup.default.default.dc2"
	target := func(id, service, datacenter string) *discochain.Target {
		return &discochain.Target{ID: id, Service: service, Datacenter: datacenter, Name: service + ".name"}
	}
	chain := &discochain.Chain{
		ServiceName: "api",
		Protocol:    "grpc",
		StartNode:   "router:api.default.default",
		Nodes: map[string]*discochain.Node{
			"router:api.default.default": {Type: discochain.TypeRouter, Routes: []*discochain.Route{
				{Definition: &entry.Route{
					Match:       &entry.RouteMatch{HTTP: &entry.HTTPMatch{PathPrefix: "/demo.Slow/", Header: []entry.HeaderMatch{{Name: "tenant", Prefix: "a"}}}},
					Destination: &entry.RouteDestination{RequestTimeout: entry.Duration(time.Minute)},
				}, NextNode: "resolver:" + first},
				{Definition: &entry.Route{}, NextNode: "resolver:" + first},
			}},
			"resolver:" + first: {Type: discochain.TypeResolver, LoadBalancer: balancer, Resolver: &discochain.Resolver{
				Target: first, Failover: &discochain.Failover{Targets: []string{second}},
			}},
		},
		Targets: map[string]*discochain.Target{first: target(first, "api", "dc1"), second: target(second, "backup", "dc2")},
	}
	return &proxycfg.Snapshot{
		Roots: &proxycfg.Roots{TrustDomain: "x.consul"},
		Rules: &intention.Rules{Allow: true},
		Upstreams: []*proxycfg.Upstream{{
			UpstreamSettings: proxycfg.UpstreamSettings{DestinationName: "api"},
			Chain:            chain,
			Endpoints:        map[string]*proxycfg.Endpoints{first: {Instances: primary}, second: {Instances: backup}},
		}},
	}
}

// decodeOnlyResource returns the only resource of a type.
func decodeOnlyResource[T proto.Message](t *testing.T, all xds.Resources, typ xds.Type, name string, m T) T {
	t.Helper()
	r := all[typ][name]
	if r == nil || len(all[typ]) != 1 {
		t.Fatalf("%s: got %v, want only %s", typ, all[typ], name)
	}
	unpack(t, r.Body, m)
	return m
}

func unpack(t *testing.T, a *anypb.Any, m proto.Message) {
	t.Helper()
	if err := a.UnmarshalTo(m); err != nil {
		t.Fatal(err)
	}
}

func instance(address string, port, weight int) proxycfg.Endpoint {
	return proxycfg.Endpoint{Address: address, Port: port, Passing: true, Weight: weight}
}

// localities returns the instances as PRIORITY/WEIGHT ADDRESS:PORT...
func localities(a *endpoint.ClusterLoadAssignment) []string {
	var list []string
	for _, l := range a.GetEndpoints() {
		text := fmt.Sprintf("%d/%d", l.GetPriority(), l.GetLoadBalancingWeight().GetValue())
		for _, e := range l.GetLbEndpoints() {
			at := e.GetEndpoint().GetAddress().GetSocketAddress()
			text += fmt.Sprintf(" %s:%d", at.GetAddress(), at.GetPortValue())
		}
		list = append(list, text)
	}
	return list
}

func TestUpstream(t *testing.T) {
	unhealthy := instance("10.0.0.9", 80, 1)
	unhealthy.Passing = false
	primary := []proxycfg.Endpoint{
		instance("10.0.0.1", 80, 1), instance("10.0.0.2", 80, 5), instance("10.0.0.3", 80, 5), instance("10.0.0.1", 80, 5), unhealthy, instance("host", 80, 1),
	}
	s := snapshotWithUpstream(primary, []proxycfg.Endpoint{instance("10.0.1.1", 80, 1), instance("10.0.0.1", 80, 1)}, nil)
	all, problems := translateSnapshot(s, []string{"api", "other"})
	if len(problems) != 1 || !strings.Contains(problems[0].Error(), "host") {
		t.Errorf("got the problems %v, want one about the instance with a host name", problems)
	}
	m := &hcm.HttpConnectionManager{}
	unpack(t, decodeOnlyResource(t, all, xds.Listeners, "api", &listener.Listener{}).GetApiListener().GetApiListener(), m)
	if name := m.GetRds().GetRouteConfigName(); name != "api" {
		t.Errorf("got the routes %q, want api", name)
	}

	list := decodeOnlyResource(t, all, xds.Routes, "api", &route.RouteConfiguration{}).GetVirtualHosts()[0].GetRoutes()
	slow := list[0]
	if d := slow.GetRoute().GetMaxStreamDuration().GetMaxStreamDuration().AsDuration(); d != time.Minute {
		t.Errorf("got a limit of %v for calls, want 1m", d)
	}
	if h := slow.GetMatch().GetHeaders()[0]; h.GetPrefixMatch() != "a" { //nolint:staticcheck // for old versions
		t.Errorf("got the condition %v, want one that old versions of gRPC know", h)
	}

	name := list[1].GetRoute().GetCluster()
	c := decodeOnlyResource(t, all, xds.Clusters, name, &cluster.Cluster{})
	secure := &tls.UpstreamTlsContext{}
	unpack(t, c.GetTransportSocket().GetTypedConfig(), secure)
	var identities []string
	for _, id := range secure.GetCommonTlsContext().GetValidationContext().GetMatchSubjectAltNames() { //nolint:staticcheck // the one that gRPC supports
		identities = append(identities, id.GetExact())
	}
	if want := []string{"spiffe://x.consul/ns/default/dc/dc1/svc/api", "spiffe://x.consul/ns/default/dc/dc2/svc/backup"}; !slices.Equal(identities, want) {
		t.Errorf("got the identities %v, want %v", identities, want)
	}
	got := localities(decodeOnlyResource(t, all, xds.Endpoints, name, &endpoint.ClusterLoadAssignment{}))
	if want := []string{"0/1 10.0.0.1:80", "0/10 10.0.0.2:80 10.0.0.3:80", "1/1 10.0.1.1:80"}; !slices.Equal(got, want) {
		t.Errorf("got the instances %q, want %q", got, want)
	}
}

func TestPrioritiesHaveNoGaps(t *testing.T) {
	s := snapshotWithUpstream(nil, []proxycfg.Endpoint{instance("10.0.1.1", 80, 3), instance("10.0.1.2", 80, 1)}, &entry.LoadBalancer{Policy: "maglev"})
	all, _ := translateSnapshot(s, []string{"api"})
	if c := decodeOnlyResource(t, all, xds.Clusters, "api.name", &cluster.Cluster{}); c.GetLbPolicy() != cluster.Cluster_RING_HASH {
		t.Errorf("got the policy %v, want a hash", c.GetLbPolicy())
	}
	got := localities(decodeOnlyResource(t, all, xds.Endpoints, "api.name", &endpoint.ClusterLoadAssignment{}))
	if want := []string{"0/1 10.0.1.1:80 10.0.1.2:80"}; !slices.Equal(got, want) {
		t.Errorf("got the instances %q, want %q", got, want)
	}
}

func TestServer(t *testing.T) {
	s := snapshotWithUpstream(nil, nil, nil)
	s.Rules = &intention.Rules{Intentions: []intention.Intention{{SourceName: "web", Permissions: []*entry.Permission{
		{Action: "allow", HTTP: &entry.PermissionHTTP{PathExact: "/demo.Greeter/Hello", Header: []entry.HeaderMatch{{Name: "X", Exact: "y"}}}},
	}}}}
	const name = serverPrefix + "[::]:50051"
	all, problems := translateSnapshot(s, []string{name, serverPrefix + "nowhere"})
	if len(problems) != 1 {
		t.Errorf("got the problems %v, want one about the invalid address", problems)
	}
	l := decodeOnlyResource(t, all, xds.Listeners, name, &listener.Listener{})
	if at := l.GetAddress().GetSocketAddress(); at.GetAddress() != "::" || at.GetPortValue() != 50051 {
		t.Errorf("got the address %v, want that of the name", at)
	}
	chain := l.GetFilterChains()[0]
	secure, m, rules := &tls.DownstreamTlsContext{}, &hcm.HttpConnectionManager{}, &httprbac.RBAC{}
	unpack(t, chain.GetTransportSocket().GetTypedConfig(), secure)
	if !secure.GetRequireClientCertificate().GetValue() {
		t.Error("the server accepts clients without a certificate")
	}
	unpack(t, chain.GetFilters()[0].GetTypedConfig(), m)
	unpack(t, m.GetHttpFilters()[0].GetTypedConfig(), rules)
	if text := rules.String(); !strings.Contains(text, "/demo.Greeter/Hello") || strings.Contains(text, "string_match") || strings.Contains(text, `"X"`) {
		t.Errorf("got the rules %s, want one method with a condition that old versions of gRPC know, and the header x", text)
	}
}

func TestSplitsToOneClusterAreMerged(t *testing.T) {
	s := snapshotWithUpstream(nil, nil, nil)
	const resolver = "resolver:api.default.default.dc1"
	chain := s.Upstreams[0].Chain
	chain.StartNode = "splitter:api.default.default"
	chain.Nodes[chain.StartNode] = &discochain.Node{
		Type:   discochain.TypeSplitter,
		Splits: []*discochain.Split{{Weight: 90, NextNode: resolver}, {Weight: 10, NextNode: resolver}},
	}
	all, _ := translateSnapshot(s, []string{"api"})
	config := decodeOnlyResource(t, all, xds.Routes, "api", &route.RouteConfiguration{})
	got := config.GetVirtualHosts()[0].GetRoutes()[0].GetRoute().GetWeightedClusters().GetClusters()
	if len(got) != 1 || got[0].GetWeight().GetValue() != 10000 {
		t.Errorf("got clusters %v, want one with weight 10000", got)
	}
}
