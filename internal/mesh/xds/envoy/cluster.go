package envoy

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	cluster "github.com/envoyproxy/go-control-plane/envoy/config/cluster/v3"
	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	endpoint "github.com/envoyproxy/go-control-plane/envoy/config/endpoint/v3"
	aggregate "github.com/envoyproxy/go-control-plane/envoy/extensions/clusters/aggregate/v3"
	tls "github.com/envoyproxy/go-control-plane/envoy/extensions/transport_sockets/tls/v3"
	upstreams "github.com/envoyproxy/go-control-plane/envoy/extensions/upstreams/http/v3"
	matcher "github.com/envoyproxy/go-control-plane/envoy/type/matcher/v3"
	envoytype "github.com/envoyproxy/go-control-plane/envoy/type/v3"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/mesh/xds"
	"github.com/ctl-sh/ctl/internal/pki/spiffe"
	"github.com/ctl-sh/ctl/internal/state/discochain"
)

// Names of clusters that do not belong to an upstream.
const (
	localApp            = "local_app"
	originalDestination = "original-destination"
)

// connectTimeout is the default for connections to the application.
const connectTimeout = 5 * time.Second

// addLocalAppCluster adds the cluster for the proxied application.
func (t *translation) addLocalAppCluster() {
	p := &t.Registration.Proxy
	c := opaqueConfig(p.Config)
	addr := TCPAddress(cmp.Or(p.LocalServiceAddress, "127.0.0.1"), p.LocalServicePort)
	if p.LocalServiceSocketPath != "" {
		addr = unixSocketAddress(p.LocalServiceSocketPath, "")
	}
	app := staticCluster(localApp, c.getMilliseconds("local_connect_timeout_ms", connectTimeout), addr)
	app.TypedExtensionProtocolOptions = http2OptionsIfNeeded(t.serviceProtocol())
	if n, _ := c.getInt("max_inbound_connections"); n > 0 {
		app.CircuitBreakers = &cluster.CircuitBreakers{Thresholds: []*cluster.CircuitBreakers_Thresholds{{MaxConnections: uint32Value(n)}}}
	}
	if other := (&cluster.Cluster{}); t.decodeEscapeHatch(c, "envoy_local_cluster_json", other) {
		app, other.Name = other, localApp
	}
	t.addResource(xds.Clusters, localApp, app)
}

// serviceProtocol returns the proxied service's protocol.
func (t *translation) serviceProtocol() string {
	return opaqueConfig(t.Registration.Proxy.Config).protocol()
}

// staticCluster returns a cluster with one address, which may contain a host name.
func staticCluster(name string, timeout time.Duration, addr *core.Address) *cluster.Cluster {
	kind := cluster.Cluster_STATIC
	if s := addr.GetSocketAddress(); s != nil && !isIP(s.GetAddress()) {
		kind = cluster.Cluster_STRICT_DNS
	}
	return &cluster.Cluster{
		Name:                 name,
		ClusterDiscoveryType: &cluster.Cluster_Type{Type: kind},
		ConnectTimeout:       protoDuration(timeout),
		LoadAssignment: &endpoint.ClusterLoadAssignment{
			ClusterName: name,
			Endpoints: []*endpoint.LocalityLbEndpoints{{LbEndpoints: []*endpoint.LbEndpoint{{
				HostIdentifier: &endpoint.LbEndpoint_Endpoint{Endpoint: &endpoint.Endpoint{Address: addr}},
			}}}},
		},
	}
}

// http2OptionsIfNeeded selects HTTP/2 for a protocol that needs it.
func http2OptionsIfNeeded(protocol string) map[string]*anypb.Any {
	if !isHTTP2(protocol) {
		return nil
	}
	return map[string]*anypb.Any{"envoy.extensions.upstreams.http.v3.HttpProtocolOptions": MustMarshalAny(&upstreams.HttpProtocolOptions{
		UpstreamProtocolOptions: &upstreams.HttpProtocolOptions_ExplicitHttpConfig_{ExplicitHttpConfig: &upstreams.HttpProtocolOptions_ExplicitHttpConfig{
			ProtocolConfig: &upstreams.HttpProtocolOptions_ExplicitHttpConfig_Http2ProtocolOptions{Http2ProtocolOptions: &core.Http2ProtocolOptions{}},
		}},
	})}
}

