package compat

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
)

// waitTimeout bounds every wait in these tests.
const waitTimeout = 60 * time.Second

const numServers = 3

// testCluster is the cluster that the tests share, with what is needed to add agents to it.
type testCluster struct {
	dir, binary string
	alloc       agentproc.Allocator
	agents      []*testAgent // the servers, then the client agent
}

// shared is set by TestMain before any test runs.
var shared *testCluster

func TestMain(m *testing.M) { os.Exit(runWithCluster(m)) }

func runWithCluster(m *testing.M) int {
	dir, err := os.MkdirTemp("", "ctl-compat-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	shared = &testCluster{dir: dir}
	defer shared.close()
	if err := shared.start(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return m.Run()
}

func (s *testCluster) start() error {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	var err error
	if s.binary, err = agentproc.Build(ctx, s.dir, ""); err != nil {
		return err
	}
	addresses := s.alloc.Loopback(numServers + 1)
	for i, address := range addresses {
		spec := agentproc.Spec{Name: "server" + strconv.Itoa(i), Bind: address, Server: true, Expect: numServers, Join: addresses[:numServers]}
		if i >= numServers {
			spec.Name, spec.Server, spec.Expect = "client", false, 0
		}
		v, err := s.startAgent(spec)
		if err != nil {
			return err
		}
		s.agents = append(s.agents, v)
	}
	for _, v := range s.agents {
		err := v.proc.Await(ctx, 5*time.Millisecond, func(context.Context) bool {
			// A session requires that the agent's node is in the catalog and that the servers know each other.
			id, _, err := v.api.Session().Create(nil, nil)
			if err == nil {
				_, err = v.api.Session().Destroy(id, nil)
			}
			return err == nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// startAgent starts an agent without waiting until it serves requests.
func (s *testCluster) startAgent(spec agentproc.Spec) (*testAgent, error) {
	spec.Binary, spec.Dir = s.binary, filepath.Join(s.dir, spec.Name)
	p, err := agentproc.Start(spec)
	if err != nil {
		return nil, err
	}
	conf := api.DefaultNonPooledConfig()
	conf.Address = spec.HTTPAddr()
	c, err := api.NewClient(conf)
	if err != nil {
		p.Kill()
		return nil, err
	}
	return &testAgent{proc: p, api: c}, nil
}

// startClientAgent starts another client agent and waits until it serves requests. Test cleanup stops it.
func (s *testCluster) startClientAgent(t *testing.T, name string) *testAgent {
	t.Helper()
	v, err := s.startAgent(agentproc.Spec{Name: name, Bind: s.alloc.Loopback(1)[0], Join: []string{s.agents[0].proc.Spec.Bind}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(v.proc.Kill)
	eventually(t, name+" serves", func() error {
		_, err := v.api.KV().Put(&api.KVPair{Key: "ready"}, nil)
		return err
	})
	return v
}

// startDevAgent starts a dev agent, which is its own cluster. Test cleanup stops it.
func (s *testCluster) startDevAgent(t *testing.T, extra map[string]any) *testAgent {
	t.Helper()
	v, err := s.startAgent(agentproc.Spec{Name: strings.ToLower(t.Name()), Bind: s.alloc.Loopback(1)[0], Dev: true, Extra: extra})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(v.proc.Kill)
	eventually(t, "the dev agent serves", func() error {
		_, err := v.api.KV().Delete("ready", nil)
		return err
	})
	return v
}

func (s *testCluster) close() {
	for _, v := range s.agents {
		v.proc.Kill()
	}
}

// testAgent is an agent through which a test uses the cluster.
type testAgent struct {
	role string
	proc *agentproc.Process
	api  *api.Client
}

// agentsByRole returns the leader, a follower and the client agent.
func agentsByRole(t *testing.T) [3]*testAgent {
	t.Helper()
	var out [3]*testAgent
	eventually(t, "all agents name one running leader", func() error {
		first := ""
		for i, v := range shared.agents {
			address, err := v.api.Status().Leader()
			if err != nil {
				return err
			}
			if i > 0 && address != first {
				return fmt.Errorf("%s reports %q, another agent %q", v.proc.Spec.Name, address, first)
			}
			first = address
		}
		for i, v := range shared.agents[:numServers] {
			if net.JoinHostPort(v.proc.Spec.Bind, "8300") == first {
				out = [3]*testAgent{v, shared.agents[(i+1)%numServers], shared.agents[numServers]}
				return nil
			}
		}
		return fmt.Errorf("no server has the address %q", first)
	})
	for i, role := range []string{"leader", "follower", "client agent"} {
		out[i].role = role
	}
	return out
}

// forEachRole runs test through the leader, a follower and the client agent.
func forEachRole(t *testing.T, test func(t *testing.T, v *testAgent)) {
	t.Helper()
	for _, v := range agentsByRole(t) {
		t.Run("through the "+v.role, func(t *testing.T) { test(t, v) })
	}
}

// keyPrefix returns a key prefix that only this test uses.
func keyPrefix(t *testing.T) string {
	return strings.NewReplacer(" ", "-", "#", "-").Replace(t.Name()) + "/"
}

// eventually calls try until it returns nil.
func eventually(t *testing.T, what string, try func() error) {
	t.Helper()
	deadline := time.NewTimer(waitTimeout)
	defer deadline.Stop()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		err := try()
		if err == nil {
			return
		}
		select {
		case <-deadline.C:
			t.Fatalf("%s: not within %v: %v", what, waitTimeout, err)
		case <-tick.C:
		}
	}
}

func itoa(n int) string { return strconv.Itoa(n) }

// must fails the test immediately if err is not nil.
func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// mustContain fails if err is nil or its text does not contain want.
func mustContain(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("error %v, want one with %q", err, want)
	}
}
