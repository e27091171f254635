package compat

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
)

func TestAgentSelf(t *testing.T) {
	forEachRole(t, func(t *testing.T, v *testAgent) {
		agent := v.api.Agent()
		self, err := agent.Self()
		must(t, err)
		for key, want := range map[string]any{
			"NodeName": v.proc.Spec.Name, "Datacenter": "dc1", "PrimaryDatacenter": "dc1",
			"Server": v.proc.Spec.Server, "Version": "1.21.4", "SessionTTLMin": 1e10,
		} {
			if got := self["Config"][key]; got != want {
				t.Errorf("Config.%s = %v, want %v", key, got, want)
			}
		}
		if self["Member"]["Name"] != v.proc.Spec.Name || self["Member"]["Addr"] != v.proc.Spec.Bind || self["Coord"] == nil || self["DebugConfig"] == nil {
			t.Errorf("self has Member %v, Coord %v", self["Member"], self["Coord"])
		}
		for _, group := range []string{"agent", "build", "consul", "runtime", "serf_lan"} {
			if self["Stats"][group] == nil {
				t.Errorf("no Stats.%s", group)
			}
		}
		if _, ok := self["Stats"]["raft"]; ok != v.proc.Spec.Server {
			t.Errorf("Stats.raft is there: %t", ok)
		}
		if name, err := agent.NodeName(); err != nil || name != v.proc.Spec.Name {
			t.Errorf("node name %q, %v", name, err)
		}
		host, err := agent.Host()
		must(t, err)
		for _, section := range []string{"Memory", "CPU", "Host", "Disk", "CollectionTime"} {
			if host[section] == nil {
				t.Errorf("host has no %s", section)
			}
		}
		version, err := agent.Version()
		if err != nil || version["HumanVersion"] != "1.21.4" {
			t.Errorf("version %v, %v", version, err)
		}
	})
}

func TestAgentMembers(t *testing.T) {
	forEachRole(t, func(t *testing.T, v *testAgent) {
		agent := v.api.Agent()
		for _, a := range shared.agents {
			awaitMemberStatus(t, v, a.proc.Spec.Name, 1)
		}
		members, err := agent.Members(false)
		must(t, err)
		for _, a := range shared.agents {
			i := slices.IndexFunc(members, func(m *api.AgentMember) bool { return m.Name == a.proc.Spec.Name })
			if i < 0 {
				t.Fatalf("%s is not a member of %+v", a.proc.Spec.Name, members)
			}
			m := members[i]
			if m.Addr != a.proc.Spec.Bind || m.Port != 8301 || m.Status != 1 {
				t.Errorf("member %+v", m)
			}
			role, acls := "consul", api.MemberACLMode(api.ACLModeDisabled)
			if !a.proc.Spec.Server {
				role, acls = "node", api.ACLModeUnknown
			}
			if m.Tags["role"] != role || m.Tags["dc"] != "dc1" || len(m.Tags["id"]) != 36 || m.ACLMode() != acls {
				t.Errorf("%s: tags %v, ACL mode %s", m.Name, m.Tags, m.ACLMode())
			}
		}
		want := numServers
		if !v.proc.Spec.Server {
			want = 0
		}
		eventually(t, "the servers have joined each other's WAN pools", func() error {
			wan, err := agent.Members(true)
			if err == nil && (len(wan) != want || want > 0 && !strings.HasSuffix(wan[0].Name, ".dc1")) {
				err = fmt.Errorf("%d WAN members, want %d", len(wan), want)
			}
			return err
		})
		some, err := agent.MembersOpts(api.MembersOpts{Segment: api.AllSegments, Filter: `Tags.role == "consul"`})
		if err != nil || len(some) != numServers {
			t.Errorf("filtered: %d, %v", len(some), err)
		}
		_, err = agent.MembersOpts(api.MembersOpts{WAN: true, Segment: "alpha"})
		mustContain(t, err, "Cannot provide a segment with wan=true")
		_, err = agent.MembersOpts(api.MembersOpts{Filter: "Nope == 1"})
		mustContain(t, err, "Failed to create boolean expression evaluator")
	})
}

func TestAgentJoinAndForceLeave(t *testing.T) {
	forEachRole(t, func(t *testing.T, v *testAgent) {
		agent := v.api.Agent()
		for _, a := range shared.agents { // includes the agent itself
			must(t, agent.Join(a.proc.Spec.Bind, false))
		}
		nobody := net.JoinHostPort(shared.alloc.Loopback(1)[0], "8301")
		err := agent.Join(nobody, false)
		mustContain(t, err, nobody)
		mustContain(t, err, "Failed to join")
		var status api.StatusError
		if !errors.As(err, &status) || status.Code != 500 {
			t.Errorf("status %d", status.Code)
		}
		mustContain(t, agent.ForceLeave("nobody"), "agent: No node found with name 'nobody'")
		mustContain(t, agent.ForceLeavePrune("nobody"), "agent: No node found with name 'nobody'")
	})
}

