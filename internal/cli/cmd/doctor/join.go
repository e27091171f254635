package doctor

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	consulapi "github.com/hashicorp/consul/api"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/cli"
)

// maxKeyRejectionAge is how long a rejection is considered current. An agent that cannot join retries every 30 seconds,
// or every retry_interval.
const maxKeyRejectionAge = 5 * time.Minute

// maxKeyRejectionAgeIfJoined is the age after which a rejection is ignored if its host has since become a member.
const maxKeyRejectionAgeIfJoined = time.Minute

// keyMismatch is an agent that cannot gossip with the others because of its gossip encryption key.
type keyMismatch struct {
	host          netip.Addr
	node          string // empty if unknown
	missingKey    bool   // it has no key, and the others have one
	unexpectedKey bool   // it has a key, and the others have none
	rejectedBy    string // node that rejects its gossip; may be empty
	evidence      []string
}

// detectGossipKeyMismatches finds agents that cannot join because of their gossip key, using their own reports and the
// rejections that other agents report.
func (c *clusterState) detectGossipKeyMismatches() {
	c.keyMismatchByHost = map[netip.Addr]*keyMismatch{}
	mismatchFor := func(host netip.Addr) *keyMismatch {
		k := c.keyMismatchByHost[host]
		if k == nil {
			k = &keyMismatch{host: host}
			c.keyMismatches = append(c.keyMismatches, k)
			c.keyMismatchByHost[host] = k
		}
		return k
	}
	for _, v := range c.reachableViews() {
		v.detectOwnGossipKeyMismatch(mismatchFor)
	}
	for _, v := range c.reachableViews() {
		if v.gossipDiagnosis() == nil || v.excluded {
			continue
		}
		for _, r := range v.gossipDiagnosis().Rejected {
			host, err := netip.ParseAddr(r.Host)
			ago := time.Duration(r.SecondsAgo * float64(time.Second))
			if err != nil || ago > maxKeyRejectionAge || ago > maxKeyRejectionAgeIfJoined && v.hasOtherLiveMemberAt(host) ||
				r.Reason != api.RejectedOtherKey && r.Reason != api.RejectedNoLocalKey && r.Reason != api.RejectedNoRemoteKey {
				continue
			}
			k := mismatchFor(host.Unmap())
			k.rejectedBy = cmp.Or(k.rejectedBy, v.nodeName())
			k.missingKey = k.missingKey || r.Reason == api.RejectedNoRemoteKey
			k.unexpectedKey = k.unexpectedKey || r.Reason == api.RejectedNoLocalKey
			times := "times"
			if r.Count == 1 {
				times = "time"
			}
			k.evidence = append(k.evidence, fmt.Sprintf("%s rejected gossip from %s %d %s, most recently %s ago: %s",
				v.nameAndAddress(), r.Host, r.Count, times, formatSeconds(r.SecondsAgo), describeGossipKeyRejection(r.Reason)))
		}
	}
	if len(c.keyMismatches) == 0 {
		return
	}
	for _, v := range c.reachableViews() {
		for _, m := range v.members {
			k := c.gossipKeyMismatchAt(m.Addr)
			if k == nil {
				continue
			}
			k.node = cmp.Or(k.node, m.Name)
			if m.Status == statusFailed {
				k.evidence = append(k.evidence, fmt.Sprintf("%s reports %s as failed", v.nameAndAddress(), m.Name))
			}
		}
	}
}

func describeGossipKeyRejection(reason string) string {
	switch reason {
	case api.RejectedNoLocalKey:
		return "the gossip is encrypted, but this agent has no key"
	case api.RejectedNoRemoteKey:
		return "the gossip is not encrypted, but this agent has a key"
	default:
		return "the gossip is encrypted with a key that this agent does not have"
	}
}

