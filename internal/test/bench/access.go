package bench

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/test/bench/load"
)

const (
	// accessClients is the number of clients in the comparison of access control.
	accessClients = 16
	// Secrets of the management token and of the token that the load uses.
	managementSecret = "7f1b3f0a-1c52-4f0e-9a33-2f1f6f6d1c01"
	loadSecret       = "7f1b3f0a-1c52-4f0e-9a33-2f1f6f6d1c02"
)

// access compares a server without and one with access control, and measures how a client that sends wrong tokens as fast as
// it can slows down others.
func access(ctx context.Context, c Config) ([]Measurement, error) {
	dir, err := c.dir("acl")
	if err != nil {
		return nil, err
	}
	var alloc agentproc.Allocator
	limits := map[string]any{"http_max_conns_per_client": 1000}
	open, err := c.startAgentsAt(ctx, filepath.Join(dir, "off"), alloc.Loopback(1), 1, map[string]any{"limits": limits})
	if err != nil {
		return nil, err
	}
	defer open.close()
	guarded, err := c.startWithACLs(ctx, filepath.Join(dir, "on"), &alloc,
		`key_prefix "bench/" { policy = "read" } service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }`)
	if err != nil {
		return nil, err
	}
	defer guarded.close()
	const count = 3
	kinds := []struct {
		name   string
		agents *agents
	}{{"off", open}, {"on", guarded}}
	for _, k := range kinds {
		if err := instances(k.agents.procs[0].Spec.HTTPAddr(), count); err != nil {
			return nil, err
		}
	}
	question := load.Question(load.TypeA)
	loads := map[string]func(a *agents) load.Loop{
		"get": func(a *agents) load.Loop { return a.read(loadSecret) },
		"DNS A": func(a *agents) load.Loop {
			return load.Loop{Address: net.JoinHostPort(a.procs[0].Spec.Bind, "8600"), Dial: load.DialDNS(count), Request: func(buf []byte, _, _ int) []byte { return append(buf, question...) }}
		},
	}
	var out []Measurement
	for _, name := range []string{"get", "DNS A"} {
		runs := map[string][]Measurement{}
		var ratios []float64
		for trial := range secureTrials {
			pair := map[string]time.Duration{}
			for i := range kinds {
				k := kinds[(i+trial)%len(kinds)] // takes turns in being first
				l := loads[name](k.agents)
				l.Clients = accessClients
				m, err := k.agents.loop(ctx, c, l)
				if err != nil {
					return out, err
				}
				m.Scenario, m.Case = "acl: one server, without and with access control", name+", "+k.name
				runs[k.name] = append(runs[k.name], m)
				pair[k.name] = m.CPU
			}
			if pair["off"] > 0 {
				ratios = append(ratios, float64(pair["on"])/float64(pair["off"]))
			}
		}
		out = append(out, medianCPU(runs["off"]), medianCPU(runs["on"]))
		if slices.Sort(ratios); len(ratios) > 0 {
			fmt.Fprintf(c.Log, "%s: access control takes %.2f times the CPU (%.2f to %.2f)\n", name, ratios[len(ratios)/2], ratios[0], ratios[len(ratios)-1])
		}
	}
	return guarded.flooded(ctx, c, out)
}

// startWithACLs starts a server under default deny, with a token for the load that has the given rules.
func (c Config) startWithACLs(ctx context.Context, dir string, alloc *agentproc.Allocator, rules string) (*agents, error) {
	a, err := c.startAgentsAt(ctx, dir, alloc.Loopback(1), 1, map[string]any{
		"limits": map[string]any{"http_max_conns_per_client": 1000},
		"acl": map[string]any{
			"enabled": true, "default_policy": "deny",
			"tokens": map[string]string{"initial_management": managementSecret, "default": managementSecret, "dns": loadSecret},
		},
	})
	if err != nil {
		return nil, err
	}
	err = a.post(ctx, "/v1/acl/policy", fmt.Sprintf(`{"Name":"load","Rules":%q}`, rules))
	if err == nil {
		err = a.post(ctx, "/v1/acl/token", `{"SecretID":"`+loadSecret+`","Policies":[{"Name":"load"}]}`)
	}
	if err != nil {
		a.close()
		return nil, err
	}
	return a, nil
}

