package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/health"
	consulapi "github.com/hashicorp/consul/api"
)

// Serf member status codes.
const (
	statusAlive  = 1
	statusFailed = 4
)

// allChecks lists the checks in report order.
var allChecks = []func(*clusterState) []finding{
	checkFailedJoins, checkUnreachableAgents, checkLeader, checkGossipKeys, checkNameConflicts, checkTooFewServers, checkStaleRaftPeers, checkFailedMembers, checkAutopilotHealth, checkGossipConnectivity, checkMembershipAgreement, checkRetryJoinAddresses, checkMixedVersions,
	checkClockSkew, plainGossip.findExposedAgents, checkRemoteScriptChecks, plainHTTP.findExposedAgents, checkBrowserAccess, unverifiedRPC.findExposedAgents, unverifiedHTTPS.findExposedAgents, checkCertificateExpiry, checkDisks,
	checkServiceHealth, checkBlockedRegistrations, checkEmptyServiceSubsets, checkScheduledSnapshots, checkFederatedDatacenters, checkPeerings,
}

func checkUnreachableAgents(c *clusterState) []finding {
	var list []finding
	for _, v := range c.views {
		if v.err != nil && v.explicit {
			list = append(list, finding{
				warning, "agent", v.address, "The agent at " + v.address + " could not be queried.", []string{v.err.Error()},
				"Start it, or remove the address from -addr or from the context (`ctl context show`).",
			})
		}
	}
	return list
}

