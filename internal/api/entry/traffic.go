package entry

// ServiceResolver determines which instances of a service receive its traffic.
type ServiceResolver struct {
	// A timeout of 0 means the default.
	ConnectTimeout Duration `json:",omitempty"`
	RequestTimeout Duration `json:",omitempty"`
	Head
	DefaultSubset string `json:",omitempty"`
	// Subsets contains groups of instances by their names.
	Subsets map[string]Subset `json:",omitempty"`
	// Redirect replaces the service with another one. The rest of the entry then has no effect.
	Redirect *Redirect `json:",omitempty"`
	// Failover specifies, by subset or "*" for all, where traffic goes when instances are unhealthy.
	Failover map[string]Failover `json:",omitempty"`
	// PrioritizeByLocality must be empty, as in Consul Community Edition.
	PrioritizeByLocality *LocalityPriority `json:",omitempty"`
	LoadBalancer         *LoadBalancer     `json:",omitempty"`
	Tail
}

// Subset is a group of the instances of a service.
type Subset struct {
	// Filter is a filter expression as in the service health API; "" selects all instances.
	Filter      string `json:",omitempty"`
	OnlyPassing bool   `json:",omitempty"`
}

// Redirect names the service that replaces another one. Empty fields default to those of the original.
type Redirect struct {
	Service       string `json:",omitempty"`
	ServiceSubset string `json:",omitempty"`
	Datacenter    string `json:",omitempty"`
	Peer          string `json:",omitempty"`
	// Namespace, Partition and SamenessGroup must be empty, as in Consul Community Edition.
	Namespace     string `json:",omitempty"`
	Partition     string `json:",omitempty"`
	SamenessGroup string `json:",omitempty"`
}

// Failover specifies where traffic goes when instances are unhealthy. Either Targets or the other fields are set.
type Failover struct {
	Service       string           `json:",omitempty"`
	ServiceSubset string           `json:",omitempty"`
	Datacenters   []string         `json:",omitempty"`
	Targets       []FailoverTarget `json:",omitempty"`
	// Policy is rejected, as in Consul Community Edition.
	Policy *FailoverPolicy `json:",omitempty"`
	// Namespace and SamenessGroup must be empty, as in Consul Community Edition.
	Namespace     string `json:",omitempty"`
	SamenessGroup string `json:",omitempty"`
}

// FailoverTarget is a fallback for unhealthy instances. Empty fields default to those of the original.
type FailoverTarget struct {
	Service       string `json:",omitempty"`
	ServiceSubset string `json:",omitempty"`
	Datacenter    string `json:",omitempty"`
	Peer          string `json:",omitempty"`
	// Namespace and Partition must be empty, as in Consul Community Edition.
	Namespace string `json:",omitempty"`
	Partition string `json:",omitempty"`
}

// LoadBalancer configures how a proxy selects an instance.
type LoadBalancer struct {
	// Policy is random, round_robin, least_request, ring_hash, maglev, or "" for the default.
	Policy             string              `json:",omitempty"`
	RingHashConfig     *RingHashConfig     `json:",omitempty"`
	LeastRequestConfig *LeastRequestConfig `json:",omitempty"`
	HashPolicies       []HashPolicy        `json:",omitempty"`
}

// RingHashConfig contains the ring size limits for the ring_hash policy.
type RingHashConfig struct {
	MinimumRingSize uint64 `json:",omitempty"`
	MaximumRingSize uint64 `json:",omitempty"`
}

// LeastRequestConfig contains the number of instances that the policy least_request compares.
type LeastRequestConfig struct {
	ChoiceCount uint32 `json:",omitempty"`
}

// HashPolicy specifies the request attribute that is hashed to select an instance.
type HashPolicy struct {
	// Field is header, cookie, query_parameter, or "" with SourceIP.
	Field        string        `json:",omitempty"`
	FieldValue   string        `json:",omitempty"`
	CookieConfig *CookieConfig `json:",omitempty"`
	SourceIP     bool          `json:",omitempty"`
	Terminal     bool          `json:",omitempty"`
}

