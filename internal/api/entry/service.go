package entry

import (
	"reflect"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
)

// ServiceDefaults contains a service's settings, for its own proxies and its downstreams.
type ServiceDefaults struct {
	Head
	// Protocol is tcp, http, http2 or grpc; "" is tcp. Services without this entry use the protocol in ProxyDefaults.
	Protocol string
	// Mode is "" for the default, direct or transparent.
	Mode             string `json:",omitempty"`
	TransparentProxy api.TransparentProxy
	// MutualTLSMode is "", strict or permissive.
	MutualTLSMode string `json:",omitempty"`
	MeshGateway   api.MeshGateway
	Expose        api.Expose
	ExternalSNI   string `json:",omitempty"`
	// UpstreamConfig contains settings for this service's upstreams.
	UpstreamConfig *UpstreamSettings `json:",omitempty"`
	// Destination is set for a service outside the mesh.
	Destination *Destination `json:",omitempty"`
	// A limit of 0 means the proxy's default.
	MaxInboundConnections     int              `json:",omitempty"`
	LocalConnectTimeoutMs     int              `json:",omitempty"`
	LocalRequestTimeoutMs     int              `json:",omitempty"`
	BalanceInboundConnections string           `json:",omitempty"`
	EnvoyExtensions           []EnvoyExtension `json:",omitempty"`
	Tail
}

// UpstreamSettings contains settings for a service's upstreams.
type UpstreamSettings struct {
	// Overrides applies to the named services, and Defaults to all others.
	Overrides []*Upstream `json:",omitempty"`
	Defaults  *Upstream   `json:",omitempty"`
}

// Upstream contains settings for an upstream service.
type Upstream struct {
	Name                       string `json:",omitempty"`
	Peer                       string
	EnvoyListenerJSON          string              `json:",omitempty"`
	EnvoyClusterJSON           string              `json:",omitempty"`
	Protocol                   string              `json:",omitempty"`
	ConnectTimeoutMs           int                 `json:",omitempty"`
	Limits                     *UpstreamLimits     `json:",omitempty"`
	PassiveHealthCheck         *PassiveHealthCheck `json:",omitempty"`
	MeshGateway                api.MeshGateway
	BalanceOutboundConnections string `json:",omitempty"`
}

// UpstreamLimits limits the connections to a service. nil means the proxy's default; 0 does not.
type UpstreamLimits struct {
	MaxConnections        *int `json:",omitempty"`
	MaxPendingRequests    *int `json:",omitempty"`
	MaxConcurrentRequests *int `json:",omitempty"`
}

// PassiveHealthCheck configures when a proxy ejects an instance that returns errors.
type PassiveHealthCheck struct {
	Interval                Nanoseconds  `json:",omitempty"`
	MaxFailures             uint32       `json:",omitempty"`
	EnforcingConsecutive5xx *uint32      `json:",omitempty"`
	MaxEjectionPercent      *uint32      `json:",omitempty"`
	BaseEjectionTime        *Nanoseconds `json:",omitempty"`
}

// Destination contains the addresses of a service outside the mesh.
type Destination struct {
	Addresses []string `json:",omitempty"`
	Port      int      `json:",omitempty"`
}

// EnvoyExtension changes the configuration of Envoy proxies.
type EnvoyExtension struct {
	Name          string
	Required      bool
	Arguments     map[string]any
	ConsulVersion string
	EnvoyVersion  string
}

// ProxyDefaults contains settings of all proxies. Its name is GlobalName.
type ProxyDefaults struct {
	Head
	// Config contains free-form settings. "protocol" is the default protocol of all services.
	Config map[string]any
	// Protocol is accepted and ignored, as in Consul.
	Protocol         string `json:"-" entry:"computed"`
	Mode             string `json:",omitempty"`
	TransparentProxy api.TransparentProxy
	MutualTLSMode    string `json:",omitempty"`
	MeshGateway      api.MeshGateway
	Expose           api.Expose
	AccessLogs       api.AccessLogs
	EnvoyExtensions  []EnvoyExtension `json:",omitempty"`
	FailoverPolicy   *FailoverPolicy  `json:",omitempty"`
	// PrioritizeByLocality must be empty, as in Consul Community Edition.
	PrioritizeByLocality *LocalityPriority `json:",omitempty"`
	Tail
}

// DefaultProtocol returns the protocol in Config in lower case, or "". e can be nil.
func (e *ProxyDefaults) DefaultProtocol() string {
	if e == nil {
		return ""
	}
	protocol, _ := e.decodeProtocol() // a stored entry can have an invalid value, which counts as none
	return strings.ToLower(protocol)
}

// decodeProtocol returns the protocol in Config. Its key is case-insensitive.
func (e *ProxyDefaults) decodeProtocol() (string, error) {
	if protocol, ok := e.Config["protocol"].(string); ok {
		return protocol, nil
	}
	var d decoder
	var protocol string
	for _, key := range sortedKeys(e.Config) {
		if strings.EqualFold(key, "protocol") && e.Config[key] != nil {
			d.decodeValue("protocol", e.Config[key], reflect.ValueOf(&protocol).Elem())
		}
	}
	return protocol, d.err()
}

// LocalityPriority selects whether proxies prefer nearby instances.
type LocalityPriority struct {
	Mode string `json:",omitempty"`
}

// FailoverPolicy selects the order in which failover uses its targets.
type FailoverPolicy struct {
	Mode    string   `json:",omitempty"`
	Regions []string `json:",omitempty"`
}
