package entry

import "time"

// IngressGateway lets clients outside the mesh reach services. Its name is that of the gateway's service.
type IngressGateway struct {
	Head
	TLS       GatewayTLS
	Listeners []IngressListener
	Defaults  *IngressDefaults `json:",omitempty"`
	Tail
}

// GatewayTLS configures TLS for the clients of a gateway.
type GatewayTLS struct {
	Enabled       bool
	SDS           *SDS     `json:",omitempty"`
	TLSMinVersion string   `json:",omitempty"`
	TLSMaxVersion string   `json:",omitempty"`
	CipherSuites  []string `json:",omitempty"`
}

// SDS names a certificate that another service gives to Envoy.
type SDS struct {
	ClusterName  string `json:",omitempty"`
	CertResource string `json:",omitempty"`
}

// IngressDefaults contains the limits of all services of a gateway.
type IngressDefaults struct {
	MaxConnections        uint32
	MaxPendingRequests    uint32
	MaxConcurrentRequests uint32
	PassiveHealthCheck    *PassiveHealthCheck `json:",omitempty"`
}

// IngressListener is a port of a gateway.
type IngressListener struct {
	Port int
	// Protocol is tcp, http, http2 or grpc.
	Protocol string
	TLS      *GatewayTLS `json:",omitempty"`
	Services []IngressService
}

// IngressService is a service that clients reach through a port of a gateway.
type IngressService struct {
	// Name is a service, or "*" for all services with the protocol of the listener.
	Name string
	// Hosts selects the service by the host of a request; nil is the default name of the service.
	Hosts                 []string
	TLS                   *IngressServiceTLS  `json:",omitempty"`
	RequestHeaders        *HeaderChanges      `json:",omitempty"`
	ResponseHeaders       *HeaderChanges      `json:",omitempty"`
	MaxConnections        uint32              `json:",omitempty"`
	MaxPendingRequests    uint32              `json:",omitempty"`
	MaxConcurrentRequests uint32              `json:",omitempty"`
	PassiveHealthCheck    *PassiveHealthCheck `json:",omitempty"`
}

// IngressServiceTLS names the certificate of a service at a gateway.
type IngressServiceTLS struct {
	SDS *SDS `json:",omitempty"`
}

// TerminatingGateway lets services reach others outside the mesh. Its name is that of the gateway's service.
type TerminatingGateway struct {
	Head
	Services []LinkedService
	Tail
}

// LinkedService is a service that others reach through a TerminatingGateway.
type LinkedService struct {
	// Name is a service, or "*" for all services without a proxy.
	Name                   string `json:",omitempty"`
	CAFile                 string `json:",omitempty"`
	CertFile               string `json:",omitempty"`
	KeyFile                string `json:",omitempty"`
	SNI                    string `json:",omitempty"`
	DisableAutoHostRewrite bool   `json:",omitempty"`
}

// Mesh contains settings of the whole mesh. It has no name in its JSON.
type Mesh struct {
	Kind                             string
	TransparentProxy                 MeshTransparentProxy
	AllowEnablingPermissiveMutualTLS bool         `json:",omitempty"`
	ValidateClusters                 bool         `json:",omitempty"`
	TLS                              *MeshTLS     `json:",omitempty"`
	HTTP                             *MeshHTTP    `json:",omitempty"`
	Peering                          *MeshPeering `json:",omitempty"`
	Tail
}

// Key implements Entry.
func (m *Mesh) Key() (kind, name string) { return m.Kind, MeshName }

// PeersThroughGateways reports whether the servers of clusters connect through mesh gateways.
func (m *Mesh) PeersThroughGateways() bool {
	return m.Peering != nil && m.Peering.PeerThroughMeshGateways
}

// MeshTransparentProxy configures what transparent proxies do with traffic to addresses outside the mesh.
type MeshTransparentProxy struct {
	MeshDestinationsOnly bool
}

// MeshTLS configures the connections between proxies.
type MeshTLS struct {
	Incoming *MeshTLSDirection `json:",omitempty"`
	Outgoing *MeshTLSDirection `json:",omitempty"`
}

// MeshTLSDirection contains the versions and cipher suites of connections.
type MeshTLSDirection struct {
	TLSMinVersion string   `json:",omitempty"`
	TLSMaxVersion string   `json:",omitempty"`
	CipherSuites  []string `json:",omitempty"`
}

// MeshHTTP configures what proxies do with HTTP requests.
type MeshHTTP struct {
	SanitizeXForwardedClientCert bool
	Incoming                     *MeshHTTPIncoming `json:",omitempty"`
}

// MeshHTTPIncoming configures what proxies do with received requests.
type MeshHTTPIncoming struct {
	RequestNormalization *RequestNormalization `json:",omitempty"`
}

// RequestNormalization configures how proxies bring paths to their normal form before they compare them.
type RequestNormalization struct {
	InsecureDisablePathNormalization bool
	MergeSlashes                     bool
	PathWithEscapedSlashesAction     string
	HeadersWithUnderscoresAction     string
}