// clusterTarget is a set of instances that an upstream reaches.
type clusterTarget struct {
	// name is the cluster name. statName overrides it in statistics, if set.
	name, statName string
	timeout        time.Duration
	endpoints      *proxycfg.Endpoints
	balancer       *entry.LoadBalancer
	// allowOverride reports whether an escape hatch can replace the cluster.
	allowOverride bool
	// transportSocket is nil for plaintext.
	transportSocket *core.TransportSocket
}

// addDiscoveryChainClusters adds the clusters of all resolvers of a chain.
func (t *translation) addDiscoveryChainClusters(u *proxycfg.Upstream) {
	for _, n := range u.Chain.Nodes {
		r := n.Resolver
		if r == nil {
			continue
		}
		name := ClusterName(u.Chain, r.Target)
		if name == "" {
			continue // the chain is incomplete
		}
		if r.Failover == nil {
			t.addTargetCluster(upstreamProtocol(u), u.Config, t.buildClusterTarget(u, r.Target, name, n.LoadBalancer))
			continue
		}
		// An aggregate cluster uses the first member with a healthy instance.
		all := aggregate.ClusterConfig{}
		for i, id := range slices.Concat([]string{r.Target}, r.Failover.Targets) {
			member := fmt.Sprintf("failover-target~%d~%s", i, name)
			all.Clusters = append(all.Clusters, member)
			t.addTargetCluster(upstreamProtocol(u), u.Config, t.buildClusterTarget(u, id, member, n.LoadBalancer))
		}
		t.addResource(xds.Clusters, name, &cluster.Cluster{
			Name:        name,
			AltStatName: name,
			ClusterDiscoveryType: &cluster.Cluster_ClusterType{ClusterType: &cluster.Cluster_CustomClusterType{
				Name: "envoy.clusters.aggregate", TypedConfig: MustMarshalAny(&all),
			}},
			ConnectTimeout: protoDuration(time.Duration(r.ConnectTimeout)),
			LbPolicy:       cluster.Cluster_CLUSTER_PROVIDED,
		})
	}
}

// ClusterName returns a target's cluster name, or "" if the chain has no such target.
func ClusterName(c *discochain.Chain, id string) string {
	target := c.Targets[id]
	if target == nil {
		return ""
	}
	name := cmp.Or(target.Name, id) // a peer's services have no other name
	if c.CustomizationHash != "" {
		return c.CustomizationHash + "~" + name
	}
	return name
}

func (t *translation) buildClusterTarget(u *proxycfg.Upstream, targetID, clusterName string, balancer *entry.LoadBalancer) *clusterTarget {
	to := u.Chain.Targets[targetID]
	sni, roots, datacenter, statName := to.SNI, t.Roots, to.Datacenter, ""
	if to.Peer != "" {
		// While the peer is unknown, no certificate has this identity.
		roots = &proxycfg.Roots{PEM: t.Roots.PEM, TrustDomain: to.Peer}
		if p := t.Peers.Get(to.Peer); p != nil {
			sni, roots, datacenter = p.ServerName(to.Service), p.Roots, p.Datacenter
			if clusterName == ClusterName(u.Chain, targetID) {
				statName = sni // dashboards recognize this form
			}
		}
	}
	one := &clusterTarget{
		name: clusterName, statName: statName,
		timeout:       time.Duration(to.ConnectTimeout),
		endpoints:     u.DialEndpoints(targetID),
		balancer:      balancer,
		allowOverride: u.Chain.Default,
	}
	if t.kept[xds.Clusters][clusterName] == nil { // otherwise, the existing cluster is used
		one.transportSocket = t.upstreamTLSSocket(sni, roots, serviceSPIFFEID(roots, to.Service, datacenter))
	}
	return one
}

// serviceSPIFFEID returns a service's SPIFFE ID in the roots' trust domain.
func serviceSPIFFEID(roots *proxycfg.Roots, service, datacenter string) string {
	return spiffe.ID{Kind: spiffe.Service, TrustDomain: roots.TrustDomain, Datacenter: datacenter, Name: service}.String()
}

