package locks

import (
	"context"
	"flag"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/test/chaos"
	"github.com/ctl-sh/ctl/internal/test/testenv"
	"github.com/hashicorp/consul/api"
)

var binary = flag.String("ctl", "", "`PATH` of the binary to test; by default it is built")

// waitTimeout limits every wait. A session that is not destroyed frees its lock after 45 s.
const waitTimeout = 90 * time.Second

type cluster struct {
	*chaos.Cluster
	fabric chaos.Fabric
	binary string
}

func startCluster(t *testing.T, servers, clients int) *cluster {
	t.Helper()
	testenv.RequireNamespaces(t)
	c := &cluster{binary: *binary}
	var err error
	if c.binary == "" {
		c.binary, err = agentproc.Build(t.Context(), t.TempDir(), "")
		must(t, err)
	}
	c.fabric, err = chaos.NewFabric(servers + clients)
	must(t, err)
	t.Cleanup(func() { must(t, c.fabric.Close()) })
	c.Cluster = chaos.NewCluster(chaos.ClusterConfig{
		Binary:  c.binary,
		Dir:     t.TempDir(),
		Servers: servers,
		Clients: clients,
		Extra:   map[string]any{"autopilot": map[string]any{"cleanup_dead_servers": false}},
	}, c.fabric)
	t.Cleanup(c.Close)
	for i := range c.Len() {
		must(t, c.Start(i))
	}
	c.awaitReady(t)
	return c
}

// awaitReady waits until every agent can create a session that needs its node to be healthy.
func (c *cluster) awaitReady(t *testing.T) {
	t.Helper()
	for i := range c.Len() {
		await(t, "a session on agent "+strconv.Itoa(i), func(ctx context.Context) bool {
			a, err := c.Request(ctx, i, http.MethodPut, "/v1/session/create", "")
			return err == nil && a.Status == http.StatusOK
		})
	}
}

// newAPIClient returns the official client for an agent.
func (c *cluster) newAPIClient(t *testing.T, agent int) *api.Client {
	t.Helper()
	transport := &http.Transport{DialContext: c.fabric.Dialer(agent)}
	t.Cleanup(transport.CloseIdleConnections)
	client, err := api.NewClient(&api.Config{Address: c.fabric.ClientAddr(agent) + ":8500", HttpClient: &http.Client{Transport: transport}})
	must(t, err)
	return client
}

// contender is a running `ctl lock`. file is where its child records timestamps, and is also its session name.
type contender struct {
	cmd  *exec.Cmd
	file string
}

// startContender starts `ctl lock` on an agent's host, with a child that has the given role.
func (c *cluster) startContender(t *testing.T, agent int, prefix string, limit int, role string) *contender {
	t.Helper()
	self, err := os.Executable()
	must(t, err)
	file := filepath.Join(t.TempDir(), "record") // deleting it makes the child exit
	must(t, os.WriteFile(file, nil, 0o600))
	log, err := os.Create(file + ".log")
	must(t, err)
	defer log.Close()
	cmd := exec.Command(c.binary, "lock", "-http-addr", c.fabric.ClientAddr(agent)+":8500", "-name", file,
		"-n", strconv.Itoa(limit), "-shell=false", prefix, self, role, file)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, &syscall.SysProcAttr{Setsid: true}
	must(t, c.fabric.Spawn(agent, cmd))
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have exited
		_ = cmd.Wait()
	})
	return &contender{cmd, file}
}

func (c *contender) readLog() string {
	text, _ := os.ReadFile(c.file + ".log") // only for messages
	return string(text)
}

// awaitStart waits until the children of all contenders have started.
func awaitStart(t *testing.T, contenders ...*contender) {
	t.Helper()
	end := time.Now().Add(waitTimeout)
	for _, c := range contenders {
		for readLifetime(t, c.file).first == 0 {
			if time.Now().After(end) {
				t.Errorf("%q did not get its lock within %v; output: %s", c.cmd.Args, waitTimeout, c.readLog())
				break
			}
			time.Sleep(recordInterval)
		}
	}
}

// await calls done until it returns true.
func await(t *testing.T, what string, done func(context.Context) bool) {
	t.Helper()
	for end := time.Now().Add(waitTimeout); time.Now().Before(end); time.Sleep(recordInterval) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		ok := done(ctx)
		cancel()
		if ok {
			return
		}
	}
	t.Fatalf("waited %v for %s", waitTimeout, what)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