func checkLeader(c *clusterState) []finding {
	if len(c.localDCViews()) == 0 {
		return nil // all agents are excluded, which is reported separately
	}
	leaders := map[string][]string{}
	var without []string
	unexplained := 0
	for _, v := range c.localDCViews() {
		switch {
		case v.leaderErr != nil:
			without = append(without, fmt.Sprintf("%s cannot report the leader: %v", v.nameAndAddress(), v.leaderErr))
		case v.leader == "":
			without = append(without, v.nameAndAddress()+" knows no leader")
		case c.hasLostQuorum(): // the agent does not know yet that the leader has exited or lost its quorum
			without = append(without, fmt.Sprintf("%s still reports the leader %s", v.nameAndAddress(), v.leader))
		default:
			leaders[v.leader] = append(leaders[v.leader], v.nameAndAddress())
			continue
		}
		if !v.isServerWithDiskError() {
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
	case !slices.ContainsFunc(c.localDCViews(), func(v *agentView) bool { return !v.isClientCutOffFromServers() || v.filtered || len(v.members) > 1 }):
		return []finding{{
			critical, "join", c.localDCViews()[0].nodeName(), c.localDCViews()[0].nodeName() + " has not joined a cluster, so it knows no server.", without,
			"Run `ctl join ADDRESS` with the address of any member, and add the servers to retry_join so that it joins after a restart.",
		}}
	case !slices.ContainsFunc(c.localDCViews(), func(v *agentView) bool { return !v.isClientCutOffFromServers() }):
		return []finding{{
			critical, "leader", "", "No server answers the agents that were queried, so the state of the cluster is unknown.", without,
			"Restore their connections to the servers: gossip (8301) and server RPC (8300). To see the state of the cluster, query a server (-addr).",
		}}
	}
	return []finding{c.diagnoseNoLeader(without)}
}

// diagnoseNoLeader explains why there is no leader, as far as that is known.
func (c *clusterState) diagnoseNoLeader(evidence []string) finding {
	f := finding{Severity: critical, Check: "leader", Summary: "The cluster has no leader.", Evidence: evidence}
	if c.servers == nil || len(c.servers.Raft) == 0 {
		servers, expect := 0, ""
		for _, m := range c.localDCViews()[0].members {
			if m.Tags["role"] == api.RoleServer && m.Status == statusAlive {
				servers++
				expect = max(expect, m.Tags["expect"])
			}
		}
		if !c.localDCViews()[0].filtered {
			f.Evidence = append(f.Evidence, fmt.Sprintf("%s sees %d live servers", c.localDCViews()[0].nameAndAddress(), servers))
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
		m := c.memberForRaftPeer(s)
		switch exitEvidence := c.exited[raftPeerName(s, m)]; {
		case m == nil && c.raftFrom.filtered:
			missing = append(missing, fmt.Sprintf("%s (%s) does not answer the other servers", raftPeerName(s, m), s.Address))
		case !isAlive(m):
			missing = append(missing, fmt.Sprintf("%s (%s) is %s according to %s", raftPeerName(s, m), s.Address, memberStatusName(m), c.raftFrom.nameAndAddress()))
		case exitEvidence != nil:
			missing = append(missing, exitEvidence...)
		default:
			missing = append(missing, fmt.Sprintf("%s (%s) does not answer the other servers, although gossip reports it alive", raftPeerName(s, m), s.Address))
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
	if from := c.raftFrom; !from.mayHaveOtherLiveMembers() && len(from.joinFailures()) > 0 {
		f.Fix = fmt.Sprintf("Check whether the other servers are running. If they are, correct retry_join of %s, or open the gossip port (8301, TCP and UDP) between them. Otherwise restart", from.nodeName())
	} else {
		f.Fix = "Start"
	}
	f.Fix += fmt.Sprintf(" %d or more of the missing servers, with their data directories. If they run, restore the network between them and the others instead. Only if these are permanently lost, follow \"A majority lost for good\" in docs/how-to/disaster-recovery.md.", need-alive)
	return f
}

// restoreQuorumAdvice is the advice for a lost server while there is no leader.
const restoreQuorumAdvice = "restore the quorum first, as described in docs/how-to/disaster-recovery.md: only a leader can remove a Raft peer"

// hasLeader reports whether the cluster has a leader. c.servers must not be nil.
func (c *clusterState) hasLeader() bool {
	return (c.raftFrom.leader != "" || c.servers.Leader != nil) && !c.hasLostQuorum()
}

func isAlive(m *consulapi.AgentMember) bool { return m != nil && m.Status == statusAlive }

// memberForRaftPeer returns the member that corresponds to a Raft peer, or nil.
func (c *clusterState) memberForRaftPeer(s *health.Server) *consulapi.AgentMember {
	var byAddress *consulapi.AgentMember
	for _, m := range c.raftFrom.members {
		if m.Tags["role"] != api.RoleServer {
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

// raftID returns a server's Raft ID: its raft_id tag if set, otherwise its node ID.
func raftID(m *consulapi.AgentMember) string { return cmp.Or(m.Tags["raft_id"], m.Tags["id"]) }

// replacementForRaftPeer returns the live server at the address of a Raft peer that is no longer a member, or nil.
func (c *clusterState) replacementForRaftPeer(s *health.Server) *consulapi.AgentMember {
	for _, m := range c.raftFrom.members {
		if m.Tags["role"] == api.RoleServer && isAlive(m) && net.JoinHostPort(m.Addr, m.Tags["port"]) == s.Address {
			return m
		}
	}
	return nil
}

func raftPeerName(s *health.Server, m *consulapi.AgentMember) string {
	switch {
	case m != nil:
		return m.Name
	case s.Node != "" && s.Node != "(unknown)":
		return s.Node
	default:
		return s.ID
	}
}

func memberStatusName(m *consulapi.AgentMember) string {
	if m == nil {
		return "no member"
	}
	if i := m.Status; i > 0 && i < 5 {
		return [...]string{"", "alive", "leaving", "left", "failed"}[i]
	}
	return "in an unknown state"
}

// checkStaleRaftPeers finds Raft peers that no longer exist: they count towards the quorum but never
// vote. A failed member may return; checkFailedMembers reports it.
func checkStaleRaftPeers(c *clusterState) []finding {
	if c.servers == nil {
		return nil
	}
	var list []finding
	for _, s := range c.servers.Raft {
		m := c.memberForRaftPeer(s)
		if m != nil && (m.Status == statusAlive || m.Status == statusFailed) || m == nil && c.raftFrom.filtered {
			continue
		}
		if by := c.replacementForRaftPeer(s); m == nil && by != nil {
			list = append(list, finding{
				warning, "stale-peer", by.Name, fmt.Sprintf("%s was replaced: the new server is joining Raft, and the old peer still counts towards the quorum.", by.Name),
				[]string{fmt.Sprintf("raft has %s at %s (voter: %t)", s.ID, s.Address, s.Voter), fmt.Sprintf("the server there now has id %s", raftID(by))},
				"The leader removes the old peer within seconds. If it persists, the cluster has no leader, or `ctl monitor` on the leader shows the reason.",
			})
			continue
		}
		fix := "If it is running, it cannot join: check its gossip key and the gossip port (8301). If it is permanently lost"
		if c.hasLeader() {
			fix += ", remove it: " + removeRaftPeerAdvice(s.ID)
		} else {
			fix += ", " + restoreQuorumAdvice
		}
		list = append(list, finding{
			warning, "stale-peer", raftPeerName(s, m), fmt.Sprintf("%s is a Raft peer, but no running server: it counts towards the quorum and never votes.", raftPeerName(s, m)),
			[]string{fmt.Sprintf("raft has %s at %s (voter: %t)", s.ID, s.Address, s.Voter), fmt.Sprintf("it is %s according to %s", memberStatusName(m), c.raftFrom.nameAndAddress())},
			fix + ".",
		})
	}
	return list
}

func checkFailedMembers(c *clusterState) []finding {
	var list []finding
	for _, o := range c.memberReports {
		exitEvidence := c.exited[o.member.Name]
		if exitEvidence == nil && (len(o.failed) == 0 || o.hasDisagreement()) || c.gossipKeyMismatchAt(o.member.Addr) != nil {
			continue
		}
		m := o.member
		f := finding{
			Severity: warning, Check: "member", Subject: m.Name, Summary: fmt.Sprintf("The client %s has failed.", m.Name),
			Fix: fmt.Sprintf("Restart the agent on %s, or restore its network connection (gossip port 8301, TCP and UDP); if it crashed, the end of its log shows the reason. If it is permanently lost: `ctl force-leave %s`", m.Name, m.Name),
		}
		if exitEvidence != nil {
			f.Fix = fmt.Sprintf("Restart the agent on %s; the end of its log shows why it ended. If it is permanently lost: `ctl force-leave %s`", m.Name, m.Name)
		}
		f.Evidence = slices.Clone(exitEvidence)
		for _, v := range o.failed {
			f.Evidence = append(f.Evidence, fmt.Sprintf("%s reports %s (%s) as failed", v.nameAndAddress(), m.Name, m.Addr))
		}
		if m.Tags["role"] == api.RoleServer {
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
					f.Fix += ", and if it remains a Raft peer " + removeRaftPeerAdvice(id)
				} else {
					f.Fix = fmt.Sprintf("Restart the agent on %s with its data directory, or restore its network connection. If it is permanently lost, %s", m.Name, restoreQuorumAdvice)
				}
			}
		}
		f.Fix += "."
		if m.Tags["role"] != api.RoleServer && c.services.InMaintenance(m.Name) {
			f.Severity, f.Summary = note, fmt.Sprintf("The client %s is off, in maintenance mode.", m.Name)
			f.Fix = "None, if it was stopped for the maintenance. Otherwise: " + lowerFirst(f.Fix)
		}
		list = append(list, f)
	}
	return list
}

// Limits within which a server still keeps up with the leader, even if autopilot reports it as unhealthy.
const (
	// maxLastContact is the default time without leader contact after which a server starts an election.
	maxLastContact = time.Second
	// maxTrailingLogs is autopilot's default limit on how many log entries a healthy server may trail by.
	maxTrailingLogs = 250
)

// neverContactedThreshold is below the LastContact that autopilot reports for a server it has never contacted.
const neverContactedThreshold = 10 * 365 * day

// isOnlyHeartbeatLate reports whether a server is unhealthy only because one message from the leader was late. That
// happens occasionally on a busy host and is harmless.
func isOnlyHeartbeatLate(s, leader consulapi.AutopilotServer) bool {
	return s.LastContact != nil && s.LastContact.Duration() < maxLastContact &&
		s.LastTerm == leader.LastTerm && leader.LastIndex <= s.LastIndex+maxTrailingLogs
}

func checkAutopilotHealth(c *clusterState) []finding {
	if c.autopilot == nil {
		return nil
	}
	var list []finding
	leader := c.autopilot.Servers[c.autopilot.Leader]
	for _, id := range slices.Sorted(maps.Keys(c.autopilot.Servers)) {
		s := c.autopilot.Servers[id]
		if s.Healthy || s.NodeStatus != "alive" || c.exited[s.Name] != nil {
			continue // reported as a failed member
		}
		if v := c.viewForNode(s.Name); v != nil && v.isServerWithDiskError() {
			continue // reported by checkDisks
		}
		if isOnlyHeartbeatLate(s, leader) {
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
		case s.LastContact.Duration() > neverContactedThreshold:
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

func checkMixedVersions(c *clusterState) []finding {
	builds := map[string][]string{}
	from := c.reachableViews()[0]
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
