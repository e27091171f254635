package clusterhealth

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/api/health"
	"github.com/hashicorp/consul/api"
)

// failed is the status of failed members, as numbered by Serf.
const failed = 4

// Members returns the members of the datacenter that q selects. From gossip, an agent knows all members of its
// own datacenter only, whatever q selects, and a server also the servers of the others. The other members are
// in the catalog of their datacenter.
func Members(client *api.Client, q *api.QueryOptions) ([]*api.AgentMember, error) {
	// The official client accepts no options for members, but a raw query does.
	var own []*api.AgentMember
	if _, err := client.Raw().Query("/v1/agent/members", &own, q); err != nil {
		return nil, err
	}
	isThere := func(m *api.AgentMember) bool { return strings.EqualFold(m.Tags["dc"], q.Datacenter) }
	if q.Datacenter == "" || slices.ContainsFunc(own, isThere) {
		return own, nil
	}
	there := *q
	there.WaitIndex = 0
	servers, _, err := client.Health().Service("consul", "", false, &there)
	if err != nil {
		return nil, err
	}
	there.Filter = `CheckID == "` + health.SerfHealth + `"`
	checks, _, err := client.Health().State(api.HealthAny, &there)
	if err != nil {
		return nil, err
	}
	wan, err := client.Agent().Members(true)
	if err != nil {
		return nil, err
	}
	members := map[string]*api.AgentMember{}
	for _, m := range wan {
		if isThere(m) {
			m.Name = m.Name[:max(0, len(m.Name)-len("."+q.Datacenter))]
			members[m.Name] = m
		}
	}
	for _, c := range checks {
		m := members[c.Node]
		if m == nil {
			m = &api.AgentMember{Name: c.Node, Tags: map[string]string{"role": "node"}}
			members[c.Node] = m
		}
		m.Status = alive
		if c.Status == api.HealthCritical {
			m.Status = failed
		}
	}
	for _, s := range servers {
		if m := members[s.Node.Node]; m != nil {
			m.Addr, m.Tags["role"], m.Tags["port"] = s.Node.Address, "consul", strconv.Itoa(s.Service.Port)
		}
	}
	return slices.Collect(maps.Values(members)), nil
}
