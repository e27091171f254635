package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api/health"
	"github.com/hashicorp/consul/api"
)

// Status of members, as numbered by Serf.
const (
	statusAlive  = 1
	statusFailed = 4
)

// checks lists all checks, in the order of the report.
var checks = []func(*cluster) []finding{
	checkOutsiders, checkAgents, checkLeader, checkKeys, checkNames, checkSize, checkStalePeers, checkMembers, checkServers, checkReach, checkGossip, checkJoin, checkVersions,
	checkClocks, plainGossip.find, checkScripts, plainHTTP.find, checkBrowsers, unverifiedRPC.find, unverifiedHTTPS.find, checkCertificates, checkDisks,
	checkServices, checkBlocked, checkSubsets, checkSnapshots, checkDatacenters, checkPeerings,
}

func checkAgents(c *cluster) []finding {
	var list []finding
	for _, v := range c.views {
		if v.err != nil && v.named {
			list = append(list, finding{
				warning, "agent", v.address, "The agent at " + v.address + " could not be queried.", []string{v.err.Error()},
				"Start it, or remove the address from -addr or from the context (`ctl context show`).",
			})
		}
	}
	return list
}

func checkLeader(c *cluster) []finding {
	if len(c.home()) == 0 {
		return nil // all are cut off, which is reported separately
	}
	leaders := map[string][]string{}
	var without []string
	unexplained := 0
	for _, v := range c.home() {
		switch {
		case v.leaderErr != nil:
			without = append(without, fmt.Sprintf("%s cannot report the leader: %v", v.where(), v.leaderErr))
		case v.leader == "":
			without = append(without, v.where()+" knows no leader")
		case c.lost(): // the agent does not know yet that the leader has ended or lost the others
			without = append(without, fmt.Sprintf("%s still reports the leader %s", v.where(), v.leader))
		default:
			leaders[v.leader] = append(leaders[v.leader], v.where())
			continue
		}
		if !v.stuck() {
			unexplained++
		}
	}
	switch {
	case len(leaders) > 1:
		var evidence []string
		for _, leader := range slices.Sorted(maps.Keys(leaders)) {
			evidence = append(evidence, leader+" for "+strings.Join(leaders[leader], ", "))
		}
		return []finding{{
			critical, "leader", "", "Agents report different leaders.", evidence,
			"During an election this resolves within seconds. If it persists, the network is partitioned: restore connections to the server RPC port (8300) between the servers.",
		}}
	case len(leaders) == 1 && unexplained > 0:
		return []finding{{
			critical, "leader", "", "Some agents know no leader.", without,
			"Restore their connections to the servers: gossip (8301) and server RPC (8300); `ctl monitor` on each agent shows the errors.",
		}}
	case len(leaders) == 1:
		return nil
	case !slices.ContainsFunc(c.home(), func(v *view) bool { return !v.cutOff() || v.filtered || len(v.members) > 1 }):
		return []finding{{
			critical, "join", c.home()[0].node(), c.home()[0].node() + " has not joined a cluster, so it knows no server.", without,
			"Run `ctl join ADDRESS` with the address of any member, and add the servers to retry_join so that it joins after a restart.",
		}}
	case !slices.ContainsFunc(c.home(), func(v *view) bool { return !v.cutOff() }):
		return []finding{{
			critical, "leader", "", "No server answers the agents that were queried, so the state of the cluster is unknown.", without,
			"Restore their connections to the servers: gossip (8301) and server RPC (8300). To see the state of the cluster, query a server (-addr).",
		}}
	}
	return []finding{c.leaderless(without)}
}

