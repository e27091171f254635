package chaos

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/test/workload"
)

// Cluster runs servers and client agents on a fabric. Client agents are numbered after the servers. Only one goroutine
// may call methods that change agents; the others are safe for concurrent use.
type Cluster struct {
	fabric  Fabric
	specs   []agentproc.Spec
	clients []*http.Client

	mu    sync.Mutex
	procs []*agentproc.Process // nil before the first start
	runs  []int                // start count of each agent
}

// ClusterConfig configures a Cluster.
type ClusterConfig struct {
	Binary  string
	Dir     string // contains a directory for each agent
	Servers int
	Clients int // client agents
	Env     []string
	Extra   map[string]any // additional settings for every agent
}

// NewCluster returns a cluster whose agents are not started.
func NewCluster(c ClusterConfig, f Fabric) *Cluster {
	n := c.Servers + c.Clients
	cl := &Cluster{fabric: f, procs: make([]*agentproc.Process, n), runs: make([]int, n)}
	var join []string
	for i := range c.Servers {
		join = append(join, f.BindAddr(i))
	}
	for i := range n {
		spec := agentproc.Spec{
			Binary: c.Binary, Name: "server" + strconv.Itoa(i),
			Bind: f.BindAddr(i), Client: f.ClientAddr(i), Server: true, Expect: c.Servers, Join: join,
			Extra: c.Extra, Env: c.Env,
			Spawn: func(cmd *exec.Cmd) error { return f.Spawn(i, cmd) },
		}
		if i >= c.Servers {
			spec.Name, spec.Server, spec.Expect = "client"+strconv.Itoa(i-c.Servers), false, 0
		}
		spec.Dir = filepath.Join(c.Dir, spec.Name)
		cl.specs = append(cl.specs, spec)
		cl.clients = append(cl.clients, newHTTPClient(f.Dialer(i)))
	}
	return cl
}

func newHTTPClient(dial func(context.Context, string, string) (net.Conn, error)) *http.Client {
	return &http.Client{Transport: &http.Transport{
		DialContext:         dial,
		MaxIdleConnsPerHost: 64,
		DisableCompression:  true,
	}}
}

// Len returns the number of agents.
func (c *Cluster) Len() int { return len(c.specs) }

// Start starts server i, which must not be running.
func (c *Cluster) Start(i int) error {
	p, err := agentproc.Start(c.specs[i])
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.procs[i] = p
	c.runs[i]++
	return nil
}

// StartCount returns how often server i has been started.
func (c *Cluster) StartCount(i int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.runs[i]
}

// Process returns the newest process of server i, or nil before the first start.
func (c *Cluster) Process(i int) *agentproc.Process {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.procs[i]
}

// Kill kills the servers simultaneously and waits for them to exit.
func (c *Cluster) Kill(servers ...int) {
	var wg sync.WaitGroup
	for _, i := range servers {
		if p := c.Process(i); p != nil {
			wg.Go(p.Kill)
		}
	}
	wg.Wait()
}

// CheckRunning returns an error that names a server that exited unexpectedly.
func (c *Cluster) CheckRunning() error {
	for i := range c.specs {
		if p := c.Process(i); p != nil && !p.Running() {
			return fmt.Errorf("%s ended by itself: %w\n%s", p.Spec.Name, p.Err(), p.LogTail(3000))
		}
	}
	return nil
}

// Close kills all servers.
func (c *Cluster) Close() {
	for i := range c.specs {
		c.Kill(i)
		c.clients[i].CloseIdleConnections()
	}
}

func (c *Cluster) agentURL(i int, path string) string {
	return "http://" + c.specs[i].HTTPAddr() + path
}

// Request implements workload.Cluster.
func (c *Cluster) Request(ctx context.Context, i int, method, path, body string) (workload.Response, error) {
	return workload.SendRequest(ctx, c.clients[i], c.specs[i].HTTPAddr(), method, path, body)
}

// ErrNoLeader is returned when no majority of the agents agrees on a leader.
var ErrNoLeader = errors.New("no leader")

// Leader returns the server that a majority of the agents reports as the leader.
func (c *Cluster) Leader(ctx context.Context) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	votes := make([]int, c.Len())
	var mu sync.Mutex
	var wg sync.WaitGroup
	for i := range c.Len() {
		wg.Go(func() {
			a, err := c.Request(ctx, i, http.MethodGet, "/v1/status/leader", "")
			if err != nil || a.Status != http.StatusOK {
				return
			}
			host, _, err := net.SplitHostPort(strings.Trim(strings.TrimSpace(string(a.Body)), `"`))
			if err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			for j := range c.Len() {
				if c.fabric.BindAddr(j) == host {
					votes[j]++
				}
			}
		})
	}
	wg.Wait()
	for j, n := range votes {
		if n > c.Len()/2 {
			return j, nil
		}
	}
	return 0, ErrNoLeader
}
