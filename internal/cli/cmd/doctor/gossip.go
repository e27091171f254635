package doctor

import (
	"fmt"
	"maps"
	"slices"

	"github.com/hashicorp/consul/api"
)

// memberReports is one member's status as reported by each agent.
type memberReports struct {
	member        *api.AgentMember // as reported by the first agent that lists it
	alive, failed []*agentView
	absent        []*agentView // agents that do not list it
	numReports    int          // number of agents that list it
	selfView      *agentView   // the member's own view; nil if it was not queried
}

// hasDisagreement reports whether agents disagree about the member, or report it as failed although it responds.
func (o *memberReports) hasDisagreement() bool {
	return len(o.failed) > 0 && (len(o.alive) > 0 || o.selfView != nil) || len(o.alive) > 0 && len(o.absent) > 0
}

// collectMemberReports returns each member's status as other agents report it, sorted by name. A member's report about
// itself is ignored, because it always considers itself alive.
func collectMemberReports(views []*agentView) []*memberReports {
	byName := map[string]*memberReports{}
	for _, v := range views {
		for _, m := range v.members {
			o := byName[m.Name]
			if o == nil {
				o = &memberReports{member: m}
				byName[m.Name] = o
			}
			o.numReports++
			switch {
			case v.nodeName() == m.Name:
				o.selfView = v
			case m.Status == statusAlive:
				o.alive = append(o.alive, v)
			case m.Status == statusFailed:
				o.failed = append(o.failed, v)
			}
		}
	}
	var list []*memberReports
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		o := byName[name]
		for _, v := range views {
			if o.numReports < len(views) && !v.hasMember(name) {
				o.absent = append(o.absent, v)
			}
		}
		if o.selfView != nil && len(o.alive) == 0 && len(o.absent) > 0 {
			o.alive = append(o.alive, o.selfView) // it is running, but others do not list it
		}
		list = append(list, o)
	}
	return list
}

func (v *agentView) hasMember(name string) bool {
	if v.memberNames == nil {
		v.memberNames = make(map[string]bool, len(v.members))
		for _, m := range v.members {
			v.memberNames[m.Name] = true
		}
	}
	return v.memberNames[name]
}

func checkMembershipAgreement(c *clusterState) []finding {
	var list []finding
	links := c.findBrokenLinks()
	for _, o := range c.memberReports {
		if !o.hasDisagreement() || c.exited[o.member.Name] != nil || brokenLinksExplainDisagreement(links, o) {
			continue
		}
		f := finding{
			Severity: critical, Check: "gossip", Subject: o.member.Name,
			Summary: fmt.Sprintf("Agents disagree about the status of %s (%s). Gossip is blocked between some agents.", o.member.Name, o.member.Addr),
			Fix: "Open the gossip port (8301, TCP and UDP) in both directions between the listed agents. If one agent " +
				"does not list another as a member, also compare their gossip encryption keys (`ctl keyring list`) and " +
				"retry_join settings. Agents can disagree briefly after a failure, so run doctor again to confirm.",
		}
		if o.selfView == nil && len(o.failed) > 0 {
			f.Summary = fmt.Sprintf("Agents disagree about the status of %s (%s). Either it has just stopped, or gossip is "+
				"blocked between some agents.", o.member.Name, o.member.Addr)
			f.Fix = fmt.Sprintf("Check whether the agent is still running (`systemctl status ctl` on %s), and start it if it "+
				"is not. If it is running, %s", o.member.Name, lowerFirst(f.Fix))
		}
		for _, part := range []struct {
			views []*agentView
			text  string
		}{{o.failed, "reports it as failed"}, {o.absent, "does not list it as a member"}, {o.alive, "reports it as alive"}} {
			for _, v := range part.views {
				if v != o.selfView {
					f.Evidence = append(f.Evidence, v.nameAndAddress()+" "+part.text)
				}
			}
		}
		if o.selfView != nil {
			f.Evidence = append(f.Evidence, "it responds to HTTP requests at "+o.selfView.address)
		}
		list = append(list, f)
	}
	return list
}