// leaderless returns the reason why there is no leader, as far as it is known.
func (c *cluster) leaderless(evidence []string) finding {
	f := finding{Severity: critical, Check: "leader", Summary: "The cluster has no leader.", Evidence: evidence}
	if c.servers == nil || len(c.servers.Raft) == 0 {
		servers, expect := 0, ""
		for _, m := range c.home()[0].members {
			if m.Tags["role"] == "consul" && m.Status == statusAlive {
				servers++
				expect = max(expect, m.Tags["expect"])
			}
		}
		if !c.home()[0].filtered {
			f.Evidence = append(f.Evidence, fmt.Sprintf("%s sees %d live servers", c.home()[0].where(), servers))
		}
		if expect != "" {
			f.Evidence = append(f.Evidence, "bootstrap_expect is "+expect)
		}
		f.Fix = "If these servers are to join an existing cluster, correct their retry_join: it must contain one of its servers. For a new cluster start bootstrap_expect servers, all with the same bootstrap_expect, gossip key and retry_join; `ctl monitor` on a server shows what it is waiting for."
		return f
	}
	voters, alive, need := c.servers.Voters, c.servers.Alive, c.servers.QuorumSize()
	var missing []string
	for _, s := range c.servers.Missing {
		m := c.member(s)
		switch ended := c.ended[nameOf(s, m)]; {
		case m == nil && c.raftFrom.filtered:
			missing = append(missing, fmt.Sprintf("%s (%s) does not answer the other servers", nameOf(s, m), s.Address))
		case !living(m):
			missing = append(missing, fmt.Sprintf("%s (%s) is %s according to %s", nameOf(s, m), s.Address, state(m), c.raftFrom.where()))
		case ended != nil:
			missing = append(missing, ended...)
		default:
			missing = append(missing, fmt.Sprintf("%s (%s) does not answer the other servers, although gossip reports it alive", nameOf(s, m), s.Address))
		}
	}
	if alive >= need {
		f.Evidence = append(f.Evidence, fmt.Sprintf("%d of %d voting servers are alive, enough for a leader", alive, voters))
		f.Fix = "During an election this resolves within seconds. If it persists, restore connections to the server RPC port (8300) between the servers; `ctl monitor` on each server shows the errors."
		return f
	}
	f.Check = "quorum"
	f.Summary = fmt.Sprintf("No quorum: %d of %d voting servers alive, %d needed; writes are not possible.", alive, c.servers.Wanted, need)
	f.Evidence = append(f.Evidence, missing...)
	if from := c.raftFrom; !from.othersAlive() && len(from.joinFailures()) > 0 {
		f.Fix = fmt.Sprintf("Check whether the other servers are running. If they are, correct retry_join of %s, or open the gossip port (8301, TCP and UDP) between them. Otherwise restart", from.node())
	} else {
		f.Fix = "Start"
	}
	f.Fix += fmt.Sprintf(" %d or more of the missing servers, with their data directories. If they run, restore the network between them and the others instead. Only if these are permanently lost, follow \"A majority lost for good\" in docs/how-to/recover.md.", need-alive)
	return f
}

// restoreQuorum is the advice for a lost server while there is no leader.
const restoreQuorum = "restore the quorum first, as described in docs/how-to/recover.md: only a leader can remove a Raft peer"

// hasLeader reports whether the servers, which must be known, have a leader.
func (c *cluster) hasLeader() bool {
	return (c.raftFrom.leader != "" || c.servers.Leader != nil) && !c.lost()
}

func living(m *api.AgentMember) bool { return m != nil && m.Status == statusAlive }

// member returns the member that belongs to a Raft peer, or nil.
func (c *cluster) member(s *health.Server) *api.AgentMember {
	var byAddress *api.AgentMember
	for _, m := range c.raftFrom.members {
		if m.Tags["role"] != "consul" {
			continue
		}
		if raftID(m) == s.ID {
			return m
		}
		if m.Tags["id"] == "" && net.JoinHostPort(m.Addr, m.Tags["port"]) == s.Address {
			byAddress = m
		}
	}
	return byAddress
}

// raftID returns a server's id in Raft: its node id, unless it has a tag with another one.
func raftID(m *api.AgentMember) string { return cmp.Or(m.Tags["raft_id"], m.Tags["id"]) }

// successor returns the running server at the address of a Raft peer that is no longer a member, or
// nil.
func (c *cluster) successor(s *health.Server) *api.AgentMember {
	for _, m := range c.raftFrom.members {
		if m.Tags["role"] == "consul" && living(m) && net.JoinHostPort(m.Addr, m.Tags["port"]) == s.Address {
			return m
		}
	}
	return nil
}

func nameOf(s *health.Server, m *api.AgentMember) string {
	switch {
	case m != nil:
		return m.Name
	case s.Node != "" && s.Node != "(unknown)":
		return s.Node
	default:
		return s.ID
	}
}

