package roll

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/test/agentproc"
)

// operator runs ctl on a workstation whose context lists all servers, as in docs/how-to/secure-cluster.md.
type operator struct {
	*cluster
	home string
	// hostsURL serves /NODE, which restarts that node's agent with the tested binary. Like `ssh systemctl restart`, the
	// restart continues if the caller is killed.
	hostsURL string
	logged   int // length of the output of earlier commands
}

func (c *cluster) newOperator() *operator {
	var mu sync.Mutex
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		n := c.nodes[slices.IndexFunc(c.nodes, func(n *node) bool { return "/"+n.name == r.URL.Path })]
		if err := errors.Join(n.stop(), c.resume(n)); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	}))
	c.t.Cleanup(server.Close)
	o := &operator{cluster: c, home: c.t.TempDir(), hostsURL: server.URL}
	args := []string{
		"context", "add", "dc1", "-ca-file", filepath.Join(c.dir, "authority.pem"),
		"-token-file", filepath.Join(c.dir, "secret", "management.token"),
	}
	for _, n := range c.nodes[:numServers] {
		args = append(args, "-http-addr", "https://"+n.address+":8501")
	}
	o.run(0, "", args...)
	return o
}

// runUntil runs ctl until it exits, or until shouldKill returns true for its output so far; then it sends SIGKILL. It
// returns the output and the exit code, which is -1 after SIGKILL.
func (o *operator) runUntil(shouldKill func(output string) bool, args ...string) (output string, code int) {
	o.t.Helper()
	p, err := agentproc.Start(agentproc.Spec{Binary: *newBinary, Dir: o.home, Args: args})
	o.must(err)
	readOutput := func() string { return p.LogTail(1 << 30)[o.logged:] }
	ctx, cancel := context.WithTimeout(o.t.Context(), 3*waitTimeout)
	defer cancel()
	err = p.Await(ctx, 5*time.Millisecond, func(context.Context) bool { return shouldKill(readOutput()) })
	p.Kill()
	if exit, ok := errors.AsType[*exec.ExitError](p.Err()); ok {
		code = exit.ExitCode()
	}
	output = readOutput()
	o.logged += len(output)
	o.t.Logf("ctl %s: exit code %d\n%s", strings.Join(args, " "), code, output)
	if !errors.Is(err, agentproc.ErrExited) {
		o.must(err)
	}
	return output, code
}

// run runs ctl, and checks its exit code and that its output contains wantText.
func (o *operator) run(wantCode int, wantText string, args ...string) {
	o.t.Helper()
	output, code := o.runUntil(func(string) bool { return false }, args...)
	if code != wantCode || !strings.Contains(output, wantText) {
		o.t.Fatalf("want exit code %d and %q in the output", wantCode, wantText)
	}
}

// rollArgs returns the arguments of a roll that restarts the agents. Only an upgrade uses the default waits.
func (o *operator) rollArgs(flags ...string) []string {
	if *oldBinary == "" {
		flags = append(flags, "-drain-wait=0s", "-settle=0s")
	}
	command := []string{"--", "curl", "-sS", "--fail-with-body", o.hostsURL + "/{node}"}
	return slices.Concat([]string{"roll", "--yes", "-expect-restart"}, flags, command)
}

// verifyRestarts checks that every agent was restarted, and that at most maxRepeats restarts were repeated.
func (o *operator) verifyRestarts(maxRepeats int) {
	o.t.Helper()
	var counts []int
	total := 0
	for _, n := range o.nodes {
		counts, total = append(counts, n.countRestarts()), total+n.countRestarts()
	}
	if slices.Contains(counts, 0) || total > len(counts)+maxRepeats {
		o.t.Errorf("restarts by node = %v, want one each and at most %d more", counts, maxRepeats)
	}
}

// verifyFinished checks that no node is drained, and that there is no roll to resume.
func (o *operator) verifyFinished() {
	o.t.Helper()
	var checks []struct{ Node, CheckID string }
	o.must(o.call(o.nodes[0], "GET", "health/state/critical?consistent", "", &checks))
	if len(checks) > 0 {
		o.t.Errorf("critical checks = %v, want none", checks)
	}
	o.run(0, "No unfinished roll", "roll", "-abort")
}

// TestIntegrationRoll rolls all nodes in one run. It then checks that a roll declines to cause an outage.
func TestIntegrationRoll(t *testing.T) {
	if !inNamespace(t) {
		return
	}
	c := startCluster(t)
	o, l := c.newOperator(), c.startLoad()
	o.run(0, "Rolled 8 nodes.", o.rollArgs()...)
	l.verify()
	o.verifyFinished()

	c.register(c.nodes[7], "single")
	c.awaitHealthy()
	o.run(cli.ExitUnhealthy, `would leave service "single" with 0 healthy instances`, o.rollArgs("-service=single")...)
	// The context's first address is down, unless that server is the leader.
	follower := c.nodes[slices.IndexFunc(c.nodes, func(n *node) bool { return n != c.findLeader() })]
	follower.process().Kill()
	o.run(cli.ExitUnhealthy, "would lose quorum", o.rollArgs("-servers", "-skip", follower.name)...)
	o.verifyRestarts(0)
	o.run(0, "Rolled 1 node.", o.rollArgs("-service=single", "-min-healthy=0")...)
}

// TestIntegrationRollResumesAfterKill kills the roll in three different steps, and runs it again each time.
func TestIntegrationRollResumesAfterKill(t *testing.T) {
	if !inNamespace(t) {
		return
	}
	c := startCluster(t)
	o, l := c.newOperator(), c.startLoad()
	leader := c.findLeader()
	kills := []func(string) bool{
		func(string) bool { return leader.phase.Load() > 0 }, // the command is running
		func(output string) bool { return strings.Contains(output, "c1: drained") },
		func(string) bool { return c.nodes[5].countRestarts() > 0 }, // the node is still drained
	}
	for _, shouldKill := range kills {
		if _, code := o.runUntil(shouldKill, o.rollArgs()...); code != -1 {
			t.Fatal("the roll exited before it was killed")
		}
	}
	o.run(0, "Rolled 8 nodes.", o.rollArgs()...)
	l.verify()
	o.verifyFinished()
	o.verifyRestarts(len(kills))
}
