package bench

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/test/bench/load"
)

// oneWayDelay is the one-way latency between the datacenters.
const oneWayDelay = 20 * time.Millisecond

// benchCrossDC measures reads and blocking queries over a WAN link with latency. A server and a client agent are in
// dc1; another server is in dc2, with its cluster port and HTTP API behind a proxy that delays all data.
func benchCrossDC(ctx context.Context, c Config) ([]Measurement, error) {
	dir, err := c.makeTempDir("datacenters")
	if err != nil {
		return nil, err
	}
	var alloc agentproc.Allocator
	hosts := alloc.Loopback(4)
	localAddr, client, remote, proxyAddr := hosts[0], hosts[1], hosts[2], hosts[3]
	for _, port := range []string{":8300", ":8500"} {
		link, err := startDelayProxy(proxyAddr+port, remote+port, oneWayDelay)
		if err != nil {
			return nil, err
		}
		defer link.close()
	}
	a := &agentSet{servers: 1, http: &http.Client{}}
	defer a.close()
	n := min(c.Watchers, 1000)
	start := func(spec agentproc.Spec, extra map[string]any) error {
		extra["limits"] = map[string]any{"http_max_conns_per_client": 2*n + 100}
		spec.Binary, spec.Dir, spec.Extra = c.Binary, filepath.Join(dir, spec.Name), extra
		p, err := agentproc.Start(spec)
		if err != nil {
			return err
		}
		a.procs = append(a.procs, p)
		return a.awaitWrite(ctx, len(a.procs)-1, time.Minute)
	}
	if err := errors.Join(
		start(agentproc.Spec{Name: "here", Bind: localAddr, Server: true, Expect: 1}, map[string]any{}),
		start(agentproc.Spec{Name: "client", Bind: client, Join: hosts[:1]}, map[string]any{}),
		start(agentproc.Spec{Name: "there", Bind: remote, Server: true, Expect: 1}, map[string]any{
			"datacenter": "dc2", "advertise_addr_wan": proxyAddr, "serf_wan": proxyAddr, "retry_join_wan": hosts[:1],
		}),
	); err != nil {
		return nil, err
	}
	if err := registerWebInstances(remote+":8500", 3); err != nil {
		return nil, err
	}
	if err := a.awaitDatacenter(ctx, 1, "dc2"); err != nil {
		return nil, err
	}
	out, err := a.measureCrossDCReads(ctx, c, proxyAddr)
	if err != nil {
		return out, err
	}
	rows, err := a.measureCrossDCWatches(ctx, c, n)
	return append(out, rows...), err
}

// awaitDatacenter waits until an agent reaches a datacenter.
func (a *agentSet) awaitDatacenter(ctx context.Context, agent int, name string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return a.procs[agent].Await(ctx, 20*time.Millisecond, func(ctx context.Context) bool {
		_, err := a.sendRequest(ctx, http.MethodGet, agent, "/v1/status/leader?dc="+name)
		return err == nil
	})
}

// measureCrossDCReads compares reads at the server in dc2 with those through the agents in dc1.
func (a *agentSet) measureCrossDCReads(ctx context.Context, c Config, proxyAddr string) ([]Measurement, error) {
	var out []Measurement
	for _, path := range []string{"/v1/kv/bench/ready", "/v1/health/service/web"} {
		for _, k := range []struct{ name, address, query string }{
			{"directly from the remote server", proxyAddr + ":8500", ""},
			{"?dc= through a local server", a.procs[0].Spec.HTTPAddr(), "?dc=dc2"},
			{"?dc= through a local client agent", a.procs[1].Spec.HTTPAddr(), "?dc=dc2"},
		} {
			request := load.AppendGet(nil, k.address, path+k.query)
			m, err := a.measureLoop(ctx, c, load.Loop{Address: k.address, Clients: 16, Request: func(buf []byte, _, _ int) []byte { return append(buf, request...) }})
			if err != nil {
				return out, err
			}
			m.Scenario = "datacenters: cross-datacenter reads with a round-trip time of " + (2 * oneWayDelay).String()
			m.Case = strings.Join([]string{path, k.name}, ", ")
			c.logResult(m)
			out = append(out, m)
		}
	}
	return out, nil
}

