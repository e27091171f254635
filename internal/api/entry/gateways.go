package entry

import "time"

// IngressGateway lets clients outside the mesh reach services. Its name is the gateway's service name.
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

// SDS names a certificate that Envoy fetches from a secret discovery service.
type SDS struct {
	ClusterName  string `json:",omitempty"`
	CertResource string `json:",omitempty"`
}

// IngressDefaults contains the default limits for a gateway's services.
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

// IngressService is a service exposed on a gateway listener.
type IngressService struct {
	// Name is a service, or "*" for all services with the listener's protocol.
	Name string
	// Hosts selects the service by the request's host; nil means the service's default name.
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

// TerminatingGateway lets services reach others outside the mesh. Its name is the gateway's service name.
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

// Mesh contains mesh-wide settings. Its JSON has no name.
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

// PeersThroughGateways reports whether the servers of peered clusters connect through mesh gateways.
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

// MeshTLSDirection contains the TLS versions and cipher suites for one direction.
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

// MeshHTTPIncoming configures how proxies handle inbound requests.
type MeshHTTPIncoming struct {
	RequestNormalization *RequestNormalization `json:",omitempty"`
}

// RequestNormalization configures how proxies normalize paths before matching them.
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
	Name string
	// Namespace is accepted but not stored.
	Namespace string     `json:",omitempty"`
	Consumers []Consumer `json:",omitempty"`
}

// Consumer is a cluster that may use a service.
type Consumer struct {
	Peer string `json:",omitempty" entry:"peername"`
	// Partition and SamenessGroup are supported only by Consul Enterprise.
	Partition     string `json:",omitempty"`
	SamenessGroup string `json:",omitempty"`
}

// SamenessGroup is a kind that clients can list but not write, as in Consul Community Edition.
type SamenessGroup struct {
	Head
	DefaultForFailover bool
	IncludeLocal       bool
	Members            []struct{ Partition, Peer string }
	Tail
}

// APIGateway is a gateway whose routes are separate entries.
type APIGateway struct {
	Head
	// TLS contains defaults for the listeners. With Enabled or SDS, a listener without certificates stays closed.
	TLS       *GatewayTLS `json:",omitempty"`
	Listeners []APIListener
	// Defaults contains the default limits for the services of all routes.
	Defaults *RouteLimits `json:",omitempty"`
	// Status is computed.
	Status Status `entry:"computed"`
	Tail
}

// UsesTLS reports whether the clients of one of the gateway's listeners must use TLS.
func (e *APIGateway) UsesTLS(l *APIListener) bool {
	return len(l.TLS.Certificates) > 0 || e.TLS != nil && (e.TLS.Enabled || e.TLS.SDS != nil)
}

// RouteLimits limits the connections from an APIGateway to a service. nil means the default; 0 does not.
type RouteLimits struct {
	MaxConnections        *uint32             `json:",omitempty"`
	MaxPendingRequests    *uint32             `json:",omitempty"`
	MaxConcurrentRequests *uint32             `json:",omitempty"`
	PassiveHealthCheck    *PassiveHealthCheck `json:",omitempty"`
}

// APIListener is a port of an APIGateway.
type APIListener struct {
	Name     string
	Hostname string
	Port     int
	// Protocol is http, http2, grpc or tcp.
	Protocol string
	TLS      APIGatewayTLS
	// Override and Default specify the JWTs that requests must carry.
	Override *GatewayPolicy `json:",omitempty"`
	Default  *GatewayPolicy `json:",omitempty"`
	// MaxRequestHeadersKB is the maximum size of a request's headers in KiB; nil means the proxy's default.
	MaxRequestHeadersKB *uint32 `json:",omitempty"`
}

// APIGatewayTLS contains a listener's TLS settings.
type APIGatewayTLS struct {
	Certificates []Reference
	MaxVersion   string
	MinVersion   string
	CipherSuites []string
}

// GatewayPolicy specifies the JWTs that requests must carry.
type GatewayPolicy struct {
	JWT *IntentionJWT `json:",omitempty"`
}

// Reference names another entry, or a section of it.
type Reference struct {
	Kind        string
	Name        string
	SectionName string
}

// Status contains the conditions that the servers computed for a gateway or route.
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

// BoundListener contains the routes and certificates bound to an APIGateway listener.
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

// RetryFilter configures which requests are retried.
type RetryFilter struct {
	NumRetries            uint32
	RetryOn               []string
	RetryOnStatusCodes    []uint32
	RetryOnConnectFailure bool
}

// TimeoutFilter contains request timeouts.
type TimeoutFilter struct {
	RequestTimeout Nanoseconds
	IdleTimeout    Nanoseconds
}

