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

// application adds the cluster of the application that the proxy represents.
func (t *translation) application() {
	p := &t.Registration.Proxy
	c := settings(p.Config)
	at := Address(cmp.Or(p.LocalServiceAddress, "127.0.0.1"), p.LocalServicePort)
	if p.LocalServiceSocketPath != "" {
		at = socket(p.LocalServiceSocketPath, "")
	}
	app := static(localApp, c.milliseconds("local_connect_timeout_ms", connectTimeout), at)
	app.TypedExtensionProtocolOptions = protocolOptions(t.protocol())
	if n, _ := c.number("max_inbound_connections"); n > 0 {
		app.CircuitBreakers = &cluster.CircuitBreakers{Thresholds: []*cluster.CircuitBreakers_Thresholds{{MaxConnections: number(n)}}}
	}
	if other := (&cluster.Cluster{}); t.custom(c, "envoy_local_cluster_json", other) {
		app, other.Name = other, localApp
	}
	t.add(xds.Clusters, localApp, app)
}

// protocol returns the protocol of the represented service.
func (t *translation) protocol() string {
	return cmp.Or(settings(t.Registration.Proxy.Config).text("protocol"), protocolTCP)
}

// static returns a cluster with one address, which may contain a host name.
func static(name string, timeout time.Duration, at *core.Address) *cluster.Cluster {
	kind := cluster.Cluster_STATIC
	if s := at.GetSocketAddress(); s != nil && !isIP(s.GetAddress()) {
		kind = cluster.Cluster_STRICT_DNS
	}
	return &cluster.Cluster{
		Name:                 name,
		ClusterDiscoveryType: &cluster.Cluster_Type{Type: kind},
		ConnectTimeout:       duration(timeout),
		LoadAssignment: &endpoint.ClusterLoadAssignment{
			ClusterName: name,
			Endpoints: []*endpoint.LocalityLbEndpoints{{LbEndpoints: []*endpoint.LbEndpoint{{
				HostIdentifier: &endpoint.LbEndpoint_Endpoint{Endpoint: &endpoint.Endpoint{Address: at}},
			}}}},
		},
	}
}

// protocolOptions selects HTTP/2 for a protocol that needs it.
func protocolOptions(protocol string) map[string]*anypb.Any {
	if !isHTTP2(protocol) {
		return nil
	}
	return map[string]*anypb.Any{"envoy.extensions.upstreams.http.v3.HttpProtocolOptions": Packed(&upstreams.HttpProtocolOptions{
		UpstreamProtocolOptions: &upstreams.HttpProtocolOptions_ExplicitHttpConfig_{ExplicitHttpConfig: &upstreams.HttpProtocolOptions_ExplicitHttpConfig{
			ProtocolConfig: &upstreams.HttpProtocolOptions_ExplicitHttpConfig_Http2ProtocolOptions{Http2ProtocolOptions: &core.Http2ProtocolOptions{}},
		}},
	})}
}

// target is a set of instances that an upstream reaches.
type target struct {
	// name is that of the cluster. Its statistics have the same name, unless another one is set.
	name, statistics string
	timeout          time.Duration
	endpoints        *proxycfg.Endpoints
	balancer         *entry.LoadBalancer
	// custom reports whether the settings may replace the cluster.
	custom bool
	// security contains the TLS settings of connections, or nil without TLS.
	security *core.TransportSocket
}

// chainClusters adds the clusters of all resolvers of a chain.
func (t *translation) chainClusters(u *proxycfg.Upstream) {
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
			t.targetCluster(protocol(u), u.Config, t.chainTarget(u, r.Target, name, n.LoadBalancer))
			continue
		}
		// An aggregate cluster uses the first member with a healthy instance.
		all := aggregate.ClusterConfig{}
		for i, id := range slices.Concat([]string{r.Target}, r.Failover.Targets) {
			member := fmt.Sprintf("failover-target~%d~%s", i, name)
			all.Clusters = append(all.Clusters, member)
			t.targetCluster(protocol(u), u.Config, t.chainTarget(u, id, member, n.LoadBalancer))
		}
		t.add(xds.Clusters, name, &cluster.Cluster{
			Name:        name,
			AltStatName: name,
			ClusterDiscoveryType: &cluster.Cluster_ClusterType{ClusterType: &cluster.Cluster_CustomClusterType{
				Name: "envoy.clusters.aggregate", TypedConfig: Packed(&all),
			}},
			ConnectTimeout: duration(time.Duration(r.ConnectTimeout)),
			LbPolicy:       cluster.Cluster_CLUSTER_PROVIDED,
		})
	}
}

