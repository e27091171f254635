// Package proxycfg collects everything that a mesh proxy needs: its registration, certificate and CA roots, its
// service's intentions, and each upstream's discovery chain and instances.
//
// It reads the HTTP API with the proxy's token, so it works the same inside an agent and in a separate process. Each
// object is watched by one blocking query. Inside an agent, Watchers with the same token share these through the
// agent's [Cache], which also provides the instances. Both the built-in proxy (package proxy) and the Envoy and gRPC
// configuration (package xds) use its snapshots.
//
// Invariants: a snapshot is complete and immutable; unchanged fields are shared with the previous snapshot and can be
// compared by pointer. While the agent or servers are unreachable, the last snapshot remains in effect. Only objects
// that the proxy needs are watched; see Watcher.RequestService for transparent proxies.
//
// Source: the public documentation of proxy registrations, and of the endpoints that are read.
package proxycfg

import (
	"crypto/tls"
	"crypto/x509"
	"net/netip"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/discochain"
	"github.com/ctl-sh/ctl/internal/state/intention"
)

// Snapshot is a proxy's configuration at one point in time. It is immutable.
type Snapshot struct {
	Registration *Registration
	// Node and Datacenter identify the local agent.
	Node, Datacenter string
	// AgentAddress is the IP address from which the agent runs checks. It is "" if the token is not allowed to read it.
	AgentAddress string
	Roots        *Roots
	// Leaf is the certificate of the proxied service, the gateway or the mesh-native service.
	Leaf *Leaf
	// Rules holds the proxied service's intentions. It is nil for gateways, which have them per service.
	Rules *intention.Rules
	// Mesh is the mesh config entry, or nil.
	Mesh *entry.Mesh
	// Peers are the peer clusters that the service can exchange traffic with, or nil while they are unknown.
	Peers *Peers
	// Upstreams lists the registration's upstreams in order, then those added by Watcher.RequestService.
	Upstreams []*Upstream
	// Virtual holds the services that a transparent proxy is allowed to reach. It is nil for other proxies.
	Virtual *VirtualAddresses
	// Gateway is set only for gateways, once their config entry has been read.
	Gateway *Gateway
}

// Registration is a proxy's service registration at its agent, merged with the config entries.
type Registration struct {
	ID string
	// Service is the name of the proxy in the catalog, such as web-sidecar-proxy.
	Service string
	Kind    string
	// Address is "" for the address of the node.
	Address    string
	Port       int
	SocketPath string
	// TaggedAddresses contains further addresses by name, such as wan.
	TaggedAddresses map[string]api.Address
	Proxy           Settings
}

// MeshService returns the service whose identity the proxy has. A gateway or a mesh-native service has its own.
func (r *Registration) MeshService() string {
	if r.Kind == api.KindConnectProxy {
		return r.Proxy.DestinationServiceName
	}
	return r.Service
}

// Settings is the Proxy field of a registration.
type Settings struct {
	// DestinationServiceName is the proxied service, and DestinationServiceID its instance.
	DestinationServiceName string
	DestinationServiceID   string
	// LocalServiceAddress, LocalServicePort and LocalServiceSocketPath are the address of the application.
	LocalServiceAddress    string
	LocalServicePort       int
	LocalServiceSocketPath string
	// Mode is "", direct or transparent.
	Mode string
	// Config holds opaque settings, as decoded from JSON.
	Config           map[string]any
	Upstreams        []UpstreamSettings
	MeshGateway      api.MeshGateway
	Expose           api.Expose
	TransparentProxy *api.TransparentProxy
	AccessLogs       *api.AccessLogs
	EnvoyExtensions  []entry.EnvoyExtension
}

// OutboundPort returns the port on which a transparent proxy accepts the application's connections. Source of the
// default: the public documentation of transparent mode.
func (s *Settings) OutboundPort() int {
	if t := s.TransparentProxy; t != nil && t.OutboundListenerPort != 0 {
		return t.OutboundListenerPort
	}
	return 15001
}

// UpstreamSettings is a service that a proxy makes available to its application.
type UpstreamSettings api.Upstream[map[string]any]

// Upstream is an upstream with everything that determines where connections go.
type Upstream struct {
	UpstreamSettings
	// Chain is nil for a prepared query, and while it is not known. Err then contains the reason.
	Chain *discochain.Chain
	Err   error
	// Endpoints maps the chain's target IDs to their instances; a prepared query uses the key "". A target is missing
	// while its instances are unknown, for example because its datacenter is unreachable.
	Endpoints map[string]*Endpoints
	// Gateways maps target IDs to the mesh gateways through which they are reached. Connections to other targets go
	// directly to the instances. DialEndpoints combines both.
	Gateways map[string]*Endpoints
	// VirtualAddresses are those through which a transparent proxy reaches the service. Other proxies have none.
	VirtualAddresses []string
}