// MeshPeering configures traffic to other clusters.
type MeshPeering struct {
	PeerThroughMeshGateways bool
}

// ExportedServices lists the services that other clusters may use.
type ExportedServices struct {
	Head
	Services []ExportedService `json:",omitempty"`
	Tail
}

// ExportedService is a service, or "*" for all, that other clusters may use.
type ExportedService struct {
	Name      string
	Consumers []Consumer `json:",omitempty"`
}

// Consumer is a cluster that may use a service.
type Consumer struct {
	Peer string `json:",omitempty" entry:"peername"`
	// Partition is known to Consul's Enterprise edition only.
	Partition string `json:",omitempty"`
}

// APIGateway is a gateway whose routes are entries of their own.
type APIGateway struct {
	Head
	Listeners []APIListener
	// Status is computed.
	Status Status `entry:"computed"`
	Tail
}

// APIListener is a port of an APIGateway.
type APIListener struct {
	Name     string
	Hostname string
	Port     int
	// Protocol is http, http2, grpc or tcp.
	Protocol string
	TLS      APIGatewayTLS
	// Override and Default contain the JSON Web Tokens that requests must have.
	Override *GatewayPolicy `json:",omitempty"`
	Default  *GatewayPolicy `json:",omitempty"`
}

// APIGatewayTLS contains the certificates of a port.
type APIGatewayTLS struct {
	Certificates []Reference
	MaxVersion   string
	MinVersion   string
	CipherSuites []string
}

// GatewayPolicy contains the JSON Web Tokens that requests must have.
type GatewayPolicy struct {
	JWT *IntentionJWT `json:",omitempty"`
}

// Reference names another entry, or a part of it.
type Reference struct {
	Kind        string
	Name        string
	SectionName string
}

// Status contains what the servers found out about a gateway or route.
type Status struct {
	Conditions []Condition
}

// Condition is a property of a gateway or route, with the reason.
type Condition struct {
	Type               string
	Status             string
	Reason             string
	Message            string
	Resource           Reference
	LastTransitionTime *time.Time
}

// BoundAPIGateway contains the routes of an APIGateway. Only the servers write it.
type BoundAPIGateway struct {
	Head
	Listeners []BoundListener
	// Services contains the routes to each service.
	Services map[string][]Reference
	Tail
}

// BoundListener contains the routes and certificates of a port of an APIGateway.
type BoundListener struct {
	Name         string
	Routes       []Reference
	Certificates []Reference
}

// HTTPRoute selects the service for each request to an APIGateway.
type HTTPRoute struct {
	Head
	Parents   []Reference
	Rules     []HTTPRouteRule
	Hostnames []string
	// Status is computed.
	Status Status `entry:"computed"`
	Tail
}

// HTTPRouteRule is a rule of an HTTPRoute.
type HTTPRouteRule struct {
	Filters         HTTPFilters
	ResponseFilters *HTTPResponseFilters `json:",omitempty"`
	Matches         []HTTPRouteMatch
	Services        []HTTPRouteService
}

// HTTPFilters changes requests.
type HTTPFilters struct {
	Headers       []HeaderFilter
	URLRewrite    *URLRewrite
	RetryFilter   *RetryFilter   `json:",omitempty"`
	TimeoutFilter *TimeoutFilter `json:",omitempty"`
	JWT           *IntentionJWT  `json:",omitempty"`
}

// HTTPResponseFilters changes responses.
type HTTPResponseFilters struct {
	Headers []HeaderFilter
}

// HeaderFilter changes headers.
type HeaderFilter struct {
	Add    map[string]string
	Remove []string
	Set    map[string]string
}

// URLRewrite replaces the matched part of a path.
type URLRewrite struct {
	Path string
}

// RetryFilter configures which requests are repeated.
type RetryFilter struct {
	NumRetries            uint32
	RetryOn               []string
	RetryOnStatusCodes    []uint32
	RetryOnConnectFailure bool
}

// TimeoutFilter contains the maximum times of a request.
type TimeoutFilter struct {
	RequestTimeout Nanoseconds
	IdleTimeout    Nanoseconds
}

// HTTPRouteMatch matches requests that meet all conditions.
type HTTPRouteMatch struct {
	Headers []ValueMatch
	Method  string
	Path    ValueMatch
	Query   []ValueMatch
}

// ValueMatch is a condition for a path, header or parameter. Match is exact, prefix, regex, and more for headers. A path
// has no name.
type ValueMatch struct {
	Match string
	Name  string `json:",omitempty"`
	Value string
}

// HTTPRouteService is a service that receives a share of the requests.
type HTTPRouteService struct {
	Name            string
	Weight          int
	Filters         HTTPFilters
	ResponseFilters *HTTPResponseFilters `json:",omitempty"`
}

