package envoy

import (
	"fmt"
	"strings"
	"testing"

	cluster "github.com/envoyproxy/go-control-plane/envoy/config/cluster/v3"
	endpoint "github.com/envoyproxy/go-control-plane/envoy/config/endpoint/v3"
	route "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	tls "github.com/envoyproxy/go-control-plane/envoy/extensions/transport_sockets/tls/v3"
	"github.com/google/go-cmp/cmp"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/mesh/xds"
	"github.com/ctl-sh/ctl/internal/state/discochain"
	"github.com/ctl-sh/ctl/internal/state/intention"
)

// apiGateway returns the snapshot of an API gateway with a port for a route to api.
func apiGateway(t *testing.T, route *entry.HTTPRoute) *proxycfg.Snapshot {
	t.Helper()
	e := entries{}
	e.put(t, "proxy-defaults", "global", `{"Config":{"protocol":"http"}}`)
	s := snapshot("", 8443, nil, nil)
	s.Registration.Kind, s.Registration.Service = api.KindAPIGateway, "gw"
	s.Gateway = &proxycfg.Gateway{
		Entry: &entry.APIGateway{Listeners: []entry.APIListener{{Name: "main", Hostname: "*.example.com"}}},
		Listeners: []*proxycfg.GatewayListener{{
			Name: "main", Port: 8443, Protocol: "http", TLS: true, Routes: []entry.Entry{route},
			Upstreams:    []*proxycfg.Upstream{upstream(t, e, discochain.Overrides{}, nil)},
			Certificates: []entry.Entry{&entry.InlineCertificate{Certificate: "<certificate>", PrivateKey: "<key>"}},
		}},
	}
	return s
}

func TestAPIGateway(t *testing.T) {
	all := translate(t, apiGateway(t, &entry.HTTPRoute{Rules: []entry.HTTPRouteRule{{
		Matches:  []entry.HTTPRouteMatch{{Method: "GET", Path: entry.PathMatch{Match: "prefix", Value: "/v1"}}},
		Filters:  entry.HTTPFilters{URLRewrite: &entry.URLRewrite{Path: "/"}, Headers: []entry.HeaderFilter{{Set: map[string]string{"x-a": "1"}}}},
		Services: []entry.HTTPRouteService{{Name: "api", Weight: 3}},
	}}}))
	checkResource(t, all, xds.Routes, "8443", map[string]any{
		"name": "8443", "validate_clusters": true, "virtual_hosts": []any{map[string]any{
			"name": "*.example.com", "domains": []any{"*.example.com", "*.example.com:8443"},
			"routes": []any{map[string]any{
				"match": map[string]any{"prefix": "/v1", "headers": []any{map[string]any{
					"name": ":method", "string_match": map[string]any{"safe_regex": map[string]any{"regex": "GET"}},
				}}},
				"route": map[string]any{"prefix_rewrite": "/", "weighted_clusters": map[string]any{"clusters": []any{
					map[string]any{"name": "api.default.dc1.internal.TD.consul", "weight": 300},
				}}},
				"request_headers_to_add": []any{map[string]any{
					"header": map[string]any{"key": "x-a", "value": "1"}, "append_action": "OVERWRITE_IF_EXISTS_OR_ADD",
				}},
			}},
		}},
	})
	m, err := all[xds.Listeners]["http:0.0.0.0:8443"].Body.UnmarshalNew()
	if err != nil {
		t.Fatal(err)
	}
	chain := messageFields(t, m, nil).(map[string]any)["filter_chains"].([]any)[0].(map[string]any)
	common := chain["transport_socket"].(map[string]any)["typed_config"].(map[string]any)["common_tls_context"].(map[string]any)
	want := []any{map[string]any{
		"certificate_chain": map[string]any{"inline_string": "<certificate>"}, "private_key": map[string]any{"inline_string": "<key>"},
	}}
	if diff := cmp.Diff(want, common["tls_certificates"]); diff != "" {
		t.Errorf("certificates (- want, + got):\n%s", diff)
	}
}

