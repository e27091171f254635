package envoy

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	listener "github.com/envoyproxy/go-control-plane/envoy/config/listener/v3"
	route "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	grpcbridge "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/grpc_http1_bridge/v3"
	grpcstats "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/grpc_stats/v3"
	metadata "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/header_to_metadata/v3"
	router "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/router/v3"
	originaldst "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/listener/original_dst/v3"
	tlsinspector "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/listener/tls_inspector/v3"
	connlimit "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/connection_limit/v3"
	hcm "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"
	netrbac "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/rbac/v3"
	tcp "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/tcp_proxy/v3"
	tls "github.com/envoyproxy/go-control-plane/envoy/extensions/transport_sockets/tls/v3"
	matcher "github.com/envoyproxy/go-control-plane/envoy/type/matcher/v3"
	envoytype "github.com/envoyproxy/go-control-plane/envoy/type/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/mesh/xds"
	"github.com/ctl-sh/ctl/internal/state/intention"
)

// anyAddress is the address of listeners on all interfaces.
const anyAddress = "0.0.0.0"

// publicListener names the listener for other proxies, and its filters and routes.
const publicListener = "public_listener"

// publicListenerJSON is the setting that replaces that listener.
const publicListenerJSON = "envoy_public_listener_json"

// addPublicListener adds the listener for other proxies.
func (t *translation) addPublicListener() {
	c := opaqueConfig(t.Registration.Proxy.Config)
	host := cmp.Or(c.getString("bind_address"), t.Registration.Address)
	if !isIP(host) {
		host = anyAddress
	}
	port, _ := c.getInt("bind_port")
	addr, addrName := listenerAddress(host, cmp.Or(port, t.Registration.Port), t.Registration.SocketPath, "")
	other, rules := &listener.Listener{}, t.Rules
	replaced := t.decodeEscapeHatch(c, publicListenerJSON, other)
	if !replaced && c.getString(publicListenerJSON) != "" {
		// The unusable listener may have filters that restrict access, which the standard one lacks.
		rules = &intention.Rules{}
	}
	chain := &listener.FilterChain{}
	if n, _ := c.getInt("max_inbound_connections"); n > 0 {
		chain.Filters = append(chain.Filters, networkFilter("envoy.filters.network.connection_limit", &connlimit.ConnectionLimit{
			StatPrefix: "inbound_connection_limit", MaxConnections: wrapperspb.UInt64(uint64(n)),
		}))
	}
	if protocol := t.serviceProtocol(); isHTTP(protocol) {
		action := routeToCluster(localApp)
		action.Timeout = durationOrNil(c.getMilliseconds("local_request_timeout_ms", 0))
		action.IdleTimeout = durationOrNil(c.getMilliseconds("local_idle_timeout_ms", 0))
		routes := catchAllRouteConfig(publicListener, publicListener, action)
		chain.Filters = append(chain.Filters, t.inboundHTTPFilter(publicListener, protocol, rules, t.Peers, routes))
	} else {
		chain.Filters = append(chain.Filters, t.networkRBACFilter(rules, t.Peers), tcpProxyFilter(publicListener, localApp))
	}
	common := t.commonTLSContext(alpnProtocols(t.serviceProtocol())...)
	t.trustPeerRoots(common, t.Peers)
	t.applyMeshTLSSettings(common, true)
	chain.TransportSocket = transportSocket(MustMarshalAny(&tls.DownstreamTlsContext{CommonTlsContext: common, RequireClientCertificate: wrapperspb.Bool(true)}))
	if replaced {
		t.enforceMTLSAndIntentions(other, chain)
		t.addResource(xds.Listeners, other.GetName(), other)
		return
	}
	name := publicListener + ":" + addrName
	t.addResource(xds.Listeners, name, &listener.Listener{
		Name:                    name,
		Address:                 addr,
		FilterChains:            []*listener.FilterChain{chain},
		TrafficDirection:        core.TrafficDirection_INBOUND,
		ConnectionBalanceConfig: connectionBalanceConfig(c.getString("balance_inbound_connections")),
	})
}

// alpnProtocols returns the ALPN protocols that a listener for a service protocol offers.
func alpnProtocols(protocol string) []string {
	switch {
	case isHTTP2(protocol):
		return []string{"h2", "http/1.1"}
	case isHTTP(protocol):
		return []string{"http/1.1"}
	default:
		return nil
	}
}

