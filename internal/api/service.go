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
