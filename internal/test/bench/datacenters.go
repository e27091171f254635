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

// oneWay is the time of a packet from one datacenter to the other.
const oneWay = 20 * time.Millisecond

// datacenters measures reads and blocking queries across a border with a delay. A server and a client agent are in dc1, another
// server is in dc2. Its cluster port and its HTTP API are behind a link that delays all data.
func datacenters(ctx context.Context, c Config) ([]Measurement, error) {
	dir, err := c.dir("datacenters")
	if err != nil {
		return nil, err
	}
	var alloc agentproc.Allocator
	hosts := alloc.Loopback(4)
	here, client, there, border := hosts[0], hosts[1], hosts[2], hosts[3]
	for _, port := range []string{":8300", ":8500"} {
		link, err := listenSlowly(border+port, there+port, oneWay)
		if err != nil {
			return nil, err
		}
		defer link.close()
	}
	a := &agents{servers: 1, http: &http.Client{}}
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
		start(agentproc.Spec{Name: "here", Bind: here, Server: true, Expect: 1}, map[string]any{}),
		start(agentproc.Spec{Name: "client", Bind: client, Join: hosts[:1]}, map[string]any{}),
		start(agentproc.Spec{Name: "there", Bind: there, Server: true, Expect: 1}, map[string]any{
			"datacenter": "dc2", "advertise_addr_wan": border, "serf_wan": border, "retry_join_wan": hosts[:1],
		}),
	); err != nil {
		return nil, err
	}
	if err := instances(there+":8500", 3); err != nil {
		return nil, err
	}
	if err := a.awaitDatacenter(ctx, 1, "dc2"); err != nil {
		return nil, err
	}
	out, err := a.acrossBorder(ctx, c, border)
	if err != nil {
		return out, err
	}
	rows, err := a.watchBorder(ctx, c, n)
	return append(out, rows...), err
}

// awaitDatacenter waits until an agent reaches a datacenter.
func (a *agents) awaitDatacenter(ctx context.Context, agent int, name string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return a.procs[agent].Await(ctx, 20*time.Millisecond, func(ctx context.Context) bool {
		_, err := a.send(ctx, http.MethodGet, agent, "/v1/status/leader?dc="+name)
		return err == nil
	})
}

// acrossBorder compares reads at the server in dc2 with those through the agents in dc1.
func (a *agents) acrossBorder(ctx context.Context, c Config, border string) ([]Measurement, error) {
	var out []Measurement
	for _, path := range []string{"/v1/kv/bench/ready", "/v1/health/service/web"} {
		for _, k := range []struct{ name, address, query string }{
			{"from the server there", border + ":8500", ""},
			{"?dc= through a server here", a.procs[0].Spec.HTTPAddr(), "?dc=dc2"},
			{"?dc= through a client agent here", a.procs[1].Spec.HTTPAddr(), "?dc=dc2"},
		} {
			request := load.Get(nil, k.address, path+k.query)
			m, err := a.loop(ctx, c, load.Loop{Address: k.address, Clients: 16, Request: func(buf []byte, _, _ int) []byte { return append(buf, request...) }})
			if err != nil {
				return out, err
			}
			m.Scenario = "datacenters: reads over a border with a round trip of " + (2 * oneWay).String()
			m.Case = strings.Join([]string{path, k.name}, ", ")
			c.log(m)
			out = append(out, m)
		}
	}
	return out, nil
}

// watchBorder sends blocking queries to the client agent in dc1, and counts those that reach dc2.
func (a *agents) watchBorder(ctx context.Context, c Config, n int) (out []Measurement, err error) {
	there := a.procs[2]
	for _, subject := range []struct {
		name, path string
		change     func(n int) error
	}{
		{"service", "/v1/health/service/web", func(n int) error {
			return put(there.Spec.HTTPAddr(), "/v1/catalog/register", fmt.Sprintf(
				`{"Node":"web-node0","SkipNodeUpdate":true,"Check":{"CheckID":"service:web-0","Name":"port","Status":"%s","ServiceID":"web-0"}}`, []string{"critical", "passing"}[n%2]))
		}},
		{"key", "/v1/kv/watched", func(n int) error { return put(there.Spec.HTTPAddr(), "/v1/kv/watched", strconv.Itoa(n)) }},
	} {
		if err := subject.change(0); err != nil {
			return out, err
		}
		name := "datacenters: " + strconv.Itoa(n) + " blocking queries for a " + subject.name + " of the other datacenter"
		changes, evaluations := 0, int64(0)
		w := watch{agents: &agents{procs: a.procs[1:2], servers: 1, http: a.http}, path: subject.path, query: "&dc=dc2", n: n, change: func(ctx context.Context, _ int) error {
			blocking, err := a.stat(ctx, 2, "consul", "blocking_queries")
			if err != nil {
				return err
			}
			evaluations = max(evaluations, blocking)
			changes++
			return subject.change(changes)
		}}
		m := Measurement{Scenario: name, Case: "a change until the answers"}
		for range max(3, c.Trials/3) {
			r, err := w.round(ctx)
			if err != nil {
				return out, err
			}
			m.Times = append(m.Times, r.times...)
		}
		out = append(out, m, Measurement{Scenario: name, Case: "blocking queries at the server there", Count: evaluations})
	}
	return out, nil
}

// slowLink forwards connections with a delay.
type slowLink struct {
	listener net.Listener
	to       string
	delay    time.Duration

	mu    sync.Mutex
	conns []net.Conn
	done  sync.WaitGroup
}

// listenSlowly forwards the connections to an address until close is called.
func listenSlowly(at, to string, delay time.Duration) (*slowLink, error) {
	ln, err := net.Listen("tcp", at)
	if err != nil {
		return nil, err
	}
	l := &slowLink{listener: ln, to: to, delay: delay}
	l.done.Go(l.accept)
	return l, nil
}

func (l *slowLink) accept() {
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
		l.done.Go(func() { l.carry(near, far) })
		l.done.Go(func() { l.carry(far, near) })
	}
}

// parcel is data that must not arrive before a time.
type parcel struct {
	data []byte
	due  time.Time
}

func (l *slowLink) carry(from, to net.Conn) {
	defer from.Close()
	line := make(chan parcel, 4096)
	l.done.Go(func() {
		defer to.Close()
		for p := range line {
			time.Sleep(time.Until(p.due))
			if _, err := to.Write(p.data); err != nil {
				from.Close() // ends the loop below
			}
		}
	})
	defer close(line)
	for {
		data := make([]byte, 16<<10)
		n, err := from.Read(data)
		if n > 0 {
			line <- parcel{data[:n], time.Now().Add(l.delay)}
		}
		if err != nil {
			return
		}
	}
}

func (l *slowLink) close() {
	l.listener.Close()
	l.mu.Lock()
	for _, c := range l.conns {
		c.Close()
	}
	l.mu.Unlock()
	l.done.Wait()
}