// listenerAddress returns the address of a listener, and how it appears in the listener's name.
func listenerAddress(host string, port int, socketPath, socketMode string) (addr *core.Address, addrName string) {
	if socketPath != "" {
		return unixSocketAddress(socketPath, socketMode), socketPath
	}
	return TCPAddress(host, port), net.JoinHostPort(host, strconv.Itoa(port))
}

// connectionBalanceConfig returns how a listener distributes connections among the threads of the proxy.
func connectionBalanceConfig(setting string) *listener.Listener_ConnectionBalanceConfig {
	if setting != "exact_balance" {
		return nil
	}
	return &listener.Listener_ConnectionBalanceConfig{BalanceType: &listener.Listener_ConnectionBalanceConfig_ExactBalance_{
		ExactBalance: &listener.Listener_ConnectionBalanceConfig_ExactBalance{},
	}}
}

func networkFilter(name string, config proto.Message) *listener.Filter {
	return &listener.Filter{Name: name, ConfigType: &listener.Filter_TypedConfig{TypedConfig: MustMarshalAny(config)}}
}

// HTTPFilter returns an HTTP filter with the given name and config.
func HTTPFilter(name string, config proto.Message) *hcm.HttpFilter {
	return &hcm.HttpFilter{Name: name, ConfigType: &hcm.HttpFilter_TypedConfig{TypedConfig: MustMarshalAny(config)}}
}

// networkRBACFilter returns the filter that enforces intentions on connections.
func (t *translation) networkRBACFilter(r *intention.Rules, peers *proxycfg.Peers) *listener.Filter {
	return networkFilter("envoy.filters.network.rbac", &netrbac.RBAC{
		Rules: RBACRules(r, t.Roots.TrustDomain, false, t.exportedToPeers(peers)...), StatPrefix: "connect_authz",
	})
}

func tcpProxyFilter(statPrefix, cluster string) *listener.Filter {
	return networkFilter("envoy.filters.network.tcp_proxy", &tcp.TcpProxy{
		StatPrefix: statPrefix, ClusterSpecifier: &tcp.TcpProxy_Cluster{Cluster: cluster},
	})
}

// httpConnectionManager returns the configuration that all HTTP listeners share. filters run before the router.
func httpConnectionManager(statPrefix, protocol string, filters ...*hcm.HttpFilter) *hcm.HttpConnectionManager {
	m := &hcm.HttpConnectionManager{
		StatPrefix:     statPrefix,
		HttpFilters:    filters,
		Tracing:        &hcm.HttpConnectionManager_Tracing{RandomSampling: &envoytype.Percent{}},
		UpgradeConfigs: []*hcm.HttpConnectionManager_UpgradeConfig{{UpgradeType: "websocket"}},
	}
	if isHTTP2(protocol) {
		m.Http2ProtocolOptions = &core.Http2ProtocolOptions{}
	}
	if protocol == protocolGRPC {
		m.HttpFilters = append(m.HttpFilters,
			HTTPFilter("envoy.filters.http.grpc_stats", &grpcstats.FilterConfig{
				PerMethodStatSpecifier: &grpcstats.FilterConfig_StatsForAllMethods{StatsForAllMethods: wrapperspb.Bool(true)},
			}),
			HTTPFilter("envoy.filters.http.grpc_http1_bridge", &grpcbridge.Config{}))
	}
	m.HttpFilters = append(m.HttpFilters, HTTPFilter("envoy.filters.http.router", &router.Router{}))
	return m
}

const httpManagerName = "envoy.filters.network.http_connection_manager"