func TestAPIGatewayDefaults(t *testing.T) {
	rules := []entry.HTTPRouteRule{{Services: []entry.HTTPRouteService{{Name: "api"}}}}
	s := apiGateway(t, &entry.HTTPRoute{Rules: rules})
	e := s.Gateway.Entry.(*entry.APIGateway)
	e.TLS = &entry.GatewayTLS{TLSMinVersion: "TLSv1_3"}
	e.Listeners = []entry.APIListener{{Name: s.Gateway.Listeners[0].Name, MaxRequestHeadersKB: new(uint32(128))}}
	m, err := translate(t, s)[xds.Listeners]["http:0.0.0.0:8443"].Body.UnmarshalNew()
	if err != nil {
		t.Fatal(err)
	}
	got := fmt.Sprint(messageFields(t, m, nil))
	for _, want := range []string{"max_request_headers_kb:128", "tls_minimum_protocol_version:TLSv1_3"} {
		if !strings.Contains(got, want) {
			t.Errorf("got listener %s, want one with %s", got, want)
		}
	}
}

// TestGatewayWithJWT checks that requests which need a JWT are denied, even if another route matches them.
func TestGatewayWithJWT(t *testing.T) {
	api := []entry.HTTPRouteService{{Name: "api"}}
	s := apiGateway(t, &entry.HTTPRoute{Rules: []entry.HTTPRouteRule{{Services: api}}})
	l := s.Gateway.Listeners[0]
	l.Routes = append(l.Routes, &entry.HTTPRoute{Rules: []entry.HTTPRouteRule{{
		Matches:  []entry.HTTPRouteMatch{{Path: entry.PathMatch{Match: "prefix", Value: "/admin"}}},
		Filters:  entry.HTTPFilters{JWT: &entry.IntentionJWT{}},
		Services: api,
	}}})
	all, problems := new(Translator).Translate(s)
	config := &route.RouteConfiguration{}
	if err := all[xds.Routes]["8443"].Body.UnmarshalTo(config); err != nil {
		t.Fatal(err)
	}
	routes := config.GetVirtualHosts()[0].GetRoutes()
	if len(routes) != 2 || routes[0].GetMatch().GetPrefix() != "/admin" || routes[0].GetDirectResponse().GetStatus() != 403 {
		t.Errorf("routes %v, want status 403 for /admin, then the open route", routes)
	}
	if len(problems) != 1 {
		t.Errorf("problems %v, want the one of the route", problems)
	}
}

func TestPortsWithoutTheirProtectionStayClosed(t *testing.T) {
	sds := &entry.IngressServiceTLS{SDS: &entry.SDS{CertResource: "a"}}
	for name, e := range map[string]entry.Entry{
		"JWT": &entry.APIGateway{Listeners: []entry.APIListener{{Default: &entry.GatewayPolicy{JWT: &entry.IntentionJWT{}}}}},
		"SDS": &entry.IngressGateway{Listeners: []entry.IngressListener{{Port: 9000, Services: []entry.IngressService{{TLS: sds}}}}},
	} {
		s := snapshot("", 8443, nil, nil)
		s.Registration.Kind = api.KindIngressGateway
		s.Gateway = &proxycfg.Gateway{Entry: e, Listeners: []*proxycfg.GatewayListener{{
			Port: 9000, Protocol: "tcp", TLS: name == "SDS",
			Upstreams: []*proxycfg.Upstream{upstream(t, entries{}, discochain.Overrides{}, nil)},
		}}}
		if all, problems := new(Translator).Translate(s); len(all[xds.Listeners]) > 0 || len(problems) != 1 {
			t.Errorf("%s: listeners %v, problems %v, want none and the reason", name, all[xds.Listeners], problems)
		}
	}
}

func TestTerminatingGatewayVerifiesTheName(t *testing.T) {
	_, all := terminatingChains(t, &proxycfg.GatewayService{Protocol: "tcp", Link: entry.LinkedService{CAFile: "ca.pem", SNI: "db.example"}})
	c, config := &cluster.Cluster{}, &tls.UpstreamTlsContext{}
	if err := all[xds.Clusters]["api.default.dc1.internal.TD.consul"].Body.UnmarshalTo(c); err != nil {
		t.Fatal(err)
	}
	if err := c.GetTransportSocket().GetTypedConfig().UnmarshalTo(config); err != nil {
		t.Fatal(err)
	}
	names := config.GetCommonTlsContext().GetValidationContext().GetMatchTypedSubjectAltNames()
	if len(names) != 1 || names[0].GetMatcher().GetExact() != "db.example" {
		t.Errorf("the certificate must have the names %v, want db.example", names)
	}
}

