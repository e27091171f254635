package entry

// ServiceResolver determines the instances of a service that calls reach.
type ServiceResolver struct {
	// The timeouts are 0 for the default.
	ConnectTimeout Duration `json:",omitempty"`
	RequestTimeout Duration `json:",omitempty"`
	Head
	DefaultSubset string `json:",omitempty"`
	// Subsets contains groups of instances by their names.
	Subsets map[string]Subset `json:",omitempty"`
	// Redirect replaces the service by another one. The rest of the entry has no effect then.
	Redirect *Redirect `json:",omitempty"`
	// Failover contains, by subset or "*" for all, what replaces instances that are not healthy.
	Failover     map[string]Failover `json:",omitempty"`
	LoadBalancer *LoadBalancer       `json:",omitempty"`
	Tail
}

// Subset is a group of the instances of a service.
type Subset struct {
	// Filter is an expression like that of the HTTP API for the health of a service; "" selects all.
	Filter      string `json:",omitempty"`
	OnlyPassing bool   `json:",omitempty"`
}

// Redirect names the service that replaces another one. Empty fields are those of the replaced one.
type Redirect struct {
	Service       string `json:",omitempty"`
	ServiceSubset string `json:",omitempty"`
	Datacenter    string `json:",omitempty"`
	Peer          string `json:",omitempty"`
}

// Failover contains what replaces instances that are not healthy. Either Targets or other fields are set.
type Failover struct {
	Service       string           `json:",omitempty"`
	ServiceSubset string           `json:",omitempty"`
	Datacenters   []string         `json:",omitempty"`
	Targets       []FailoverTarget `json:",omitempty"`
	// Policy is refused, as in Consul's Community Edition.
	Policy *FailoverPolicy `json:",omitempty"`
}

// FailoverTarget is a replacement of instances that are not healthy. Empty fields are those of the replaced ones.
type FailoverTarget struct {
	Service       string `json:",omitempty"`
	ServiceSubset string `json:",omitempty"`
	Datacenter    string `json:",omitempty"`
	Peer          string `json:",omitempty"`
}

// LoadBalancer configures how a proxy selects an instance.
type LoadBalancer struct {
	// Policy is random, round_robin, least_request, ring_hash, maglev, or "" for the default.
	Policy             string              `json:",omitempty"`
	RingHashConfig     *RingHashConfig     `json:",omitempty"`
	LeastRequestConfig *LeastRequestConfig `json:",omitempty"`
	HashPolicies       []HashPolicy        `json:",omitempty"`
}

// RingHashConfig contains the limits of the ring of the policy ring_hash.
type RingHashConfig struct {
	MinimumRingSize uint64 `json:",omitempty"`
	MaximumRingSize uint64 `json:",omitempty"`
}

// LeastRequestConfig contains the number of instances that the policy least_request compares.
type LeastRequestConfig struct {
	ChoiceCount uint32 `json:",omitempty"`
}

// HashPolicy selects the part of a request whose hash selects the instance.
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

// ServiceSplitter divides the requests to a service.
type ServiceSplitter struct {
	Head
	Splits []Split
	Tail
}

// Split is a share of the requests to a service.
type Split struct {
	// Weight is a percentage, a multiple of 0.01. The sum of all is 100.
	Weight float32
	// Service is "" for the service of the entry.
	Service         string         `json:",omitempty"`
	ServiceSubset   string         `json:",omitempty"`
	RequestHeaders  *HeaderChanges `json:",omitempty"`
	ResponseHeaders *HeaderChanges `json:",omitempty"`
}

// HeaderChanges contains changes of the headers of a request or response.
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

// QueryParamMatch matches a parameter in the URL of requests. Exactly one of the conditions is set.
type QueryParamMatch struct {
	Name    string
	Present bool   `json:",omitempty"`
	Exact   string `json:",omitempty"`
	Regex   string `json:",omitempty"`
}

// RouteDestination is where a Route sends requests, and how. Empty names are those of the entry.
type RouteDestination struct {
	RequestTimeout Duration `json:",omitempty"`
	IdleTimeout    Duration `json:",omitempty"`
	Service        string   `json:",omitempty"`
	ServiceSubset  string   `json:",omitempty"`
	// Namespace and Partition are only set in compiled chains.
	Namespace             string         `json:",omitempty" entry:"-"`
	Partition             string         `json:",omitempty" entry:"-"`
	PrefixRewrite         string         `json:",omitempty"`
	NumRetries            uint32         `json:",omitempty"`
	RetryOnConnectFailure bool           `json:",omitempty"`
	RetryOn               []string       `json:",omitempty"`
	RetryOnStatusCodes    []uint32       `json:",omitempty"`
	RequestHeaders        *HeaderChanges `json:",omitempty"`
	ResponseHeaders       *HeaderChanges `json:",omitempty"`
}
