package bench

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/ctl-sh/ctl/internal/test/bench/load"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// connLimitSettings returns settings that allow n connections from one address.
func connLimitSettings(n int) map[string]any {
	return map[string]any{"limits": map[string]any{"http_max_conns_per_client": n + 100}}
}

// sendPut sends one request and fails unless its status is 200.
func sendPut(address, path, body string) error {
	c, err := load.Dial(address, 4096)
	if err != nil {
		return err
	}
	defer c.Close()
	status, resp, err := c.Do(load.AppendPut(nil, address, path, []byte(body)))
	if err == nil && status != http.StatusOK {
		err = fmt.Errorf("%s: status %d: %s", path, status, resp)
	}
	return err
}

// benchRegistration registers services through one client agent for each number of
// clients, and waits until the leader's catalog has them all.
func benchRegistration(ctx context.Context, c Config) ([]Measurement, error) {
	dir, err := c.makeTempDir("register")
	if err != nil {
		return nil, err
	}
	counts := []int{1, 16}
	a, err := c.startAgents(ctx, dir, len(counts), nil)
	if err != nil {
		return nil, err
	}
	defer a.close()
	leader, _, err := a.findLeader(ctx)
	if err != nil {
		return nil, err
	}
	var rows, whole []Measurement
	for i, clients := range counts {
		var m, all Measurement
		err := a.runWithCPUProfile(ctx, c, "register c"+strconv.Itoa(clients), 2*time.Second, func() (err error) {
			m, all, err = a.measureRegistration(ctx, c, leader, a.servers+i, clients)
			return err
		})
		if err != nil {
			return nil, err
		}
		c.logResult(m)
		fmt.Fprintf(c.Log, "%s: %s\n", all.Case, all.formatValue())
		rows, whole = append(rows, m), append(whole, all)
	}
	return append(rows, whole...), nil
}

func (a *agentSet) measureRegistration(ctx context.Context, c Config, leader, agent, clients int) (m, all Measurement, err error) {
	address := a.procs[agent].Spec.HTTPAddr()
	prefix := "c" + strconv.Itoa(clients) + "-"
	before, err := a.totalCPUTime()
	if err != nil {
		return m, all, err
	}
	began := time.Now()
	r, err := load.RunCounted(ctx, load.DialSession, address, clients, c.Services, func(buf []byte, n int) []byte {
		return load.AppendPut(buf, address, "/v1/agent/service/register", fmt.Appendf(nil, `{"Name":"%s%04d","Port":%d,"Tags":["bench"],"Check":{"TTL":"1h","Status":"passing"}}`, prefix, n, 10000+n))
	})
	if err != nil {
		return m, all, err
	}
	if err := a.awaitCatalog(ctx, leader, `"`+prefix, c.Services); err != nil {
		return m, all, err
	}
	took := time.Since(began)
	after, err := a.totalCPUTime()
	if err != nil {
		return m, all, err
	}
	m = Measurement{
		Scenario: "register: services with one check each, three servers and a client agent", Case: "register with the agent", Clients: clients,
		Rate: r.Rate(), Ops: r.Ops, Errors: r.Errors, Problem: r.Problem, P50: r.P50, P99: r.P99, CPU: (after - before) / time.Duration(c.Services),
	}
	all = Measurement{
		Scenario: "register: time until all services are in the leader's catalog", Case: fmt.Sprintf("%d services, %d clients", c.Services, clients), Times: []time.Duration{took},
	}
	return m, all, nil
}

