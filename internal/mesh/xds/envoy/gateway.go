package envoy

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	listener "github.com/envoyproxy/go-control-plane/envoy/config/listener/v3"
	route "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	hcm "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"
	tls "github.com/envoyproxy/go-control-plane/envoy/extensions/transport_sockets/tls/v3"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/mesh/xds"
	"github.com/ctl-sh/ctl/internal/state/discochain"
)

// addIngressOrAPIListeners adds an ingress or API gateway's listeners. Its services' clusters must already exist.
func (t *translation) addIngressOrAPIListeners() {
	for _, l := range t.Gateway.Listeners {
		if err := t.addIngressOrAPIListener(l); err != nil {
			t.addProblem("port %d of gateway %s: %w", l.Port, t.Registration.Service, err)
		}
	}
}

// maxRequestHeadersKB is the highest limit for request headers that Envoy accepts.
const maxRequestHeadersKB = 8192

// addIngressOrAPIListener adds a listener, or fails without opening its port.
func (t *translation) addIngressOrAPIListener(gl *proxycfg.GatewayListener) error {
	if len(gl.Upstreams) == 0 {
		return nil // it has no services yet
	}
	if e, ok := t.Gateway.Entry.(*entry.APIGateway); ok {
		for i := range e.Listeners {
			if x := &e.Listeners[i]; x.Name == gl.Name && x.RequiresJWT() {
				return errJWTUnsupported
			}
		}
	}
	secure, err := t.gatewayTLSSocket(gl)
	if err != nil {
		return err
	}
	host := t.Registration.Address
	if !isIP(host) {
		host = anyAddress
	}
	addr, addrName := listenerAddress(host, gl.Port, "", "")
	l := &listener.Listener{Address: addr, TrafficDirection: core.TrafficDirection_OUTBOUND}
	chain := &listener.FilterChain{TransportSocket: secure}
	l.FilterChains = []*listener.FilterChain{chain}
	if !isHTTP(gl.Protocol) {
		u := gl.Upstreams[0]
		to := t.buildUpstreamRouting(u)
		if to == nil || len(to.routes) > 0 {
			return fmt.Errorf("cannot route connections to %s", u.DestinationName)
		}
		chain.Filters = []*listener.Filter{to.filter}
		l.Name = upstreamID(u) + ":" + addrName
		t.addResource(xds.Listeners, l.Name, l)
		return nil
	}
	hosts := t.virtualHosts(gl)
	name := strconv.Itoa(gl.Port)
	t.addResource(xds.Routes, name, &route.RouteConfiguration{Name: name, VirtualHosts: hosts, ValidateClusters: wrapperspb.Bool(true)})
	m := httpConnectionManager("ingress_upstream_"+name, gl.Protocol)
	if e, ok := t.Gateway.Entry.(*entry.APIGateway); ok {
		setRequestNormalization(m, t.requestNormalization()) // its routes may match paths in order to protect them
		for i := range e.Listeners {
			if x := &e.Listeners[i]; x.Name == gl.Name && x.MaxRequestHeadersKB != nil && *x.MaxRequestHeadersKB > 0 {
				m.MaxRequestHeadersKb = wrapperspb.UInt32(min(*x.MaxRequestHeadersKB, maxRequestHeadersKB))
			}
		}
	}
	m.RouteSpecifier = &hcm.HttpConnectionManager_Rds{Rds: &hcm.Rds{ConfigSource: ADSConfigSource(), RouteConfigName: name}}
	chain.Filters = []*listener.Filter{networkFilter(httpManagerName, m)}
	l.Name = gl.Protocol + ":" + addrName
	t.addResource(xds.Listeners, l.Name, l, name)
	return nil
}

// requestNormalization returns the mesh's request normalization settings.
func (t *translation) requestNormalization() *entry.RequestNormalization {
	if t.Mesh == nil || t.Mesh.HTTP == nil || t.Mesh.HTTP.Incoming == nil {
		return nil
	}
	return t.Mesh.HTTP.Incoming.RequestNormalization
}

