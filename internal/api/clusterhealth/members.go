package clusterhealth

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	consulapi "github.com/hashicorp/consul/api"

	"github.com/ctl-sh/ctl/internal/api"
)

// statusFailed is Serf's status code for failed members.
const statusFailed = 4

// ListMembers returns the members of the datacenter that q selects. Through gossip, an agent knows only the members of
// its own datacenter, whatever q selects; a server also knows the servers of other datacenters. The remaining members
// are read from their datacenter's catalog.
func ListMembers(client *consulapi.Client, q *consulapi.QueryOptions) ([]*consulapi.AgentMember, error) {
	// The official client accepts no options for members, but a raw query does.
	var local []*consulapi.AgentMember
	if _, err := client.Raw().Query("/v1/agent/members", &local, q); err != nil {
		return nil, err
	}
	inTargetDC := func(m *consulapi.AgentMember) bool { return strings.EqualFold(m.Tags["dc"], q.Datacenter) }
	if q.Datacenter == "" || slices.ContainsFunc(local, inTargetDC) {
		return local, nil
	}
	remoteOpts := *q
	remoteOpts.WaitIndex = 0
	servers, _, err := client.Health().Service(api.ConsulService, "", false, &remoteOpts)
	if err != nil {
		return nil, err
	}
	remoteOpts.Filter = `CheckID == "` + api.SerfHealthCheckID + `"`
	checks, _, err := client.Health().State(consulapi.HealthAny, &remoteOpts)
	if err != nil {
		return nil, err
	}
	wan, err := client.Agent().Members(true)
	if err != nil {
		return nil, err
	}
	members := map[string]*consulapi.AgentMember{}
	for _, m := range wan {
		if inTargetDC(m) {
			m.Name = m.Name[:max(0, len(m.Name)-len("."+q.Datacenter))]
			members[m.Name] = m
		}
	}
	for _, c := range checks {
		m := members[c.Node]
		if m == nil {
			m = &consulapi.AgentMember{Name: c.Node, Tags: map[string]string{"role": "node"}}
			members[c.Node] = m
		}
		m.Status = statusAlive
		if c.Status == api.Critical {
			m.Status = statusFailed
		}
	}
	for _, s := range servers {
		if m := members[s.Node.Node]; m != nil {
			m.Addr, m.Tags["role"], m.Tags["port"] = s.Node.Address, api.RoleServer, strconv.Itoa(s.Service.Port)
			if s.Service.Meta["read_replica"] == "true" {
				m.Tags[api.TagReadReplica] = "1"
			}
		}
	}
	return slices.Collect(maps.Values(members)), nil
}