// measureCrossDCWatches sends blocking queries to the client agent in dc1, and counts those that reach dc2.
func (a *agentSet) measureCrossDCWatches(ctx context.Context, c Config, n int) (out []Measurement, err error) {
	remote := a.procs[2]
	for _, subject := range []struct {
		name, path string
		change     func(n int) error
	}{
		{"service", "/v1/health/service/web", func(n int) error {
			return sendPut(remote.Spec.HTTPAddr(), "/v1/catalog/register", fmt.Sprintf(
				`{"Node":"web-node0","SkipNodeUpdate":true,"Check":{"CheckID":"service:web-0","Name":"port","Status":"%s","ServiceID":"web-0"}}`, []string{"critical", "passing"}[n%2]))
		}},
		{"key", "/v1/kv/watched", func(n int) error { return sendPut(remote.Spec.HTTPAddr(), "/v1/kv/watched", strconv.Itoa(n)) }},
	} {
		if err := subject.change(0); err != nil {
			return out, err
		}
		name := "datacenters: " + strconv.Itoa(n) + " blocking queries for a " + subject.name + " in a remote datacenter"
		changes, evaluations := 0, int64(0)
		w := watchLoad{agents: &agentSet{procs: a.procs[1:2], servers: 1, http: a.http}, path: subject.path, query: "&dc=dc2", n: n, change: func(ctx context.Context, _ int) error {
			blocking, err := a.readStat(ctx, 2, "consul", "blocking_queries")
			if err != nil {
				return err
			}
			evaluations = max(evaluations, blocking)
			changes++
			return subject.change(changes)
		}}
		m := Measurement{Scenario: name, Case: "time from change to response"}
		for range max(3, c.Trials/3) {
			r, err := w.runRound(ctx)
			if err != nil {
				return out, err
			}
			m.Times = append(m.Times, r.times...)
		}
		out = append(out, m, Measurement{Scenario: name, Case: "blocking queries on the remote server", Count: evaluations})
	}
	return out, nil
}

// delayProxy forwards connections with a delay.
type delayProxy struct {
	listener net.Listener
	to       string
	delay    time.Duration

	mu    sync.Mutex
	conns []net.Conn
	done  sync.WaitGroup
}

// startDelayProxy forwards connections to an address until close is called.
func startDelayProxy(at, to string, delay time.Duration) (*delayProxy, error) {
	ln, err := net.Listen("tcp", at)
	if err != nil {
		return nil, err
	}
	l := &delayProxy{listener: ln, to: to, delay: delay}
	l.done.Go(l.acceptLoop)
	return l, nil
}

func (l *delayProxy) acceptLoop() {
	for {
		near, err := l.listener.Accept()
		if err != nil {
			return
		}
		far, err := net.Dial("tcp", l.to)
		if err != nil {
			near.Close()
			continue
		}
		l.mu.Lock()
		l.conns = append(l.conns, near, far)
		l.mu.Unlock()
		l.done.Go(func() { l.copyDelayed(near, far) })
		l.done.Go(func() { l.copyDelayed(far, near) })
	}
}

// delayedChunk is data that must not arrive before it is due.
type delayedChunk struct {
	data []byte
	due  time.Time
}

func (l *delayProxy) copyDelayed(from, to net.Conn) {
	defer from.Close()
	line := make(chan delayedChunk, 4096)
	l.done.Go(func() {
		defer to.Close()
		for p := range line {
			time.Sleep(time.Until(p.due))
			if _, err := to.Write(p.data); err != nil {
				from.Close() // stops the loop below
			}
		}
	})
	defer close(line)
	for {
		data := make([]byte, 16<<10)
		n, err := from.Read(data)
		if n > 0 {
			line <- delayedChunk{data[:n], time.Now().Add(l.delay)}
		}
		if err != nil {
			return
		}
	}
}

func (l *delayProxy) close() {
	l.listener.Close()
	l.mu.Lock()
	for _, c := range l.conns {
		c.Close()
	}
	l.mu.Unlock()
	l.done.Wait()
}