// ClusterName returns the name of the cluster of a target, or "" if the chain has no such target.
func ClusterName(c *discochain.Chain, id string) string {
	target := c.Targets[id]
	if target == nil {
		return ""
	}
	name := cmp.Or(target.Name, id) // services of other clusters have no other name
	if c.CustomizationHash != "" {
		return c.CustomizationHash + "~" + name
	}
	return name
}

func (t *translation) chainTarget(u *proxycfg.Upstream, id, name string, balancer *entry.LoadBalancer) *target {
	to := u.Chain.Targets[id]
	sni, roots, datacenter, statistics := to.SNI, t.Roots, to.Datacenter, ""
	if to.Peer != "" {
		// While the other cluster is not known, no certificate has the identity.
		roots = &proxycfg.Roots{PEM: t.Roots.PEM, TrustDomain: to.Peer}
		if p := t.Peers.Get(to.Peer); p != nil {
			sni, roots, datacenter = p.ServerName(to.Service), p.Roots, p.Datacenter
			if name == ClusterName(u.Chain, id) {
				statistics = sni // dashboards recognise this form
			}
		}
	}
	one := &target{
		name: name, statistics: statistics,
		timeout:   time.Duration(to.ConnectTimeout),
		endpoints: u.DialEndpoints(id),
		balancer:  balancer,
		custom:    u.Chain.Default,
	}
	if t.kept[xds.Clusters][name] == nil { // otherwise, the existing cluster is used
		one.security = t.outgoingTLS(sni, roots, identityIn(roots, to.Service, datacenter))
	}
	return one
}

// identityIn returns the SPIFFE ID of a service, whose certificate one of the roots has signed.
func identityIn(roots *proxycfg.Roots, service, datacenter string) string {
	return spiffe.ID{Kind: spiffe.Service, TrustDomain: roots.TrustDomain, Datacenter: datacenter, Name: service}.String()
}

// targetCluster adds the cluster of a target, and its endpoints. s are the settings of the upstream.
func (t *translation) targetCluster(protocol string, s settings, to *target) {
	if to.endpoints == nil {
		// An empty list lets Envoy use other clusters at once, instead of waiting for this one.
		to.endpoints = &proxycfg.Endpoints{}
	}
	c := &cluster.Cluster{
		Name:                          to.name,
		AltStatName:                   cmp.Or(to.statistics, to.name),
		ConnectTimeout:                duration(to.timeout),
		CircuitBreakers:               limits(s.group("limits")),
		OutlierDetection:              passiveCheck(s.group("passive_health_check")),
		CommonLbConfig:                &cluster.Cluster_CommonLbConfig{HealthyPanicThreshold: &envoytype.Percent{}},
		TypedExtensionProtocolOptions: protocolOptions(protocol),
		TransportSocket:               to.security,
	}
	balance(c, to.balancer)
	assignment := assignment(to.name, to.endpoints)
	if hasHostNames(to.endpoints) {
		// Endpoints that are sent separately must not contain host names.
		c.ClusterDiscoveryType = &cluster.Cluster_Type{Type: cluster.Cluster_STRICT_DNS}
		c.LoadAssignment = assignment
		t.add(xds.Clusters, to.name, c)
		return
	}
	c.ClusterDiscoveryType = &cluster.Cluster_Type{Type: cluster.Cluster_EDS}
	c.EdsClusterConfig = &cluster.Cluster_EdsClusterConfig{EdsConfig: ADS()}
	if other := (&cluster.Cluster{}); to.custom && t.custom(s, "envoy_cluster_json", other) {
		other.Name, other.TransportSocket, c = to.name, to.security, other
	}
	t.add(xds.Clusters, to.name, c, to.name)
	t.add(xds.Endpoints, to.name, assignment)
}

// assignment returns the instances of a cluster, with those that are not healthy.
func assignment(name string, endpoints *proxycfg.Endpoints) *endpoint.ClusterLoadAssignment {
	locality := &endpoint.LocalityLbEndpoints{}
	for i := range endpoints.Instances {
		e := &endpoints.Instances[i]
		health := core.HealthStatus_HEALTHY
		if !e.Passing {
			health = core.HealthStatus_UNHEALTHY
		}
		locality.LbEndpoints = append(locality.LbEndpoints, &endpoint.LbEndpoint{
			HostIdentifier:      &endpoint.LbEndpoint_Endpoint{Endpoint: &endpoint.Endpoint{Address: Address(e.Address, e.Port)}},
			HealthStatus:        health,
			LoadBalancingWeight: number(max(e.Weight, 1)),
		})
	}
	return &endpoint.ClusterLoadAssignment{ClusterName: name, Endpoints: []*endpoint.LocalityLbEndpoints{locality}}
}