// gatewayTLSSocket returns a listener's TLS settings for clients outside the mesh, or nil for plaintext.
func (t *translation) gatewayTLSSocket(l *proxycfg.GatewayListener) (*core.TransportSocket, error) {
	if !l.TLS {
		return nil, nil
	}
	common := &tls.CommonTlsContext{TlsParams: &tls.TlsParameters{}}
	limit := func(minVersion, maxVersion string, suites []string) {
		common.TlsParams.TlsMinimumProtocolVersion = cmp.Or(tlsVersion(minVersion), common.TlsParams.TlsMinimumProtocolVersion)
		common.TlsParams.TlsMaximumProtocolVersion = cmp.Or(tlsVersion(maxVersion), common.TlsParams.TlsMaximumProtocolVersion)
		if len(suites) > 0 {
			common.TlsParams.CipherSuites = suites
		}
	}
	switch e := t.Gateway.Entry.(type) {
	case *entry.IngressGateway:
		gatewayTLS := e.TLS
		limit(gatewayTLS.TLSMinVersion, gatewayTLS.TLSMaxVersion, gatewayTLS.CipherSuites)
		for i := range e.Listeners {
			if x := &e.Listeners[i]; x.Port == l.Port && x.TLS != nil {
				limit(x.TLS.TLSMinVersion, x.TLS.TLSMaxVersion, x.TLS.CipherSuites)
			}
		}
		if e.UsesSDS(l.Port) {
			return nil, errors.New("loading certificates through SDS is not supported yet")
		}
		common.TlsCertificates = []*tls.TlsCertificate{{CertificateChain: inlineDataSource(t.Leaf.CertPEM), PrivateKey: inlineDataSource(t.Leaf.KeyPEM)}}
	case *entry.APIGateway:
		if e.TLS != nil {
			limit(e.TLS.TLSMinVersion, e.TLS.TLSMaxVersion, e.TLS.CipherSuites)
		}
		for i := range e.Listeners {
			if x := &e.Listeners[i]; x.Name == l.Name {
				limit(x.TLS.MinVersion, x.TLS.MaxVersion, x.TLS.CipherSuites)
			}
		}
		for _, c := range l.Certificates {
			switch c := c.(type) {
			case *entry.InlineCertificate:
				common.TlsCertificates = append(common.TlsCertificates, &tls.TlsCertificate{CertificateChain: inlineDataSource(c.Certificate), PrivateKey: inlineDataSource(c.PrivateKey)})
			case *entry.FileSystemCertificate:
				common.TlsCertificates = append(common.TlsCertificates, &tls.TlsCertificate{CertificateChain: fileDataSource(c.Certificate), PrivateKey: fileDataSource(c.PrivateKey)})
			}
		}
	}
	if len(common.TlsCertificates) == 0 {
		return nil, errors.New("no TLS certificate is configured")
	}
	if isHTTP(l.Protocol) {
		common.AlpnProtocols = []string{"h2", "http/1.1"}
	}
	return transportSocket(MustMarshalAny(&tls.DownstreamTlsContext{CommonTlsContext: common, RequireClientCertificate: wrapperspb.Bool(false)})), nil
}

// fileDataSource refers to a file on the proxy's host.
func fileDataSource(path string) *core.DataSource {
	return &core.DataSource{Specifier: &core.DataSource_Filename{Filename: path}}
}

// virtualHostDomains returns the names by which clients reach a host at a port.
func virtualHostDomains(hosts []string, port int) []string {
	var list []string
	for _, h := range hosts {
		if list = append(list, h); h != "*" {
			list = append(list, h+":"+strconv.Itoa(port))
		}
	}
	return list
}

// virtualHosts returns a gateway listener's routes by hostname.
func (t *translation) virtualHosts(l *proxycfg.GatewayListener) []*route.VirtualHost {
	if e, ok := t.Gateway.Entry.(*entry.APIGateway); ok {
		return t.apiGatewayVirtualHosts(e, l)
	}
	var list []*route.VirtualHost
	for _, u := range l.Upstreams {
		name := u.DestinationName
		if u.Chain == nil {
			continue // the Watcher reports it
		}
		routes, err := ChainRoutes(u.Chain)
		if err != nil {
			t.addProblem("service %s: %w", name, err)
			continue
		}
		hosts := l.Hosts[name]
		if len(hosts) == 0 {
			hosts = []string{name + ".ingress.*"}
		}
		one := &route.VirtualHost{Name: name, Domains: virtualHostDomains(hosts, l.Port), Routes: routes}
		if s := t.findIngressService(l.Port, name); s != nil {
			one.RequestHeadersToAdd, one.RequestHeadersToRemove = toEnvoyHeaderChanges(s.RequestHeaders)
			one.ResponseHeadersToAdd, one.ResponseHeadersToRemove = toEnvoyHeaderChanges(s.ResponseHeaders)
		}
		list = append(list, one)
	}
	return list
}

