package outage

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// allAgents indexes the agents of a cluster with three servers and two clients.
var allAgents = []int{0, 1, 2, 3, 4}

// startFiveNodeCluster starts the servers s1, s2 and s3 and the clients c1 and c2. The service orders has one instance,
// on c1, and api has one on each client. stop shuts down the server behind orders.
func startFiveNodeCluster(t *testing.T) (c *cluster, stop func()) {
	t.Helper()
	c = newCluster(t, 5, false)
	orders, stop := startHTTPService(t)
	api, _ := startHTTPService(t)
	for i, name := range []string{"s1", "s2", "s3"} {
		c.start(i, name, 3, nil)
	}
	c.start(3, "c1", 0, map[string]any{"services": []any{serviceDefinition("orders", orders), serviceDefinition("api", api)}})
	c.start(4, "c2", 0, map[string]any{"services": []any{serviceDefinition("api", api)}})
	c.awaitHealthy(3)
	return c, stop
}

// serviceDefinition returns the definition of a service with an HTTP check.
func serviceDefinition(name, address string) map[string]any {
	return map[string]any{"name": name, "check": map[string]any{"http": "http://" + address + "/", "interval": "1s", "timeout": "1s"}}
}

func TestDrainedNodeThenDeadService(t *testing.T) {
	t.Parallel()
	c, stop := startFiveNodeCluster(t)
	began := time.Now()
	if got := c.runCtl(4, "maint", "-enable", "-reason", "new disk"); got.code != 0 {
		t.Fatal(got.out)
	}
	c.checkAfterFault("draining c2", began, allAgents, []expectation{
		{command: "check", contains: []string{"in maintenance: c2"}, excludes: []string{"warning", "critical"}},
		{command: "doctor", contains: []string{"in maintenance mode: c2"}, excludes: []string{"warning", "critical"}},
		{command: "dash --once", firstLinesOnly: true, contains: []string{"no failing checks", "c2 in maintenance", "new disk"}},
	})

	began = time.Now()
	stop()
	c.checkAfterFault("the end of orders", began, allAgents, []expectation{
		{command: "check", code: 2, contains: []string{"orders has no healthy instance", "orders on c1: connection refused"}},
		{command: "doctor", code: 16, contains: []string{"orders has no healthy instance", "orders on c1: connection refused"}},
		{command: "dash --once", firstLinesOnly: true, contains: []string{"orders has no healthy instance", "✗ orders", "refused"}},
	}, "refused for ")
}

func TestDeadLeaderThenNoQuorum(t *testing.T) {
	t.Parallel()
	c, _ := startFiveNodeCluster(t)
	leader := c.leaderIndex(3)
	on := without(allAgents, leader)
	began := time.Now()
	c.agents[leader].Kill()
	c.checkAfterFault("the end of the leader", began, on, leaderLostReports(c.names[leader]), c.names[leader]+" for ")

	began = time.Now()
	c.agents[on[0]].Kill()
	c.checkAfterFault("the end of a second server", began, on[1:], noQuorumReports(), "no leader for ")
}

func TestNoQuorum(t *testing.T) {
	t.Parallel()
	c, _ := startFiveNodeCluster(t)
	leader := c.leaderIndex(3)
	other := without(allAgents, leader)[0]
	began := time.Now()
	c.agents[leader].Kill()
	c.agents[other].Kill()
	c.checkAfterFault("the end of two servers", began, without(allAgents, leader, other), noQuorumReports(), "no leader for ")
}

// TestIntegrationPartitionedServers drops the packets of servers that keep running, so connections to them hang instead
// of being refused.
func TestIntegrationPartitionedServers(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 5, true)
	for i, name := range []string{"s1", "s2", "s3"} {
		c.start(i, name, 3, nil)
	}
	c.start(3, "c1", 0, nil)
	c.start(4, "c2", 0, nil)
	c.awaitHealthy(3)
	leader := c.leaderIndex(3)
	on := without(allAgents, leader)
	began := time.Now()
	if err := c.fabric.Isolate(leader); err != nil {
		t.Fatal(err)
	}
	c.checkAfterFault("cutting off the leader", began, on, leaderLostReports(c.names[leader]), c.names[leader]+" for ")

	began = time.Now()
	if err := c.fabric.Isolate(on[0]); err != nil {
		t.Fatal(err)
	}
	c.checkAfterFault("cutting off a second server", began, allAgents, noQuorumReports(), "no leader for ")
}

// leaderLostReports returns the reports of three servers that have lost their leader and elected another one.
func leaderLostReports(lost string) []expectation {
	const servers = "2 of 3 servers, failure tolerance 0"
	return []expectation{
		{command: "check", code: 1, contains: []string{"OK        leader: s", servers}, excludes: []string{"leader: " + lost, "critical"}},
		{command: "doctor", code: 16, contains: []string{"leader s", servers}, excludes: []string{"leader " + lost, "no leader"}},
		{command: "dash --once", firstLinesOnly: true, contains: []string{"leader s", servers}, excludes: []string{"leader " + lost, "no leader"}},
	}
}

// noQuorumReports returns the reports of three servers of which one is left.
func noQuorumReports() []expectation {
	return []expectation{
		{command: "check", code: 2, contains: []string{"no quorum: 1 of 3"}},
		{command: "doctor", code: 16, contains: []string{"no quorum: 1 of 3"}},
		{command: "dash --once", firstLinesOnly: true, contains: []string{"no quorum: 1 of 3"}},
	}
}

// without returns the list without some elements.
func without(list []int, drop ...int) []int {
	return slices.DeleteFunc(slices.Clone(list), func(i int) bool { return slices.Contains(drop, i) })
}

// TestDrainedNodeSwitchedOff stops a host whose node is in maintenance mode.
func TestDrainedNodeSwitchedOff(t *testing.T) {
	t.Parallel()
	c, _ := startFiveNodeCluster(t)
	if got := c.runCtl(4, "maint", "-enable", "-reason", "new disk"); got.code != 0 {
		t.Fatal(got.out)
	}
	c.awaitResult(3, func(got commandResult) bool { return strings.Contains(got.out, "in maintenance: c2") }, "check")
	began := time.Now()
	c.agents[4].Kill()
	c.checkAfterFault("the end of a drained node", began, without(allAgents, 4), []expectation{
		{command: "check", contains: []string{"in maintenance: c2"}, excludes: []string{"warning", "critical"}},
		{command: "doctor", contains: []string{"in maintenance mode"}, excludes: []string{"warning", "critical"}},
		{command: "dash --once", firstLinesOnly: true, contains: []string{"no failing checks", "c2 in maintenance", "new disk"}},
	})
}
