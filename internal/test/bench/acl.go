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
	// aclClients is the number of clients in the ACL comparison.
	aclClients = 16
	// Secrets of the management token and of the token that the load uses.
	managementSecret = "7f1b3f0a-1c52-4f0e-9a33-2f1f6f6d1c01"
	loadSecret       = "7f1b3f0a-1c52-4f0e-9a33-2f1f6f6d1c02"
)

// benchACLOverhead compares a server with and without ACLs, and measures how much a client that floods it with invalid
// tokens slows down others.
func benchACLOverhead(ctx context.Context, c Config) ([]Measurement, error) {
	dir, err := c.makeTempDir("acl")
	if err != nil {
		return nil, err
	}
	var alloc agentproc.Allocator
	limits := map[string]any{"http_max_conns_per_client": 1000}
	withoutACLs, err := c.startAgentsAt(ctx, filepath.Join(dir, "off"), alloc.Loopback(1), 1, map[string]any{"limits": limits})
	if err != nil {
		return nil, err
	}
	defer withoutACLs.close()
	withACLs, err := c.startWithACLs(ctx, filepath.Join(dir, "on"), &alloc,
		`key_prefix "bench/" { policy = "read" } service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }`)
	if err != nil {
		return nil, err
	}
	defer withACLs.close()
	const count = 3
	kinds := []struct {
		name   string
		agents *agentSet
	}{{"off", withoutACLs}, {"on", withACLs}}
	for _, k := range kinds {
		if err := registerWebInstances(k.agents.procs[0].Spec.HTTPAddr(), count); err != nil {
			return nil, err
		}
	}
	question := load.NewDNSQuery(load.TypeA)
	loads := map[string]func(a *agentSet) load.Loop{
		"get": func(a *agentSet) load.Loop { return a.newReadLoop(loadSecret) },
		"DNS A": func(a *agentSet) load.Loop {
			return load.Loop{Address: net.JoinHostPort(a.procs[0].Spec.Bind, "8600"), Dial: load.DialDNS(count), Request: func(buf []byte, _, _ int) []byte { return append(buf, question...) }}
		},
	}
	var out []Measurement
	for _, name := range []string{"get", "DNS A"} {
		runs := map[string][]Measurement{}
		var ratios []float64
		for trial := range comparisonTrials {
			pair := map[string]time.Duration{}
			for i := range kinds {
				k := kinds[(i+trial)%len(kinds)] // alternate which goes first
				l := loads[name](k.agents)
				l.Clients = aclClients
				m, err := k.agents.measureLoop(ctx, c, l)
				if err != nil {
					return out, err
				}
				m.Scenario, m.Case = "acl: single server, ACLs off and on", name+", "+k.name
				runs[k.name] = append(runs[k.name], m)
				pair[k.name] = m.CPU
			}
			if pair["off"] > 0 {
				ratios = append(ratios, float64(pair["on"])/float64(pair["off"]))
			}
		}
		out = append(out, medianCPU(runs["off"]), medianCPU(runs["on"]))
		if slices.Sort(ratios); len(ratios) > 0 {
			fmt.Fprintf(c.Log, "%s: ACLs use %.2fx the CPU (range %.2f to %.2f)\n", name, ratios[len(ratios)/2], ratios[0], ratios[len(ratios)-1])
		}
	}
	return withACLs.measureInvalidTokenFlood(ctx, c, out)
}

// startWithACLs starts a server under default deny, with a token for the load that has the given rules.
func (c Config) startWithACLs(ctx context.Context, dir string, alloc *agentproc.Allocator, rules string) (*agentSet, error) {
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
	err = a.putOK(ctx, "/v1/acl/policy", fmt.Sprintf(`{"Name":"load","Rules":%q}`, rules))
	if err == nil {
		err = a.putOK(ctx, "/v1/acl/token", `{"SecretID":"`+loadSecret+`","Policies":[{"Name":"load"}]}`)
	}
	if err != nil {
		a.close()
		return nil, err
	}
	return a, nil
}

// benchAuthorizedRequests measures what the most frequent requests cost with ACLs, to compare versions.
func benchAuthorizedRequests(ctx context.Context, c Config) ([]Measurement, error) {
	dir, err := c.makeTempDir("authorized")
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
	// put fills in the client and request numbers, so that each request is a change.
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
		{"KV get", a.newReadLoop(loadSecret)},
		{"KV put", put("/v1/kv/bench/CLIENT", "NUMBER")},
		{"catalog registration", put("/v1/catalog/register",
			`{"Node":"extCLIENT","Address":"192.0.2.1","Service":{"Service":"web","Port":NUMBER},"Check":{"Name":"up","ServiceID":"web"}}`)},
		{"agent registration", put("/v1/agent/service/register", `{"ID":"webCLIENT","Name":"web","Port":NUMBER,"Check":{"TTL":"1h"}}`)},
	} {
		l.Clients = aclClients
		m, err := a.measureLoop(ctx, c, l.Loop)
		if err != nil {
			return out, err
		}
		m.Scenario, m.Case = "authorized: single server with ACLs", l.name
		c.logResult(m)
		out = append(out, m)
	}
	return out, nil
}

// measureInvalidTokenFlood appends the read rate with and without a client that sends invalid tokens.
func (a *agentSet) measureInvalidTokenFlood(ctx context.Context, c Config, out []Measurement) ([]Measurement, error) {
	for _, flood := range []bool{false, true} {
		name := "get"
		loading, stop := context.WithCancel(ctx)
		ended := make(chan struct{})
		if flood {
			name = "get during a flood of invalid tokens"
			wrong := a.newReadLoop("")
			wrong.Clients, wrong.Duration = aclClients, time.Hour
			wrong.Request = func(buf []byte, client, n int) []byte {
				return appendReadRequest(buf, wrong.Address, strconv.Itoa(client)+"-"+strconv.Itoa(n))
			}
			go func() {
				defer close(ended)
				_, _ = wrong.Run(loading) // it is meant to fail
			}()
		} else {
			close(ended)
		}
		l := a.newReadLoop(loadSecret)
		l.Clients = aclClients
		m, err := a.measureLoop(ctx, c, l)
		stop()
		<-ended
		if err != nil {
			return out, err
		}
		m.Scenario, m.Case = "acl: single server with ACLs", name
		c.logResult(m)
		out = append(out, m)
	}
	return out, nil
}

// newReadLoop returns a loop of KV reads with a token.
func (a *agentSet) newReadLoop(token string) load.Loop {
	address := a.procs[0].Spec.HTTPAddr()
	return load.Loop{Address: address, Request: func(buf []byte, _, _ int) []byte { return appendReadRequest(buf, address, token) }}
}

func appendReadRequest(buf []byte, host, token string) []byte {
	buf = append(buf, "GET /v1/kv/bench/ready?raw HTTP/1.1\r\nHost: "...)
	buf = append(buf, host...)
	buf = append(buf, "\r\nX-Consul-Token: "...)
	buf = append(buf, token...)
	return append(buf, "\r\n\r\n"...)
}

// putOK sends a PUT request with the agent's default token, and fails unless the status is 200.
func (a *agentSet) putOK(ctx context.Context, path, body string) error {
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
