package source

// Topology describes the mesh traffic to and from one service. Consul agents do not provide it; with them only the
// intentions are known.
type Topology struct {
	Status `json:"-"`
	// Of is the service, as in Interest.Topology.
	Of      string `json:"-"`
	Proxies []*Proxy
	Flows   []*Flow `json:"Calls"`
	// Chains holds the discovery chains, by upstream name.
	Chains map[string]*Chain
}

// Proxy is a proxy of the service, or an instance that needs none.
type Proxy struct {
	Node, ID       string
	Port           int
	Status, Reason string
}

// Flow describes the traffic from one service to another. AllServices stands for the services that no other flow names.
type Flow struct {
	From, To string
	// Peer is the other service's cluster peer, or "" for the local cluster.
	Peer string `json:",omitempty"`
	// Upstream is the upstream name that From uses, if known, and Datacenter is that upstream's datacenter.
	Upstream   string `json:",omitempty"`
	Datacenter string `json:",omitempty"`
	// Proxies is the number of proxies with the upstream, and Address where From connects.
	Proxies int    `json:",omitempty"`
	Address string `json:",omitempty"`
	// Result is "allow", "deny", "permissions", or "" if another cluster decides.
	Result string `json:",omitempty"`
	// Intention is the intention that applies, or nil.
	Intention *struct{ Source, Peer, Destination string } `json:",omitempty"`
	// Steps are the conditions that the traffic must meet.
	Steps []FlowCondition
}

// FlowCondition is a condition that traffic must meet. Command changes it or shows details.
type FlowCondition struct {
	Check   string
	OK      bool
	Text    string
	Command string `json:",omitempty"`
}

// FirstUnmetCondition returns the first condition that is not met, or nil.
func (c *Flow) FirstUnmetCondition() *FlowCondition {
	for i := range c.Steps {
		if !c.Steps[i].OK {
			return &c.Steps[i]
		}
	}
	return nil
}

// Chain is a discovery chain: each route has splits, and each split has a target followed by its failover targets.
type Chain struct {
	Protocol string
	Rules    []Route
	Problem  string `json:",omitempty"`
}

// Route matches a group of requests, such as "GET /admin*", or "all".
type Route struct {
	Requests string
	Shares   []Split
}

// Split is a percentage of a route's requests.
type Split struct {
	Percent float32
	Targets []Target
}

// Target is a set of instances. Targets with a Datacenter or Peer are remote and not counted.
type Target struct {
	Service, Subset, Datacenter, Peer string
	Instances, Healthy                int
	Problem                           string
}
