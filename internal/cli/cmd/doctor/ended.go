package doctor

import (
	"fmt"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api/health"
)

// heardLately is the number of seconds within which a member counts as just heard. In a large
// cluster an agent hears a particular member only now and then.
const heardLately = 60

// hasEnded reports whether the probe proves that the member's process has ended: it was heard
// lately, and now its host refuses connections to its port. A firewall would not have let the
// packets pass before.
func (p *probe) hasEnded() bool {
	// The text of the system's error contains this word on Unix and on Windows.
	return p.PingError != "" && strings.Contains(p.StreamError, "refused") && p.HeardSecondsAgo != nil && *p.HeardSecondsAgo < heardLately
}

// readEnded finds members that no longer run. Gossip reports them alive for some more seconds. A
// server has also ended if it answers neither the agents that were queried nor the other servers.
func (c *cluster) readEnded() {
	c.ended = map[string][]string{}
	reached := map[string]bool{}
	for _, v := range c.home() {
		if v.gossip() == nil {
			continue
		}
		for _, p := range v.gossip().Probes {
			if again, ok := v.again[p.Member]; ok {
				p = again
			}
			switch {
			case p.PingError == "":
				reached[p.Member] = true
			case p.hasEnded():
				c.ended[p.Member] = append(c.ended[p.Member], fmt.Sprintf("%s received a packet from %s %s ago, and now its host refuses connections to %s: the agent has ended",
					v.where(), p.Member, seconds(*p.HeardSecondsAgo), p.Address))
			case c.silent(p.Member):
				c.ended[p.Member] = append(c.ended[p.Member], fmt.Sprintf("%s answers neither the other servers nor %s", p.Member, v.where()))
			case p.StreamError == "":
				reached[p.Member] = true
			}
		}
	}
	for name := range c.ended {
		if reached[name] || c.view(name) != nil {
			delete(c.ended, name)
		}
	}
}

// silent reports whether the other servers get no answer from the server.
func (c *cluster) silent(name string) bool {
	return c.servers != nil && slices.ContainsFunc(c.servers.Missing, func(s *health.Server) bool { return s.Node == name })
}

// lost reports whether the servers have no quorum.
func (c *cluster) lost() bool {
	return c.servers != nil && c.servers.Voters > 0 && !c.servers.HasQuorum() &&
		// A server that answers the others is alive, even if the agent that was queried cannot reach it.
		!slices.ContainsFunc(c.servers.Missing, func(s *health.Server) bool { return s.LastIndex > 0 })
}
