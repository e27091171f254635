// Package mesh measures how one agent configures many proxies: the time from an instance change until its downstream
// proxies have it, and the agent's memory and CPU time.
//
// It starts a server as a process, and receives configuration like Envoy (with delta xDS) and like the built-in proxy.
// Most proxies have few upstreams; of every 50, one has all services as upstreams, and another is transparent. [Run]
// fails if a proxy receives something that it does not need.
package mesh

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// Config describes a measurement. All fields are required, except Rest and Limit.
type Config struct {
	Binary string // path to the ctl binary
	Dir    string // for the agent's data
	// Services is the number of services, with 3 instances each, and Proxies that of the measured proxies.
	Services, Proxies int
	// Tokens gives each proxy its own token, as with ACLs. The agent then shares no queries among them.
	Tokens bool
	// Changes is the number of changed instances in each phase.
	Changes int
	// Rest is the idle time before memory is measured, in which the agent releases unused memory.
	Rest time.Duration
	// Limit is the maximum time for a change to reach a proxy, or 0.
	Limit time.Duration
	Out   io.Writer
}

const (
	// instances is the number of instances of each service, and nodes that of their nodes.
	instances, nodes = 3, 300
	// fewUpstreams is the number of upstreams of most proxies. The first service is an upstream of all.
	fewUpstreams = 5
	// rate is the number of changes per second in the second phase.
	rate = 100
	// firstMarkerPort is the port of the first changed instance. Each change has a unique port that identifies it.
	firstMarkerPort = 20000
	grpcPort        = 8502
	// waitTimeout bounds each wait, even on a busy host.
	waitTimeout = 5 * time.Minute
)

// mesh is a running server with services and proxies.
type mesh struct {
	Config
	agent       *agentproc.Process
	http        *http.Client
	proxies     []*proxy
	changeCount int

	mu sync.Mutex
	// changes contains those that not all proxies have received, by port.
	changes map[int]*pendingChange
	// unexpected describes an unnecessary update that a proxy received, or is "".
	unexpected string
}

// pendingChange is a changed instance on its way to the proxies.
type pendingChange struct {
	began time.Time
	// waiting are the proxies that have not received it.
	waiting map[*proxy]bool
	times   []time.Duration
	done    chan struct{}
}

// Run performs the measurement and prints the results.
func Run(ctx context.Context, c Config) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var alloc agentproc.Allocator
	agent, err := agentproc.Start(agentproc.Spec{
		Binary: c.Binary, Dir: c.Dir, Name: "mesh", Bind: alloc.Loopback(1)[0], Server: true, Expect: 1,
		Extra: map[string]any{
			"enable_debug": true, // to take profiles during a run
			"limits":       map[string]any{"http_max_conns_per_client": 1000 + 5*fewUpstreams*c.Proxies},
			"ports":        map[string]any{"grpc": grpcPort},
			// A change for 4 proxies, 100 times a second, needs more than the default of 250.
			"xds": map[string]any{"update_max_per_second": 1000},
		},
	})
	if err != nil {
		return err
	}
	defer agent.Kill()
	m := &mesh{Config: c, agent: agent, http: &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 100}}, changes: map[int]*pendingChange{}}
	defer m.http.CloseIdleConnections()
	if err := agent.AwaitWritable(ctx, m.http); err != nil {
		return err
	}
	if err := m.registerServices(ctx); err != nil {
		return err
	}
	fmt.Fprintf(c.Out, "%d services with %d instances each, %d proxies on a single server\n", c.Services, instances, c.Proxies)
	m.printMemory(ctx, "without proxies")
	if err := m.measureChanges(ctx, "without proxies", rate); err != nil {
		return err
	}
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	before, _ := agent.Usage()
	began := time.Now()
	if err := m.connectProxies(ctx, &running); err != nil {
		return err
	}
	after, _ := agent.Usage()
	fmt.Fprintf(c.Out, "all proxies configured after %.1f s, %.1f s CPU\n", time.Since(began).Seconds(), (after.CPU - before.CPU).Seconds())
	m.printMemory(ctx, "with proxies")
	return errors.Join(m.measureChanges(ctx, "sequential changes", 0), m.measureChanges(ctx, strconv.Itoa(rate)+" changes per second", rate))
}

