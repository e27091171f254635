package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
)

// agentSet is a set of running agents: the servers first, then client agents.
type agentSet struct {
	procs   []*agentproc.Process
	servers int
	kind    Kind
	http    *http.Client
}

// startAgents starts three servers and client agents with default settings and waits until each acknowledges a write.
// etcd has no client agents.
func (c Config) startAgents(ctx context.Context, dir string, clients int, extra map[string]any) (*agentSet, error) {
	const servers = 3
	if c.Kind == Etcd {
		clients = 0
	}
	var alloc agentproc.Allocator
	return c.startAgentsAt(ctx, dir, alloc.Loopback(servers+clients), servers, extra)
}

// startAgentsAt is startAgents with given addresses, those of the servers first.
func (c Config) startAgentsAt(ctx context.Context, dir string, addresses []string, servers int, extra map[string]any) (*agentSet, error) {
	a := &agentSet{servers: servers, kind: c.Kind, http: &http.Client{}}
	for i, address := range addresses {
		spec := agentproc.Spec{
			Binary: c.Binary, Bind: address, Name: "server" + strconv.Itoa(i),
			Server: true, Expect: servers, Join: addresses[:servers], Extra: c.withProfiles(extra),
		}
		if i >= servers {
			spec.Name, spec.Server, spec.Expect = "client"+strconv.Itoa(i-servers), false, 0
		}
		spec.Dir = filepath.Join(dir, spec.Name)
		p, err := agentproc.Start(c.Kind.newProtocol().serverSpec(spec))
		if err != nil {
			a.close()
			return nil, err
		}
		a.procs = append(a.procs, p)
	}
	for i := range a.procs {
		if err := a.awaitWrite(ctx, i, 30*time.Second); err != nil {
			a.close()
			return nil, err
		}
	}
	return a, nil
}

func (a *agentSet) awaitWrite(ctx context.Context, i int, bound time.Duration) error {
	return awaitWrite(ctx, a.kind, a.procs[i], bound)
}

// singleAgentSet returns a set of agents that has only p.
func (c Config) singleAgentSet(p *agentproc.Process) *agentSet {
	return &agentSet{procs: []*agentproc.Process{p}, servers: 1, kind: c.Kind, http: &http.Client{}}
}

func (a *agentSet) close() {
	for _, p := range a.procs {
		p.Kill()
	}
	a.http.CloseIdleConnections()
}

func (a *agentSet) totalCPUTime() (time.Duration, error) {
	var sum time.Duration
	for _, p := range a.procs {
		u, err := p.Usage()
		if err != nil {
			return 0, err
		}
		sum += u.CPU
	}
	return sum, nil
}

// findLeader returns the number of the leader and of one follower.
func (a *agentSet) findLeader(ctx context.Context) (leader, follower int, err error) {
	for i := range a.servers {
		if a.procs[i].Running() && a.kind.newProtocol().isLeader(ctx, a, i) {
			return i, (i + 1) % a.servers, nil
		}
	}
	return 0, 0, errors.New("no leader found")
}

func (a *agentSet) getJSON(ctx context.Context, i int, path string, into any) error {
	body, err := a.sendRequest(ctx, http.MethodGet, i, path)
	if err != nil {
		return err
	}
	return json.Unmarshal([]byte(body), into)
}

// sendRequest sends a request without a body and returns the response body.
func (a *agentSet) sendRequest(ctx context.Context, method string, i int, path string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	body, err := a.procs[i].Send(ctx, a.http, method, path, "")
	return string(body), err
}

// readStat returns one number of the agent's statistics in /v1/agent/self.
func (a *agentSet) readStat(ctx context.Context, i int, group, name string) (int64, error) {
	var self struct{ Stats map[string]map[string]string }
	if err := a.getJSON(ctx, i, "/v1/agent/self", &self); err != nil {
		return 0, err
	}
	n, err := strconv.ParseInt(strings.TrimSpace(self.Stats[group][name]), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("statistic %s.%s: %w", group, name, err)
	}
	return n, nil
}
