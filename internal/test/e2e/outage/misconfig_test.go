package outage

import (
	"fmt"
	"os/exec"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
)

// TestDuplicateNodeName starts a second host with the name of a running one, whose service then fails.
func TestDuplicateNodeName(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 5, false)
	orders, stop := startHTTPService(t)
	for i, name := range []string{"s1", "s2", "s3"} {
		c.start(i, name, 3, nil)
	}
	c.start(3, "c1", 0, map[string]any{"services": []any{serviceDefinition("orders", orders)}})
	c.awaitHealthy(3)
	began := time.Now()
	c.start(4, "c1", 0, nil)
	name := expectation{command: "doctor", code: 16, contains: []string{"two agents are named c1"}}
	c.checkAfterFault("the start of a second c1", began, []int{0, 1, 2, 3}, []expectation{name, {command: "check", code: 1, contains: []string{"duplicate node name: c1"}}})
	stop()
	name.contains = append(name.contains, "orders has no healthy instance")
	c.checkAfterFault("the end of orders", time.Now(), []int{0, 1, 2, 3}, []expectation{name, {command: "check", code: 2, contains: []string{"orders on c1: connection refused"}}})
}

// TestClockSkew has servers whose clocks differ by 90 seconds. Only the durations are wrong then.
func TestClockSkew(t *testing.T) {
	if !agentproc.CanShiftClock {
		t.Skip("a program's clock can be shifted only on Linux on amd64")
	}
	t.Parallel()
	c := newCluster(t, 4, false)
	orders, stop := startHTTPService(t)
	for i := range 3 {
		c.spawn = func(cmd *exec.Cmd) error { return agentproc.StartWithClock(cmd, time.Duration(i-1)*90*time.Second) }
		c.start(i, fmt.Sprint("s", i+1), 3, nil)
	}
	c.spawn = nil
	c.start(3, "c1", 0, map[string]any{"services": []any{serviceDefinition("orders", orders)}})
	c.awaitResult(3, func(got commandResult) bool { return got.code == 0 }, "check")
	stop()
	c.checkAfterFault("the end of orders", time.Now(), []int{0, 1, 2, 3}, []expectation{
		{command: "check", code: 2, contains: []string{"orders on c1: connection refused"}},
		{command: "doctor", code: 16, contains: []string{"orders on c1: connection refused"}},
	})
}
