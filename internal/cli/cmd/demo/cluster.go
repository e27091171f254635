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
	// restartDelay is how long a killed agent stays down: long enough to watch the cluster work without it.
	restartDelay = 15 * time.Second
	// pollInterval is the interval between requests while the cluster starts.
	pollInterval = 50 * time.Millisecond
)

// node describes one of the demo's agents.
type node struct {
	name, address string
	server        bool
}

func (n node) httpURL() string { return "http://" + n.address + ":8500" }

var (
	server1 = node{"server1", "127.0.0.2", true}
	server2 = node{"server2", "127.0.0.3", true}
	server3 = node{"server3", "127.0.0.4", true}
	app1    = node{"app1", "127.0.0.5", false}
	app2    = node{"app2", "127.0.0.6", false}
	app3    = node{"app3", "127.0.0.7", false}

	nodes = []node{server1, server2, server3, app1, app2, app3}
	// entryNode is the agent that the user's commands connect to.
	entryNode       = app1
	maintenanceNode = app3
)

func (n node) agentConfigJSON(dir string) ([]byte, error) {
	conf := map[string]any{
		"datacenter":        datacenter,
		"node_name":         n.name,
		"bind_addr":         n.address,
		"client_addr":       n.address,
		"data_dir":          filepath.Join(dir, n.name),
		"server":            n.server,
		"retry_join":        []string{server1.address, server2.address, server3.address},
		"services":          serviceDefinitions(n),
		"remote_operations": true, // for ctl drain and ctl logs
		"ui_config":         map[string]any{"enabled": true},
	}
	if n.server {
		conf["bootstrap_expect"] = 3
		// Killed servers keep their votes, because they are restarted.
		conf["autopilot"] = map[string]any{"min_quorum": 3}
	}
	return json.MarshalIndent(conf, "", "  ")
}

// cluster runs the agents and the sidecar proxies.
type cluster struct {
	executable  string
	dir         string
	statusOut   io.Writer
	agents      []*agent
	failStartup context.CancelCauseFunc // aborts startup if a child exits before the cluster is ready
	ready       atomic.Bool             // once set, children that exit are restarted
	wg          sync.WaitGroup
}

// agent is a node with its process.
type agent struct {
	node
	child *child
}

// child is a supervised process: an agent or a sidecar proxy.
type child struct {
	name, logPath string
	process       atomic.Pointer[os.Process]
}

func (a *agent) pid() int { return a.child.process.Load().Pid }

func (c *cluster) newChild(name string) *child {
	return &child{name: name, logPath: filepath.Join(c.dir, name+".log")}
}

func newCluster(dir string, statusOut io.Writer, failStartup context.CancelCauseFunc) *cluster {
	c := &cluster{dir: dir, statusOut: statusOut, failStartup: failStartup}
	for _, n := range nodes {
		c.agents = append(c.agents, &agent{node: n, child: c.newChild(n.name)})
	}
	return c
}

// startAgents writes the configuration files and starts the agents, which run until ctx is done.
func (c *cluster) startAgents(ctx context.Context) (err error) {
	if c.executable, err = os.Executable(); err != nil {
		return err
	}
	for _, a := range c.agents {
		conf, err := a.agentConfigJSON(c.dir)
		if err != nil {
			return err
		}
		file := filepath.Join(c.dir, a.name+".json")
		if err := os.WriteFile(file, conf, 0o600); err != nil {
			return err
		}
		c.wg.Go(func() { c.supervise(ctx, a.child, "agent", "-config-file="+file) })
	}
	return nil
}

// wait blocks until all children have exited.
func (c *cluster) wait() { c.wg.Wait() }

// supervise runs this binary with args until ctx is done, restarting it if it exits after the cluster is ready.
func (c *cluster) supervise(ctx context.Context, p *child, args ...string) {
	for {
		err := c.runProcess(ctx, p, args)
		switch {
		case ctx.Err() != nil:
			return
		case !c.ready.Load():
			c.failStartup(fmt.Errorf("%s exited (%w): %s", p.name, err, readLastLine(p.logPath)))
			return
		}
		fmt.Fprintf(c.statusOut, "%s exited (%v); restarting it in %v.\n", p.name, err, restartDelay)
		if !backoff.Sleep(ctx, restartDelay) {
			return
		}
	}
}

// runProcess runs a child until it exits. It kills the child when ctx is done, since its data is temporary.
func (c *cluster) runProcess(ctx context.Context, p *child, args []string) error {
	log, err := os.OpenFile(p.logPath, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.CommandContext(ctx, c.executable, args...)
	subprocess.SetProcessGroup(cmd) // Ctrl-C reaches only this process, which stops the agents
	killOnParentExit(cmd)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + c.dir, "TMPDIR=" + c.dir}
	if err := cmd.Start(); err != nil {
		return err
	}
	p.process.Store(cmd.Process)
	return cmd.Wait()
}

// readLastLine returns a log file's last line, which holds the error of an agent that failed to start.
func readLastLine(path string) string {
	text, err := os.ReadFile(path)
	if err != nil {
		return err.Error()
	}
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	return lines[len(lines)-1]
}

// pollUntilSuccess calls try until it succeeds. It returns ctx's cause if ctx is done first.
func pollUntilSuccess(ctx context.Context, what string, try func() error) error {
	for {
		err := try()
		if err == nil {
			return nil
		}
		if !backoff.Sleep(ctx, pollInterval) {
			if cause := context.Cause(ctx); !errors.Is(cause, context.DeadlineExceeded) {
				return cause
			}
			return fmt.Errorf("timed out after %v waiting for %s: %w", startTimeout, what, err)
		}
	}
}

// leaderOrFirstServer returns the cluster's leader, or the first server if the leader is unknown.
func (c *cluster) leaderOrFirstServer(client *api.Client) *agent {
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