func state(m *api.AgentMember) string {
	if m == nil {
		return "no member"
	}
	if i := m.Status; i > 0 && i < 5 {
		return [...]string{"", "alive", "leaving", "left", "failed"}[i]
	}
	return "in an unknown state"
}

// checkStalePeers finds Raft peers that no longer exist: they count towards the quorum but never
// vote. A failed member may return; checkMembers reports it.
func checkStalePeers(c *cluster) []finding {
	if c.servers == nil {
		return nil
	}
	var list []finding
	for _, s := range c.servers.Raft {
		m := c.member(s)
		if m != nil && (m.Status == statusAlive || m.Status == statusFailed) || m == nil && c.raftFrom.filtered {
			continue
		}
		if by := c.successor(s); m == nil && by != nil {
			list = append(list, finding{
				warning, "stale-peer", by.Name, fmt.Sprintf("%s was replaced: the new server is joining Raft, and the old peer still counts towards the quorum.", by.Name),
				[]string{fmt.Sprintf("raft has %s at %s (voter: %t)", s.ID, s.Address, s.Voter), fmt.Sprintf("the server there now has id %s", raftID(by))},
				"The leader removes the old peer within seconds. If it persists, the cluster has no leader, or `ctl monitor` on the leader shows the reason.",
			})
			continue
		}
		fix := "If it is running, it cannot join: check its gossip key and the gossip port (8301). If it is permanently lost"
		if c.hasLeader() {
			fix += ", remove it: " + removePeer(s.ID)
		} else {
			fix += ", " + restoreQuorum
		}
		list = append(list, finding{
			warning, "stale-peer", nameOf(s, m), fmt.Sprintf("%s is a Raft peer, but no running server: it counts towards the quorum and never votes.", nameOf(s, m)),
			[]string{fmt.Sprintf("raft has %s at %s (voter: %t)", s.ID, s.Address, s.Voter), fmt.Sprintf("it is %s according to %s", state(m), c.raftFrom.where())},
			fix + ".",
		})
	}
	return list
}

func checkMembers(c *cluster) []finding {
	var list []finding
	for _, o := range c.opinions {
		ended := c.ended[o.member.Name]
		if ended == nil && (len(o.failed) == 0 || o.split()) || c.keptOut(o.member.Addr) != nil {
			continue
		}
		m := o.member
		f := finding{
			Severity: warning, Check: "member", Subject: m.Name, Summary: fmt.Sprintf("The client %s has failed.", m.Name),
			Fix: fmt.Sprintf("Restart the agent on %s, or restore its network connection (gossip port 8301, TCP and UDP); if it crashed, the end of its log shows the reason. If it is permanently lost: `ctl force-leave %s`", m.Name, m.Name),
		}
		if ended != nil {
			f.Fix = fmt.Sprintf("Restart the agent on %s; the end of its log shows why it ended. If it is permanently lost: `ctl force-leave %s`", m.Name, m.Name)
		}
		f.Evidence = slices.Clone(ended)
		for _, v := range o.failed {
			f.Evidence = append(f.Evidence, fmt.Sprintf("%s reports %s (%s) as failed", v.where(), m.Name, m.Addr))
		}
		if m.Tags["role"] == "consul" {
			f.Summary = fmt.Sprintf("The server %s has failed.", m.Name)
			if c.servers == nil || !c.servers.HasQuorum() {
				f.Severity = critical
			}
			if c.servers != nil {
				text := c.servers.String()
				if missing := c.servers.DescribeMissing(); len(missing) > 0 {
					text += "; missing: " + health.FormatNames(missing)
				}
				f.Evidence = append(f.Evidence, text)
			}
			if id := raftID(m); id != "" && c.servers != nil && slices.ContainsFunc(c.servers.Raft, func(s *health.Server) bool { return s.ID == id }) {
				f.Evidence = append(f.Evidence, "it is still a Raft peer and counts towards the quorum")
				if c.hasLeader() {
					f.Fix += ", and if it remains a Raft peer " + removePeer(id)
				} else {
					f.Fix = fmt.Sprintf("Restart the agent on %s with its data directory, or restore its network connection. If it is permanently lost, %s", m.Name, restoreQuorum)
				}
			}
		}
		f.Fix += "."
		if m.Tags["role"] != "consul" && c.services.InMaintenance(m.Name) {
			f.Severity, f.Summary = note, fmt.Sprintf("The client %s is off, in maintenance mode.", m.Name)
			f.Fix = "None, if it was stopped for the maintenance. Otherwise: " + lowerFirst(f.Fix)
		}
		list = append(list, f)
	}
	return list
}

