package serviceapi

import (
	"encoding/json"

	"github.com/ctl-sh/ctl/internal/agent/local"
)

// The agent's routes omit other empty fields than the catalog's. The types in this file shadow those fields.

// agentProxy is the configuration of a proxy or gateway in the format of the agent's routes.
type agentProxy local.Proxy

// MarshalJSON implements json.Marshaler.
func (p *agentProxy) MarshalJSON() ([]byte, error) {
	type upstream struct {
		local.Upstream
		Datacenter string `json:",omitempty"`
	}
	type path struct {
		local.ExposePath
		ParsedFromCheck bool
	}
	type expose struct {
		Checks bool   `json:",omitempty"`
		Paths  []path `json:",omitempty"`
	}
	out := struct {
		*local.Proxy
		Mode      string     `json:",omitempty"`
		Upstreams []upstream `json:",omitempty"`
		Expose    expose
	}{Proxy: (*local.Proxy)(p), Mode: p.Mode, Expose: expose{Checks: p.Expose.Checks}}
	for _, u := range p.Upstreams {
		out.Upstreams = append(out.Upstreams, upstream{u, u.Datacenter})
	}
	for _, e := range p.Expose.Paths {
		out.Expose.Paths = append(out.Expose.Paths, path{e, e.ParsedFromCheck})
	}
	return json.Marshal(out)
}

// healthCheck is a check in the format of /v1/agent/health. As in Consul, it has only the fields of the check's state.
type healthCheck struct {
	Node        string
	CheckID     string
	Name        string
	Status      string
	Notes       string
	Output      string
	ServiceID   string
	ServiceName string
	ServiceTags []string
	Type        string
	ExposedPort int
	Definition  json.RawMessage
	CreateIndex uint64
	ModifyIndex uint64
}

// emptyDefinition is the Definition of every healthCheck.
var emptyDefinition = json.RawMessage(`{"Interval":"0s","Timeout":"0s","DeregisterCriticalServiceAfter":"0s",` +
	`"HTTP":"","Header":null,"Method":"","Body":"","TLSServerName":"","TLSSkipVerify":false,"TCP":"",` +
	`"TCPUseTLS":false,"UDP":"","GRPC":"","OSService":"","GRPCUseTLS":false}`)

func newHealthCheck(c *local.Check) healthCheck {
	return healthCheck{
		Node:        c.Node,
		CheckID:     c.CheckID,
		Name:        c.Name,
		Status:      c.Status,
		Notes:       c.Notes,
		Output:      c.Output,
		ServiceID:   c.ServiceID,
		ServiceName: c.ServiceName,
		ServiceTags: append([]string(nil), c.ServiceTags...),
		Definition:  emptyDefinition,
	}
}
