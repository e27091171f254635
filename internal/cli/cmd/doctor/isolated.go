package doctor

import (
	"fmt"

	"github.com/ctl-sh/ctl/internal/api"
)

// isolatedAgent is an agent that is alone although the others have a working cluster. Its statements
// about leader, quorum and peers do not apply to their cluster.
type isolatedAgent struct {
	*agentView
	reason string // empty if no agent responds to it
}

// detectIsolatedAgents finds agents that were rejected by a cluster or have never reached another agent.
func (c *clusterState) detectIsolatedAgents() {
	for _, v := range c.reachableViews() {
		failures := v.joinFailures()
		if v.excluded || v.gossipDiagnosis() == nil || v.mayHaveOtherLiveMembers() || len(failures) == 0 {
			continue
		}
		reason := v.joinRejectionReason()
		if reason == "" && (v.leader != "" || len(v.members) > 1 || v.ownGossipTags()["cluster"] != "") {
			continue // it has a cluster, possibly as its last member
		}
		v.excluded = true
		c.isolated = append(c.isolated, &isolatedAgent{v, reason})
	}
}

// joinRejectionReason returns why other agents rejected this agent's join, or "" if they did not.
func (v *agentView) joinRejectionReason() string {
	for _, j := range v.gossipDiagnosis().Joins {
		for _, f := range j.Failures {
			if j.Pool == "lan" && (f.Reason == api.RejectedOtherCluster || f.Reason == api.RejectedCopiedData || f.Reason == api.RejectedNameReserved) {
				return f.Reason
			}
		}
	}
	return ""
}

func checkFailedJoins(c *clusterState) []finding {
	var list []finding
	for _, o := range c.isolated {
		f := finding{Severity: critical, Check: "join", Subject: o.nodeName(), Evidence: o.joinFailures()}
		switch o.reason {
		case api.RejectedCopiedData:
			f.Summary = o.nodeName() + " was rejected because its data_dir is a copy of another running agent's."
			f.Fix = fmt.Sprintf("Stop %s, delete everything in its data_dir, and restart it. No change is needed on the other agents.", o.nodeName())
		case api.RejectedOtherCluster:
			f.Summary = o.nodeName() + " was rejected because it belongs to a different cluster than the agents in its retry_join."
			f.Fix = fmt.Sprintf("If retry_join points to the wrong cluster, correct it. Otherwise, back up any data that "+
				"exists only on %s (run `ctl kv export -stale` on that node), stop the agent, move its data_dir aside, "+
				"and restart it. No change is needed on the other agents. See docs/how-to/add-and-remove-servers.md.", o.nodeName())
		case api.RejectedNameReserved:
			f.Summary = o.nodeName() + " cannot join yet because another agent with the same name failed recently and may come back."
			f.Fix = "Wait for the name to be released. This happens 30 seconds after the other agent fails. If both agents " +
				"should be running, give this agent a different node_name and restart it."
		default:
			f.Summary = o.nodeName() + " has not joined a cluster because none of its retry_join addresses respond."
			f.Fix = "Make sure retry_join lists the addresses of running servers. To join without a restart, run `ctl join " +
				"ADDRESS`. If the addresses are correct, start the agents at those addresses or open their gossip port " +
				"(8301, TCP and UDP)."
			if expect := o.ownGossipTags()["expect"]; expect != "" {
				f.Evidence = append(f.Evidence, "bootstrap_expect is "+expect)
				f.Fix += " A new cluster forms as soon as the number of servers set by bootstrap_expect have joined each other."
			}
		}
		list = append(list, f)
	}
	return list
}

// ownGossipTags returns the gossip tags that the agent publishes.
func (v *agentView) ownGossipTags() map[string]string {
	for _, m := range v.members {
		if m.Name == v.nodeName() {
			return m.Tags
		}
	}
	return nil
}

// removeRaftPeerAdvice returns the command that removes a Raft peer, with a warning about data loss.
func removeRaftPeerAdvice(id string) string {
	return "`ctl operator raft remove-peer -id " + id + "`. The server's data_dir may contain the only copy of some writes, " +
		"so keep it and recover those writes first. See docs/how-to/disaster-recovery.md"
}