// addTargetCluster adds a target's cluster and endpoints. s is the upstream's config.
func (t *translation) addTargetCluster(protocol string, s opaqueConfig, target *clusterTarget) {
	if target.endpoints == nil {
		// An empty list lets Envoy use other clusters at once, instead of waiting for this one.
		target.endpoints = &proxycfg.Endpoints{}
	}
	c := &cluster.Cluster{
		Name:                          target.name,
		AltStatName:                   cmp.Or(target.statName, target.name),
		ConnectTimeout:                protoDuration(target.timeout),
		CircuitBreakers:               circuitBreakers(s.getSection("limits")),
		OutlierDetection:              outlierDetection(s.getSection("passive_health_check")),
		CommonLbConfig:                &cluster.Cluster_CommonLbConfig{HealthyPanicThreshold: &envoytype.Percent{}},
		TypedExtensionProtocolOptions: http2OptionsIfNeeded(protocol),
		TransportSocket:               target.transportSocket,
	}
	setLBPolicy(c, target.balancer)
	assignment := loadAssignment(target.name, target.endpoints)
	if hasHostNames(target.endpoints) {
		// EDS endpoints must not contain hostnames.
		c.ClusterDiscoveryType = &cluster.Cluster_Type{Type: cluster.Cluster_STRICT_DNS}
		c.LoadAssignment = assignment
		t.addResource(xds.Clusters, target.name, c)
		return
	}
	c.ClusterDiscoveryType = &cluster.Cluster_Type{Type: cluster.Cluster_EDS}
	c.EdsClusterConfig = &cluster.Cluster_EdsClusterConfig{EdsConfig: ADSConfigSource()}
	if other := (&cluster.Cluster{}); target.allowOverride && t.decodeEscapeHatch(s, "envoy_cluster_json", other) {
		other.Name, other.TransportSocket, c = target.name, target.transportSocket, other
	}
	t.addResource(xds.Clusters, target.name, c, target.name)
	t.addResource(xds.Endpoints, target.name, assignment)
}

// loadAssignment returns a cluster's instances, including unhealthy ones.
func loadAssignment(name string, endpoints *proxycfg.Endpoints) *endpoint.ClusterLoadAssignment {
	locality := &endpoint.LocalityLbEndpoints{}
	for i := range endpoints.Instances {
		e := &endpoints.Instances[i]
		health := core.HealthStatus_HEALTHY
		if !e.Passing {
			health = core.HealthStatus_UNHEALTHY
		}
		locality.LbEndpoints = append(locality.LbEndpoints, &endpoint.LbEndpoint{
			HostIdentifier:      &endpoint.LbEndpoint_Endpoint{Endpoint: &endpoint.Endpoint{Address: TCPAddress(e.Address, e.Port)}},
			HealthStatus:        health,
			LoadBalancingWeight: uint32Value(max(e.Weight, 1)),
		})
	}
	return &endpoint.ClusterLoadAssignment{ClusterName: name, Endpoints: []*endpoint.LocalityLbEndpoints{locality}}
}

// circuitBreakers translates an upstream's limits setting.
func circuitBreakers(s opaqueConfig) *cluster.CircuitBreakers {
	c := &cluster.CircuitBreakers{}
	one := &cluster.CircuitBreakers_Thresholds{}
	found := false
	for name, field := range map[string]**wrapperspb.UInt32Value{
		"max_connections": &one.MaxConnections, "max_pending_requests": &one.MaxPendingRequests, "max_concurrent_requests": &one.MaxRequests,
	} {
		if n, ok := s.getInt(name); ok {
			*field, found = uint32Value(n), true
		}
	}
	if found {
		c.Thresholds = append(c.Thresholds, one)
	}
	return c
}

// outlierDetection translates an upstream's passive_health_check setting.
func outlierDetection(s opaqueConfig) *cluster.OutlierDetection {
	d := &cluster.OutlierDetection{
		Interval:         durationOrNil(s.getDuration("interval")),
		BaseEjectionTime: durationOrNil(s.getDuration("base_ejection_time")),
	}
	if n, _ := s.getInt("max_failures"); n > 0 {
		d.Consecutive_5Xx = uint32Value(n)
	}
	if n, ok := s.getInt("enforcing_consecutive_5xx"); ok {
		d.EnforcingConsecutive_5Xx = uint32Value(n)
	}
	if n, ok := s.getInt("max_ejection_percent"); ok {
		d.MaxEjectionPercent = uint32Value(n)
	}
	return d
}

