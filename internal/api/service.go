package api

// ConsulService is the ID and the name of the service that the leader registers for each server. It is reserved.
const ConsulService = "consul"

// Kinds of services. An ordinary service has the kind "", for which a definition may also use KindTypical.
const (
	KindTypical            = "typical"
	KindConnectProxy       = "connect-proxy"
	KindMeshGateway        = "mesh-gateway"
	KindIngressGateway     = "ingress-gateway"
	KindTerminatingGateway = "terminating-gateway"
	KindAPIGateway         = "api-gateway"
)

// ReservedMetaPrefix is the prefix of the node and service metadata keys that are reserved for agents.
const ReservedMetaPrefix = "consul-"

// VirtualAddressTag is the name of a service's virtual IP among the tagged addresses of an instance.
const VirtualAddressTag = "consul-virtual"

// Address is a tagged address of a service instance: its address for one kind of client.
type Address struct {
	Address string
	Port    int
}

// Weights are the weights of an instance in DNS answers, by its health.
type Weights struct {
	Passing int
	Warning int
}

// Locality is the location of a node or an instance, for clients that prefer nearby ones.
type Locality struct {
	Region string
	Zone   string
}

// ConnectNative is whether a service integrates natively with the mesh, without a proxy.
type ConnectNative struct {
	Native bool `json:",omitempty"`
}
