// Package proxycfg collects everything that a proxy of the mesh needs: its registration, certificate and roots, the
// intentions for its service, and for each upstream the discovery chain and the instances.
//
// It reads the HTTP API with the proxy's token, so that it works the same within an agent and in a process of its own. Each
// object is followed by one blocking query, which Watchers with the same Cache and token share. The built-in proxy (package
// proxy) and the configuration of Envoy and gRPC (package xds) both use its snapshots.
//
// Rules: a snapshot is complete and immutable; parts that have not changed are shared with the previous one and can be
// compared as pointers. While no agent or server can be reached, the last snapshot remains in force. Only objects that the
// proxy needs are followed; see Watcher.Need for transparent proxies.
//
// Source: the public documentation of proxy registrations, and of the routes that are read.
package proxycfg

import (
	"crypto/tls"
	"crypto/x509"
	"net/netip"
	"strings"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/discochain"
	"github.com/ctl-sh/ctl/internal/state/intention"
)

// Kinds of proxies, as in registrations.
const (
	Sidecar            = "connect-proxy"
	IngressGateway     = "ingress-gateway"
	TerminatingGateway = "terminating-gateway"
	MeshGateway        = "mesh-gateway"
	APIGateway         = "api-gateway"
)

// Snapshot is the configuration of a proxy at one moment. It never changes.
type Snapshot struct {
	Registration *Registration
	// Node and Datacenter are those of the agent.
	Node, Datacenter string
	// AgentAddress is the IP address of the agent, from which it runs checks. It is "" if the token may not read it.
	AgentAddress string
	Roots        *Roots
	// Leaf is the certificate of the represented service, of a gateway, or of a service that supports the mesh itself.
	Leaf *Leaf
	// Rules decides who may connect to the represented service. It is nil for gateways, which have rules per service.
	Rules *intention.Rules
	// Mesh is the configuration entry for the whole mesh, or nil.
	Mesh *entry.Mesh
	// Peers are the other clusters with which the service may exchange connections, or nil while they are not known.
	Peers *Peers
	// Upstreams are those of the registration, in its order, and then those that Watcher.Need has added.
	Upstreams []*Upstream
	// Virtual contains the services that a transparent proxy may call. It is nil for other proxies.
	Virtual *Virtual
	// Gateway is only set for gateways, once their configuration entry has been read.
	Gateway *Gateway
}

// Registration is a proxy as it is registered at its agent, completed by the configuration entries.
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
	TaggedAddresses map[string]TaggedAddress
	Proxy           Settings
}

// Settings is the member Proxy of a registration.
type Settings struct {
	// DestinationServiceName is the represented service, and DestinationServiceID its instance.
	DestinationServiceName string
	DestinationServiceID   string
	// LocalServiceAddress, LocalServicePort and LocalServiceSocketPath are the address of the application.
	LocalServiceAddress    string
	LocalServicePort       int
	LocalServiceSocketPath string
	// Mode is "", direct or transparent.
	Mode string
	// Config contains settings of any name, as decoded from JSON.
	Config           map[string]any
	Upstreams        []UpstreamSettings
	MeshGateway      entry.MeshGateway
	Expose           entry.Expose
	TransparentProxy *entry.TransparentProxy
	AccessLogs       *entry.AccessLogs
	EnvoyExtensions  []entry.EnvoyExtension
}

// OutboundPort returns the port at which a transparent proxy accepts the connections of the application. Source of the default:
// the public documentation of the transparent mode.
func (s *Settings) OutboundPort() int {
	if t := s.TransparentProxy; t != nil && t.OutboundListenerPort != 0 {
		return t.OutboundListenerPort
	}
	return 15001
}

// UpstreamSettings is a service that a proxy makes available to its application.
type UpstreamSettings struct {
	// DestinationType is service or prepared_query.
	DestinationType string
	DestinationName string
	DestinationPeer string
	// Datacenter is "" for that of the agent.
	Datacenter string
	// LocalBindAddress is "" for 127.0.0.1.
	LocalBindAddress    string
	LocalBindPort       int
	LocalBindSocketPath string
	// LocalBindSocketMode is octal, such as 0600.
	LocalBindSocketMode string
	Config              map[string]any
	MeshGateway         entry.MeshGateway
	CentrallyConfigured bool
}