// printMemory prints the agent's resident memory.
func (m *mesh) printMemory(ctx context.Context, when string) {
	backoff.Sleep(ctx, m.Rest)
	if u, err := m.agent.Usage(); err == nil { // known on Linux only
		fmt.Fprintf(m.Out, "%s: %d MiB\n", when, u.RSS>>20)
	}
}

func (m *mesh) putJSON(ctx context.Context, path string, body []byte) error {
	_, err := m.agent.Send(ctx, m.http, http.MethodPut, path, string(body))
	return err
}

func serviceName(n int) string { return fmt.Sprintf("svc-%04d", n) }

// sidecarRegistration returns the catalog registration for an instance's sidecar proxy.
func sidecarRegistration(service, instance, port int) []byte {
	node, name := (service*instances+instance)%nodes, serviceName(service)
	return fmt.Appendf(nil, `{"Node":"node-%d","Address":"10.9.%d.%d","SkipNodeUpdate":%t,"Service":{"Kind":"connect-proxy","ID":"%[5]s-%[6]d-proxy",`+
		`"Service":"%[5]s-sidecar-proxy","Port":%[7]d,"Proxy":{"DestinationServiceName":%[5]q,"DestinationServiceID":"%[5]s-%[6]d"}},`+
		`"Check":{"CheckID":"%[5]s-%[6]d-port","Name":"port","Status":"passing","ServiceID":"%[5]s-%[6]d-proxy"}}`,
		node, node/250, 1+node%250, port >= firstMarkerPort, name, instance, port)
}

// registerServices fills the catalog with the instances and their sidecars.
func (m *mesh) registerServices(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(16)
	for service := range m.Services {
		group.Go(func() error {
			for i := range instances {
				node, name := (service*instances+i)%nodes, serviceName(service)
				application := fmt.Appendf(nil, `{"Node":"node-%d","Address":"10.9.%d.%d","Service":{"Service":%q,"ID":"%[4]s-%[5]d","Port":%[6]d}}`,
					node, node/250, 1+node%250, name, i, 8000+i)
				for _, body := range [][]byte{application, sidecarRegistration(service, i, 10000+i)} {
					if err := m.putJSON(ctx, "/v1/catalog/register", body); err != nil {
						return err
					}
				}
			}
			return nil
		})
	}
	return group.Wait()
}

