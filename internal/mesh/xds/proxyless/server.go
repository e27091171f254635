package proxyless

import (
	"net/netip"

	listener "github.com/envoyproxy/go-control-plane/envoy/config/listener/v3"
	rbac "github.com/envoyproxy/go-control-plane/envoy/config/rbac/v3"
	route "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	httprbac "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/rbac/v3"
	hcm "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"
	tls "github.com/envoyproxy/go-control-plane/envoy/extensions/transport_sockets/tls/v3"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/ctl-sh/ctl/internal/mesh/xds"
	"github.com/ctl-sh/ctl/internal/mesh/xds/envoy"
)

// addGRPCServerListener adds the listener for a server, which can use any address. It requires mesh certificates and
// applies the intentions to each RPC.
func (t *translation) addGRPCServerListener(name, address string) {
	at, err := netip.ParseAddrPort(address)
	if err != nil {
		t.addProblem("invalid gRPC server address: %w", err)
		return
	}
	rules := envoy.RBACRules(t.enforceableIntentions(), t.Roots.TrustDomain, true)
	for _, p := range rules.GetPolicies() {
		useLegacyHeaderMatchers(p.GetPermissions())
	}
	manager := &hcm.HttpConnectionManager{
		StatPrefix: "server",
		RouteSpecifier: &hcm.HttpConnectionManager_RouteConfig{RouteConfig: &route.RouteConfiguration{
			Name: "server",
			VirtualHosts: []*route.VirtualHost{{
				Name:    "server",
				Domains: []string{"*"},
				Routes: []*route.Route{{
					Match:  &route.RouteMatch{PathSpecifier: &route.RouteMatch_Prefix{Prefix: "/"}},
					Action: &route.Route_NonForwardingAction{NonForwardingAction: &route.NonForwardingAction{}},
				}},
			}},
		}},
		HttpFilters: []*hcm.HttpFilter{envoy.HTTPFilter("envoy.filters.http.rbac", &httprbac.RBAC{Rules: rules}), routerFilter()},
	}
	t.addResource(xds.Listeners, name, &listener.Listener{
		Name:    name,
		Address: envoy.TCPAddress(at.Addr().String(), int(at.Port())),
		FilterChains: []*listener.FilterChain{{
			Name: "server",
			Filters: []*listener.Filter{{
				Name:       "envoy.filters.network.http_connection_manager",
				ConfigType: &listener.Filter_TypedConfig{TypedConfig: envoy.MustMarshalAny(manager)},
			}},
			TransportSocket: transportSocket(&tls.DownstreamTlsContext{
				CommonTlsContext:         commonTLSContext(&tls.CertificateValidationContext{}),
				RequireClientCertificate: wrapperspb.Bool(true),
			}),
		}},
	})
}

// useLegacyHeaderMatchers replaces matchers that old gRPC versions reject.
func useLegacyHeaderMatchers(all []*rbac.Permission) {
	for _, p := range all {
		switch r := p.GetRule().(type) {
		case *rbac.Permission_Header:
			toLegacyHeaderMatcher(r.Header)
		case *rbac.Permission_NotRule:
			useLegacyHeaderMatchers([]*rbac.Permission{r.NotRule})
		case *rbac.Permission_AndRules:
			useLegacyHeaderMatchers(r.AndRules.GetRules())
		default:
		}
	}
}