func setLBPolicy(c *cluster.Cluster, b *entry.LoadBalancer) {
	if b == nil {
		return
	}
	switch b.Policy {
	case "random":
		c.LbPolicy = cluster.Cluster_RANDOM
	case "least_request":
		c.LbPolicy = cluster.Cluster_LEAST_REQUEST
		if l := b.LeastRequestConfig; l != nil && l.ChoiceCount >= 2 {
			c.LbConfig = &cluster.Cluster_LeastRequestLbConfig_{LeastRequestLbConfig: &cluster.Cluster_LeastRequestLbConfig{ChoiceCount: uint32Value(l.ChoiceCount)}}
		}
	case "ring_hash":
		c.LbPolicy = cluster.Cluster_RING_HASH
		if r := b.RingHashConfig; r != nil {
			ring := &cluster.Cluster_RingHashLbConfig{}
			if r.MinimumRingSize > 0 {
				ring.MinimumRingSize = wrapperspb.UInt64(r.MinimumRingSize)
			}
			if r.MaximumRingSize > 0 {
				ring.MaximumRingSize = wrapperspb.UInt64(r.MaximumRingSize)
			}
			c.LbConfig = &cluster.Cluster_RingHashLbConfig_{RingHashLbConfig: ring}
		}
	case "maglev":
		c.LbPolicy = cluster.Cluster_MAGLEV
	}
}

// commonTLSContext returns the TLS settings for both directions.
func (t *translation) commonTLSContext(alpn ...string) *tls.CommonTlsContext {
	return &tls.CommonTlsContext{
		TlsParams: &tls.TlsParameters{},
		TlsCertificates: []*tls.TlsCertificate{{
			CertificateChain: inlineDataSource(t.Leaf.CertPEM), PrivateKey: inlineDataSource(t.Leaf.KeyPEM),
		}},
		ValidationContextType: &tls.CommonTlsContext_ValidationContext{ValidationContext: &tls.CertificateValidationContext{
			TrustedCa: inlineDataSource(t.Roots.PEM),
		}},
		AlpnProtocols: alpn,
	}
}

func inlineDataSource(text string) *core.DataSource {
	return &core.DataSource{Specifier: &core.DataSource_InlineString{InlineString: text}}
}

// upstreamTLSSocket returns the TLS settings for connections to a service. roots verify its certificate, which must
// contain one of identities.
func (t *translation) upstreamTLSSocket(sni string, roots *proxycfg.Roots, spiffeIDs ...string) *core.TransportSocket {
	common := t.commonTLSContext()
	common.GetValidationContext().TrustedCa = inlineDataSource(roots.PEM)
	t.applyMeshTLSSettings(common, false)
	for _, id := range spiffeIDs {
		common.GetValidationContext().MatchTypedSubjectAltNames = append(common.GetValidationContext().MatchTypedSubjectAltNames, &tls.SubjectAltNameMatcher{
			SanType: tls.SubjectAltNameMatcher_URI,
			Matcher: &matcher.StringMatcher{MatchPattern: &matcher.StringMatcher_Exact{Exact: id}},
		})
	}
	return transportSocket(MustMarshalAny(&tls.UpstreamTlsContext{CommonTlsContext: common, Sni: sni}))
}

func transportSocket(config *anypb.Any) *core.TransportSocket {
	return &core.TransportSocket{Name: "tls", ConfigType: &core.TransportSocket_TypedConfig{TypedConfig: config}}
}

// applyMeshTLSSettings applies the TLS versions and cipher suites from the mesh config entry.
func (t *translation) applyMeshTLSSettings(c *tls.CommonTlsContext, incoming bool) {
	if t.Mesh == nil || t.Mesh.TLS == nil {
		return
	}
	d := t.Mesh.TLS.Outgoing
	if incoming {
		d = t.Mesh.TLS.Incoming
	}
	if d == nil {
		return
	}
	c.TlsParams.TlsMinimumProtocolVersion = tlsVersion(d.TLSMinVersion)
	c.TlsParams.TlsMaximumProtocolVersion = tlsVersion(d.TLSMaxVersion)
	c.TlsParams.CipherSuites = d.CipherSuites
}

func tlsVersion(name string) tls.TlsParameters_TlsProtocol {
	return tls.TlsParameters_TlsProtocol(tls.TlsParameters_TlsProtocol_value[name]) // 0 is automatic
}
