package doctor

import (
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
)

// addressChangeGraceSeconds is how long two agents with the same name and node ID are assumed to be one agent whose
// address changed.
const addressChangeGraceSeconds = 60

// nameConflict is a name that two running agents claim, as reported by an agent.
type nameConflict struct {
	api.NameConflict
	evidence []string
}

func (c *clusterState) collectNameConflicts() {
	byAddress := map[[2]string]*nameConflict{}
	for _, v := range c.reachableViews() {
		if v.gossipDiagnosis() == nil {
			continue
		}
		for _, n := range v.gossipDiagnosis().NameConflicts {
			if n.SameNodeID && n.FirstSecondsAgo < addressChangeGraceSeconds {
				continue
			}
			if addr, ok := v.advertiseAddr(); ok && parseHostIP(n.Rejected) == addr && !v.mayHaveOtherLiveMembers() {
				v.excluded = true
			}
			key := [2]string{n.Holder, n.Rejected}
			known := byAddress[key]
			if reverse := byAddress[[2]string{n.Rejected, n.Holder}]; reverse != nil {
				// The name belongs to another agent now: the latest report counts.
				if reverse.SecondsAgo > n.SecondsAgo {
					reverse.Holder, reverse.Rejected = n.Holder, n.Rejected
				}
				known = reverse
			}
			if known == nil {
				known = &nameConflict{NameConflict: n}
				byAddress[key] = known
				c.nameConflicts = append(c.nameConflicts, known)
			}
			known.evidence = append(known.evidence, fmt.Sprintf("%s rejected the agent at %s %s ago because the agent at %s has the same name",
				v.nameAndAddress(), n.Rejected, formatSeconds(n.SecondsAgo), n.Holder))
		}
	}
}

// parseHostIP returns the IP address in host:port, or the zero address.
func parseHostIP(address string) netip.Addr {
	host, _, _ := net.SplitHostPort(address)
	ip, _ := netip.ParseAddr(host)
	return ip.Unmap()
}

// evidenceOfNoResponse names an agent that gets no response from the gossip address, or returns "" if there is none.
func (c *clusterState) evidenceOfNoResponse(address string) string {
	for _, v := range c.localDCViews() {
		for _, m := range v.members {
			if m.Status == statusFailed && net.JoinHostPort(m.Addr, strconv.Itoa(int(m.Port))) == address {
				return v.nameAndAddress() + " reports the agent at " + address + " as failed"
			}
		}
		for _, p := range v.reprobes {
			if p.Address == address && p.PingError != "" && p.StreamError != "" {
				return v.nameAndAddress() + " gets no response from " + address
			}
		}
	}
	return ""
}

func lowerFirst(s string) string { return strings.ToLower(s[:1]) + s[1:] }

func checkNameConflicts(c *clusterState) []finding {
	var list []finding
	for _, n := range c.nameConflicts {
		f := finding{
			Severity: critical, Check: "name", Subject: n.Name, Evidence: n.evidence,
			Summary: fmt.Sprintf("Two agents are named %s. The agent at %s is a member, and the agent at %s was rejected.", n.Name, n.Holder, n.Rejected),
			Fix:     fmt.Sprintf("Change node_name on one of the agents, preferably the one at %s, and restart it.", n.Rejected),
		}
		if n.SameNodeID {
			f.Fix = fmt.Sprintf("One agent's data_dir was copied from the other. Stop the agent that uses the copy (probably "+
				"the one at %s), delete everything in its data_dir, change its node_name, and restart it.", n.Rejected)
		}
		if evidence := c.evidenceOfNoResponse(n.Holder); evidence != "" {
			f.Summary = fmt.Sprintf("The agent at %s is waiting for the name %s to be released by the agent at %s, which is not responding.", n.Rejected, n.Name, n.Holder)
			f.Evidence = append(f.Evidence, evidence)
			f.Fix = "Wait a minute and run doctor again. The name is released 30 seconds after the old agent is marked as " +
				"failed. If both agents should be running: " + lowerFirst(f.Fix)
		}
		list = append(list, f)
	}
	return list
}
