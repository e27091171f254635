package apps

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
)

// waitTimeout bounds waits that have no limit of their own.
const waitTimeout = 60 * time.Second

// minPollInterval is coarse because each poll starts a process or sends several requests, and limits are measured in
// seconds.
const minPollInterval = 50 * time.Millisecond

// agent is one agent of the cluster.
type agent struct {
	p   *agentproc.Process
	api *api.Client
}

func (a *agent) name() string { return a.p.Spec.Name }

// host is the address of the agent's HTTP API and DNS server.
func (a *agent) host() string { return a.p.Spec.Client }

// cluster contains the agents that the tests share: the servers, then the client agent.
type cluster struct {
	dir, binary  string
	alloc        agentproc.Allocator
	replacements []string // old, new string pairs for the files in configs/cluster
	agents       []*agent
}

func (c *cluster) client() *agent { return c.agents[len(c.agents)-1] }

// shared is set by TestMain before any test runs.
var shared *cluster

func TestMain(m *testing.M) { os.Exit(runWithCluster(m)) }

func runWithCluster(m *testing.M) int {
	dir, err := os.MkdirTemp("", "ctl-programs-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	shared = &cluster{dir: dir}
	defer shared.close()
	if err := shared.start(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return m.Run()
}

// start starts the agents in configs/cluster with different addresses and directories.
func (c *cluster) start() error {
	var err error
	if c.binary, err = agentproc.Build(context.Background(), c.dir, ""); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	addresses := c.alloc.Loopback(4)
	c.replacements = []string{
		"127.0.0.2", addresses[0], "127.0.0.3", addresses[1], "127.0.0.4", addresses[2], "127.0.0.5", addresses[3],
		"/tmp/ctl-demo", c.dir,
	}
	for i, file := range []string{"server1/server.json", "server2/server.json", "server3/server.json", "client/client.json"} {
		a, err := c.startAgent(file, addresses[i])
		if err != nil {
			return fmt.Errorf("configs/cluster/%s: %w", file, err)
		}
		c.agents = append(c.agents, a)
	}
	for _, a := range c.agents {
		if err := a.awaitReady(ctx); err != nil {
			return err
		}
	}
	return nil
}

// awaitReady waits until the agent can write to the cluster.
func (a *agent) awaitReady(ctx context.Context) error {
	return a.p.Await(ctx, 5*time.Millisecond, func(context.Context) bool {
		_, err := a.api.KV().Put(&api.KVPair{Key: "ready"}, nil)
		return err == nil
	})
}

// startAgent starts an agent with a file from configs/cluster. The old, new pairs in replace are applied first.
func (c *cluster) startAgent(file, address string, replace ...string) (*agent, error) {
	s, err := c.agentSpec(file, address, replace...)
	if err != nil {
		return nil, err
	}
	return startAgentFromSpec(s)
}

// agentSpec returns the spec that startAgent uses.
func (c *cluster) agentSpec(file, address string, replace ...string) (s agentproc.Spec, err error) {
	text, err := os.ReadFile(filepath.Join("../../../../configs/cluster", file))
	if err != nil {
		return s, err
	}
	var conf map[string]any
	replacer := strings.NewReplacer(append(replace, c.replacements...)...)
	if err := json.Unmarshal([]byte(replacer.Replace(string(text))), &conf); err != nil {
		return s, err
	}
	if conf["bind_addr"] != address || conf["client_addr"] != address {
		return s, fmt.Errorf("the addresses of the file are not those expected: %v", conf)
	}
	conf["session_ttl_min"] = "1s" // TestIntegrationPatroni does not wait for the default
	name, _ := conf["node_name"].(string)
	return agentproc.Spec{Binary: c.binary, Dir: filepath.Join(c.dir, name), Name: name, Bind: address, Client: address, Extra: conf}, nil
}

// startAgentFromSpec starts or restarts an agent.
func startAgentFromSpec(spec agentproc.Spec) (*agent, error) {
	settings := api.DefaultNonPooledConfig()
	settings.Address = spec.HTTPAddr()
	client, err := api.NewClient(settings)
	if err != nil {
		return nil, err
	}
	p, err := agentproc.Start(spec)
	return &agent{p: p, api: client}, err
}

func (c *cluster) close() {
	for _, a := range c.agents {
		a.p.Kill()
	}
}

// registerService registers a service with an agent until test cleanup.
func registerService(t *testing.T, a *agent, reg *api.AgentServiceRegistration) {
	t.Helper()
	must(t, a.api.Agent().ServiceRegister(reg))
	id := reg.ID
	if id == "" {
		id = reg.Name
	}
	t.Cleanup(func() { deregisterService(t, a, id) })
}

// deregisterService deregisters a service if it exists.
func deregisterService(t *testing.T, a *agent, id string) {
	t.Helper()
	var status api.StatusError
	if err := a.api.Agent().ServiceDeregister(id); err != nil && (!errors.As(err, &status) || status.Code != 404) {
		t.Error(err)
	}
}

// pollWithin calls try until it returns nil, and returns the time since from. It fails the test if that exceeds limit.
// A longer limit polls less often, because polling slows down what it waits for.
func pollWithin(t *testing.T, from time.Time, limit time.Duration, what string, try func() error) time.Duration {
	t.Helper()
	ticker := time.NewTicker(max(minPollInterval, limit/1000))
	defer ticker.Stop()
	for {
		err := try()
		took := time.Since(from)
		if err == nil && took <= limit {
			return took
		}
		if took > limit {
			t.Fatalf("%s: not within %v but, after %v: %v", what, limit, took, err)
		}
		<-ticker.C
	}
}

// eventually calls try until it returns nil.
func eventually(t *testing.T, what string, try func() error) {
	t.Helper()
	pollWithin(t, time.Now(), waitTimeout, what, try)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
