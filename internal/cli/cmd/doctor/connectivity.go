package doctor

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
)

// reprobeRounds is the number of times a failed probe is repeated. A single packet may get lost, and an
// agent can only report in a later round that it received the ping of an earlier one.
const reprobeRounds = 2

// repeatFailedProbes repeats each failed probe, from both sides if both agents were queried. A member that responds to
// no agent is not a gossip problem; checkFailedMembers reports it.
func (o *options) repeatFailedProbes(ctx context.Context, c *clusterState) {
	c.reprobeStart = time.Now()
	wanted := map[*agentView][]string{}
	want := func(v *agentView, member string) {
		if !slices.Contains(wanted[v], member) && len(wanted[v]) < maxProbesPerRequest {
			wanted[v] = append(wanted[v], member)
		}
	}
	for _, v := range c.localDCViews() {
		if v.gossipDiagnosis() == nil {
			continue
		}
		for _, p := range v.gossipDiagnosis().Probes {
			other := c.viewForNode(p.Member)
			if !p.Failed() || other == nil && (p.Status != statusAlive || provesProcessExited(p)) {
				continue
			}
			want(v, p.Member)
			if other != nil && other.gossipDiagnosis() != nil {
				want(other, v.nodeName())
			}
		}
	}
	for range reprobeRounds {
		var wg sync.WaitGroup
		sem := make(chan struct{}, maxConcurrentQueries)
		for v, members := range wanted {
			wg.Go(func() {
				sem <- struct{}{}
				defer func() { <-sem }()
				o.reprobeMembers(ctx, v, members)
			})
		}
		wg.Wait()
	}
}

// maxProbesPerRequest is the maximum number of members that an agent probes per request.
const maxProbesPerRequest = 16

// reprobeMembers has the agent probe members and stores the results. If it no longer responds, its previous results are
// kept.
func (o *options) reprobeMembers(ctx context.Context, v *agentView, members []string) {
	d, err := o.clientFor(v, nil).Diagnose(ctx, members...)
	if err != nil || d.Gossip == nil {
		return
	}
	v.reprobes = map[string]api.ProbeResult{}
	for _, p := range d.Gossip.Probes {
		v.reprobes[p.Member] = p
	}
}

// gossipDiagnosis returns the gossip part of the agent's diagnosis, or nil if there is none.
func (v *agentView) gossipDiagnosis() *api.GossipInfo {
	if v.diagnosis == nil {
		return nil
	}
	return v.diagnosis.Gossip
}

// viewForNode returns the view of the agent with that name, or nil if it was not queried.
func (c *clusterState) viewForNode(node string) *agentView { return c.byNode[node] }

// linkState classifies the gossip connectivity between two agents.
type linkState int

const (
	linkOK             linkState = iota
	linkForwardBlocked           // packets from the first do not reach the second
	linkReverseBlocked           // packets from the second do not reach the first
	linkBothBlocked              // packets do not arrive in either direction
	linkNoAck                    // packets arrive in both directions, but pings are not acknowledged
	linkNoResponse               // the second was not queried and does not respond to the first
	linkTCPBlocked               // packets arrive, but no TCP connection can be opened
)

// brokenLink is a pair of agents that cannot gossip. The second one may not have been queried.
type brokenLink struct {
	from, to         *agentView // to is nil if it was not queried
	name             string
	forward, reverse api.ProbeResult
	state            linkState
	evidence         []string
	sender, target   string // names, in the blocked direction
}

// findBrokenLinks returns all pairs of agents that cannot exchange gossip, each pair once.
func (c *clusterState) findBrokenLinks() []*brokenLink {
	var list []*brokenLink
	seen := map[[2]string]bool{}
	for _, v := range c.localDCViews() {
		for _, name := range slices.Sorted(maps.Keys(v.reprobes)) {
			forward := v.reprobes[name]
			pair := [2]string{min(v.nodeName(), name), max(v.nodeName(), name)}
			if seen[pair] || c.exited[name] != nil {
				continue
			}
			t := &brokenLink{from: v, to: c.viewForNode(name), name: name, forward: forward, sender: v.nodeName(), target: name}
			if t.to != nil {
				t.reverse = t.to.reprobes[v.nodeName()]
			}
			if t.state = c.classifyLink(t); t.state == linkOK {
				continue
			}
			seen[pair] = true
			if t.state == linkReverseBlocked {
				t.sender, t.target = name, v.nodeName()
			}
			t.evidence = c.linkEvidence(t)
			list = append(list, t)
		}
	}
	return list
}

// classifyLink determines the link's state from the packets that each agent has received since the repeated probes
// began, as both have sent packets since then.
func (c *clusterState) classifyLink(t *brokenLink) linkState {
	known := t.to != nil && t.reverse.Member != ""
	if t.forward.PingError == "" || known && t.reverse.PingError == "" {
		if t.forward.StreamError != "" {
			return linkTCPBlocked
		}
		return linkOK
	}
	reverseWorks, forwardWorks := c.receivedSinceReprobe(t.forward), known && c.receivedSinceReprobe(t.reverse)
	switch {
	case reverseWorks && forwardWorks:
		return linkNoAck
	case reverseWorks:
		return linkForwardBlocked
	case forwardWorks:
		return linkReverseBlocked
	case known:
		return linkBothBlocked
	default:
		return linkNoResponse
	}
}

