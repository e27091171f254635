package outage

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// all are the agents of a cluster with three servers and two clients.
var all = []int{0, 1, 2, 3, 4}

// start5 starts the servers s1, s2 and s3 and the clients c1 and c2. The service orders has one instance,
// on c1, and api one on each client. stop ends the program behind orders.
func start5(t *testing.T) (c *cluster, stop func()) {
	t.Helper()
	c = newCluster(t, 5, false)
	orders, stop := serve(t)
	api, _ := serve(t)
	for i, name := range []string{"s1", "s2", "s3"} {
		c.start(i, name, 3, nil)
	}
	c.start(3, "c1", 0, map[string]any{"services": []any{instance("orders", orders), instance("api", api)}})
	c.start(4, "c2", 0, map[string]any{"services": []any{instance("api", api)}})
	c.healthy(3)
	return c, stop
}

// instance returns the definition of a service with an HTTP check.
func instance(name, address string) map[string]any {
	return map[string]any{"name": name, "check": map[string]any{"http": "http://" + address + "/", "interval": "1s", "timeout": "1s"}}
}

func TestDrainedNodeThenDeadService(t *testing.T) {
	t.Parallel()
	c, stop := start5(t)
	began := time.Now()
	if got := c.ctl(4, "maint", "-enable", "-reason", "new disk"); got.code != 0 {
		t.Fatal(got.out)
	}
	c.after("draining c2", began, all, []report{
		{command: "check", has: []string{"in maintenance: c2"}, hasNot: []string{"warning", "critical"}},
		{command: "doctor", has: []string{"in maintenance mode: c2"}, hasNot: []string{"warning", "critical"}},
		{command: "dash --once", beginning: true, has: []string{"no check fails", "c2 in maintenance", "new disk"}},
	})

	began = time.Now()
	stop()
	c.after("the end of orders", began, all, []report{
		{command: "check", code: 2, has: []string{"orders has no healthy instance", "orders on c1: connection refused"}},
		{command: "doctor", code: 16, has: []string{"orders has no healthy instance", "orders on c1: connection refused"}},
		{command: "dash --once", beginning: true, has: []string{"orders has no healthy instance", "✗ orders", "refused"}},
	}, "refused for ")
}

func TestDeadLeaderThenNoQuorum(t *testing.T) {
	t.Parallel()
	c, _ := start5(t)
	leader := c.leader(3)
	on := without(all, leader)
	began := time.Now()
	c.agents[leader].Kill()
	c.after("the end of the leader", began, on, oneDead(c.names[leader]), c.names[leader]+" for ")

	began = time.Now()
	c.agents[on[0]].Kill()
	c.after("the end of a second server", began, on[1:], noQuorum(), "no leader for ")
}

func TestNoQuorum(t *testing.T) {
	t.Parallel()
	c, _ := start5(t)
	leader := c.leader(3)
	other := without(all, leader)[0]
	began := time.Now()
	c.agents[leader].Kill()
	c.agents[other].Kill()
	c.after("the end of two servers", began, without(all, leader, other), noQuorum(), "no leader for ")
}

// TestCutOffServers drops the packets of servers, whose processes continue: requests to them are not
// refused, but wait.
func TestCutOffServers(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 5, true)
	for i, name := range []string{"s1", "s2", "s3"} {
		c.start(i, name, 3, nil)
	}
	c.start(3, "c1", 0, nil)
	c.start(4, "c2", 0, nil)
	c.healthy(3)
	leader := c.leader(3)
	on := without(all, leader)
	began := time.Now()
	if err := c.fabric.Isolate(leader); err != nil {
		t.Fatal(err)
	}
	c.after("cutting off the leader", began, on, oneDead(c.names[leader]), c.names[leader]+" for ")

	began = time.Now()
	if err := c.fabric.Isolate(on[0]); err != nil {
		t.Fatal(err)
	}
	c.after("cutting off a second server", began, all, noQuorum(), "no leader for ")
}

// oneDead returns the reports of three servers that have lost their leader and elected another one.
func oneDead(lost string) []report {
	const servers = "2 of 3 servers, none may fail"
	return []report{
		{command: "check", code: 1, has: []string{"OK        leader: s", servers}, hasNot: []string{"leader: " + lost, "critical"}},
		{command: "doctor", code: 16, has: []string{"leader s", servers}, hasNot: []string{"leader " + lost, "no leader"}},
		{command: "dash --once", beginning: true, has: []string{"leader s", servers}, hasNot: []string{"leader " + lost, "no leader"}},
	}
}

// noQuorum returns the reports of three servers of which one is left.
func noQuorum() []report {
	return []report{
		{command: "check", code: 2, has: []string{"no quorum: 1 of 3"}},
		{command: "doctor", code: 16, has: []string{"no quorum: 1 of 3"}},
		{command: "dash --once", beginning: true, has: []string{"no quorum: 1 of 3"}},
	}
}

// without returns the list without some elements.
func without(list []int, drop ...int) []int {
	return slices.DeleteFunc(slices.Clone(list), func(i int) bool { return slices.Contains(drop, i) })
}

// TestDrainedNodeSwitchedOff stops a machine whose node is in maintenance mode.
func TestDrainedNodeSwitchedOff(t *testing.T) {
	t.Parallel()
	c, _ := start5(t)
	if got := c.ctl(4, "maint", "-enable", "-reason", "new disk"); got.code != 0 {
		t.Fatal(got.out)
	}
	c.await(3, func(got outcome) bool { return strings.Contains(got.out, "in maintenance: c2") }, "check")
	began := time.Now()
	c.agents[4].Kill()
	c.after("the end of a drained node", began, without(all, 4), []report{
		{command: "check", has: []string{"in maintenance: c2"}, hasNot: []string{"warning", "critical"}},
		{command: "doctor", has: []string{"in maintenance mode"}, hasNot: []string{"warning", "critical"}},
		{command: "dash --once", beginning: true, has: []string{"no check fails", "c2 in maintenance", "new disk"}},
	})
}
