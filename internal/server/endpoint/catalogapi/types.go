package catalogapi

import (
	"encoding/json"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/catalog"
)

// Response row types. The fields, their order and which empty ones are omitted match the public API. Field names are
// also the selectors of filter expressions.

// nodeServices is the response for one node; nil if it does not exist.
type nodeServices struct {
	Node     *catalog.Node
	Services map[string]*nodeService
}

// nodeServiceList is nodeServices with a list instead of a map; for an unknown node, both fields are null.
type nodeServiceList struct {
	Node     *catalog.Node
	Services []*nodeService
}

// nodeService is an instance in the response for its node.
type nodeService struct {
	Kind              string `json:",omitempty"`
	ID                string
	Service           string
	Tags              []string
	Address           string
	TaggedAddresses   catalog.Addresses `json:",omitempty"`
	Meta              catalog.Labels
	Port              int                 `json:",omitempty"`
	Ports             []catalog.NamedPort `json:",omitempty"`
	SocketPath        string              `json:",omitempty"`
	Weights           catalog.Weights
	EnableTagOverride bool
	Locality          *catalog.Locality `json:",omitempty"`
	Proxy             proxyConfig
	Connect           api.ConnectNative
	PeerName          string
	CreateIndex       uint64
	ModifyIndex       uint64
}

func newNodeService(s *catalog.Service) *nodeService {
	return &nodeService{
		Kind:              s.Kind,
		TaggedAddresses:   s.TaggedAddresses,
		SocketPath:        s.SocketPath,
		Proxy:             newProxyConfig(s),
		Connect:           api.ConnectNative{Native: s.ConnectNative},
		ID:                s.ID,
		Service:           s.Service,
		Tags:              emptyIfNil(s.Tags),
		Address:           s.Address,
		Meta:              s.Meta,
		Port:              s.Port,
		Ports:             s.Ports,
		Weights:           s.Weights,
		EnableTagOverride: s.EnableTagOverride,
		Locality:          s.Locality,
		CreateIndex:       s.CreateIndex,
		ModifyIndex:       s.ModifyIndex,
	}
}

// serviceNode is an instance with the fields of its node, in one flat object.
type serviceNode struct {
	ID                       string
	Node                     string
	Address                  string
	Datacenter               string
	TaggedAddresses          catalog.Labels
	NodeMeta                 catalog.Labels
	ServiceKind              string
	ServiceID                string
	ServiceName              string
	ServiceTags              []string
	ServiceAddress           string
	ServiceTaggedAddresses   catalog.Addresses `json:",omitempty"`
	ServiceWeights           catalog.Weights
	ServiceMeta              catalog.Labels
	ServicePort              int
	ServicePorts             []catalog.NamedPort `json:",omitempty"`
	ServiceSocketPath        string
	ServiceEnableTagOverride bool
	ServiceProxy             proxyConfig
	ServiceConnect           api.ConnectNative
	ServiceLocality          *catalog.Locality
	PeerName                 string `json:",omitempty"`
	CreateIndex              uint64
	ModifyIndex              uint64
}

func newFlatInstanceRow(in catalog.Instance) *serviceNode {
	n, s := in.Node, in.Service
	row := &serviceNode{
		ID:                       n.ID,
		Node:                     n.Node,
		Address:                  n.Address,
		Datacenter:               n.Datacenter,
		PeerName:                 n.PeerName,
		TaggedAddresses:          n.TaggedAddresses,
		NodeMeta:                 n.Meta,
		ServiceKind:              s.Kind,
		ServiceTaggedAddresses:   s.TaggedAddresses,
		ServiceSocketPath:        s.SocketPath,
		ServiceProxy:             newProxyConfig(s),
		ServiceConnect:           api.ConnectNative{Native: s.ConnectNative},
		ServiceID:                s.ID,
		ServiceName:              s.Service,
		ServiceTags:              emptyIfNil(s.Tags),
		ServiceAddress:           s.Address,
		ServiceWeights:           s.Weights,
		ServiceMeta:              s.Meta,
		ServicePort:              s.Port,
		ServicePorts:             s.Ports,
		ServiceEnableTagOverride: s.EnableTagOverride,
		ServiceLocality:          s.Locality,
		CreateIndex:              s.CreateIndex,
		ModifyIndex:              s.ModifyIndex,
	}
	if row.ServiceMeta == nil {
		row.ServiceMeta = catalog.Labels{}
	}
	return row
}

// healthCheck is a check in responses.
type healthCheck struct {
	api.Check
	ExposedPort int
	PeerName    string `json:",omitempty"`
	Definition  json.RawMessage
	CreateIndex uint64
	ModifyIndex uint64
}

func newHealthCheck(c *catalog.Check) *healthCheck {
	row := toHealthCheck(c)
	return &row
}

func toHealthCheck(c *catalog.Check) healthCheck {
	row := healthCheck{
		Check:       toAPICheck(c),
		ExposedPort: c.ExposedPort,
		Definition:  c.Definition,
		CreateIndex: c.CreateIndex,
		ModifyIndex: c.ModifyIndex,
	}
	row.ServiceTags = emptyIfNil(row.ServiceTags)
	if len(row.Definition) == 0 {
		row.Definition = json.RawMessage("{}")
	}
	return row
}

func toAPICheck(c *catalog.Check) api.Check {
	return api.Check{
		Node:        c.Node,
		CheckID:     c.CheckID,
		Name:        c.Name,
		Status:      c.Status,
		Notes:       c.Notes,
		Output:      c.Output,
		ServiceID:   c.ServiceID,
		ServiceName: c.ServiceName,
		ServiceTags: c.ServiceTags,
		Type:        c.Type,
		Interval:    c.Interval,
		Timeout:     c.Timeout,
	}
}

// instanceHealth is an instance with its node and checks.
type instanceHealth struct {
	Node    *catalog.Node
	Service *nodeService
	Checks  []*healthCheck
}

func newInstanceHealth(h *catalog.Health) *instanceHealth {
	row := &instanceHealth{
		Node:    h.Node,
		Service: newNodeService(h.Service),
		Checks:  make([]*healthCheck, len(h.Checks)),
	}
	row.Service.PeerName = h.Node.PeerName
	for i, c := range h.Checks {
		row.Checks[i] = newHealthCheck(c)
		row.Checks[i].PeerName = h.Node.PeerName
	}
	return row
}
