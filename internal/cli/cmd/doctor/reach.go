package doctor

import (
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"
)

// gossip is the part of an agent's diagnosis about gossip.
type gossip struct {
	Encrypted bool
	Probes    []probe
	Refused   []struct {
		Host, Reason string
		Count        uint64
		SecondsAgo   float64
	}
	NameConflicts []nameConflict
	Joins         []struct {
		Pool, State string
		Attempts    int
		Failures    []struct{ Address, Error, Reason string }
	}
}

// probe is the result of an agent's probe of one member.
type probe struct {
	Member, Address string
	Status          int
	PingSeconds     *float64
	PingError       string
	StreamError     string
	HeardSecondsAgo *float64
}

func (p *probe) failed() bool { return p.PingError != "" || p.StreamError != "" }

// rounds is the number of times a failed probe is repeated. A single packet may get lost, and an
// agent can only report in a later round that it received the ping of an earlier one.
const rounds = 2

// confirm repeats the failed probes, from both agents if both were queried. A member that does not
// answer any agent is no problem of gossip: checkMembers reports it.
func (o *options) confirm(ctx context.Context, c *cluster) {
	c.since = time.Now()
	wanted := map[*view][]string{}
	want := func(v *view, member string) {
		if !slices.Contains(wanted[v], member) && len(wanted[v]) < maxMembersAsked {
			wanted[v] = append(wanted[v], member)
		}
	}
	for _, v := range c.home() {
		if v.gossip() == nil {
			continue
		}
		for _, p := range v.gossip().Probes {
			other := c.view(p.Member)
			if !p.failed() || other == nil && (p.Status != statusAlive || p.hasEnded()) {
				continue
			}
			want(v, p.Member)
			if other != nil && other.gossip() != nil {
				want(other, v.node())
			}
		}
	}
	for range rounds {
		var wg sync.WaitGroup
		turn := make(chan struct{}, maxAsked)
		for v, members := range wanted {
			wg.Go(func() {
				turn <- struct{}{}
				defer func() { <-turn }()
				o.probeAgain(ctx, v, members)
			})
		}
		wg.Wait()
	}
}

// maxMembersAsked is the maximum number of members that an agent probes per request.
const maxMembersAsked = 16

// probeAgain stores the results. If an agent no longer answers, its earlier results are kept.
func (o *options) probeAgain(ctx context.Context, v *view, members []string) {
	var d diagnosis
	path := "/v1/ctl/diagnose?" + url.Values{"member": members}.Encode()
	if _, err := o.get(ctx, v, path, &d); err != nil || d.Gossip == nil {
		return
	}
	v.again = map[string]probe{}
	for _, p := range d.Gossip.Probes {
		v.again[p.Member] = p
	}
}

// gossip returns the gossip part of the agent's diagnosis, or nil if there is none.
func (v *view) gossip() *gossip {
	if v.diagnosis == nil {
		return nil
	}
	return v.diagnosis.Gossip
}

// view returns the view of the agent with that name, or nil if it was not queried.
func (c *cluster) view(node string) *view { return c.byNode[node] }

// way is the kind of failure between two agents.
type way int

const (
	wayOpen   way = iota
	wayThere      // packets from the first do not reach the second
	wayBack       // packets from the second do not reach the first
	wayBoth       // packets do not arrive in either direction
	wayNoPong     // packets arrive in both directions, but pings are not answered
	waySilent     // the second was not queried and does not answer the first
	wayStream     // packets arrive, but no TCP connection can be opened
)

// trouble is a failed connection between two agents. The second one may not have been queried.
type trouble struct {
	from, to       *view // to is nil if it was not queried
	name           string
	there, back    probe
	way            way
	evidence       []string
	sender, target string // names, in the blocked direction
}

// troubles returns all pairs of agents that cannot exchange gossip, each pair once.
func (c *cluster) troubles() []*trouble {
	var list []*trouble
	seen := map[[2]string]bool{}
	for _, v := range c.home() {
		for _, name := range slices.Sorted(maps.Keys(v.again)) {
			there := v.again[name]
			pair := [2]string{min(v.node(), name), max(v.node(), name)}
			if seen[pair] || c.ended[name] != nil {
				continue
			}
			t := &trouble{from: v, to: c.view(name), name: name, there: there, sender: v.node(), target: name}
			if t.to != nil {
				t.back = t.to.again[v.node()]
			}
			if t.way = c.wayOf(t); t.way == wayOpen {
				continue
			}
			seen[pair] = true
			if t.way == wayBack {
				t.sender, t.target = name, v.node()
			}
			t.evidence = c.evidenceOf(t)
			list = append(list, t)
		}
	}
	return list
}

