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
			f.Summary = o.nodeName() + " was refused: its data_dir is a copy of that of another running agent."
			f.Fix = fmt.Sprintf("Stop %s, empty its whole data_dir, and restart it. No change is needed on the other agents.", o.nodeName())
		case api.RejectedOtherCluster:
			f.Summary = o.nodeName() + " was refused: it belongs to another cluster than the agents in its retry_join."
			f.Fix = fmt.Sprintf("If retry_join names the wrong cluster, correct it. Otherwise save the data that only %s has (`ctl kv export -stale` there), stop it, move its data_dir away, and restart it: "+
				"\"Two clusters with data\" in docs/how-to/add-and-remove-servers.md. No change is needed on the other agents.", o.nodeName())
		case api.RejectedNameReserved:
			f.Summary = o.nodeName() + " cannot join yet: another agent with the same name has just failed and may return."
			f.Fix = "Wait: it can use the name 30 seconds after the other agent failed. If both are meant to run, set another node_name here and restart it."
		default:
			f.Summary = o.nodeName() + " has not joined a cluster: none of the addresses in its retry_join answers."
			f.Fix = "Correct the addresses in retry_join: they must be those of running servers; `ctl join ADDRESS` joins one without a restart. If an address is correct, start the agent there or open its gossip port (8301, TCP and UDP)."
			if expect := o.ownGossipTags()["expect"]; expect != "" {
				f.Evidence = append(f.Evidence, "bootstrap_expect is "+expect)
				f.Fix += " If there is no cluster yet: it starts as soon as bootstrap_expect servers have found each other."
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
	return "`ctl operator raft remove-peer -id " + id + "`. Its data_dir may contain the only copy of some writes: keep it, and save them first as described in docs/how-to/disaster-recovery.md"
}
