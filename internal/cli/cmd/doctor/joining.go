package doctor

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/consul/api"
)

// keyRecent is the time for which a refusal is considered current. An agent that cannot join
// retries every 30 seconds, or every retry_interval.
const keyRecent = 5 * time.Minute

// keyStale is the age from which a refusal is ignored if its host has become a member in the
// meantime.
const keyStale = time.Minute

// Reasons of refused gossip, as the agent reports them.
const (
	otherKey   = "other-key"
	noKeyHere  = "no-key-here"
	noKeyThere = "no-key-there"
)

// keyTrouble is an agent that cannot exchange gossip with the others because of its gossip key.
type keyTrouble struct {
	host     netip.Addr
	node     string // empty if unknown
	keyless  bool   // it has no key, and the others have one
	keyed    bool   // it has a key, and the others have none
	refusing string // node that refuses its gossip; may be empty
	evidence []string
}

// readKeys finds agents that cannot join because of their gossip key, from the refusals that other
// agents report and from their own reports.
func (c *cluster) readKeys() {
	c.byHost = map[netip.Addr]*keyTrouble{}
	trouble := func(host netip.Addr) *keyTrouble {
		k := c.byHost[host]
		if k == nil {
			k = &keyTrouble{host: host}
			c.keys = append(c.keys, k)
			c.byHost[host] = k
		}
		return k
	}
	for _, v := range c.ok() {
		v.readOwnKey(trouble)
	}
	for _, v := range c.ok() {
		if v.gossip() == nil || v.excluded {
			continue
		}
		for _, r := range v.gossip().Refused {
			host, err := netip.ParseAddr(r.Host)
			ago := time.Duration(r.SecondsAgo * float64(time.Second))
			if err != nil || ago > keyRecent || ago > keyStale && v.aliveAt(host) ||
				r.Reason != otherKey && r.Reason != noKeyHere && r.Reason != noKeyThere {
				continue
			}
			k := trouble(host.Unmap())
			k.refusing = cmp.Or(k.refusing, v.node())
			k.keyless = k.keyless || r.Reason == noKeyThere
			k.keyed = k.keyed || r.Reason == noKeyHere
			times := "times"
			if r.Count == 1 {
				times = "time"
			}
			k.evidence = append(k.evidence, fmt.Sprintf("%s refused gossip from %s %d %s, most recently %s ago: %s",
				v.where(), r.Host, r.Count, times, seconds(r.SecondsAgo), refusedText(r.Reason)))
		}
	}
	if len(c.keys) == 0 {
		return
	}
	for _, v := range c.ok() {
		for _, m := range v.members {
			k := c.keptOut(m.Addr)
			if k == nil {
				continue
			}
			k.node = cmp.Or(k.node, m.Name)
			if m.Status == statusFailed {
				k.evidence = append(k.evidence, fmt.Sprintf("%s reports %s as failed", v.where(), m.Name))
			}
		}
	}
}

func refusedText(reason string) string {
	switch reason {
	case noKeyHere:
		return "it is encrypted, and this agent has no key"
	case noKeyThere:
		return "it is not encrypted, and this agent has a key"
	default:
		return "it is encrypted with a key that this agent does not have"
	}
}

// readOwnKey checks whether the agent itself cannot join because of its key.
func (v *view) readOwnKey(trouble func(netip.Addr) *keyTrouble) {
	if v.gossip() == nil || v.othersAlive() {
		return
	}
	own, ok := v.ownAddress()
	if !ok {
		return
	}
	for _, j := range v.gossip().Joins {
		for _, f := range j.Failures {
			if j.Pool != "lan" || f.Reason != otherKey && f.Reason != noKeyHere && f.Reason != noKeyThere {
				continue
			}
			k := trouble(own)
			k.node, v.excluded = v.node(), true
			k.keyless = k.keyless || f.Reason == noKeyHere
			k.keyed = k.keyed || f.Reason == noKeyThere
			if len(k.evidence) >= maxEvidence {
				continue
			}
			k.evidence = append(k.evidence, fmt.Sprintf("%s tried %d times to join, and is alone: %s: %s", v.where(), j.Attempts, f.Address, oneLine(f.Error)))
		}
	}
}

func (v *view) othersAlive() bool {
	return v.filtered || slices.ContainsFunc(v.members, func(m *api.AgentMember) bool { return m.Name != v.node() && m.Status == statusAlive })
}

// ownAddress returns the gossip address that the agent advertises.
func (v *view) ownAddress() (netip.Addr, bool) {
	for _, m := range v.members {
		if m.Name == v.node() {
			a, err := netip.ParseAddr(m.Addr)
			return a.Unmap(), err == nil
		}
	}
	return netip.Addr{}, false
}

// aliveAt reports whether the agent has another alive member at the address.
func (v *view) aliveAt(host netip.Addr) bool {
	return slices.ContainsFunc(v.members, func(m *api.AgentMember) bool {
		a, err := netip.ParseAddr(m.Addr)
		return err == nil && a.Unmap() == host && m.Status == statusAlive && m.Name != v.node()
	})
}