// detectOwnGossipKeyMismatch records a mismatch if the agent itself cannot join because of its gossip key.
func (v *agentView) detectOwnGossipKeyMismatch(mismatchFor func(netip.Addr) *keyMismatch) {
	if v.gossipDiagnosis() == nil || v.mayHaveOtherLiveMembers() {
		return
	}
	addr, ok := v.advertiseAddr()
	if !ok {
		return
	}
	for _, j := range v.gossipDiagnosis().Joins {
		for _, f := range j.Failures {
			if j.Pool != "lan" || f.Reason != api.RejectedOtherKey && f.Reason != api.RejectedNoLocalKey && f.Reason != api.RejectedNoRemoteKey {
				continue
			}
			k := mismatchFor(addr)
			k.node, v.excluded = v.nodeName(), true
			k.missingKey = k.missingKey || f.Reason == api.RejectedNoLocalKey
			k.unexpectedKey = k.unexpectedKey || f.Reason == api.RejectedNoRemoteKey
			if len(k.evidence) >= maxEvidence {
				continue
			}
			k.evidence = append(k.evidence, fmt.Sprintf("%s failed to join after %s: %s: %s", v.nameAndAddress(),
				cli.Pluralize(j.Attempts, "attempt", "attempts"), f.Address, collapseWhitespace(f.Error)))
		}
	}
}

func (v *agentView) mayHaveOtherLiveMembers() bool {
	return v.filtered || slices.ContainsFunc(v.members, func(m *consulapi.AgentMember) bool { return m.Name != v.nodeName() && m.Status == statusAlive })
}

// advertiseAddr returns the gossip address that the agent advertises.
func (v *agentView) advertiseAddr() (netip.Addr, bool) {
	for _, m := range v.members {
		if m.Name == v.nodeName() {
			a, err := netip.ParseAddr(m.Addr)
			return a.Unmap(), err == nil
		}
	}
	return netip.Addr{}, false
}

// hasOtherLiveMemberAt reports whether the agent lists another live member at host.
func (v *agentView) hasOtherLiveMemberAt(host netip.Addr) bool {
	return slices.ContainsFunc(v.members, func(m *consulapi.AgentMember) bool {
		a, err := netip.ParseAddr(m.Addr)
		return err == nil && a.Unmap() == host && m.Status == statusAlive && m.Name != v.nodeName()
	})
}

// gossipKeyMismatchAt returns the key mismatch of the agent at address, or nil.
func (c *clusterState) gossipKeyMismatchAt(address string) *keyMismatch {
	a, err := netip.ParseAddr(strings.Trim(address, "[]"))
	if err != nil {
		return nil
	}
	return c.keyMismatchByHost[a.Unmap()]
}

func checkGossipKeys(c *clusterState) []finding {
	var list []finding
	for _, k := range c.keyMismatches {
		name := "the agent at " + k.host.String()
		if k.node != "" {
			name = fmt.Sprintf("%s (%s)", k.node, k.host)
		}
		whose := cmp.Or(k.rejectedBy, "any member")
		f := finding{
			Severity: critical, Check: "gossip-key", Subject: cmp.Or(k.node, k.host.String()), Evidence: k.evidence,
			Summary: capitalizeLeadingThe(name) + " uses a different gossip encryption key than the other agents, so they " +
				"cannot read each other's messages.",
			Fix: fmt.Sprintf("On %s, set encrypt to the cluster's key (run `ctl keyring list` on %s to see it). If "+
				"serf/local.keyring exists in its data_dir, move that file aside, because it overrides encrypt. Then restart the agent.",
				name, whose),
		}
		switch {
		case k.missingKey:
			f.Summary = capitalizeLeadingThe(name) + " cannot join because it has no gossip encryption key and the other agents require one."
			f.Fix = fmt.Sprintf("On %s, set encrypt to the cluster's key (run `ctl keyring list` on %s to see it). Then restart the agent.", name, whose)
		case k.unexpectedKey:
			f.Summary = capitalizeLeadingThe(name) + " cannot join because it has a gossip encryption key and the other agents do not."
			f.Fix = fmt.Sprintf("On %s, remove the encrypt setting and delete serf/local.keyring from data_dir. Better still, "+
				"enable gossip encryption on all the other agents. See docs/how-to/encrypt-gossip.md.", name)
		}
		if k.node == "" {
			f.Fix += " If this address is not one of your agents, an unknown process is trying to join. Block its access to the gossip port."
		}
		list = append(list, f)
	}
	return list
}