// CookieConfig contains the properties of a cookie that the proxy creates.
type CookieConfig struct {
	Session bool        `json:",omitempty"`
	TTL     Nanoseconds `json:",omitempty"`
	Path    string      `json:",omitempty"`
}

// ServiceSplitter splits the traffic to a service.
type ServiceSplitter struct {
	Head
	Splits []Split
	Tail
}

// Split is a share of the requests to a service.
type Split struct {
	// Weight is a percentage, a multiple of 0.01. The sum of all is 100.
	Weight float32
	// Service is "" for the entry's own service.
	Service       string `json:",omitempty"`
	ServiceSubset string `json:",omitempty"`
	// Namespace and Partition are stored, but do not affect which instances receive the requests.
	Namespace       string         `json:",omitempty"`
	Partition       string         `json:",omitempty"`
	RequestHeaders  *HeaderChanges `json:",omitempty"`
	ResponseHeaders *HeaderChanges `json:",omitempty"`
}

// HeaderChanges describes modifications to request or response headers.
type HeaderChanges struct {
	Add    map[string]string `json:",omitempty"`
	Set    map[string]string `json:",omitempty"`
	Remove []string          `json:",omitempty"`
}

// ServiceRouter selects the service for each request. The first matching route is used; other requests go to the
// service itself.
type ServiceRouter struct {
	Head
	Routes []Route
	Tail
}

// Route is a rule of a ServiceRouter. Without Match it matches all requests.
type Route struct {
	Match       *RouteMatch       `json:",omitempty"`
	Destination *RouteDestination `json:",omitempty"`
}

// RouteMatch contains the condition of a Route.
type RouteMatch struct {
	HTTP *HTTPMatch `json:",omitempty"`
}

// HTTPMatch matches requests that meet all conditions. At most one of the paths is set.
type HTTPMatch struct {
	PathExact       string            `json:",omitempty"`
	PathPrefix      string            `json:",omitempty"`
	PathRegex       string            `json:",omitempty"`
	CaseInsensitive bool              `json:",omitempty"`
	Header          []HeaderMatch     `json:",omitempty"`
	QueryParam      []QueryParamMatch `json:",omitempty"`
	Methods         []string          `json:",omitempty"`
}

// HeaderMatch matches a header of requests. Exactly one of the conditions is set. Contains and IgnoreCase are only
// valid in intentions.
type HeaderMatch struct {
	Name       string
	Present    bool   `json:",omitempty"`
	Exact      string `json:",omitempty"`
	Prefix     string `json:",omitempty"`
	Suffix     string `json:",omitempty"`
	Contains   string `json:",omitempty"`
	Regex      string `json:",omitempty"`
	Invert     bool   `json:",omitempty"`
	IgnoreCase bool   `json:",omitempty"`
}

// QueryParamMatch matches a query parameter. Exactly one of the conditions is set.
type QueryParamMatch struct {
	Name    string
	Present bool   `json:",omitempty"`
	Exact   string `json:",omitempty"`
	Regex   string `json:",omitempty"`
}

// RouteDestination specifies where and how a Route sends requests. Empty names default to the entry's.
type RouteDestination struct {
	RequestTimeout Duration `json:",omitempty"`
	IdleTimeout    Duration `json:",omitempty"`
	Service        string   `json:",omitempty"`
	ServiceSubset  string   `json:",omitempty"`
	// Namespace and Partition are part of the target's name, but do not affect which instances receive the requests.
	Namespace             string         `json:",omitempty"`
	Partition             string         `json:",omitempty"`
	PrefixRewrite         string         `json:",omitempty"`
	NumRetries            uint32         `json:",omitempty"`
	RetryOnConnectFailure bool           `json:",omitempty"`
	RetryOn               []string       `json:",omitempty"`
	RetryOnStatusCodes    []uint32       `json:",omitempty"`
	RequestHeaders        *HeaderChanges `json:",omitempty"`
	ResponseHeaders       *HeaderChanges `json:",omitempty"`
}