// VirtualAddresses maps virtual addresses to services. It is the response from intention.CallablePath.
type VirtualAddresses struct {
	Services map[netip.Addr]string
	// Destinations maps service names to the addresses outside the mesh at which applications also reach them.
	Destinations map[string]*entry.Destination
}

// Endpoints are a target's instances, healthy or not: the proxies that accept mesh connections.
type Endpoints struct {
	Instances []Endpoint
	// Datacenter is where a prepared query found the instances, possibly after failing over. It is "" otherwise.
	Datacenter string
}

// Endpoint is one instance.
type Endpoint struct {
	// Address is an IP address or a host name.
	Address string
	Port    int
	// Service is the name that the certificate of the instance must contain.
	Service string
	// Gateway reports whether the instance is a gateway, which needs the target's SNI.
	Gateway bool
	// Passing reports whether the instance can receive connections, given its checks and the target's settings.
	Passing bool
	// AgentDown reports that the instance's only problem is an unreachable agent on its node. It may still be healthy.
	AgentDown bool
	// Weight is at least 1.
	Weight int
	Node   string
	ID     string
}

// Roots are the CA certificates that verify other proxies.
type Roots struct {
	Pool *x509.CertPool
	// PEM contains all of them, the active one first.
	PEM         string
	TrustDomain string
}

// Peers holds the peer clusters by their local name.
type Peers struct {
	ByName map[string]*Peer

	// text is the raw response that the peers were decoded from.
	text string
}

// Peer is a peered cluster.
type Peer struct {
	Name, Datacenter string
	// Roots verify its proxies.
	Roots *Roots
	// Gateways are its mesh gateways.
	Gateways *Endpoints
	// Exported reports whether the proxied service is exported to it.
	Exported bool
}

// Get returns the named peer, or nil.
func (p *Peers) Get(name string) *Peer {
	if p == nil {
		return nil
	}
	return p.ByName[strings.ToLower(name)]
}

// ByTrustDomain returns the peer with the given trust domain and datacenter, or nil.
func (p *Peers) ByTrustDomain(trustDomain, datacenter string) *Peer {
	if p == nil {
		return nil
	}
	for _, one := range p.ByName {
		if strings.EqualFold(one.Roots.TrustDomain, trustDomain) && strings.EqualFold(one.Datacenter, datacenter) {
			return one
		}
	}
	return nil
}

// ServerName returns the SNI by which gateways route to one of the peer's services.
func (p *Peer) ServerName(service string) string {
	return service + ".default." + p.Datacenter + ".internal." + p.Roots.TrustDomain
}

// Leaf is the certificate of a service.
type Leaf struct {
	Certificate tls.Certificate
	// CertPEM is the chain, and KeyPEM the private key, a secret.
	CertPEM, KeyPEM string
	// URI is the SPIFFE ID.
	URI string
}

// Gateway is the configuration of a gateway.
type Gateway struct {
	// Entry is the gateway's config entry, or nil if there is none.
	Entry entry.Entry
	// Listeners is set for an ingress or API gateway.
	Listeners []*GatewayListener
	// Services are a terminating gateway's linked services. A service is missing while its certificate or intentions
	// are unknown.
	Services []*GatewayService
	// EndpointsBySNI holds a mesh gateway's routes, by lowercase server name. A name that starts with "*." is a
	// wildcard; other datacenters and peers choose the addresses for those. The value is nil while the instances are
	// unknown; with Config.L4Only, that is until the name is passed to Watcher.RequestService.
	EndpointsBySNI map[string]*Endpoints

	// inputs holds pointers to everything that the gateway was built from.
	inputs []any
}

// GatewayListener is a port of a gateway with the services behind it.
type GatewayListener struct {
	// Name is only set for API gateways.
	Name     string
	Port     int
	Protocol string
	// TLS reports whether clients connect with TLS.
	TLS bool
	// Hosts contains the host names of each upstream; nil means the default, NAME.ingress.*
	Upstreams []*Upstream
	Hosts     map[string][]string
	// Routes and Certificates are the config entries bound to an API gateway listener.
	Routes, Certificates []entry.Entry
}

// GatewayService is a service outside the mesh that is linked to a terminating gateway.
type GatewayService struct {
	Link  entry.LinkedService
	Leaf  *Leaf
	Rules *intention.Rules
	// Peers are the peer clusters, to some of which the service may be exported, or nil while they are unknown.
	Peers *Peers
	// Protocol is tcp, http, http2 or grpc.
	Protocol string
	// Endpoints are instances that do not use the mesh, or nil while they are not known.
	Endpoints *Endpoints
	// Destination contains the addresses of a service without instances in the catalog, or is nil.
	Destination *entry.Destination
}