// Limits up to which a server that autopilot calls unhealthy still keeps up with the leader.
const (
	// maxLate is the time without a message from the leader after which a server calls an election, by default.
	maxLate = time.Second
	// maxTrailing is autopilot's default limit for log entries that a healthy server may lack.
	maxTrailing = 250
)

// neverContact is shorter than the value that autopilot reports for a server without any contact.
const neverContact = 10 * 365 * day

// late reports whether a server is unhealthy only because one message from the leader was late. On a busy
// machine that happens now and then, and the cluster does not suffer from it.
func late(s, leader api.AutopilotServer) bool {
	return s.LastContact != nil && s.LastContact.Duration() < maxLate &&
		s.LastTerm == leader.LastTerm && leader.LastIndex <= s.LastIndex+maxTrailing
}

func checkServers(c *cluster) []finding {
	if c.autopilot == nil {
		return nil
	}
	var list []finding
	leader := c.autopilot.Servers[c.autopilot.Leader]
	for _, id := range slices.Sorted(maps.Keys(c.autopilot.Servers)) {
		s := c.autopilot.Servers[id]
		if s.Healthy || s.NodeStatus != "alive" || c.ended[s.Name] != nil {
			continue // reported as a failed member
		}
		if v := c.view(s.Name); v != nil && v.stuck() {
			continue // reported by checkDisks
		}
		if late(s, leader) {
			list = append(list, finding{
				Severity: note, Check: "server", Subject: s.Name,
				Summary:  fmt.Sprintf("The server %s heard from the leader later than autopilot's limit.", s.Name),
				Evidence: []string{"last contact with the leader " + s.LastContact.String() + " ago"},
				Fix:      "None, if it happens now and then on busy machines. Otherwise check the server's load and network; `ctl operator autopilot get-config` shows the limit.",
			})
			continue
		}
		f := finding{
			Severity: warning, Check: "server", Subject: s.Name,
			Summary: fmt.Sprintf("The server %s is alive but unhealthy: it does not keep up with the leader.", s.Name),
			Fix:     "After a start this resolves by itself. If it persists, check the server's disk and network, and its log with `ctl monitor -http-addr ADDRESS`; `ctl operator autopilot get-config` shows the limits.",
		}
		switch {
		case s.LastContact == nil:
		case s.LastContact.Duration() > neverContact:
			f.Evidence = append(f.Evidence, "the leader has had no contact with it")
		default:
			f.Evidence = append(f.Evidence, "last contact with the leader "+s.LastContact.String()+" ago")
		}
		if leader.LastIndex > s.LastIndex {
			f.Evidence = append(f.Evidence, fmt.Sprintf("it is %d log entries behind", leader.LastIndex-s.LastIndex))
		}
		f.Evidence = append(f.Evidence, "autopilot calls it unhealthy; status "+string(s.Status))
		list = append(list, f)
	}
	return list
}

func checkVersions(c *cluster) []finding {
	builds := map[string][]string{}
	from := c.ok()[0]
	for _, m := range from.members {
		if m.Status == statusAlive && m.Tags["build"] != "" {
			builds[m.Tags["build"]] = append(builds[m.Tags["build"]], m.Name)
		}
	}
	if len(builds) < 2 {
		return nil
	}
	var evidence []string
	for _, build := range slices.Sorted(maps.Keys(builds)) {
		names := builds[build]
		slices.Sort(names)
		text := strings.Join(names[:min(len(names), 10)], ", ")
		if len(names) > 10 {
			text += fmt.Sprintf(" and %d more", len(names)-10)
		}
		evidence = append(evidence, fmt.Sprintf("%s: %s", build, text))
	}
	return []finding{{
		warning, "version", "", fmt.Sprintf("Members run %d different versions.", len(builds)), evidence,
		"Finish the upgrade: servers first, the leader last, then clients. `ctl members -detailed` shows the builds.",
	}}
}
