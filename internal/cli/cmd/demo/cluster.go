package demo

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/subprocess"
	"github.com/hashicorp/consul/api"
)

const (
	datacenter = "demo"
	// restartTime is the time after which an agent that was killed starts again: enough to watch how
	// the cluster works without it.
	restartTime = 15 * time.Second
	// pollTime is the interval of requests while the cluster starts.
	pollTime = 50 * time.Millisecond
)

// node is an agent of the demo.
type node struct {
	name, address string
	server        bool
}

func (n node) url() string { return "http://" + n.address + ":8500" }

var (
	server1 = node{"server1", "127.0.0.2", true}
	server2 = node{"server2", "127.0.0.3", true}
	server3 = node{"server3", "127.0.0.4", true}
	app1    = node{"app1", "127.0.0.5", false}
	app2    = node{"app2", "127.0.0.6", false}
	app3    = node{"app3", "127.0.0.7", false}

	nodes = []node{server1, server2, server3, app1, app2, app3}
	// entry is the agent that the user's commands connect to.
	entry = app1
	// drained is the node in maintenance mode.
	drained = app3
)

// config returns the configuration file of the node's agent.
func (n node) config(dir string) ([]byte, error) {
	conf := map[string]any{
		"datacenter":  datacenter,
		"node_name":   n.name,
		"bind_addr":   n.address,
		"client_addr": n.address,
		"data_dir":    filepath.Join(dir, n.name),
		"server":      n.server,
		"retry_join":  []string{server1.address, server2.address, server3.address},
		"services":    definitions(n),
		"remote_acts": true, // for ctl drain and ctl logs
		"ui_config":   map[string]any{"enabled": true},
	}
	if n.server {
		conf["bootstrap_expect"] = 3
		// Servers that are killed keep their votes, because they start again.
		conf["autopilot"] = map[string]any{"min_quorum": 3}
	}
	return json.MarshalIndent(conf, "", "  ")
}

// cluster runs the agents.
type cluster struct {
	dir    string
	report io.Writer
	agents []*agent
	failed context.CancelCauseFunc // of the start, for agents that end before the cluster is ready
	ready  atomic.Bool             // from now on, agents that end are started again
	all    sync.WaitGroup
}

// agent is a node with its process.
type agent struct {
	node
	log     string
	process atomic.Pointer[os.Process]
}

func (a *agent) pid() int { return a.process.Load().Pid }

func newCluster(dir string, report io.Writer, failed context.CancelCauseFunc) *cluster {
	c := &cluster{dir: dir, report: report, failed: failed}
	for _, n := range nodes {
		c.agents = append(c.agents, &agent{node: n, log: filepath.Join(dir, n.name+".log")})
	}
	return c
}

// start writes the configuration and starts the agents. They end with ctx.
func (c *cluster) start(ctx context.Context) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	for _, a := range c.agents {
		conf, err := a.config(c.dir)
		if err != nil {
			return err
		}
		file := filepath.Join(c.dir, a.name+".json")
		if err := os.WriteFile(file, conf, 0o600); err != nil {
			return err
		}
		c.all.Go(func() { c.keep(ctx, a, self, "agent", "-config-file="+file) })
	}
	return nil
}

// wait waits for the end of all agents.
func (c *cluster) wait() { c.all.Wait() }

// keep runs an agent until ctx ends, and starts it again if it ends after the start of the cluster.
func (c *cluster) keep(ctx context.Context, a *agent, command ...string) {
	for {
		err := c.once(ctx, a, command)
		switch {
		case ctx.Err() != nil:
			return
		case !c.ready.Load():
			c.failed(fmt.Errorf("the agent %s has ended (%w): %s", a.name, err, lastLine(a.log)))
			return
		}
		fmt.Fprintf(c.report, "%s has ended (%v) and starts again in %v.\n", a.name, err, restartTime)
		if !backoff.Sleep(ctx, restartTime) {
			return
		}
	}
}

// once runs an agent until it ends, or kills it at the end of ctx. Its data is temporary.
func (c *cluster) once(ctx context.Context, a *agent, command []string) error {
	log, err := os.OpenFile(a.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	subprocess.SetProcessGroup(cmd) // Ctrl-C reaches only this process, which ends the agents
	endWithParent(cmd)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + c.dir, "TMPDIR=" + c.dir}
	if err := cmd.Start(); err != nil {
		return err
	}
	a.process.Store(cmd.Process)
	return cmd.Wait()
}

// lastLine returns the last line of a log: the error of an agent that cannot start.
func lastLine(log string) string {
	text, err := os.ReadFile(log)
	if err != nil {
		return err.Error()
	}
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	return lines[len(lines)-1]
}

// await calls try until it succeeds. It fails with the cause if ctx ends first.
func await(ctx context.Context, what string, try func() error) error {
	for {
		err := try()
		if err == nil {
			return nil
		}
		if !backoff.Sleep(ctx, pollTime) {
			if cause := context.Cause(ctx); !errors.Is(cause, context.DeadlineExceeded) {
				return cause
			}
			return fmt.Errorf("waited %v for %s: %w", startTime, what, err)
		}
	}
}

// leader returns the agent that leads the cluster, or the first server if that is unknown.
func (c *cluster) leader(client *api.Client) *agent {
	address, err := client.Status().Leader()
	if host, _, splitErr := net.SplitHostPort(address); err == nil && splitErr == nil {
		for _, a := range c.agents {
			if a.address == host {
				return a
			}
		}
	}
	return c.agents[0]
}
