package doctor

import (
	"fmt"
	"maps"
	"slices"

	"github.com/hashicorp/consul/api"
)

// opinion is the state of one member as reported by all agents.
type opinion struct {
	member        *api.AgentMember // as the first agent that has it reports it
	alive, failed []*view
	absent        []*view // agents that do not have it as a member
	have          int     // number of agents that have it
	itself        *view   // the member's own view; nil if it was not queried
}

// split reports whether agents disagree about the member, or report it as failed although it
// answers.
func (o *opinion) split() bool {
	return len(o.failed) > 0 && (len(o.alive) > 0 || o.itself != nil) || len(o.alive) > 0 && len(o.absent) > 0
}

// opinionsOf returns the state of each member as other agents report it, by its name. A member's
// own opinion is ignored, because it always considers itself alive.
func opinionsOf(views []*view) []*opinion {
	byName := map[string]*opinion{}
	for _, v := range views {
		for _, m := range v.members {
			o := byName[m.Name]
			if o == nil {
				o = &opinion{member: m}
				byName[m.Name] = o
			}
			o.have++
			switch {
			case v.node() == m.Name:
				o.itself = v
			case m.Status == statusAlive:
				o.alive = append(o.alive, v)
			case m.Status == statusFailed:
				o.failed = append(o.failed, v)
			}
		}
	}
	var list []*opinion
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		o := byName[name]
		for _, v := range views {
			if o.have < len(views) && !v.has(name) {
				o.absent = append(o.absent, v)
			}
		}
		if o.itself != nil && len(o.alive) == 0 && len(o.absent) > 0 {
			o.alive = append(o.alive, o.itself) // it is running, but others do not have it as a member
		}
		list = append(list, o)
	}
	return list
}

// has reports whether the agent has a member with that name.
func (v *view) has(name string) bool {
	if v.names == nil {
		v.names = make(map[string]bool, len(v.members))
		for _, m := range v.members {
			v.names[m.Name] = true
		}
	}
	return v.names[name]
}

func checkGossip(c *cluster) []finding {
	var list []finding
	troubles := c.troubles()
	for _, o := range c.opinions {
		if !o.split() || c.ended[o.member.Name] != nil || pairsExplain(troubles, o) {
			continue
		}
		f := finding{
			Severity: critical, Check: "gossip", Subject: o.member.Name,
			Summary: fmt.Sprintf("Agents disagree about %s (%s): gossip is blocked between some agents.", o.member.Name, o.member.Addr),
			Fix:     "Open the gossip port (8301, TCP and UDP) in both directions between the agents listed. If an agent does not have another as a member, also compare their gossip keys (`ctl keyring list`) and retry_join. Right after a failure this resolves by itself: run the command again.",
		}
		if o.itself == nil && len(o.failed) > 0 {
			f.Summary = fmt.Sprintf("Agents disagree about %s (%s): it has just stopped, or gossip is blocked between some agents.", o.member.Name, o.member.Addr)
			f.Fix = fmt.Sprintf("Check whether the agent is still running (`systemctl status ctl` on %s), and start it if not. If it is: %s", o.member.Name, lowerFirst(f.Fix))
		}
		for _, part := range []struct {
			views []*view
			text  string
		}{{o.failed, "reports it as failed"}, {o.absent, "does not have it as a member"}, {o.alive, "reports it as alive"}} {
			for _, v := range part.views {
				if v != o.itself {
					f.Evidence = append(f.Evidence, v.where()+" "+part.text)
				}
			}
		}
		if o.itself != nil {
			f.Evidence = append(f.Evidence, "it answers HTTP requests at "+o.itself.address)
		}
		list = append(list, f)
	}
	return list
}