// authorized measures what the most frequent requests cost with ACLs, to compare versions.
func authorized(ctx context.Context, c Config) ([]Measurement, error) {
	dir, err := c.dir("authorized")
	if err != nil {
		return nil, err
	}
	a, err := c.startWithACLs(ctx, dir, new(agentproc.Allocator),
		`key_prefix "bench/" { policy = "write" } service_prefix "web" { policy = "write" } node_prefix "ext" { policy = "write" }`)
	if err != nil {
		return nil, err
	}
	defer a.close()
	address := a.procs[0].Spec.HTTPAddr()
	// put fills in the number of the client and that of the request, so that each one is a change.
	put := func(path, body string) load.Loop {
		return load.Loop{Address: address, Request: func(buf []byte, client, n int) []byte {
			fill := strings.NewReplacer("CLIENT", strconv.Itoa(client), "NUMBER", strconv.Itoa(1+n%60_000)).Replace
			text := fill(body)
			return fmt.Appendf(buf, "PUT %s HTTP/1.1\r\nHost: %s\r\nX-Consul-Token: %s\r\nContent-Length: %d\r\n\r\n%s",
				fill(path), address, loadSecret, len(text), text)
		}}
	}
	var out []Measurement
	for _, l := range []struct {
		name string
		load.Loop
	}{
		{"KV get", a.read(loadSecret)},
		{"KV put", put("/v1/kv/bench/CLIENT", "NUMBER")},
		{"catalog registration", put("/v1/catalog/register",
			`{"Node":"extCLIENT","Address":"192.0.2.1","Service":{"Service":"web","Port":NUMBER},"Check":{"Name":"up","ServiceID":"web"}}`)},
		{"agent registration", put("/v1/agent/service/register", `{"ID":"webCLIENT","Name":"web","Port":NUMBER,"Check":{"TTL":"1h"}}`)},
	} {
		l.Clients = accessClients
		m, err := a.loop(ctx, c, l.Loop)
		if err != nil {
			return out, err
		}
		m.Scenario, m.Case = "authorized: one server with ACLs", l.name
		c.log(m)
		out = append(out, m)
	}
	return out, nil
}

// flooded appends the rate of readers with and without a client that sends wrong tokens.
func (a *agents) flooded(ctx context.Context, c Config, out []Measurement) ([]Measurement, error) {
	for _, flood := range []bool{false, true} {
		name := "get"
		loading, stop := context.WithCancel(ctx)
		ended := make(chan struct{})
		if flood {
			name = "get beside a client with wrong tokens"
			wrong := a.read("")
			wrong.Clients, wrong.Duration = accessClients, time.Hour
			wrong.Request = func(buf []byte, client, n int) []byte {
				return readRequest(buf, wrong.Address, strconv.Itoa(client)+"-"+strconv.Itoa(n))
			}
			go func() {
				defer close(ended)
				_, _ = wrong.Run(loading) // it is meant to fail
			}()
		} else {
			close(ended)
		}
		l := a.read(loadSecret)
		l.Clients = accessClients
		m, err := a.loop(ctx, c, l)
		stop()
		<-ended
		if err != nil {
			return out, err
		}
		m.Scenario, m.Case = "acl: one server with access control", name
		c.log(m)
		out = append(out, m)
	}
	return out, nil
}

// read returns a load of reads of keys with a token.
func (a *agents) read(token string) load.Loop {
	address := a.procs[0].Spec.HTTPAddr()
	return load.Loop{Address: address, Request: func(buf []byte, _, _ int) []byte { return readRequest(buf, address, token) }}
}

func readRequest(buf []byte, host, token string) []byte {
	buf = append(buf, "GET /v1/kv/bench/ready?raw HTTP/1.1\r\nHost: "...)
	buf = append(buf, host...)
	buf = append(buf, "\r\nX-Consul-Token: "...)
	buf = append(buf, token...)
	return append(buf, "\r\n\r\n"...)
}

// post sends a PUT request with the default token of the agent.
func (a *agents) post(ctx context.Context, path, body string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPut, "http://"+a.procs[0].Spec.HTTPAddr()+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	resp, err := a.http.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("PUT %s: status %d", path, resp.StatusCode)
	}
	return nil
}