// TCPRoute selects the service for the connections to an APIGateway.
type TCPRoute struct {
	Head
	Parents  []Reference
	Services []TCPRouteService
	// Status is computed.
	Status Status `entry:"computed"`
	Tail
}

// TCPRouteService is the service of a TCPRoute.
type TCPRouteService struct {
	Name string
}

// InlineCertificate is a certificate with its private key, both as PEM.
type InlineCertificate struct {
	Head
	Certificate string
	PrivateKey  string
	Tail
}

// FileSystemCertificate contains the paths of a certificate and its private key on the gateway's machine.
type FileSystemCertificate struct {
	Head
	Certificate string
	PrivateKey  string
	Tail
}

// JWTProvider is an issuer of JSON Web Tokens that intentions and gateways can name.
type JWTProvider struct {
	Head
	JSONWebKeySet    *JSONWebKeySet  `json:",omitempty"`
	Issuer           string          `json:",omitempty"`
	Audiences        []string        `json:",omitempty"`
	Locations        []*JWTLocation  `json:",omitempty"`
	Forwarding       *JWTForwarding  `json:",omitempty"`
	ClockSkewSeconds int             `json:",omitempty"`
	CacheConfig      *JWTCacheConfig `json:",omitempty"`
	Tail
}

// JSONWebKeySet contains the keys of a provider, or where they are. Exactly one field is set.
type JSONWebKeySet struct {
	Local  *LocalJWKS  `json:",omitempty"`
	Remote *RemoteJWKS `json:",omitempty"`
}

// LocalJWKS contains the keys as base64, or the path of a file on the machine of each proxy.
type LocalJWKS struct {
	JWKS     string `json:",omitempty"`
	Filename string `json:",omitempty"`
}

// RemoteJWKS is the address from which proxies read the keys.
type RemoteJWKS struct {
	URI                 string           `json:",omitempty"`
	RequestTimeoutMs    int              `json:",omitempty"`
	CacheDuration       Nanoseconds      `json:",omitempty"`
	FetchAsynchronously bool             `json:",omitempty"`
	RetryPolicy         *JWKSRetryPolicy `json:",omitempty"`
	JWKSCluster         *JWKSCluster     `json:",omitempty"`
}

// JWKSCluster configures the connections to a RemoteJWKS.
type JWKSCluster struct {
	DiscoveryType   string               `json:",omitempty"`
	ConnectTimeout  Nanoseconds          `json:",omitempty"`
	TLSCertificates *JWKSTLSCertificates `json:",omitempty"`
}

// JWKSTLSCertificates contains the authority that a RemoteJWKS must prove.
type JWKSTLSCertificates struct {
	CaCertificateProviderInstance *JWKSCAInstance `json:",omitempty"`
	TrustedCA                     *JWKSTrustedCA  `json:",omitempty"`
}

// JWKSCAInstance names a provider of certificates in the configuration of Envoy.
type JWKSCAInstance struct {
	InstanceName    string `json:",omitempty"`
	CertificateName string `json:",omitempty"`
}

// JWKSTrustedCA contains the certificate of an authority, or where it is. Exactly one field is set.
type JWKSTrustedCA struct {
	Filename            string `json:",omitempty"`
	EnvironmentVariable string `json:",omitempty"`
	InlineString        string `json:",omitempty"`
	InlineBytes         []byte `json:",omitempty"`
}

// JWKSRetryPolicy configures how often and when a proxy tries again to read the keys.
type JWKSRetryPolicy struct {
	NumRetries         int               `json:",omitempty"`
	RetryPolicyBackOff *JWKSRetryBackOff `json:",omitempty"`
}

// JWKSRetryBackOff contains the pauses between attempts.
type JWKSRetryBackOff struct {
	BaseInterval Nanoseconds `json:",omitempty"`
	MaxInterval  Nanoseconds `json:",omitempty"`
}

// JWTLocation is a part of a request that contains the token. Exactly one field is set.
type JWTLocation struct {
	Header     *JWTHeader     `json:",omitempty"`
	QueryParam *JWTQueryParam `json:",omitempty"`
	Cookie     *JWTCookie     `json:",omitempty"`
}

// JWTHeader is a header that contains the token, after ValuePrefix.
type JWTHeader struct {
	Name        string `json:",omitempty"`
	ValuePrefix string `json:",omitempty"`
	Forward     bool   `json:",omitempty"`
}

// JWTQueryParam is a parameter in the URL that contains the token.
type JWTQueryParam struct {
	Name string `json:",omitempty"`
}

// JWTCookie is a cookie that contains the token.
type JWTCookie struct {
	Name string `json:",omitempty"`
}

// JWTForwarding is the header in which the service receives the content of the token.
type JWTForwarding struct {
	HeaderName              string `json:",omitempty"`
	PadForwardPayloadHeader bool
}

// JWTCacheConfig contains the number of verified tokens that a proxy remembers.
type JWTCacheConfig struct {
	Size int `json:",omitempty"`
}