// keptOut returns the entry for the agent at an address, or nil.
func (c *cluster) keptOut(address string) *keyTrouble {
	a, err := netip.ParseAddr(strings.Trim(address, "[]"))
	if err != nil {
		return nil
	}
	return c.byHost[a.Unmap()]
}

func checkKeys(c *cluster) []finding {
	var list []finding
	for _, k := range c.keys {
		name := "the agent at " + k.host.String()
		if k.node != "" {
			name = fmt.Sprintf("%s (%s)", k.node, k.host)
		}
		whose := cmp.Or(k.refusing, "one of them")
		f := finding{
			Severity: critical, Check: "gossip-key", Subject: cmp.Or(k.node, k.host.String()), Evidence: k.evidence,
			Summary: upper(name) + " has a different gossip key than the others, so they cannot read each other's messages.",
			Fix: fmt.Sprintf("Set encrypt of %s to the key of the others, which `ctl keyring list` on %s shows. A file serf/local.keyring in data_dir overrides encrypt: move it away. Then restart that agent.",
				name, whose),
		}
		switch {
		case k.keyless:
			f.Summary = upper(name) + " has no gossip key, and the others have one: it cannot join."
			f.Fix = fmt.Sprintf("Set encrypt of %s to the key of the others (`ctl keyring list` on %s), and restart it.", name, whose)
		case k.keyed:
			f.Summary = upper(name) + " has a gossip key, and the others have none: it cannot join."
			f.Fix = fmt.Sprintf("Remove encrypt from the configuration of %s, and the file serf/local.keyring from its data_dir; or, better, set the key on all other agents: docs/how-to/encrypt-gossip.md.", name)
		}
		if k.node == "" {
			f.Fix += " If that address is not one of your agents, an unknown program is trying to join: block its access to the gossip port."
		}
		list = append(list, f)
	}
	return list
}

func upper(s string) string {
	if rest, ok := strings.CutPrefix(s, "the "); ok {
		return "The " + rest
	}
	return s
}

// checkJoin finds addresses in retry_join that do not belong to a member: the agent there does not
// run or cannot be reached. Host names and cloud providers are not resolved, because another
// machine may resolve them differently. Problems with gossip keys are reported by checkKeys.
func checkJoin(c *cluster) []finding {
	var list []finding
	for _, v := range c.ok() {
		if v.excluded || v.filtered {
			continue
		}
		missing := v.notJoined(c)
		failures := v.joinFailures()
		if len(missing) == 0 && (len(failures) == 0 || v.othersAlive()) {
			continue
		}
		f := finding{
			Severity: warning, Check: "join", Subject: v.node(),
			Fix: "The agent there is not running, its gossip port (8301) cannot be reached, or it has another gossip key (encrypt): compare `ctl keyring list` on both sides, and look for \"decrypt\" in the log (`ctl monitor`). Remove addresses that are no longer used from retry_join.",
		}
		if len(missing) > 0 {
			f.Summary = fmt.Sprintf("%s has %s in its retry_join, which is not a member.", v.node(), strings.Join(missing, ", "))
			f.Evidence = []string{fmt.Sprintf("retry_join of %s has %s", v.where(), strings.Join(missing, ", ")), fmt.Sprintf("its %d members have other addresses", len(v.members))}
		} else {
			f.Summary = fmt.Sprintf("%s cannot join a cluster: none of the addresses in its retry_join answers.", v.node())
		}
		f.Evidence = append(f.Evidence, failures...)
		list = append(list, f)
	}
	return list
}

// notJoined returns the addresses of retry_join that do not belong to a member, without those whose
// agents cannot join because of their gossip key.
func (v *view) notJoined(c *cluster) []string {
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
		if err == nil && !known[a.Unmap()] && !slices.Contains(missing, address) && c.keptOut(host) == nil {
			missing = append(missing, address)
		}
	}
	return missing
}

// maxEvidence is the maximum number of failed addresses in a finding: a provider in retry_join may
// return a thousand.
const maxEvidence = 10

// joinFailures returns the errors of the agent's last attempt to join, if it has not joined since.
func (v *view) joinFailures() []string {
	var list []string
	if v.gossip() == nil {
		return nil
	}
	for _, j := range v.gossip().Joins {
		for _, f := range j.Failures {
			if j.Pool == "lan" && j.State != "joined" {
				list = append(list, fmt.Sprintf("%s tried %d times; %s: %s", v.where(), j.Attempts, f.Address, oneLine(f.Error)))
			}
		}
	}
	if more := len(list) - maxEvidence; more > 0 {
		list = append(list[:maxEvidence], fmt.Sprintf("and %d more", more))
	}
	return list
}

// oneLine joins an error that lists other errors over several lines.
func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }
