package outage

import (
	"fmt"
	"os/exec"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
)

// TestOneNameTwice starts a second machine with the name of a running one, whose service then fails.
func TestOneNameTwice(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 5, false)
	orders, stop := serve(t)
	for i, name := range []string{"s1", "s2", "s3"} {
		c.start(i, name, 3, nil)
	}
	c.start(3, "c1", 0, map[string]any{"services": []any{instance("orders", orders)}})
	c.healthy(3)
	began := time.Now()
	c.start(4, "c1", 0, nil)
	name := report{command: "doctor", code: 16, has: []string{"two agents have the name c1"}}
	c.after("the start of a second c1", began, []int{0, 1, 2, 3}, []report{name, {command: "check", code: 1, has: []string{"two agents have the name c1"}}})
	stop()
	name.has = append(name.has, "orders has no healthy instance")
	c.after("the end of orders", time.Now(), []int{0, 1, 2, 3}, []report{name, {command: "check", code: 2, has: []string{"orders on c1: connection refused"}}})
}

// TestWrongClocks has servers whose clocks differ by 90 seconds. Only the durations are wrong then.
func TestWrongClocks(t *testing.T) {
	if !agentproc.CanShiftClock {
		t.Skip("a program's clock can be shifted only on Linux on amd64")
	}
	t.Parallel()
	c := newCluster(t, 4, false)
	orders, stop := serve(t)
	for i := range 3 {
		c.spawn = func(cmd *exec.Cmd) error { return agentproc.StartWithClock(cmd, time.Duration(i-1)*90*time.Second) }
		c.start(i, fmt.Sprint("s", i+1), 3, nil)
	}
	c.spawn = nil
	c.start(3, "c1", 0, map[string]any{"services": []any{instance("orders", orders)}})
	c.await(3, func(got outcome) bool { return got.code == 0 }, "check")
	stop()
	c.after("the end of orders", time.Now(), []int{0, 1, 2, 3}, []report{
		{command: "check", code: 2, has: []string{"orders on c1: connection refused"}},
		{command: "doctor", code: 16, has: []string{"orders on c1: connection refused"}},
	})
}