func (c *clusterState) receivedSinceReprobe(p api.ProbeResult) bool {
	return p.HeardSecondsAgo != nil && *p.HeardSecondsAgo <= time.Since(c.reprobeStart).Seconds()
}

func (c *clusterState) linkEvidence(t *brokenLink) []string {
	list := probeEvidence(t.from.nameAndAddress(), t.name, t.forward)
	if t.to != nil && t.reverse.Member != "" {
		list = append(list, probeEvidence(t.to.nameAndAddress(), t.from.nodeName(), t.reverse)...)
	}
	return list
}

// probeEvidence returns the observations of one agent that probed the other.
func probeEvidence(reporter, target string, p api.ProbeResult) []string {
	at := fmt.Sprintf("%s at %s", target, p.Address)
	var list []string
	if p.PingError != "" {
		list = append(list, fmt.Sprintf("%s pinged %s over UDP: no response", reporter, at))
	} else {
		list = append(list, fmt.Sprintf("%s pinged %s over UDP: response after %.1f ms", reporter, at, 1000**p.PingSeconds))
	}
	if p.StreamError != "" {
		list = append(list, fmt.Sprintf("%s cannot open a TCP connection to %s: %s", reporter, at, p.StreamError))
	}
	switch ago := p.HeardSecondsAgo; {
	case ago == nil:
		list = append(list, fmt.Sprintf("%s has never received a packet from %s", reporter, target))
	default:
		list = append(list, fmt.Sprintf("%s last received a packet from %s %s ago", reporter, target, formatSeconds(*ago)))
	}
	if p.Status == statusFailed {
		list = append(list, fmt.Sprintf("%s reports %s as failed", reporter, target))
	}
	return list
}

func formatSeconds(s float64) string {
	if s < 10 {
		return fmt.Sprintf("%.1f s", s)
	}
	return time.Duration(s * float64(time.Second)).Round(time.Second).String()
}

// checkGossipConnectivity reports agents that cannot exchange gossip. All agents that one agent fails to reach
// in the same way are one finding.
func checkGossipConnectivity(c *clusterState) []finding {
	type group struct {
		state  linkState
		sender string
	}
	groups := map[group][]*brokenLink{}
	var order []group
	for _, t := range c.findBrokenLinks() {
		g := group{t.state, t.sender}
		if groups[g] == nil {
			order = append(order, g)
		}
		groups[g] = append(groups[g], t)
	}
	var list []finding
	for _, g := range order {
		var targets, evidence []string
		for _, t := range groups[g] {
			targets = append(targets, t.target)
			evidence = append(evidence, t.evidence...)
		}
		to := strings.Join(targets, ", ")
		f := finding{Severity: critical, Check: "gossip", Subject: g.sender, Evidence: evidence}
		f.Summary, f.Fix = c.describeBrokenLink(g.state, g.sender, to)
		list = append(list, f)
	}
	return list
}

func (c *clusterState) describeBrokenLink(state linkState, from, to string) (summary, fix string) {
	const open = "Open the gossip port (8301 by default) for UDP and TCP "
	switch state {
	case linkForwardBlocked, linkReverseBlocked:
		return fmt.Sprintf("Gossip is blocked in one direction: packets from %s do not reach %s, but the reverse direction works.", from, to),
			fmt.Sprintf(open+"from %s to %s. Check the outbound firewall rules on the sender, the inbound rules on the "+
				"receivers, and the network between them.", from, to)
	case linkBothBlocked:
		return fmt.Sprintf("Gossip is blocked in both directions between %s and %s, although both respond to HTTP requests.", from, to),
			fmt.Sprintf(open+"in both directions between %s and %s. Check firewalls, routes and each agent's advertise "+
				"address (see `ctl members`).", from, to)
	case linkNoAck:
		return fmt.Sprintf("Packets arrive in both directions between %s and %s, but pings get no response.", from, to),
			"Check that each agent advertises the address and port it listens on (see advertise_addr and `ctl members`), and " +
				"that their gossip encryption keys match. An overloaded agent can also respond too slowly."
	case linkTCPBlocked:
		return fmt.Sprintf("Gossip from %s reaches %s over UDP, but not over TCP.", from, to),
			fmt.Sprintf("Open the gossip port (8301 by default) for TCP from %s to %s. Agents need TCP to join and sync their state reliably.", from, to)
	default:
		return fmt.Sprintf("%s gets no gossip response from %s, which is marked as alive. Either the target has just stopped, "+
				"or it is reachable only from other agents.", from, to),
			fmt.Sprintf("Check whether the agent is still running (`systemctl status ctl` on %s), and start it if it is not. "+
				"If it is running, run doctor again with its address in -addr to find out which direction is blocked. "+open+"in both directions between the two agents.", to)
	}
}

// brokenLinksExplainDisagreement reports whether all disagreement about a member is between agents that cannot
// exchange gossip, which checkGossipConnectivity reports.
func brokenLinksExplainDisagreement(links []*brokenLink, o *memberReports) bool {
	for _, v := range slices.Concat(o.failed, o.absent) {
		if !slices.ContainsFunc(links, func(t *brokenLink) bool {
			return t.from == v && t.name == o.member.Name || t.to == v && t.from.nodeName() == o.member.Name
		}) {
			return false
		}
	}
	return true
}
