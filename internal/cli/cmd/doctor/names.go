package doctor

import (
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
)

// settledAfter is the time after which two agents with the same name and node id are no longer
// taken for one agent whose address changed.
const settledAfter = 60 // seconds

// nameConflict is a name that two running agents claim, as reported by an agent.
type nameConflict struct {
	Name, Holder, Refused       string
	SameNodeID                  bool
	FirstSecondsAgo, SecondsAgo float64
	evidence                    []string
}

// readNames collects the name conflicts that agents report.
func (c *cluster) readNames() {
	byAddress := map[[2]string]*nameConflict{}
	for _, v := range c.ok() {
		if v.gossip() == nil {
			continue
		}
		for _, n := range v.gossip().NameConflicts {
			if n.SameNodeID && n.FirstSecondsAgo < settledAfter {
				continue
			}
			if own, ok := v.ownAddress(); ok && hostOf(n.Refused) == own && !v.othersAlive() {
				v.excluded = true
			}
			key := [2]string{n.Holder, n.Refused}
			known := byAddress[key]
			if reverse := byAddress[[2]string{n.Refused, n.Holder}]; reverse != nil {
				// The name belongs to another agent now: the latest report counts.
				if reverse.SecondsAgo > n.SecondsAgo {
					reverse.Holder, reverse.Refused = n.Holder, n.Refused
				}
				known = reverse
			}
			if known == nil {
				known = &n
				byAddress[key] = known
				c.names = append(c.names, known)
			}
			known.evidence = append(known.evidence, fmt.Sprintf("%s reports that it refused the agent at %s %s ago, because the one at %s has the same name",
				v.where(), n.Refused, seconds(n.SecondsAgo), n.Holder))
		}
	}
}

// hostOf returns the IP address of host:port, or the zero address.
func hostOf(address string) netip.Addr {
	host, _, _ := net.SplitHostPort(address)
	ip, _ := netip.ParseAddr(host)
	return ip.Unmap()
}

// silence returns which agent gets no answer from the agent at a gossip address, or "" if there is
// none.
func (c *cluster) silence(address string) string {
	for _, v := range c.home() {
		for _, m := range v.members {
			if m.Status == statusFailed && net.JoinHostPort(m.Addr, strconv.Itoa(int(m.Port))) == address {
				return v.where() + " reports the agent at " + address + " as failed"
			}
		}
		for _, p := range v.again {
			if p.Address == address && p.PingError != "" && p.StreamError != "" {
				return v.where() + " gets no answer from " + address
			}
		}
	}
	return ""
}

func lowerFirst(s string) string { return strings.ToLower(s[:1]) + s[1:] }

func checkNames(c *cluster) []finding {
	var list []finding
	for _, n := range c.names {
		f := finding{
			Severity: critical, Check: "name", Subject: n.Name, Evidence: n.evidence,
			Summary: fmt.Sprintf("Two agents have the name %s: the one at %s is a member, the one at %s was refused.", n.Name, n.Holder, n.Refused),
			Fix:     fmt.Sprintf("Set another node_name on one of them, preferably the one at %s, and restart it.", n.Refused),
		}
		if n.SameNodeID {
			f.Fix = fmt.Sprintf("The data_dir of one is a copy of the other's: stop the copy, which is probably the agent at %s, empty its whole data_dir, set another node_name there, and restart it.", n.Refused)
		}
		if silent := c.silence(n.Holder); silent != "" {
			f.Summary = fmt.Sprintf("The agent at %s is waiting for the name %s: the one at %s had it and does not answer.", n.Refused, n.Name, n.Holder)
			f.Evidence = append(f.Evidence, silent)
			f.Fix = "Wait a minute and run the command again: a new agent can use the name 30 seconds after the old one was marked as failed. Only if both are meant to run: " + lowerFirst(f.Fix)
		}
		list = append(list, f)
	}
	return list
}