// limits returns the circuit breakers for the setting limits of an upstream.
func limits(s settings) *cluster.CircuitBreakers {
	c := &cluster.CircuitBreakers{}
	one := &cluster.CircuitBreakers_Thresholds{}
	found := false
	for name, field := range map[string]**wrapperspb.UInt32Value{
		"max_connections": &one.MaxConnections, "max_pending_requests": &one.MaxPendingRequests, "max_concurrent_requests": &one.MaxRequests,
	} {
		if n, ok := s.number(name); ok {
			*field, found = number(n), true
		}
	}
	if found {
		c.Thresholds = append(c.Thresholds, one)
	}
	return c
}

// passiveCheck returns the detection of failing instances for the setting passive_health_check of an upstream.
func passiveCheck(s settings) *cluster.OutlierDetection {
	d := &cluster.OutlierDetection{
		Interval:         orNil(s.duration("interval")),
		BaseEjectionTime: orNil(s.duration("base_ejection_time")),
	}
	if n, _ := s.number("max_failures"); n > 0 {
		d.Consecutive_5Xx = number(n)
	}
	if n, ok := s.number("enforcing_consecutive_5xx"); ok {
		d.EnforcingConsecutive_5Xx = number(n)
	}
	if n, ok := s.number("max_ejection_percent"); ok {
		d.MaxEjectionPercent = number(n)
	}
	return d
}

// balance sets how a cluster selects an instance.
func balance(c *cluster.Cluster, b *entry.LoadBalancer) {
	if b == nil {
		return
	}
	switch b.Policy {
	case "random":
		c.LbPolicy = cluster.Cluster_RANDOM
	case "least_request":
		c.LbPolicy = cluster.Cluster_LEAST_REQUEST
		if l := b.LeastRequestConfig; l != nil && l.ChoiceCount >= 2 {
			c.LbConfig = &cluster.Cluster_LeastRequestLbConfig_{LeastRequestLbConfig: &cluster.Cluster_LeastRequestLbConfig{ChoiceCount: number(l.ChoiceCount)}}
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

// certificates returns the TLS settings for both directions.
func (t *translation) certificates(protocols ...string) *tls.CommonTlsContext {
	return &tls.CommonTlsContext{
		TlsParams: &tls.TlsParameters{},
		TlsCertificates: []*tls.TlsCertificate{{
			CertificateChain: inline(t.Leaf.CertPEM), PrivateKey: inline(t.Leaf.KeyPEM),
		}},
		ValidationContextType: &tls.CommonTlsContext_ValidationContext{ValidationContext: &tls.CertificateValidationContext{
			TrustedCa: inline(t.Roots.PEM),
		}},
		AlpnProtocols: protocols,
	}
}

func inline(text string) *core.DataSource {
	return &core.DataSource{Specifier: &core.DataSource_InlineString{InlineString: text}}
}

// outgoingTLS returns the TLS settings of connections to a service. sni is the name in the handshake, roots verify the
// certificate, and identities are those of which it must contain one.
func (t *translation) outgoingTLS(sni string, roots *proxycfg.Roots, identities ...string) *core.TransportSocket {
	common := t.certificates()
	common.GetValidationContext().TrustedCa = inline(roots.PEM)
	t.meshTLS(common, false)
	for _, id := range identities {
		common.GetValidationContext().MatchTypedSubjectAltNames = append(common.GetValidationContext().MatchTypedSubjectAltNames, &tls.SubjectAltNameMatcher{
			SanType: tls.SubjectAltNameMatcher_URI,
			Matcher: &matcher.StringMatcher{MatchPattern: &matcher.StringMatcher_Exact{Exact: id}},
		})
	}
	return transportSocket(Packed(&tls.UpstreamTlsContext{CommonTlsContext: common, Sni: sni}))
}

func transportSocket(config *anypb.Any) *core.TransportSocket {
	return &core.TransportSocket{Name: "tls", ConfigType: &core.TransportSocket_TypedConfig{TypedConfig: config}}
}

// meshTLS applies the limits of the configuration entry mesh.
func (t *translation) meshTLS(c *tls.CommonTlsContext, incoming bool) {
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
