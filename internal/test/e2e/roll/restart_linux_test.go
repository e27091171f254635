package roll

import (
	"fmt"
	"slices"
	"syscall"
	"testing"
)

// TestIntegrationRestartIsInvisible restarts every agent without draining it, and the leader without a prior transfer.
func TestIntegrationRestartIsInvisible(t *testing.T) {
	if !inNamespace(t) {
		return
	}
	c := startCluster(t)
	l := c.startLoad()
	readHealth := func() (checks []map[string]any) {
		c.must(c.call(c.nodes[0], "GET", "health/state/any?consistent", "", &checks))
		return checks
	}
	c.must(c.call(c.nodes[3], "PUT", "agent/maintenance?enable=true", "", nil))
	before := readHealth()
	leader := c.findLeader()
	for _, n := range append(slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return n == leader }), leader) {
		c.must(n.stop())
		c.must(c.resume(n))
		c.await("a consistent read on "+n.name, func() error { return c.call(n, "GET", "kv/held/s1?consistent", "", nil) })
		c.awaitFailureTolerance()
	}
	l.verify()
	if after := readHealth(); fmt.Sprint(after) != fmt.Sprint(before) { // includes each check's ModifyIndex
		t.Errorf("health checks after the restarts:\n%v\nwant:\n%v", after, before)
	}
}

// TestIntegrationLoadDetectsDisruption checks that the load reports every kind of problem when agents leave.
func TestIntegrationLoadDetectsDisruption(t *testing.T) {
	if *oldBinary != "" || !inNamespace(t) { // old agents are configured not to leave
		return
	}
	c := startCluster(t)
	l := c.startLoad()
	c.await("a write to delete", func() error { return c.call(c.nodes[0], "GET", "kv/load/0/0", "", nil) })
	c.must(c.call(c.nodes[0], "DELETE", "kv/load/0/0", "", nil))
	for _, n := range c.nodes[3:5] { // both instances of web
		c.must(syscall.Kill(n.process().PID(), syscall.SIGTERM))
	}
	c.await("web to disappear", func() error {
		dns, health := lookUp(c.nodes[0], "web"), l.findInstance(c.nodes[0], "web")
		if isRetryable(dns) || isRetryable(health) || len(l.kinds()) < 4 || l.commands[3].Running() {
			return fmt.Errorf("DNS: %v; health: %v; problems: %q", dns, health, l.kinds())
		}
		return nil
	})
	l.finish()
	want := []string{failedWrite, lostWrite, failedLookup, noInstance, failedRenewal, lostLock, lockExited, leaderChanges}
	if slices.Sort(want); !slices.Equal(l.kinds(), want) {
		t.Errorf("problems = %q, want %q", l.kinds(), want)
	}
}