// connectProxies registers the proxies and starts their clients, and waits until each has its complete configuration.
func (m *mesh) connectProxies(ctx context.Context, running *sync.WaitGroup) error {
	for i := range m.Proxies {
		p := &proxy{mesh: m, id: fmt.Sprintf("client-%d-proxy", i), ready: make(chan struct{}), clusters: map[string]bool{}, listeners: map[string]bool{}}
		if m.Tokens {
			p.token = "token-" + p.id
		}
		settings := map[string]any{"DestinationServiceName": fmt.Sprintf("client-%d", i)}
		p.upstreamCount = fewUpstreams
		if i%50 < 2 {
			p.upstreamCount = m.Services
		}
		var upstreams []map[string]any
		for k := range p.upstreamCount {
			service := k
			if k > 0 && p.upstreamCount < m.Services {
				service = 1 + (i*fewUpstreams+k)%(m.Services-1)
			}
			p.upstreams = append(p.upstreams, service)
			upstreams = append(upstreams, map[string]any{"DestinationName": serviceName(service), "LocalBindPort": 20000 + k})
		}
		if p.builtIn = i%5 == 2; i%50 != 1 {
			settings["Upstreams"] = upstreams
		} else {
			p.transparent, settings["Mode"] = true, "transparent"
			p.upstreamCount += m.Proxies
		}
		body, err := json.Marshal(map[string]any{"Kind": "connect-proxy", "Name": p.id, "ID": p.id, "Port": 21000 + i, "Proxy": settings})
		if err == nil {
			err = m.putJSON(ctx, "/v1/agent/service/register", body)
		}
		if err != nil {
			return err
		}
		m.proxies = append(m.proxies, p)
	}
	failed := make(chan error, len(m.proxies))
	for _, p := range m.proxies {
		running.Go(func() {
			if err := p.run(ctx); err != nil && ctx.Err() == nil {
				failed <- fmt.Errorf("proxy %s: %w", p.id, err)
			}
		})
	}
	timeout := time.After(waitTimeout)
	for _, p := range m.proxies {
		select {
		case <-timeout:
			return fmt.Errorf("proxy %s is not fully configured after %v", p.id, waitTimeout)
		case <-p.ready:
		case err := <-failed:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// measureChanges changes instances of different services, and waits until their downstream proxies have the changes. A
// rate of 0 makes each change when the previous one has arrived. The last change affects all proxies.
func (m *mesh) measureChanges(ctx context.Context, name string, rate int) error {
	before, _ := m.agent.Usage()
	began := time.Now()
	all := make([]*pendingChange, 0, m.Changes)
	for n := 1; n <= m.Changes; n++ {
		service := 0
		if n < m.Changes {
			service = 1 + m.changeCount*7919%(m.Services-1)
		}
		x := m.trackNextChange(service)
		all = append(all, x)
		if err := m.putJSON(ctx, "/v1/catalog/register", sidecarRegistration(service, 0, firstMarkerPort+m.changeCount)); err != nil {
			return err
		}
		if rate > 0 {
			backoff.Sleep(ctx, time.Until(began.Add(time.Duration(n)*time.Second/time.Duration(rate))))
		} else if err := x.awaitDelivery(ctx); err != nil {
			return err
		}
	}
	var times []time.Duration
	for _, x := range all {
		if err := x.awaitDelivery(ctx); err != nil {
			return err
		}
		times = append(times, x.times...)
	}
	took := time.Since(began)
	after, _ := m.agent.Usage()
	fmt.Fprintf(m.Out, "%s: %.0f/s, %.1f ms CPU per change", name, float64(len(all))/took.Seconds(), (after.CPU-before.CPU).Seconds()*1000/float64(len(all)))
	var late error
	if len(times) > 0 {
		slices.Sort(times)
		median, p99, last := times[len(times)/2], times[len(times)*99/100], times[len(times)-1]
		fmt.Fprintf(m.Out, "; %d proxy updates delivered in %v (p50), %v (p99), %v (max)",
			len(times), median.Round(100*time.Microsecond), p99.Round(100*time.Microsecond), last.Round(100*time.Microsecond))
		if m.Limit > 0 && last > m.Limit {
			late = fmt.Errorf("%s: a change took %v to reach a proxy; the limit is %v", name, last, m.Limit)
		}
	}
	fmt.Fprintln(m.Out)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.unexpected != "" {
		return fmt.Errorf("a proxy received an unnecessary update: %s", m.unexpected)
	}
	return late
}

// trackNextChange prepares the next change, which affects the service's downstream proxies.
func (m *mesh) trackNextChange(service int) *pendingChange {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.changeCount++
	x := &pendingChange{began: time.Now(), waiting: map[*proxy]bool{}, done: make(chan struct{})}
	for _, p := range m.proxies {
		if slices.Contains(p.upstreams, service) {
			x.waiting[p] = true
		}
	}
	if len(x.waiting) == 0 {
		close(x.done)
		return x
	}
	m.changes[firstMarkerPort+m.changeCount] = x
	return x
}

// recordUpdate records that a proxy has received instances with these ports, because at least one has changed.
func (m *mesh) recordUpdate(p *proxy, what string, ports []int) {
	now := time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, port := range ports {
		x := m.changes[port]
		if x == nil || !x.waiting[p] {
			continue
		}
		delete(x.waiting, p)
		if x.times = append(x.times, now.Sub(x.began)); len(x.waiting) == 0 {
			delete(m.changes, port)
			close(x.done)
		}
		return
	}
	m.unexpected = fmt.Sprintf("%s: %s with ports %v", p.id, what, ports)
}

// awaitDelivery waits until all proxies have received the change.
func (x *pendingChange) awaitDelivery(ctx context.Context) error {
	timer := time.NewTimer(waitTimeout)
	defer timer.Stop()
	select {
	case <-x.done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-timer.C:
		return fmt.Errorf("a change did not reach all affected proxies within %v", waitTimeout)
	}
}

// grpcAddr returns the address at which the proxies request their configuration.
func (m *mesh) grpcAddr() string { return net.JoinHostPort(m.agent.Spec.Bind, strconv.Itoa(grpcPort)) }
