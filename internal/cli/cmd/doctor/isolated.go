package doctor

import (
	"fmt"
)

// Reasons that an agent reports if it and the agents it is to join form separate clusters.
const (
	otherCluster = "other-cluster"
	copiedData   = "copied-data-dir"
	nameKept     = "name-kept"
)

// isolatedAgent is an agent that is alone although the others have a working cluster. Its statements
// about leader, quorum and peers do not apply to their cluster.
type isolatedAgent struct {
	*view
	reason string // empty if no agent answers it
}

// readIsolated finds agents that were refused by a cluster or have never reached another agent.
func (c *cluster) readIsolated() {
	for _, v := range c.ok() {
		failures := v.joinFailures()
		if v.excluded || v.gossip() == nil || v.othersAlive() || len(failures) == 0 {
			continue
		}
		reason := v.refusal()
		if reason == "" && (v.leader != "" || len(v.members) > 1 || v.ownTags()["cluster"] != "") {
			continue // it has a cluster, possibly as its last member
		}
		v.excluded = true
		c.isolated = append(c.isolated, &isolatedAgent{v, reason})
	}
}

// refusal returns the reason why the agents that it reached refused it, or "" if they did not.
func (v *view) refusal() string {
	for _, j := range v.gossip().Joins {
		for _, f := range j.Failures {
			if j.Pool == "lan" && (f.Reason == otherCluster || f.Reason == copiedData || f.Reason == nameKept) {
				return f.Reason
			}
		}
	}
	return ""
}

func checkOutsiders(c *cluster) []finding {
	var list []finding
	for _, o := range c.isolated {
		f := finding{Severity: critical, Check: "join", Subject: o.node(), Evidence: o.joinFailures()}
		switch o.reason {
		case copiedData:
			f.Summary = o.node() + " was refused: its data_dir is a copy of that of another running agent."
			f.Fix = fmt.Sprintf("Stop %s, empty its whole data_dir, and restart it. No change is needed on the other agents.", o.node())
		case otherCluster:
			f.Summary = o.node() + " was refused: it belongs to another cluster than the agents in its retry_join."
			f.Fix = fmt.Sprintf("If retry_join names the wrong cluster, correct it. Otherwise save the data that only %s has (`ctl kv export -stale` there), stop it, move its data_dir away, and restart it: "+
				"\"Two clusters with data\" in docs/how-to/grow-and-shrink.md. No change is needed on the other agents.", o.node())
		case nameKept:
			f.Summary = o.node() + " cannot join yet: another agent with the same name has just failed and may return."
			f.Fix = "Wait: it can use the name 30 seconds after the other agent failed. If both are meant to run, set another node_name here and restart it."
		default:
			f.Summary = o.node() + " has not joined a cluster: none of the addresses in its retry_join answers."
			f.Fix = "Correct the addresses in retry_join: they must be those of running servers; `ctl join ADDRESS` joins one without a restart. If an address is correct, start the agent there or open its gossip port (8301, TCP and UDP)."
			if expect := o.ownTags()["expect"]; expect != "" {
				f.Evidence = append(f.Evidence, "bootstrap_expect is "+expect)
				f.Fix += " If there is no cluster yet: it starts as soon as bootstrap_expect servers have found each other."
			}
		}
		list = append(list, f)
	}
	return list
}

// ownTags returns the gossip tags that the agent publishes.
func (v *view) ownTags() map[string]string {
	for _, m := range v.members {
		if m.Name == v.node() {
			return m.Tags
		}
	}
	return nil
}

// removePeer returns the command that removes a Raft peer, with a warning about data that may be
// lost.
func removePeer(id string) string {
	return "`ctl operator raft remove-peer -id " + id + "`. Its data_dir may contain the only copy of some writes: keep it, and save them first as described in docs/how-to/recover.md"
}
