package doctor

import (
	"fmt"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/health"
)

// recentContactSeconds is the age up to which a member's last packet counts as recent. In a large cluster, an agent
// receives packets from any one member only occasionally.
const recentContactSeconds = 60

// provesProcessExited reports whether the probe proves that the member's process has exited: it sent a packet recently,
// and now its host refuses connections to its port. A firewall would have blocked that packet too.
func provesProcessExited(p api.ProbeResult) bool {
	// The system error contains this word on both Unix and Windows.
	return p.PingError != "" && strings.Contains(p.StreamError, "refused") && p.HeardSecondsAgo != nil && *p.HeardSecondsAgo < recentContactSeconds
}

// detectExitedMembers finds members that are no longer running, which gossip reports as alive for a few more seconds. A
// server also counts as exited if it responds to neither the queried agents nor the other servers.
func (c *clusterState) detectExitedMembers() {
	c.exited = map[string][]string{}
	reached := map[string]bool{}
	for _, v := range c.localDCViews() {
		if v.gossipDiagnosis() == nil {
			continue
		}
		for _, p := range v.gossipDiagnosis().Probes {
			if reprobe, ok := v.reprobes[p.Member]; ok {
				p = reprobe
			}
			switch {
			case p.PingError == "":
				reached[p.Member] = true
			case provesProcessExited(p):
				c.exited[p.Member] = append(c.exited[p.Member], fmt.Sprintf("%s received a packet from %s %s ago, but connections to %s "+
					"are now refused, so the agent has exited",
					v.nameAndAddress(), p.Member, formatSeconds(*p.HeardSecondsAgo), p.Address))
			case c.isServerUnresponsive(p.Member):
				c.exited[p.Member] = append(c.exited[p.Member], fmt.Sprintf("%s is not responding to the other servers or to %s", p.Member, v.nameAndAddress()))
			case p.StreamError == "":
				reached[p.Member] = true
			}
		}
	}
	for name := range c.exited {
		if reached[name] || c.viewForNode(name) != nil {
			delete(c.exited, name)
		}
	}
}

// isServerUnresponsive reports whether the named server fails to respond to the other servers.
func (c *clusterState) isServerUnresponsive(name string) bool {
	return c.servers != nil && slices.ContainsFunc(c.servers.Missing, func(s *health.Server) bool { return s.Node == name })
}

func (c *clusterState) hasLostQuorum() bool {
	return c.servers != nil && c.servers.Voters > 0 && !c.servers.HasQuorum() &&
		// A server that responds to the others is alive, even if the queried agent cannot reach it.
		!slices.ContainsFunc(c.servers.Missing, func(s *health.Server) bool { return s.LastIndex > 0 })
}