// wayOf determines the kind of failure from the packets that each agent has received since the
// repeated probes began, because both have sent packets since then.
func (c *cluster) wayOf(t *trouble) way {
	known := t.to != nil && t.back.Member != ""
	if t.there.PingError == "" || known && t.back.PingError == "" {
		if t.there.StreamError != "" {
			return wayStream
		}
		return wayOpen
	}
	comes, arrives := c.heard(t.there), known && c.heard(t.back)
	switch {
	case comes && arrives:
		return wayNoPong
	case comes:
		return wayThere
	case arrives:
		return wayBack
	case known:
		return wayBoth
	default:
		return waySilent
	}
}

func (c *cluster) heard(p probe) bool {
	return p.HeardSecondsAgo != nil && *p.HeardSecondsAgo <= time.Since(c.since).Seconds()
}

func (c *cluster) evidenceOf(t *trouble) []string {
	list := sideEvidence(t.from.where(), t.name, t.there)
	if t.to != nil && t.back.Member != "" {
		list = append(list, sideEvidence(t.to.where(), t.from.node(), t.back)...)
	}
	return list
}

// sideEvidence returns the observations of one agent that probed the other.
func sideEvidence(who, of string, p probe) []string {
	at := fmt.Sprintf("%s at %s", of, p.Address)
	var list []string
	if p.PingError != "" {
		list = append(list, fmt.Sprintf("%s pinged %s over UDP: no response", who, at))
	} else {
		list = append(list, fmt.Sprintf("%s pinged %s over UDP: response after %.1f ms", who, at, 1000**p.PingSeconds))
	}
	if p.StreamError != "" {
		list = append(list, fmt.Sprintf("%s cannot open a TCP connection to %s: %s", who, at, p.StreamError))
	}
	switch ago := p.HeardSecondsAgo; {
	case ago == nil:
		list = append(list, fmt.Sprintf("%s has never received a packet from %s", who, of))
	default:
		list = append(list, fmt.Sprintf("%s last received a packet from %s %s ago", who, of, seconds(*ago)))
	}
	if p.Status == statusFailed {
		list = append(list, fmt.Sprintf("%s reports %s as failed", who, of))
	}
	return list
}

func seconds(s float64) string {
	if s < 10 {
		return fmt.Sprintf("%.1f s", s)
	}
	return time.Duration(s * float64(time.Second)).Round(time.Second).String()
}

// checkReach reports agents that cannot exchange gossip. All agents that one agent fails to reach
// in the same way are one finding.
func checkReach(c *cluster) []finding {
	type group struct {
		way    way
		sender string
	}
	groups := map[group][]*trouble{}
	var order []group
	for _, t := range c.troubles() {
		g := group{t.way, t.sender}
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
		f.Summary, f.Fix = c.reachText(g.way, g.sender, to)
		list = append(list, f)
	}
	return list
}

func (c *cluster) reachText(w way, from, to string) (summary, fix string) {
	const open = "Open the gossip port (8301 by default), UDP and TCP, "
	switch w {
	case wayThere, wayBack:
		return fmt.Sprintf("Gossip is blocked in one direction: packets from %s do not reach %s, but the reverse direction works.", from, to),
			fmt.Sprintf(open+"from %s to %s: check the outgoing firewall rules of the first, the incoming rules of the others, and the network between them.", from, to)
	case wayBoth:
		return fmt.Sprintf("Gossip is blocked in both directions between %s and %s, although both answer HTTP requests.", from, to),
			fmt.Sprintf(open+"in both directions between %s and %s: check firewalls, routes, and the address that each advertises (`ctl members`).", from, to)
	case wayNoPong:
		return fmt.Sprintf("Packets arrive in both directions between %s and %s, but pings are not answered.", from, to),
			"Compare the address and port that each advertises (advertise_addr, `ctl members`) with those it listens on, and the gossip keys; an overloaded agent may also answer too late."
	case wayStream:
		return fmt.Sprintf("Gossip of %s reaches %s over UDP, but not over TCP.", from, to),
			fmt.Sprintf("Open the gossip port (8301 by default) for TCP from %s to %s: without it agents join and synchronise their state unreliably or not at all.", from, to)
	default:
		return fmt.Sprintf("%s gets no response to its gossip from %s, which is marked as alive: it has just stopped, or only other agents can reach it.", from, to),
			fmt.Sprintf("Check whether the agent is still running (`systemctl status ctl` on %s), and start it if not. If it is, query it, too (-addr), to find the blocked direction. "+open+"in both directions between them.", to)
	}
}

// pairsExplain reports whether all disagreement about a member is between agents that cannot
// exchange gossip, which checkReach reports.
func pairsExplain(troubles []*trouble, o *opinion) bool {
	for _, v := range slices.Concat(o.failed, o.absent) {
		if !slices.ContainsFunc(troubles, func(t *trouble) bool {
			return t.from == v && t.name == o.member.Name || t.to == v && t.from.node() == o.member.Name
		}) {
			return false
		}
	}
	return true
}
