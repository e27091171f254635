package api

// Actions of an intention or of one of its permissions.
const (
	IntentionAllow = "allow"
	IntentionDeny  = "deny"
)

// ProxyModeTransparent is the Mode of a proxy that receives all traffic of its service.
const ProxyModeTransparent = "transparent"

// Destination types of upstreams.
const (
	UpstreamTypeService       = "service"
	UpstreamTypePreparedQuery = "prepared_query"
)

// Upstream is a service that a proxy makes available to its application. C is the Go type of its free-form settings,
// which some packages must preserve byte for byte and others interpret.
type Upstream[C any] struct {
	// DestinationType is service or prepared_query.
	DestinationType      string
	DestinationNamespace string `json:",omitempty"`
	DestinationPartition string `json:",omitempty"`
	DestinationPeer      string `json:",omitempty"`
	DestinationName      string
	// Datacenter is "" for the local datacenter.
	Datacenter string
	// LocalBindAddress is "" for 127.0.0.1.
	LocalBindAddress    string `json:",omitempty"`
	LocalBindPort       int    `json:",omitempty"`
	LocalBindSocketPath string `json:",omitempty"`
	// LocalBindSocketMode is octal, such as 0600.
	LocalBindSocketMode string `json:",omitempty"`
	Config              C      `json:",omitempty"`
	MeshGateway         MeshGateway
	// CentrallyConfigured marks an upstream that only config entries name.
	CentrallyConfigured bool `json:",omitempty"`
}

// MeshGateway selects the gateways that traffic to other datacenters uses: none, local or remote.
type MeshGateway struct {
	Mode string `json:",omitempty"`
}

// Expose lists the paths that clients can request without going through the mesh.
type Expose struct {
	Checks bool         `json:",omitempty"`
	Paths  []ExposePath `json:",omitempty"`
}

// ExposePath is one path of an Expose.
type ExposePath struct {
	ListenerPort    int    `json:",omitempty"`
	Path            string `json:",omitempty"`
	LocalPathPort   int    `json:",omitempty"`
	Protocol        string `json:",omitempty"`
	ParsedFromCheck bool   `json:",omitempty"`
}

// TransparentProxy configures how traffic to other addresses reaches a proxy.
type TransparentProxy struct {
	OutboundListenerPort int  `json:",omitempty"`
	DialedDirectly       bool `json:",omitempty"`
}

// AccessLogs configures a proxy's access logs.
type AccessLogs struct {
	Enabled             bool   `json:",omitempty"`
	DisableListenerLogs bool   `json:",omitempty"`
	Type                string `json:",omitempty"`
	Path                string `json:",omitempty"`
	JSONFormat          string `json:",omitempty"`
	TextFormat          string `json:",omitempty"`
}