// findIngressService returns the settings of a service at a port of an ingress gateway, or nil.
func (t *translation) findIngressService(port int, name string) *entry.IngressService {
	e, _ := t.Gateway.Entry.(*entry.IngressGateway)
	if e == nil {
		return nil
	}
	var found *entry.IngressService
	for i := range e.Listeners {
		if e.Listeners[i].Port != port {
			continue
		}
		for j := range e.Listeners[i].Services {
			s := &e.Listeners[i].Services[j]
			if strings.EqualFold(s.Name, name) || s.Name == entry.Wildcard && found == nil {
				found = s
			}
		}
	}
	return found
}

// apiGatewayVirtualHosts returns an API gateway listener's routes by hostname.
func (t *translation) apiGatewayVirtualHosts(e *entry.APIGateway, l *proxycfg.GatewayListener) []*route.VirtualHost {
	standard := []string{"*"}
	for i := range e.Listeners {
		if x := &e.Listeners[i]; x.Name == l.Name && x.Hostname != "" {
			standard = []string{x.Hostname}
		}
	}
	byHost := map[string][]*route.Route{}
	for _, bound := range l.Routes {
		r, ok := bound.(*entry.HTTPRoute)
		if !ok {
			continue
		}
		routes, err := buildAPIGatewayRoutes(l, r)
		if err != nil {
			t.addProblem("route %s: %w", r.Name, err)
		}
		denials := jwtDenyRoutes(r)
		if err != nil && len(denials) == 0 {
			continue
		}
		hosts := r.Hostnames
		if len(hosts) == 0 {
			hosts = standard
		}
		for _, h := range hosts {
			byHost[h] = slices.Concat(denials, byHost[h], routes)
		}
	}
	var list []*route.VirtualHost
	for _, h := range slices.Sorted(maps.Keys(byHost)) {
		list = append(list, &route.VirtualHost{Name: h, Domains: virtualHostDomains([]string{h}, l.Port), Routes: byHost[h]})
	}
	return list
}

// jwtDenyRoutes returns routes that deny requests that require a JWT. Without them, those requests could reach the
// service through a less specific route.
func jwtDenyRoutes(r *entry.HTTPRoute) (list []*route.Route) {
	for i := range r.Rules {
		if !r.Rules[i].RequiresJWT() {
			continue
		}
		for _, m := range buildRuleMatches(&r.Rules[i]) {
			list = append(list, &route.Route{
				Match:  m,
				Action: &route.Route_DirectResponse{DirectResponse: &route.DirectResponseAction{Status: http.StatusForbidden}},
			})
		}
	}
	return list
}

// buildRuleMatches returns a rule's matches. A rule without any matches all requests.
func buildRuleMatches(rule *entry.HTTPRouteRule) (list []*route.RouteMatch) {
	matches := rule.Matches
	if len(matches) == 0 {
		matches = []entry.HTTPRouteMatch{{}}
	}
	for i := range matches {
		list = append(list, buildRouteMatch(&entry.RouteMatch{HTTP: toRouterHTTPMatch(&matches[i])}))
	}
	return list
}

var errJWTUnsupported = errors.New("all requests are denied because JWT verification is not supported here yet")

// buildAPIGatewayRoutes returns the routes of an entry for an API gateway.
func buildAPIGatewayRoutes(l *proxycfg.GatewayListener, r *entry.HTTPRoute) ([]*route.Route, error) {
	var list []*route.Route
	for i := range r.Rules {
		rule := &r.Rules[i]
		if rule.RequiresJWT() {
			return nil, errJWTUnsupported
		}
		weighted := &route.WeightedCluster{}
		for j := range rule.Services {
			shares, err := weightedClustersFor(l, &rule.Services[j])
			if err != nil {
				return nil, err
			}
			weighted.Clusters = append(weighted.Clusters, shares...)
		}
		if len(weighted.Clusters) == 0 {
			continue
		}
		action := &route.RouteAction{ClusterSpecifier: &route.RouteAction_WeightedClusters{WeightedClusters: weighted}}
		d := &entry.RouteDestination{}
		if f := rule.Filters.URLRewrite; f != nil {
			d.PrefixRewrite = f.Path
		}
		if f := rule.Filters.TimeoutFilter; f != nil {
			d.RequestTimeout, d.IdleTimeout = entry.Duration(f.RequestTimeout), entry.Duration(f.IdleTimeout)
		}
		if f := rule.Filters.RetryFilter; f != nil {
			d.NumRetries, d.RetryOn, d.RetryOnStatusCodes, d.RetryOnConnectFailure = f.NumRetries, f.RetryOn, f.RetryOnStatusCodes, f.RetryOnConnectFailure
		}
		applyRouteDestination(action, d)
		for _, m := range buildRuleMatches(rule) {
			one := &route.Route{Match: m, Action: &route.Route_Route{Route: action}}
			one.RequestHeadersToAdd, one.RequestHeadersToRemove = headerFiltersToEnvoy(rule.Filters.Headers)
			if f := rule.ResponseFilters; f != nil {
				one.ResponseHeadersToAdd, one.ResponseHeadersToRemove = headerFiltersToEnvoy(f.Headers)
			}
			list = append(list, one)
		}
	}
	return list, nil
}