// TestTerminatingGatewayAppliesPeerIntentions checks that the gateway trusts and authorizes a peer's services exactly
// if the linked service is exported to that peer.
func TestTerminatingGatewayAppliesPeerIntentions(t *testing.T) {
	for _, protocol := range []string{"tcp", "http"} {
		for _, exported := range []bool{false, true} {
			gw := snapshot("", 8443, nil, nil)
			gw.Registration.Kind = api.KindTerminatingGateway
			gw.Peers = westPeer(!exported) // exports of the gateway's own name are irrelevant
			allow := intention.Intention{SourceName: "web", SourcePeer: "west", Action: api.IntentionAllow}
			gw.Gateway = &proxycfg.Gateway{Services: []*proxycfg.GatewayService{{
				Link:     entry.LinkedService{Name: "api"},
				Protocol: protocol,
				Leaf:     gw.Leaf,
				Rules:    &intention.Rules{Intentions: []intention.Intention{allow}},
				Peers:    westPeer(exported),
			}}}
			got := string(translate(t, gw)[xds.Listeners]["default:0.0.0.0:8443"].Body.GetValue())
			for _, text := range []string{"<roots of west>", `^spiffe://W\.consul/ns/default/dc/dc1/svc/web$`} {
				if strings.Contains(got, text) != exported {
					t.Errorf("%s, exported %t: listener contains %s: %t", protocol, exported, text, !exported)
				}
			}
		}
	}
}

// terminatingChains returns the filter chains of a terminating gateway for api by server name, and all resources.
func terminatingChains(t *testing.T, s *proxycfg.GatewayService) (map[string]map[string]any, xds.Resources) {
	t.Helper()
	gw := snapshot("", 8443, nil, nil)
	gw.Registration.Kind, gw.Registration.Service = api.KindTerminatingGateway, "gw"
	s.Link.Name, s.Leaf, s.Rules = "api", gw.Leaf, &intention.Rules{Intentions: []intention.Intention{intentionFrom("web", "", pathPermission("allow", "/a"))}}
	gw.Gateway = &proxycfg.Gateway{Entry: &entry.TerminatingGateway{}, Services: []*proxycfg.GatewayService{s}}
	all := translate(t, gw)
	m, err := all[xds.Listeners]["default:0.0.0.0:8443"].Body.UnmarshalNew()
	if err != nil {
		t.Fatal(err)
	}
	chains := map[string]map[string]any{}
	for _, c := range messageFields(t, m, nil).(map[string]any)["filter_chains"].([]any) {
		one := c.(map[string]any)
		chains[one["filter_chain_match"].(map[string]any)["server_names"].([]any)[0].(string)] = one["filters"].([]any)[0].(map[string]any)["typed_config"].(map[string]any)
	}
	return chains, all
}

// TestRequestsThroughATerminatingGateway checks that intentions apply to each request, and that the service receives
// its own hostname.
func TestRequestsThroughATerminatingGateway(t *testing.T) {
	const name = "api.default.dc1.internal.TD.consul"
	for _, c := range []struct {
		address       string
		keep, rewrite bool
	}{{"api.example.com", false, true}, {"api.example.com", true, false}, {"10.0.0.1", false, false}} {
		s := &proxycfg.GatewayService{Protocol: "http", Endpoints: proxycfg.StaticEndpoints(443, c.address)}
		s.Link.DisableAutoHostRewrite = c.keep
		chains, _ := terminatingChains(t, s)
		manager := chains[name]
		filters, routes := manager["http_filters"].([]any), manager["route_config"].(map[string]any)
		if first := filters[0].(map[string]any); first["name"] != "envoy.filters.http.rbac" || !strings.Contains(fmt.Sprint(first), "/a") {
			t.Errorf("first filter %v, want the permissions", first)
		}
		action := routes["virtual_hosts"].([]any)[0].(map[string]any)["routes"].([]any)[0].(map[string]any)["route"].(map[string]any)
		if rewrites := action["auto_host_rewrite"] == true; rewrites != c.rewrite || action["cluster"] != name {
			t.Errorf("%+v: action %v, want the cluster %s, and that the host is replaced: %t", c, action, name, c.rewrite)
		}
		if removed := fmt.Sprint(routes["request_headers_to_remove"]); removed != "[x-forwarded-client-cert]" {
			t.Errorf("removed headers %s, want the one with the caller's certificate", removed)
		}
	}
}

