package topologyapi

import "github.com/ctl-sh/ctl/internal/state/catalog"

// Topology describes the calls to and from a service, as far as the catalog and the configuration entries determine them.
type Topology struct {
	Service string
	// Proxies are the instances through which the service takes part in the mesh.
	Proxies []Proxy
	// Calls contains those to the service, and then those from it. In both parts, those of an upstream come first, and the
	// last one is for all services that no other call names.
	Calls []*Call
	// Chains contains where calls go, by the name that the caller uses: for the service, and for all upstreams in Calls whose
	// name the token may read.
	Chains map[string]*Chain
}

// Proxy is a proxy of the service, or an instance that implements the protocol of the mesh itself.
type Proxy struct {
	Node    string
	ID      string
	Service string // name under which the proxy itself is registered
	Address string
	Port    int
	// Native is true for an instance that needs no proxy.
	Native bool `json:",omitempty"`
	// Transparent is true if the proxy receives all connections of its service, which then needs no upstreams.
	Transparent bool `json:",omitempty"`
	// Status is that of the worst check, and Reason describes it unless it passes.
	Status string
	Reason string `json:",omitempty"`
}

// All stands for all services that no other call names.
const All = "*"

// Call is the result for calls from one service to another.
type Call struct {
	From string
	To   string
	// Peer is the cluster of the other service, or "" for this one.
	Peer string `json:",omitempty"`
	// Upstream is the name that From uses, if it is known. It differs from To if a configuration entry redirects the calls.
	Upstream string `json:",omitempty"`
	// Datacenter is the one that the upstream names, or "".
	Datacenter string `json:",omitempty"`
	// Proxies is the number of proxies with the upstream. If it is 0, no registration asks for these calls.
	Proxies int `json:",omitempty"`
	// Address is where From connects to reach To, if all proxies have the same.
	Address string `json:",omitempty"`
	// Result is that of the intention, or of the default: Allow, Deny, or Permissions. It is "" if another cluster decides.
	Result string `json:",omitempty"`
	// Intention is the one that decides; nil if the default does, or if the token may not read it.
	Intention *Rule `json:",omitempty"`
	// Steps are the conditions for these calls, in the order in which they are checked. The calls work if all are met.
	Steps []Step

	// mode is that of mesh gateways in the upstream, or "" for that of the called service.
	mode string
}

// The results of intentions.
const (
	Allow       = "allow"
	Deny        = "deny"
	Permissions = "permissions" // the permissions of the intention decide about each request
)

// Rule identifies an intention.
type Rule struct {
	Source      string
	Peer        string `json:",omitempty"`
	Destination string
}

// Step is a condition for calls.
type Step struct {
	// Check is one of the constants below.
	Check string
	OK    bool
	// Text is a sentence without a full stop.
	Text string
	// Command changes a condition that is not met, or shows more about it; it may be "".
	Command string `json:",omitempty"`
}

// The conditions for calls.
const (
	CheckSource      = "source"      // the caller takes part in the mesh
	CheckUpstream    = "upstream"    // its proxy accepts connections for the other service
	CheckIntention   = "intention"   // the calls are allowed
	CheckExport      = "export"      // the other cluster may use the service
	CheckGateway     = "gateway"     // the gateways between both services are healthy
	CheckDestination = "destination" // the other service has healthy instances in the mesh
)

// Chain describes where the calls to a service go.
type Chain struct {
	Protocol string
	Rules    []Requests
	// Problem is the reason why the configuration entries contradict each other; Rules is then empty.
	Problem string `json:",omitempty"`
}

// Requests is a group of requests with the places where they go.
type Requests struct {
	Requests string // such as "GET /admin*", or "all"
	Shares   []Share
}

// Share is a part of requests. They go to the first target; the others replace an unhealthy one, in order.
type Share struct {
	Percent float32
	Targets []Target
}

// Target is a set of instances.
type Target struct {
	Service string
	Subset  string `json:",omitempty"`
	// Datacenter and Peer are "" for instances in the datacenter of the server. The others are not counted.
	Datacenter string `json:",omitempty"`
	Peer       string `json:",omitempty"`
	Instances  int
	Healthy    int
	// Problem is the reason why the instances are not counted, such as an invalid filter of the subset.
	Problem string `json:",omitempty"`

	// mode is that of mesh gateways.
	mode string
}

// elsewhere reports whether the instances are in another place, so that they are not counted.
func (t *Target) elsewhere() bool { return t.Datacenter != "" || t.Peer != "" }

// healthy reports whether proxies send calls to an instance: none of its checks is critical.
func healthy(h *catalog.Health) bool {
	for _, c := range h.Checks {
		if c.Status != catalog.Passing && c.Status != catalog.Warning {
			return false
		}
	}
	return true
}