// inboundHTTPFilter returns the filter that receives requests from other services. No other function builds such a
// filter, so paths are always normalized before intentions match them.
func (t *translation) inboundHTTPFilter(
	name, protocol string, r *intention.Rules, peers *proxycfg.Peers, routes *route.RouteConfiguration,
) *listener.Filter {
	for i := range r.Intentions {
		for _, p := range r.Intentions[i].Permissions {
			if err := validatePermissionRegexps(p.HTTP); err != nil {
				t.addProblem("intention %s denies requests because one of its permissions is invalid: %w", &r.Intentions[i], err)
			}
		}
	}
	m := httpConnectionManager(name, protocol, append(t.buildJWTAndRBACFilters(r, peers), clientIdentityMetadataFilter())...)
	m.RouteSpecifier = &hcm.HttpConnectionManager_RouteConfig{RouteConfig: routes}
	m.ForwardClientCertDetails = hcm.HttpConnectionManager_APPEND_FORWARD
	m.SetCurrentClientCertDetails = &hcm.HttpConnectionManager_SetCurrentClientCertDetails{
		Subject: wrapperspb.Bool(true), Cert: true, Chain: true, Dns: true, Uri: true,
	}
	if t.Mesh != nil && t.Mesh.HTTP != nil && t.Mesh.HTTP.SanitizeXForwardedClientCert {
		m.ForwardClientCertDetails, m.SetCurrentClientCertDetails = hcm.HttpConnectionManager_SANITIZE, nil
	}
	setRequestNormalization(m, r.Normalization)
	return networkFilter(httpManagerName, m)
}

func setRequestNormalization(m *hcm.HttpConnectionManager, n *entry.RequestNormalization) {
	if n == nil {
		n = &entry.RequestNormalization{}
	}
	m.NormalizePath, m.MergeSlashes = wrapperspb.Bool(!n.InsecureDisablePathNormalization), n.MergeSlashes
	m.PathWithEscapedSlashesAction = hcm.HttpConnectionManager_PathWithEscapedSlashesAction(
		hcm.HttpConnectionManager_PathWithEscapedSlashesAction_value[n.PathWithEscapedSlashesAction])
	if action := core.HttpProtocolOptions_HeadersWithUnderscoresAction_value[n.HeadersWithUnderscoresAction]; action != 0 {
		m.CommonHttpProtocolOptions = &core.HttpProtocolOptions{
			HeadersWithUnderscoresAction: core.HttpProtocolOptions_HeadersWithUnderscoresAction(action),
		}
	}
}

