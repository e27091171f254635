package roll

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/test/testenv"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

var (
	newBinary = flag.String("program", "", "absolute path of the ctl binary to test; empty builds it")
	oldBinary = flag.String("old", "", "absolute path of the ctl binary to upgrade from; empty restarts the tested one")
)

const (
	numServers  = 3
	waitTimeout = 2 * time.Minute
)

// hosts lists the nodes, servers first, and their services. Each service has two instances.
var hosts = []struct {
	name     string
	services []string
}{
	{"s1", []string{"admin"}},
	{"s2", nil},
	{"s3", nil},
	{"c1", []string{"web"}},
	{"c2", []string{"web", "db"}},
	{"c3", []string{"db", "queue"}},
	{"c4", []string{"queue"}},
	{"c5", []string{"admin"}},
}

// services are the names in hosts.
var services = []string{"web", "db", "queue", "admin"}

// inNamespace reports whether the test runs in its own network and PID namespaces. If not, it runs the test again in
// new ones, and the caller must return. `ctl init` rejects loopback addresses.
func inNamespace(t *testing.T) bool {
	t.Helper()
	const inside = "CTL_TEST_IN_NAMESPACE"
	if os.Getenv(inside) != "" {
		return true
	}
	t.Parallel()
	testenv.RequireNamespaces(t)
	testenv.RequireProgram(t, "curl")
	binary := *newBinary
	if binary == "" {
		var err error
		if binary, err = agentproc.Build(t.Context(), t.TempDir(), ""); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.CommandContext(t.Context(), "unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc",
		"sh", "-ec", `ip link set lo up; ip address add 10.0.0.254/24 dev lo; "$@"`, "sh",
		os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v", "-program="+binary, "-old="+*oldBinary)
	cmd.Env = append(os.Environ(), inside+"=1")
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	if err != nil {
		t.Error(err)
	}
	return false
}

// cluster is a running cluster from `ctl init`.
type cluster struct {
	t     *testing.T
	dir   string // written by `ctl init`
	token string // management token
	http  *http.Client
	nodes []*node
}

// node is one host of a cluster.
type node struct {
	name, address, dir string
	// phase is odd while the agent restarts.
	phase atomic.Int64

	mu   sync.Mutex
	proc *agentproc.Process
}

// startCluster creates the cluster with the old binary, if there is one, and waits until it is healthy.
func startCluster(t *testing.T) *cluster {
	t.Helper()
	c := &cluster{
		t:    t,
		dir:  filepath.Join(t.TempDir(), "cluster"),
		http: &http.Client{Timeout: waitTimeout, Transport: &http.Transport{MaxIdleConnsPerHost: 8}},
	}
	var specs []string
	for i, h := range hosts {
		n := &node{
			name:    h.name,
			address: fmt.Sprint("10.0.0.", i+1),
			dir:     filepath.Join(c.dir, "machines", h.name),
		}
		c.nodes, specs = append(c.nodes, n), append(specs, n.name+"="+n.address)
	}
	c.must(exec.Command(firstBinary(), "init", "-servers", strings.Join(specs[:numServers], ","),
		"-clients", strings.Join(specs[numServers:], ","), c.dir).Run())
	token, err := os.ReadFile(filepath.Join(c.dir, "secret", "management.token"))
	c.must(err)
	c.token = strings.TrimSpace(string(token))
	for _, n := range c.nodes {
		c.must(n.configure())
		c.must(c.start(n, firstBinary()))
		t.Cleanup(func() {
			n.process().Kill()
			if t.Failed() {
				t.Logf("log of %s:\n%s", n.name, n.process().LogTail(5000))
			}
		})
	}
	for i, n := range c.nodes {
		for _, service := range hosts[i].services {
			c.register(n, service)
		}
	}
	c.awaitHealthy()
	return c
}

// firstBinary returns the binary with which a cluster starts.
func firstBinary() string {
	if *oldBinary != "" {
		return *oldBinary
	}
	return *newBinary
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// configure moves the paths in the node's configuration into its directory.
func (n *node) configure() error {
	file := filepath.Join(n.dir, "ctl.d", "ctl.json")
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	paths := strings.NewReplacer("/etc/ctl.d", filepath.Dir(file), "/var/lib/ctl", filepath.Join(n.dir, "data"))
	return os.WriteFile(file, []byte(paths.Replace(string(text))), 0o600)
}

func (n *node) process() *agentproc.Process {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.proc
}

// start starts the node's agent. Like systemd, it returns once the agent serves requests.
func (c *cluster) start(n *node, binary string) error {
	args := []string{"agent", "-config-dir", filepath.Join(n.dir, "ctl.d"), "-client", n.address, "-retry-interval=1s"}
	switch *oldBinary {
	case binary:
		args = append(args, "-hcl", "leave_on_terminate = false")
	case "": // on a busy CI host, a slow agent must not cause an election or a failed node
		args = append(args, "-hcl", "performance { raft_multiplier = 5 }", "-hcl", "gossip_lan { suspicion_mult = 20 }")
	}
	p, err := agentproc.Start(agentproc.Spec{Binary: binary, Dir: n.dir, Name: n.name, Args: args})
	if err != nil {
		return err
	}
	n.mu.Lock()
	n.proc = p
	n.mu.Unlock()
	ctx, cancel := context.WithTimeout(c.t.Context(), waitTimeout)
	defer cancel()
	starts := int(n.phase.Load()+1)/2 + 1
	return p.Await(ctx, 10*time.Millisecond, func(context.Context) bool {
		return n.countLogLines("agent is running") >= starts
	})
}

// countRestarts returns the number of completed restarts.
func (n *node) countRestarts() int { return int(n.phase.Load() / 2) }

func (n *node) countLogLines(text string) int {
	return strings.Count(n.process().LogTail(1<<30), text)
}

// stop stops the node's agent for a restart. An old agent may not know SIGUSR2, and is configured not to leave.
func (n *node) stop() error {
	n.phase.Add(1)
	p, signal := n.process(), syscall.SIGUSR2
	if p.Spec.Binary == *oldBinary {
		signal = syscall.SIGTERM
	}
	if err := syscall.Kill(p.PID(), signal); err != nil {
		return err
	}
	select {
	case <-p.Exited():
		return nil
	case <-time.After(waitTimeout):
		return fmt.Errorf("%s is still running %v after %v", n.name, waitTimeout, signal)
	}
}

// resume starts the stopped agent with the tested binary.
func (c *cluster) resume(n *node) error {
	defer n.phase.Add(1)
	return c.start(n, *newBinary)
}

// statusError is a response with a status other than 200.
type statusError struct {
	status int
	text   string
}

func (e *statusError) Error() string { return fmt.Sprintf("status %d: %s", e.status, e.text) }

// call sends a request to the node's agent, and decodes the response into out unless out is nil.
func (c *cluster) call(n *node, method, path, body string, out any) error {
	url := "http://" + n.address + ":8500/v1/" + path
	req, err := http.NewRequestWithContext(c.t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("X-Consul-Token", c.token)
	resp, err := c.http.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	switch {
	case err != nil:
		return err
	case resp.StatusCode != http.StatusOK:
		return fmt.Errorf("%s %s: %w", method, path, &statusError{resp.StatusCode, string(text)})
	case out == nil:
		return nil
	}
	return json.Unmarshal(text, out)
}

// await repeats try until it succeeds.
func (c *cluster) await(what string, try func() error) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), waitTimeout)
	defer cancel()
	for err := try(); err != nil; err = try() {
		if !backoff.Sleep(ctx, 50*time.Millisecond) {
			c.t.Fatalf("timed out waiting for %s: %v", what, err)
		}
	}
}

// register registers a service with a TCP check and a TTL check, which restore their status in different ways.
func (c *cluster) register(n *node, service string) {
	c.t.Helper()
	body := fmt.Sprintf(`{"Name": %q, "Port": 80, "Checks": [
		{"TCP": "%s:8301", "Interval": "1s", "Timeout": "1m"}, {"CheckID": "ttl-%[1]s", "TTL": "1h"}]}`, service, n.address)
	c.await("the registration of "+service, func() error {
		return errors.Join(c.call(n, "PUT", "agent/service/register", body, nil),
			c.call(n, "PUT", "agent/check/pass/ttl-"+service, "", nil))
	})
}

// awaitFailureTolerance waits until the cluster can lose a server.
func (c *cluster) awaitFailureTolerance() {
	c.t.Helper()
	c.await("three healthy voters", func() error {
		var autopilot struct{ FailureTolerance int }
		if err := c.call(c.nodes[0], "GET", "operator/autopilot/health", "", &autopilot); err != nil {
			return err
		}
		if autopilot.FailureTolerance != 1 {
			return fmt.Errorf("failure tolerance = %d, want 1", autopilot.FailureTolerance)
		}
		return nil
	})
}

// awaitHealthy waits until the cluster can lose a server, and all nodes and instances are healthy.
func (c *cluster) awaitHealthy() {
	c.t.Helper()
	c.awaitFailureTolerance()
	c.await("passing health checks", func() error {
		for i, n := range c.nodes {
			var checks []struct{ CheckID, Status string }
			if err := c.call(n, "GET", "health/node/"+n.name, "", &checks); err != nil {
				return err
			}
			healthy := len(checks) >= 1+2*len(hosts[i].services)
			for _, check := range checks {
				healthy = healthy && check.Status == api.Passing
			}
			if !healthy {
				return fmt.Errorf("checks of %s: %v", n.name, checks)
			}
		}
		return nil
	})
}

func (c *cluster) findLeader() *node {
	c.t.Helper()
	var address string
	c.must(c.call(c.nodes[0], "GET", "status/leader", "", &address))
	for _, n := range c.nodes {
		if address == n.address+":8300" {
			return n
		}
	}
	c.t.Fatalf("leader = %q, want a server", address)
	return nil
}

// countElections returns how often a server has become the leader.
func (c *cluster) countElections() (count int) {
	for _, n := range c.nodes[:numServers] {
		count += n.countLogLines("entering leader state")
	}
	return count
}

// commandEnv returns the environment of a ctl command that uses the node's agent over HTTPS.
func (c *cluster) commandEnv(n *node) []string {
	return []string{
		"CTL_HTTP_ADDR=https://" + n.address + ":8501",
		"CTL_CACERT=" + filepath.Join(c.dir, "authority.pem"),
		"CTL_HTTP_TOKEN=" + c.token,
	}
}