// awaitCatalog waits until an agent lists n services whose names begin with a quote and the
// prefix.
func (a *agentSet) awaitCatalog(ctx context.Context, agent int, begin string, n int) error {
	address := a.procs[agent].Spec.HTTPAddr()
	c, err := load.Dial(address, 4096)
	if err != nil {
		return err
	}
	defer c.Close()
	request := load.AppendGet(nil, address, "/v1/catalog/services")
	have := 0
	for range 6000 {
		status, body, err := c.Do(request)
		if err != nil || status != http.StatusOK {
			return fmt.Errorf("list services: status %d: %w", status, err)
		}
		if have = bytes.Count(body, []byte(begin)); have == n {
			return nil
		}
		backoff.Sleep(ctx, 10*time.Millisecond)
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return fmt.Errorf("%s has only %d of %d services after one minute", address, have, n)
}

// registerWebInstances registers n nodes without agents, each with an instance of the service "web" and a passing
// check.
func registerWebInstances(address string, n int) error {
	for i := range n {
		err := sendPut(address, "/v1/catalog/register", fmt.Sprintf(
			`{"Node":"web-node%[1]d","Address":"10.9.%[2]d.%[3]d","NodeMeta":{"rack":"r%[1]d"},"Service":{"ID":"web-%[1]d","Service":"web","Port":%[4]d,"Tags":["bench","v1"],"Meta":{"version":"1"}},`+
				`"Checks":[{"CheckID":"node-alive","Name":"node alive","Status":"passing"},{"CheckID":"service:web-%[1]d","Name":"port","Status":"passing","ServiceID":"web-%[1]d"}]}`,
			i, i/250, 1+i%250, 8000+i))
		if err != nil {
			return err
		}
	}
	return nil
}

// startDiscoveryCluster starts three servers and a client agent.
func (c Config) startDiscoveryCluster(ctx context.Context, name string, conns int) (a *agentSet, leader, follower int, err error) {
	dir, err := c.makeTempDir(name)
	if err != nil {
		return nil, 0, 0, err
	}
	if a, err = c.startAgents(ctx, dir, 1, connLimitSettings(conns)); err != nil {
		return nil, 0, 0, err
	}
	if leader, follower, err = a.findLeader(ctx); err != nil {
		a.close()
	}
	return a, leader, follower, err
}

// reducedClientCounts returns the client counts for scenarios in which more would add no information.
func (c Config) reducedClientCounts() []int {
	if len(c.Clients) < 3 {
		return c.Clients
	}
	return []int{1, 64}
}

func benchHealth(ctx context.Context, c Config) ([]Measurement, error) {
	a, leader, follower, err := c.startDiscoveryCluster(ctx, "health", 200)
	if err != nil {
		return nil, err
	}
	defer a.close()
	if err := registerWebInstances(a.procs[leader].Spec.HTTPAddr(), 100); err != nil {
		return nil, err
	}
	var out []Measurement
	for _, k := range []struct {
		name  string
		agent int
		query string
	}{
		{"default leader", leader, ""},
		{"stale follower", follower, "?stale"},
		{"default client agent", a.servers, ""},
		{"stale client agent", a.servers, "?stale"},
		{"cached client agent", a.servers, "?cached"},
	} {
		for _, clients := range c.reducedClientCounts() {
			address := a.procs[k.agent].Spec.HTTPAddr()
			request := load.AppendGet(nil, address, "/v1/health/service/web"+k.query)
			m, err := a.measureProfiledLoop(ctx, c, "health", k.name, load.Loop{Address: address, Clients: clients, Request: func(buf []byte, _, _ int) []byte { return append(buf, request...) }})
			if err != nil {
				return out, err
			}
			m.Scenario = "health: /v1/health/service with 100 instances, three servers and a client agent"
			c.logResult(m)
			out = append(out, m)
		}
	}
	return out, nil
}

func benchFanout(ctx context.Context, c Config) ([]Measurement, error) {
	n := min(c.Watchers, 1000)
	a, leader, _, err := c.startDiscoveryCluster(ctx, "fanout", n)
	if err != nil {
		return nil, err
	}
	defer a.close()
	at := a.procs[leader].Spec.HTTPAddr()
	if err := registerWebInstances(at, 3); err != nil {
		return nil, err
	}
	var out []Measurement
	changes := 0
	for _, k := range []struct {
		name  string
		agent int
	}{{"leader", leader}, {"client agent", a.servers}} {
		target := c.singleAgentSet(a.procs[k.agent])
		w := watchLoad{agents: target, path: "/v1/health/service/web", n: n, change: func(context.Context, int) error {
			changes++
			return sendPut(at, "/v1/catalog/register", fmt.Sprintf(
				`{"Node":"web-node0","SkipNodeUpdate":true,"Check":{"CheckID":"service:web-0","Name":"port","Status":"%s","ServiceID":"web-0"}}`, []string{"critical", "passing"}[changes%2]))
		}}
		m := Measurement{Scenario: "fanout: " + strconv.Itoa(n) + " blocking queries on a service with 3 instances; time from " +
			"check update to last response", Case: k.name}
		before, err := a.totalCPUTime()
		if err != nil {
			return nil, err
		}
		for range max(3, c.Trials/3) {
			r, err := w.runRound(ctx)
			if err != nil {
				return nil, fmt.Errorf("fanout on the %s: %w", k.name, err)
			}
			fmt.Fprintf(c.Log, "%s: %s\n", m.Case, r)
			m.Times = append(m.Times, r.times...)
		}
		after, err := a.totalCPUTime()
		if err != nil {
			return nil, err
		}
		out = append(out, m, Measurement{Scenario: m.Scenario, Case: k.name + ", µs CPU per watcher, including setup", Count: (after - before).Microseconds() / int64(len(m.Times))})
	}
	return out, nil
}

// benchManyServices measures one server with many services that have a check each.
func benchManyServices(ctx context.Context, c Config) ([]Measurement, error) {
	n := 5 * c.Services
	scenario := "services: " + strconv.Itoa(n) + " services with one check each on a single disk-backed server"
	var out []Measurement
	for _, k := range []struct {
		name string
		tcp  int // this many out of ten have a TCP check every 30 s, the others a TTL
	}{{"all TTL", 0}, {"half TTL, half TCP every 30 s", 5}} {
		rows, err := c.measureManyServices(ctx, n, k.tcp)
		if err != nil {
			return out, fmt.Errorf("services, %s: %w", k.name, err)
		}
		for _, m := range rows {
			m.Scenario, m.Case = scenario, k.name+": "+m.Case
			fmt.Fprintf(c.Log, "%s: %s\n", m.Case, m.formatValue())
			out = append(out, m)
		}
	}
	return out, nil
}

func (c Config) measureManyServices(ctx context.Context, n, tcp int) ([]Measurement, error) {
	p, err := c.startSingleAgent(ctx, "services", false, nil)
	if err != nil {
		return nil, err
	}
	defer p.Kill()
	l, err := net.Listen("tcp", net.JoinHostPort(p.Spec.Bind, "0"))
	if err != nil {
		return nil, err
	}
	defer l.Close()
	go func() { // exits when the listener is closed
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			conn.Close()
		}
	}()
	idle, err := p.Usage()
	if err != nil {
		return nil, err
	}
	began := time.Now()
	r, err := load.RunCounted(ctx, load.DialSession, p.Spec.HTTPAddr(), 16, n, func(buf []byte, i int) []byte {
		check := map[string]string{"TTL": "24h", "Status": "passing"}
		if i%10 < tcp {
			check = map[string]string{"TCP": l.Addr().String(), "Interval": "30s", "Status": "passing"}
		}
		body, _ := json.Marshal(map[string]any{"Name": fmt.Sprintf("svc-%04d", i), "Port": 10000 + i, "Tags": []string{"bench"}, "Check": check}) // strings and numbers never fail
		return load.AppendPut(buf, p.Spec.HTTPAddr(), "/v1/agent/service/register", body)
	})
	if err != nil || r.Errors > 0 {
		return nil, fmt.Errorf("%d errors: %s: %w", r.Errors, r.Problem, err)
	}
	a := c.singleAgentSet(p)
	defer a.http.CloseIdleConnections()
	if err := a.awaitCatalog(ctx, 0, `"svc-`, n); err != nil {
		return nil, err
	}
	took := time.Since(began)
	backoff.Sleep(ctx, 4*c.Duration) // let work triggered by registration, such as a snapshot, finish
	before, err := p.Usage()
	if err != nil {
		return nil, err
	}
	start := time.Now()
	backoff.Sleep(ctx, 12*c.Duration) // a minute, with one full comparison with the catalog
	after, err := p.Usage()
	if err != nil {
		return nil, err
	}
	share := (after.CPU - before.CPU).Seconds() / time.Since(start).Seconds()
	files, err := os.ReadDir(filepath.Join(p.Spec.Dir, "data"))
	if err != nil || len(files) == 0 {
		return nil, fmt.Errorf("the agent has no data on disk: %w", err)
	}
	return []Measurement{
		{Case: "RSS before registration", Bytes: idle.RSS},
		{Case: "RSS", Bytes: after.RSS},
		{Case: "idle CPU", Share: max(share, 1e-6)},
		{Case: "time to register", Times: []time.Duration{took}},
	}, cmp.Or(ctx.Err(), a.profileHeap(ctx, c, "services tcp"+strconv.Itoa(tcp)))
}