// clientIdentityMetadataFilter returns the filter that exposes the downstream's identity to extensions.
func clientIdentityMetadataFilter() *hcm.HttpFilter {
	const identity = `.*URI=spiffe://([^/]+.[^/]+)(?:/ap/([^/]+))?/ns/([^/]+)/dc/([^/]+)/svc/([^/;,]+).*`
	c := &metadata.Config{}
	for i, key := range []string{"trust-domain", "partition", "namespace", "datacenter", "service"} {
		c.RequestRules = append(c.RequestRules, &metadata.Config_Rule{
			Header: "x-forwarded-client-cert",
			OnHeaderPresent: &metadata.Config_KeyValuePair{
				MetadataNamespace: "consul",
				Key:               key,
				RegexValueRewrite: &matcher.RegexMatchAndSubstitute{
					Pattern: &matcher.RegexMatcher{Regex: identity}, Substitution: `\` + strconv.Itoa(i+1),
				},
			},
		})
	}
	return HTTPFilter("envoy.filters.http.header_to_metadata", c)
}

// addExposedPathListeners adds listeners for the paths exposed to clients outside the mesh, such as health checks.
func (t *translation) addExposedPathListeners() {
	p := &t.Registration.Proxy
	for _, e := range p.Expose.Paths {
		protocol := cmp.Or(e.Protocol, "http")
		cluster := localApp
		if e.LocalPathPort != p.LocalServicePort {
			cluster = fmt.Sprintf("exposed_cluster_%d", e.LocalPathPort)
			app := staticCluster(cluster, connectTimeout, TCPAddress(cmp.Or(p.LocalServiceAddress, "127.0.0.1"), e.LocalPathPort))
			app.TypedExtensionProtocolOptions = http2OptionsIfNeeded(protocol)
			t.addResource(xds.Clusters, cluster, app)
		}
		path := "exposed_path_" + strings.Trim(strings.Map(func(r rune) rune {
			if r == '/' || r == ':' {
				return '_'
			}
			return r
		}, e.Path), "_")
		m := httpConnectionManager(path, protocol)
		routes := catchAllRouteConfig(path, path, routeToCluster(cluster))
		routes.VirtualHosts[0].Routes[0].Match = &route.RouteMatch{PathSpecifier: &route.RouteMatch_Path{Path: e.Path}}
		m.RouteSpecifier = &hcm.HttpConnectionManager_RouteConfig{RouteConfig: routes}
		setRequestNormalization(m, t.Rules.Normalization)
		addr, addrName := listenerAddress(anyAddress, e.ListenerPort, "", "")
		name := path + ":" + addrName
		l := &listener.Listener{Name: name, Address: addr, TrafficDirection: core.TrafficDirection_INBOUND}
		matches := []*listener.FilterChainMatch{nil}
		if e.ParsedFromCheck {
			matches = fromAgentFilterMatches(t.AgentAddress)
		}
		for _, match := range matches {
			l.FilterChains = append(l.FilterChains, &listener.FilterChain{
				FilterChainMatch: match, Filters: []*listener.Filter{networkFilter(httpManagerName, m)},
			})
		}
		t.addResource(xds.Listeners, name, l)
	}
}

// fromAgentFilterMatches matches connections from the agent's checks: from this host or, if the proxy has its own
// network, from the agent's address.
func fromAgentFilterMatches(agentIP string) []*listener.FilterChainMatch {
	list := []*listener.FilterChainMatch{{SourceType: listener.FilterChainMatch_SAME_IP_OR_LOOPBACK}}
	if isIP(agentIP) {
		list = append(list, &listener.FilterChainMatch{SourcePrefixRanges: []*core.CidrRange{singleIPRange(agentIP)}})
	}
	return list
}

func singleIPRange(ip string) *core.CidrRange {
	bits := 32
	if strings.Contains(ip, ":") {
		bits = 128
	}
	return &core.CidrRange{AddressPrefix: ip, PrefixLen: uint32Value(bits)}
}

// tlsInspectorFilter returns the filter that reads the server name of TLS handshakes.
func tlsInspectorFilter() *listener.ListenerFilter {
	return &listener.ListenerFilter{
		Name:       "envoy.filters.listener.tls_inspector",
		ConfigType: &listener.ListenerFilter_TypedConfig{TypedConfig: MustMarshalAny(&tlsinspector.TlsInspector{})},
	}
}

// addTransparentProxyListener adds a transparent proxy's listener, which receives all of the application's connections.
func (t *translation) addTransparentProxyListener(upstreams map[*proxycfg.Upstream]*translationResult) {
	addr, addrName := listenerAddress("127.0.0.1", t.Registration.Proxy.OutboundPort(), "", "")
	l := &listener.Listener{
		Name:    "outbound_listener:" + addrName,
		Address: addr,
		ListenerFilters: []*listener.ListenerFilter{{
			Name:       "envoy.filters.listener.original_dst",
			ConfigType: &listener.ListenerFilter_TypedConfig{TypedConfig: MustMarshalAny(&originaldst.OriginalDst{})},
		}},
		TrafficDirection: core.TrafficDirection_OUTBOUND,
	}
	var children []string
	for _, u := range t.Upstreams {
		to := upstreams[u].route
		if to == nil || len(u.VirtualAddresses) == 0 {
			continue
		}
		l.FilterChains = append(l.FilterChains, t.addExternalDestinationChains(u)...)
		match := &listener.FilterChainMatch{}
		for _, ip := range slices.Sorted(slices.Values(u.VirtualAddresses)) {
			match.PrefixRanges = append(match.PrefixRanges, singleIPRange(ip))
		}
		l.FilterChains = append(l.FilterChains, &listener.FilterChain{FilterChainMatch: match, Filters: []*listener.Filter{to.filter}})
		children = append(children, to.routes...)
	}
	if t.Mesh == nil || !t.Mesh.TransparentProxy.MeshDestinationsOnly {
		l.DefaultFilterChain = &listener.FilterChain{Filters: []*listener.Filter{tcpProxyFilter("upstream."+originalDestination, originalDestination)}}
		t.addPassthroughCluster()
	}
	if ports := nonSNIPortsPredicate(l.FilterChains); ports != nil {
		inspector := tlsInspectorFilter()
		inspector.FilterDisabled = ports
		l.ListenerFilters = append(l.ListenerFilters, inspector)
	}
	if len(l.FilterChains) == 0 && l.DefaultFilterChain == nil {
		return // Envoy rejects a listener without filter chains
	}
	t.addResource(xds.Listeners, l.Name, l, children...)
}