// weightedClustersFor returns the clusters that receive a service's share of the traffic.
func weightedClustersFor(l *proxycfg.GatewayListener, s *entry.HTTPRouteService) ([]*route.WeightedCluster_ClusterWeight, error) {
	i := slices.IndexFunc(l.Upstreams, func(u *proxycfg.Upstream) bool { return strings.EqualFold(u.DestinationName, s.Name) })
	if i < 0 || l.Upstreams[i].Chain == nil {
		return nil, fmt.Errorf("service %s has not been discovered yet", s.Name)
	}
	c := l.Upstreams[i].Chain
	start := c.Nodes[c.StartNode]
	if start == nil || start.Type == discochain.TypeRouter {
		return nil, fmt.Errorf("service %s has a service-router, which is not yet supported behind a gateway route", s.Name)
	}
	const whole = 100
	splits := start.Splits
	if start.Type == discochain.TypeResolver {
		splits = []*discochain.Split{{Weight: whole, NextNode: c.StartNode}}
	}
	var list []*route.WeightedCluster_ClusterWeight
	for _, split := range splits {
		next := c.Nodes[split.NextNode]
		if next == nil || next.Resolver == nil || ClusterName(c, next.Resolver.Target) == "" {
			return nil, fmt.Errorf("target %s is not supported yet", split.NextNode)
		}
		one := &route.WeightedCluster_ClusterWeight{
			Name:   ClusterName(c, next.Resolver.Target),
			Weight: uint32Value(int(float64(max(s.Weight, 1)) * float64(split.Weight))),
		}
		one.RequestHeadersToAdd, one.RequestHeadersToRemove = headerFiltersToEnvoy(s.Filters.Headers)
		if f := s.ResponseFilters; f != nil {
			one.ResponseHeadersToAdd, one.ResponseHeadersToRemove = headerFiltersToEnvoy(f.Headers)
		}
		addSplitHeaders(one, split)
		list = append(list, one)
	}
	return list, nil
}

func headerFiltersToEnvoy(filters []entry.HeaderFilter) (add []*core.HeaderValueOption, remove []string) {
	for _, f := range filters {
		a, r := toEnvoyHeaderChanges(&entry.HeaderChanges{Add: f.Add, Set: f.Set, Remove: f.Remove})
		add, remove = append(add, a...), append(remove, r...)
	}
	return add, remove
}

// toRouterHTTPMatch converts an API gateway match to a service-router match.
func toRouterHTTPMatch(m *entry.HTTPRouteMatch) *entry.HTTPMatch {
	to := &entry.HTTPMatch{}
	switch m.Path.Match {
	case "exact":
		to.PathExact = m.Path.Value
	case "prefix":
		to.PathPrefix = m.Path.Value
	case "regex":
		to.PathRegex = m.Path.Value
	}
	if m.Method != "" {
		to.Methods = []string{m.Method}
	}
	for _, h := range m.Headers {
		one := entry.HeaderMatch{Name: h.Name}
		switch h.Match {
		case "exact":
			one.Exact = h.Value
		case "prefix":
			one.Prefix = h.Value
		case "suffix":
			one.Suffix = h.Value
		case "regex":
			one.Regex = h.Value
		default:
			one.Present = true
		}
		to.Header = append(to.Header, one)
	}
	for _, q := range m.Query {
		one := entry.QueryParamMatch{Name: q.Name}
		switch q.Match {
		case "exact":
			one.Exact = q.Value
		case "regex":
			one.Regex = q.Value
		default:
			one.Present = true
		}
		to.QueryParam = append(to.QueryParam, one)
	}
	return to
}