func capitalizeLeadingThe(s string) string {
	if rest, ok := strings.CutPrefix(s, "the "); ok {
		return "The " + rest
	}
	return s
}

// checkRetryJoinAddresses finds retry_join addresses that belong to no member, because the agent there is down or
// unreachable. Host names and cloud providers are not resolved, because another host may resolve them differently.
// Gossip key problems are reported by checkGossipKeys.
func checkRetryJoinAddresses(c *clusterState) []finding {
	var list []finding
	for _, v := range c.reachableViews() {
		if v.excluded || v.filtered {
			continue
		}
		missing := v.nonMemberRetryJoinAddresses(c)
		failures := v.joinFailures()
		if len(missing) == 0 && (len(failures) == 0 || v.mayHaveOtherLiveMembers()) {
			continue
		}
		f := finding{
			Severity: warning, Check: "join", Subject: v.nodeName(),
			Fix: "Check that an agent is running at that address and that its gossip port (8301) is reachable. To rule out a " +
				"gossip encryption key mismatch, compare `ctl keyring list` on both agents and look for \"decrypt\" in the " +
				"log (`ctl monitor`). Remove unused addresses from retry_join.",
		}
		if len(missing) > 0 {
			f.Summary = fmt.Sprintf("%s lists addresses in retry_join that do not belong to any member: %s.", v.nodeName(), strings.Join(missing, ", "))
			f.Evidence = []string{fmt.Sprintf("retry_join on %s includes %s", v.nameAndAddress(), strings.Join(missing, ", ")), fmt.Sprintf("none of the %d known members match", len(v.members))}
		} else {
			f.Summary = fmt.Sprintf("%s cannot join a cluster because none of its retry_join addresses respond.", v.nodeName())
		}
		f.Evidence = append(f.Evidence, failures...)
		list = append(list, f)
	}
	return list
}

// nonMemberRetryJoinAddresses returns the retry_join addresses that belong to no member, except those with a gossip key
// mismatch.
func (v *agentView) nonMemberRetryJoinAddresses(c *clusterState) []string {
	if len(v.settings.retryJoin) == 0 {
		return nil
	}
	known := map[netip.Addr]bool{}
	for _, m := range v.members {
		if a, err := netip.ParseAddr(m.Addr); err == nil {
			known[a.Unmap()] = true
		}
	}
	var missing []string
	for _, address := range v.settings.retryJoin {
		host := address
		if h, _, err := net.SplitHostPort(address); err == nil {
			host = h
		}
		a, err := netip.ParseAddr(strings.Trim(host, "[]"))
		if err == nil && !known[a.Unmap()] && !slices.Contains(missing, address) && c.gossipKeyMismatchAt(host) == nil {
			missing = append(missing, address)
		}
	}
	return missing
}

// maxEvidence is the maximum number of failed addresses in a finding: a provider in retry_join may
// return a thousand.
const maxEvidence = 10

// joinFailures returns the errors of the agent's last attempt to join, if it has not joined since.
func (v *agentView) joinFailures() []string {
	var list []string
	if v.gossipDiagnosis() == nil {
		return nil
	}
	for _, j := range v.gossipDiagnosis().Joins {
		for _, f := range j.Failures {
			if j.Pool == "lan" && j.State != "joined" {
				list = append(list, fmt.Sprintf("%s failed to join after %s: %s: %s", v.nameAndAddress(),
					cli.Pluralize(j.Attempts, "attempt", "attempts"), f.Address, collapseWhitespace(f.Error)))
			}
		}
	}
	if more := len(list) - maxEvidence; more > 0 {
		list = append(list[:maxEvidence], fmt.Sprintf("and %d more", more))
	}
	return list
}

// collapseWhitespace puts a multi-line error on one line.
func collapseWhitespace(text string) string { return strings.Join(strings.Fields(text), " ") }
