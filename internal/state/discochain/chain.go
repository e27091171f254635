// Package discochain computes discovery chains, which determine where traffic for a service goes.
//
// Compile reads the config entries of the service and of the services they reference. A router selects a service for
// each request, a splitter divides requests between services, and a resolver determines the instances and their
// failover targets. The package does not know which instances exist.
//
// Compile is a pure function of its arguments. It terminates for all entries, including cyclic ones. Limits bound the
// size of a chain.
//
// Source: the public documentation of discovery chains. Error messages are those that clients expect.
package discochain

import (
	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/entry"
)

// Chain is a compiled discovery chain: it determines where traffic for a service goes. Its JSON matches the public API.
type Chain struct {
	ServiceName string
	Namespace   string
	Partition   string
	Datacenter  string
	// CustomizationHash identifies the overrides that had an effect.
	CustomizationHash string `json:",omitempty"`
	// Default reports whether no router, splitter or resolver was used.
	Default bool `json:",omitempty"`
	// Protocol is the protocol shared by all services in the chain.
	Protocol string
	// ServiceMeta is the metadata of the service's defaults.
	ServiceMeta map[string]string `json:",omitempty"`
	// EnvoyExtensions lists those in the proxy-defaults, then those in the service's defaults.
	EnvoyExtensions []entry.EnvoyExtension `json:",omitempty"`
	// StartNode is the key of the first node.
	StartNode string
	Nodes     map[string]*Node
	Targets   map[string]*Target
	// Compile leaves the virtual addresses empty. They are part of the state.
	AutoVirtualIPs   []string
	ManualVirtualIPs []string
}

// The types of nodes.
const (
	TypeRouter   = "router"
	TypeSplitter = "splitter"
	TypeResolver = "resolver"
)

// Node is a decision in a chain.
type Node struct {
	Type string
	Name string
	// Routes is set for a router. The first matching route is used, and the last one matches all requests.
	Routes []*Route `json:",omitempty"`
	// Splits is set for a splitter.
	Splits []*Split `json:",omitempty"`
	// Resolver is set for a resolver.
	Resolver *Resolver `json:",omitempty"`
	// LoadBalancer is set for a resolver, and for a splitter with a resolver that selects instances by a hash.
	LoadBalancer *entry.LoadBalancer `json:",omitempty"`
}

// Route is a rule of a router.
type Route struct {
	Definition *entry.Route
	NextNode   string
}

// Split is a share of the requests to a splitter.
type Split struct {
	Definition *entry.Split
	// Weight is a percentage of all requests to the node. Definition contains that of the original splitter.
	Weight   float32 `json:",omitempty"`
	NextNode string
}

// Resolver determines the instances that receive traffic.
type Resolver struct {
	ConnectTimeout entry.Duration    `json:",omitempty"`
	RequestTimeout entry.Nanoseconds `json:",omitempty"`
	// Default reports whether the service has no resolver among the configuration entries.
	Default bool `json:",omitempty"`
	// Target is a key of Chain.Targets.
	Target   string
	Failover *Failover `json:",omitempty"`
}

// Failover lists the targets to fail over to, in order.
type Failover struct {
	Targets []string
	// Policy is copied from the entries and has no effect.
	Policy *entry.FailoverPolicy `json:",omitempty"`
}

// Target is a set of instances.
type Target struct {
	ConnectTimeout entry.Duration `json:",omitempty"`
	ID             string
	Service        string
	ServiceSubset  string `json:",omitempty"`
	Namespace      string
	Partition      string
	// Datacenter is "" if Peer is set.
	Datacenter string `json:",omitempty"`
	// Peer is the cluster of the instances, or "" for this one.
	Peer             string `json:",omitempty"`
	MeshGateway      api.MeshGateway
	Subset           entry.Subset
	TransparentProxy api.TransparentProxy
	// External reports whether SNI is the name of a service outside the mesh.
	External bool `json:",omitempty"`
	// SNI is the name in TLS handshakes with the instances.
	SNI string `json:",omitempty"`
	// Name is the target's name in proxy configuration.
	Name string `json:",omitempty"`
	// PrioritizeByLocality is copied from the entries and has no effect.
	PrioritizeByLocality *entry.LocalityPriority `json:",omitempty"`
}