// memberStatus returns a member's status as seen by v, or 0 if it is not a member.
func memberStatus(v *testAgent, name string) (int, error) {
	members, err := v.api.Agent().Members(false)
	for _, m := range members {
		if m.Name == name {
			return m.Status, err
		}
	}
	return 0, err
}

// awaitMemberStatus waits until v sees the member with the wanted status.
func awaitMemberStatus(t *testing.T, v *testAgent, name string, want int) {
	t.Helper()
	eventually(t, fmt.Sprintf("%s has status %d at the %s", name, want, v.role), func() error {
		got, err := memberStatus(v, name)
		if err == nil && got != want {
			err = fmt.Errorf("status %d", got)
		}
		return err
	})
}

// awaitStatusOnAllAgents waits until all agents see the member with the wanted status.
func awaitStatusOnAllAgents(t *testing.T, name string, want int) {
	t.Helper()
	for _, v := range agentsByRole(t) {
		awaitMemberStatus(t, v, name, want)
	}
}

// awaitMemberRemoval waits until no agent lists a pruned member. The prune request spreads by gossip, and a busy host
// can drop all of its packets, so it is retried, as a user would, on any agent that still lists the member.
func awaitMemberRemoval(t *testing.T, name string, prune func(*testAgent) error) {
	t.Helper()
	for _, v := range agentsByRole(t) {
		tries := 0
		eventually(t, fmt.Sprintf("%s is removed at the %s", name, v.role), func() error {
			got, err := memberStatus(v, name)
			if err != nil || got == 0 {
				return err
			}
			if tries++; tries%100 == 0 {
				if err := prune(v); err != nil {
					return err
				}
			}
			return fmt.Errorf("status %d", got)
		})
	}
}

func TestAgentLeaves(t *testing.T) {
	guest := shared.startClientAgent(t, "leaver")
	awaitStatusOnAllAgents(t, "leaver", 1)
	must(t, guest.api.Agent().Leave())
	select {
	case <-guest.proc.Exited():
	case <-time.After(waitTimeout):
		t.Fatal("the agent still runs after it left")
	}
	if err := guest.proc.Err(); err != nil {
		t.Errorf("it ended with %v:\n%s", err, guest.proc.LogTail(2000))
	}
	awaitStatusOnAllAgents(t, "leaver", 3)
	prune := func(v *testAgent) error { return v.api.Agent().ForceLeavePrune("leaver") }
	must(t, prune(agentsByRole(t)[1]))
	awaitMemberRemoval(t, "leaver", prune)
}

func TestAgentForceLeave(t *testing.T) {
	guest := shared.startClientAgent(t, "killed")
	awaitStatusOnAllAgents(t, "killed", 1)
	guest.proc.Kill()
	awaitStatusOnAllAgents(t, "killed", 4)
	must(t, agentsByRole(t)[2].api.Agent().ForceLeave("killed"))
	awaitStatusOnAllAgents(t, "killed", 3)
	prune := func(v *testAgent) error {
		return v.api.Agent().ForceLeaveOpts("killed", api.ForceLeaveOpts{Prune: true})
	}
	must(t, prune(agentsByRole(t)[2]))
	awaitMemberRemoval(t, "killed", prune)
}

func TestAgentReloadMonitorMetrics(t *testing.T) {
	forEachRole(t, func(t *testing.T, v *testAgent) {
		agent := v.api.Agent()
		stop := make(chan struct{})
		defer close(stop)
		plain, err := agent.Monitor("debug", stop, nil)
		must(t, err)
		jsonLines, err := agent.MonitorJSON("debug", stop, nil)
		must(t, err)
		must(t, agent.Reload()) // produces log lines
		var first string
		select {
		case first = <-plain:
		case <-time.After(waitTimeout):
		}
		if !strings.Contains(first, "[") {
			t.Errorf("first line %q", first)
		}
		select {
		case line := <-jsonLines:
			var fields map[string]any
			if err := json.Unmarshal([]byte(line), &fields); err != nil {
				t.Errorf("line %q: %v", line, err)
			}
		case <-time.After(waitTimeout):
			t.Error("no line in JSON")
		}
		_, err = agent.Monitor("loud", stop, nil)
		mustContain(t, err, "Unknown log level: loud")
		metrics, err := agent.Metrics()
		must(t, err)
		if metrics.Timestamp == "" || len(metrics.Gauges) == 0 || len(metrics.Counters) == 0 && len(metrics.Samples) == 0 {
			t.Errorf("metrics of %q: %d gauges, %d counters, %d samples", metrics.Timestamp, len(metrics.Gauges), len(metrics.Counters), len(metrics.Samples))
		}
	})
}