// HTTPRouteMatch matches requests that meet all conditions.
type HTTPRouteMatch struct {
	Headers []ValueMatch
	Method  string
	Path    PathMatch
	Query   []ValueMatch
}

// PathMatch is a condition for a path. Match is exact, prefix or regex.
type PathMatch struct {
	Match string
	Value string
}

// ValueMatch is a condition for a header or parameter. Match is present, exact or regex, or for headers also prefix or
// suffix.
type ValueMatch struct {
	Match string
	Name  string
	Value string
}

// HTTPRouteService is a service that receives a share of the requests.
type HTTPRouteService struct {
	Name            string
	Weight          int
	Filters         HTTPFilters
	ResponseFilters *HTTPResponseFilters `json:",omitempty"`
	// Limits overrides the gateway's Defaults.
	Limits *RouteLimits `json:",omitempty"`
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
	// Limits overrides the gateway's Defaults.
	Limits *RouteLimits `json:",omitempty"`
}

// InlineCertificate is a certificate with its private key, both as PEM.
type InlineCertificate struct {
	Head
	Certificate string
	PrivateKey  string
	Tail
}

// FileSystemCertificate contains the paths of a certificate and its private key on the gateway's host.
type FileSystemCertificate struct {
	Head
	Certificate string
	PrivateKey  string
	Tail
}

// JWTProvider is a JWT issuer that intentions and gateways can reference.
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

// JSONWebKeySet contains a provider's keys or their location. Exactly one field is set.
type JSONWebKeySet struct {
	Local  *LocalJWKS  `json:",omitempty"`
	Remote *RemoteJWKS `json:",omitempty"`
}

// LocalJWKS contains the keys as base64, or the path of a file on each proxy's host.
type LocalJWKS struct {
	JWKS     string `json:",omitempty"`
	Filename string `json:",omitempty"`
}

// RemoteJWKS is the address from which proxies read the keys.
type RemoteJWKS struct {
	URI                 string      `json:",omitempty"`
	RequestTimeoutMs    int         `json:",omitempty"`
	CacheDuration       Nanoseconds `json:",omitempty"`
	FetchAsynchronously bool        `json:",omitempty"`
	// UseSNI has no effect: proxies always send SNI.
	UseSNI      bool             `json:",omitempty"`
	RetryPolicy *JWKSRetryPolicy `json:",omitempty"`
	JWKSCluster *JWKSCluster     `json:",omitempty"`
}

// JWKSCluster configures the connections to a RemoteJWKS.
type JWKSCluster struct {
	DiscoveryType   string               `json:",omitempty"`
	ConnectTimeout  Nanoseconds          `json:",omitempty"`
	TLSCertificates *JWKSTLSCertificates `json:",omitempty"`
}

// JWKSTLSCertificates contains the CA used to verify a RemoteJWKS.
type JWKSTLSCertificates struct {
	CaCertificateProviderInstance *JWKSCAInstance `json:",omitempty"`
	TrustedCA                     *JWKSTrustedCA  `json:",omitempty"`
}

// JWKSCAInstance names a certificate provider in Envoy's configuration.
type JWKSCAInstance struct {
	InstanceName    string `json:",omitempty"`
	CertificateName string `json:",omitempty"`
}

// JWKSTrustedCA contains a CA certificate or its location. Exactly one field is set.
type JWKSTrustedCA struct {
	Filename            string `json:",omitempty"`
	EnvironmentVariable string `json:",omitempty"`
	InlineString        string `json:",omitempty"`
	InlineBytes         []byte `json:",omitempty"`
}

// JWKSRetryPolicy configures how a proxy retries fetching the keys.
type JWKSRetryPolicy struct {
	NumRetries         int               `json:",omitempty"`
	RetryPolicyBackOff *JWKSRetryBackOff `json:",omitempty"`
}

// JWKSRetryBackOff contains the backoff intervals between attempts.
type JWKSRetryBackOff struct {
	BaseInterval Nanoseconds `json:",omitempty"`
	MaxInterval  Nanoseconds `json:",omitempty"`
}

// JWTLocation specifies where a request carries the token. Exactly one field is set.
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

// JWTQueryParam is a query parameter that contains the token.
type JWTQueryParam struct {
	Name string `json:",omitempty"`
}

// JWTCookie is a cookie that contains the token.
type JWTCookie struct {
	Name string `json:",omitempty"`
}

// JWTForwarding names the header in which the service receives the token's payload.
type JWTForwarding struct {
	HeaderName              string `json:",omitempty"`
	PadForwardPayloadHeader bool
}

// JWTCacheConfig contains the number of verified tokens that a proxy caches.
type JWTCacheConfig struct {
	Size int `json:",omitempty"`
}