// TestDestinations checks where a terminating gateway sends connections for a service that the catalog does not
// contain.
func TestDestinations(t *testing.T) {
	chains, all := terminatingChains(t, &proxycfg.GatewayService{
		Protocol: "http", Destination: &entry.Destination{Addresses: []string{"x.example.com", "10.1.1.1"}, Port: 443},
	})
	for name, want := range map[string]struct {
		filter, addresses string
	}{
		"api.default.dc1.internal.TD.consul":                           {"HttpConnectionManager", "[x.example.com 10.1.1.1]"},
		"destination.x-example-com.api.default.dc1.internal.TD.consul": {"RBAC", "[x.example.com]"},
		"destination.10-1-1-1.api.default.dc1.internal.TD.consul":      {"HttpConnectionManager", "[10.1.1.1]"},
	} {
		if typ := fmt.Sprint(chains[name]["@type"]); !strings.HasSuffix(typ, "."+want.filter) {
			t.Errorf("%s: first filter %s, want %s", name, typ, want.filter)
		}
		c := &cluster.Cluster{}
		if err := all[xds.Clusters][name].Body.UnmarshalTo(c); err != nil {
			t.Fatal(err)
		}
		to := c.GetLoadAssignment()
		if to == nil {
			to = &endpoint.ClusterLoadAssignment{}
			if err := all[xds.Endpoints][name].Body.UnmarshalTo(to); err != nil {
				t.Fatal(err)
			}
		}
		var addresses []string
		for _, e := range to.GetEndpoints()[0].GetLbEndpoints() {
			addresses = append(addresses, e.GetEndpoint().GetAddress().GetSocketAddress().GetAddress())
		}
		if got := fmt.Sprint(addresses); got != want.addresses {
			t.Errorf("%s leads to %s, want %s", name, got, want.addresses)
		}
	}
}

func TestTCPPortOfAnIngressGateway(t *testing.T) {
	s := snapshot("", 8443, nil, nil)
	s.Registration.Kind = api.KindIngressGateway
	u := upstream(t, entries{}, discochain.Overrides{}, nil)
	u.Config = map[string]any{"limits": map[string]any{"max_connections": 9.0}}
	s.Gateway = &proxycfg.Gateway{
		Entry:     &entry.IngressGateway{},
		Listeners: []*proxycfg.GatewayListener{{Port: 9000, Protocol: "tcp", Upstreams: []*proxycfg.Upstream{u}}},
	}
	all := translate(t, s)
	if all[xds.Listeners]["api:0.0.0.0:9000"] == nil || len(all[xds.Listeners]) != 1 {
		t.Errorf("listeners %v, want api:0.0.0.0:9000", all[xds.Listeners])
	}
	m, err := all[xds.Clusters]["api.default.dc1.internal.TD.consul"].Body.UnmarshalNew()
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]any{"thresholds": []any{map[string]any{"max_connections": 9.0}}}
	if diff := cmp.Diff(want, messageFields(t, m, nil).(map[string]any)["circuit_breakers"]); diff != "" {
		t.Errorf("limits (- want, + got):\n%s", diff)
	}
}

// TestSplitsThatDifferOnlyInHeaders checks that each split keeps its share and headers, for sidecars and API gateways.
func TestSplitsThatDifferOnlyInHeaders(t *testing.T) {
	e := entries{}
	e.put(t, "proxy-defaults", "global", `{"Config":{"protocol":"http"}}`)
	e.put(t, "service-splitter", "api", `{"Splits":[{"Weight":90},{"Weight":10,"RequestHeaders":{"Set":{"x-trial":"1"}}}]}`)
	u := upstream(t, e, discochain.Overrides{}, nil)
	sidecar, err := ChainRoutes(u.Chain)
	if err != nil {
		t.Fatal(err)
	}
	gateway, err := buildAPIGatewayRoutes(&proxycfg.GatewayListener{Upstreams: []*proxycfg.Upstream{u}},
		&entry.HTTPRoute{Rules: []entry.HTTPRouteRule{{Services: []entry.HTTPRouteService{{Name: "api", Weight: 100}}}}})
	if err != nil {
		t.Fatal(err)
	}
	for name, routes := range map[string][]*route.Route{"sidecar": sidecar, "API gateway": gateway} {
		var got []string
		for _, c := range routes[0].GetRoute().GetWeightedClusters().GetClusters() {
			got = append(got, fmt.Sprint(c.GetName(), " ", c.GetWeight().GetValue(), " ", len(c.GetRequestHeadersToAdd())))
		}
		want := []string{"api.default.dc1.internal.TD.consul 9000 0", "api.default.dc1.internal.TD.consul 1000 1"}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("%s: cluster, weight and number of headers (- want, + got):\n%s", name, diff)
		}
	}
}

func TestProtocolIsCaseInsensitive(t *testing.T) {
	if got := (opaqueConfig{"protocol": "HTTP"}).protocol(); got != "http" {
		t.Errorf("protocol HTTP: got %q, want http", got)
	}
}