// Upstream is an upstream with everything that determines where connections go.
type Upstream struct {
	UpstreamSettings
	// Chain is nil for a prepared query, and while it is not known. Err then contains the reason.
	Chain *discochain.Chain
	Err   error
	// Endpoints contains the instances of each target of the chain by its ID; for a prepared query, those under "". A target
	// is missing while its instances are not known, for example because its datacenter cannot be reached.
	Endpoints map[string]*Endpoints
	// Gateways contains the mesh gateways through which a target is reached, by its ID. Connections to all other targets go
	// directly to the instances. Reach combines both.
	Gateways map[string]*Endpoints
	// VirtualAddresses are those through which a transparent proxy reaches the service. Other proxies have none.
	VirtualAddresses []string
}

// Virtual contains services by virtual address. It is the response at intention.CallablePath.
type Virtual struct {
	Services map[netip.Addr]string
	// Destinations contains the addresses outside the mesh through which applications also call a service, by its name.
	Destinations map[string]*entry.Destination
}

// Endpoints are the instances of a target, healthy or not: proxies that accept connections of the mesh.
type Endpoints struct {
	Instances []Endpoint
}

// Endpoint is one instance.
type Endpoint struct {
	// Address is an IP address or a host name.
	Address string
	Port    int
	// Service is the name that the certificate of the instance must contain.
	Service string
	// Gateway reports whether it is a gateway, which needs the server name of the target in the TLS handshake.
	Gateway bool
	// Passing reports whether connections may go there, by the checks and the target's settings.
	Passing bool
	// Lost reports whether the only problem of the instance is that the agent of its node does not respond. It may be well.
	Lost bool
	// Weight is at least 1.
	Weight int
	Node   string
	ID     string
}

// Roots are the certificates that verify other proxies.
type Roots struct {
	Pool *x509.CertPool
	// PEM contains all of them, the active one first.
	PEM         string
	TrustDomain string
}

// Peers contains clusters by the name that they have here.
type Peers struct {
	ByName map[string]*Peer

	// text is the response from which they were created.
	text string
}

// Peer is another cluster.
type Peer struct {
	Name, Datacenter string
	// Roots verify its proxies.
	Roots *Roots
	// Gateways are its mesh gateways.
	Gateways *Endpoints
	// Exported reports whether it may call the represented service.
	Exported bool
}

// Get returns the cluster with a name, or nil.
func (p *Peers) Get(name string) *Peer {
	if p == nil {
		return nil
	}
	return p.ByName[strings.ToLower(name)]
}

// With returns the cluster that has a trust domain and a datacenter, or nil.
func (p *Peers) With(trustDomain, datacenter string) *Peer {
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

// ServerName returns the name of a service in TLS handshakes, by which gateways find it.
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
	// Entry is the configuration entry of the gateway, or nil if there is none.
	Entry entry.Entry
	// Listeners are those of an ingress or API gateway.
	Listeners []*GatewayListener
	// Services are those that a terminating gateway leads to. A service is missing while its certificate or its rules are not
	// known.
	Services []*GatewayService
	// Names contains where a mesh gateway passes connections, by the server name of the TLS handshake in lower case. A name
	// that begins with "*." stands for all that end in the rest: other datacenters and clusters choose the addresses there. The value is nil while the instances are not known; if
	// Config.Connections is set, that is until the argument of a call of Watcher.Need.
	Names map[string]*Endpoints

	// parts contains pointers to everything that the gateway was created from.
	parts []any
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
	// Routes and Certificates are the configuration entries that are bound to a port of an API gateway.
	Routes, Certificates []entry.Entry
}

// GatewayService is a service outside the mesh that a terminating gateway leads to.
type GatewayService struct {
	Link  entry.LinkedService
	Leaf  *Leaf
	Rules *intention.Rules
	// Peers are the other clusters, of which some may call the service, or nil while they are not known.
	Peers *Peers
	// Protocol is tcp, http, http2 or grpc.
	Protocol string
	// Endpoints are instances that do not use the mesh, or nil while they are not known.
	Endpoints *Endpoints
	// Destination contains the addresses of a service without instances in the catalog, or is nil.
	Destination *entry.Destination
}
