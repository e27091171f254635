package clusterhealth

import (
	"context"
	"fmt"
	"slices"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/hashicorp/consul/api"
)

const (
	// rejoinWindowSeconds is the time within which a rejected agent retries its join.
	rejoinWindowSeconds = 2 * 60
	// addressChangeSeconds is how long an agent that changed its address may look like two agents.
	addressChangeSeconds = 60
)

// ReadNameConflicts lists the node names used by two running agents, such as "c1 (10.0.0.7:8301 is a member,
// 10.0.0.8:8301 was rejected)". The queried agent knows only the conflicts that it rejected itself; a Consul agent
// reports none.
func ReadNameConflicts(ctx context.Context, agent *client.Client, members []*api.AgentMember) []string {
	// No member has this name, so that the agent does not probe any.
	diagnosis, err := agent.Diagnose(ctx, "-")
	if err != nil || diagnosis.Gossip == nil {
		return nil
	}
	var list []string
	for _, c := range diagnosis.Gossip.NameConflicts {
		isAlive := slices.ContainsFunc(members, func(m *api.AgentMember) bool { return m.Name == c.Name && m.Status == statusAlive })
		if isAlive && c.SecondsAgo < rejoinWindowSeconds && (!c.SameNodeID || c.FirstSecondsAgo >= addressChangeSeconds) {
			list = append(list, fmt.Sprintf("%s (%s is a member, %s was rejected)", c.Name, c.Holder, c.Rejected))
		}
	}
	slices.Sort(list)
	return slices.Compact(list)
}