// addTerminatingListeners adds a terminating gateway's listeners. Clients select a service by SNI, and the gateway acts
// as that service, with its certificate and intentions.
func (t *translation) addTerminatingListeners() {
	l := &listener.Listener{
		TrafficDirection: core.TrafficDirection_INBOUND,
		ListenerFilters:  []*listener.ListenerFilter{tlsInspectorFilter()},
	}
	for _, s := range t.Gateway.Services {
		name := strings.Join([]string{s.Link.Name, "default", t.Datacenter, "internal", t.Roots.TrustDomain}, ".")
		all := s.Endpoints
		if d := s.Destination; d != nil {
			all = proxycfg.StaticEndpoints(d.Port, d.Addresses...)
			for _, address := range d.Addresses {
				protocol := s.Protocol
				if !isIP(address) {
					protocol = protocolTCP // the application encrypts these connections itself
				}
				t.addLinkedServiceFilterChain(l, s, proxycfg.DestinationServerName(address, name), protocol, proxycfg.StaticEndpoints(d.Port, address))
			}
		}
		t.addLinkedServiceFilterChain(l, s, name, s.Protocol, all)
	}
	if len(l.FilterChains) > 0 {
		t.addListenerPerAddress(l)
	}
}

// addLinkedServiceFilterChain adds a filter chain and cluster that route the SNI name to the instances of a service
// outside the mesh.
func (t *translation) addLinkedServiceFilterChain(l *listener.Listener, s *proxycfg.GatewayService, name, protocol string, endpoints *proxycfg.Endpoints) {
	t.addTargetCluster(protocol, nil, linkedServiceTarget(name, protocol, s, endpoints))
	if t.resources[xds.Clusters][name] == nil {
		return
	}
	common := t.commonTLSContext(alpnProtocols(protocol)...)
	common.TlsCertificates = []*tls.TlsCertificate{{CertificateChain: inlineDataSource(s.Leaf.CertPEM), PrivateKey: inlineDataSource(s.Leaf.KeyPEM)}}
	t.trustPeerRoots(common, s.Peers)
	t.applyMeshTLSSettings(common, true)
	statPrefix := "upstream." + serviceStatName(s.Link.Name, t.Datacenter)
	chain := &listener.FilterChain{
		FilterChainMatch: &listener.FilterChainMatch{ServerNames: []string{name}},
		TransportSocket:  transportSocket(MustMarshalAny(&tls.DownstreamTlsContext{CommonTlsContext: common, RequireClientCertificate: wrapperspb.Bool(true)})),
	}
	if isHTTP(protocol) {
		action := routeToCluster(name)
		if !s.Link.DisableAutoHostRewrite && hasHostNames(endpoints) {
			action.HostRewriteSpecifier = &route.RouteAction_AutoHostRewrite{AutoHostRewrite: wrapperspb.Bool(true)}
		}
		routes := catchAllRouteConfig(name, name, action)
		routes.RequestHeadersToRemove = []string{"x-forwarded-client-cert"} // client certificates must not leave the mesh
		chain.Filters = []*listener.Filter{t.inboundHTTPFilter(statPrefix, protocol, s.Rules, s.Peers, routes)}
	} else {
		chain.Filters = []*listener.Filter{t.networkRBACFilter(s.Rules, s.Peers), tcpProxyFilter(statPrefix, name)}
	}
	l.FilterChains = append(l.FilterChains, chain)
}

// hasHostNames reports whether any instance's address is a hostname.
func hasHostNames(e *proxycfg.Endpoints) bool {
	return e != nil && slices.ContainsFunc(e.Instances, func(i proxycfg.Endpoint) bool { return !isIP(i.Address) })
}

// linkedServiceTarget returns the target for a service outside the mesh. Connections use TLS if the config entry has a
// CAFile.
func linkedServiceTarget(name, protocol string, s *proxycfg.GatewayService, endpoints *proxycfg.Endpoints) *clusterTarget {
	to := &clusterTarget{name: name, timeout: connectTimeout, endpoints: endpoints}
	if s.Link.CAFile != "" {
		common := &tls.CommonTlsContext{ValidationContextType: &tls.CommonTlsContext_ValidationContext{
			ValidationContext: &tls.CertificateValidationContext{TrustedCa: fileDataSource(s.Link.CAFile)},
		}}
		if s.Link.SNI != "" { // without it, every certificate of the CA would be accepted
			common.GetValidationContext().MatchTypedSubjectAltNames = hostSANMatchers(s.Link.SNI)
		}
		if s.Link.CertFile != "" {
			common.TlsCertificates = []*tls.TlsCertificate{{CertificateChain: fileDataSource(s.Link.CertFile), PrivateKey: fileDataSource(s.Link.KeyFile)}}
		}
		if isHTTP2(protocol) {
			common.AlpnProtocols = []string{"h2"}
		}
		to.transportSocket = transportSocket(MustMarshalAny(&tls.UpstreamTlsContext{CommonTlsContext: common, Sni: s.Link.SNI}))
	}
	return to
}
