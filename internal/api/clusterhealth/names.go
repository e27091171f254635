package clusterhealth

import (
	"context"
	"fmt"
	"slices"

	"github.com/hashicorp/consul/api"
)

const (
	// retryTime is a time in which a refused agent tries to join again.
	retryTime = 2 * 60 // seconds
	// moveTime is the time in which an agent that has changed its address may look like two.
	moveTime = 60 // seconds
)

// SharedNames lists the names that two running agents have, such as "c1 (10.0.0.7:8301 is a member,
// 10.0.0.8:8301 was refused)". The queried agent knows those that it refused itself; one of Consul reports
// none.
func SharedNames(ctx context.Context, get Get, members []*api.AgentMember) []string {
	var diagnosis struct {
		Gossip *struct {
			NameConflicts []struct {
				Name, Holder, Refused       string
				SameNodeID                  bool
				FirstSecondsAgo, SecondsAgo float64
			}
		}
	}
	// No member has this name, so that the agent does not probe any.
	if get(ctx, "/v1/ctl/diagnose?member=-", &diagnosis) != nil || diagnosis.Gossip == nil {
		return nil
	}
	var list []string
	for _, c := range diagnosis.Gossip.NameConflicts {
		runs := slices.ContainsFunc(members, func(m *api.AgentMember) bool { return m.Name == c.Name && m.Status == alive })
		if runs && c.SecondsAgo < retryTime && (!c.SameNodeID || c.FirstSecondsAgo >= moveTime) {
			list = append(list, fmt.Sprintf("%s (%s is a member, %s was refused)", c.Name, c.Holder, c.Refused))
		}
	}
	slices.Sort(list)
	return slices.Compact(list)
}
