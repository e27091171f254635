package top

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

var full = flag.Bool("full", false, "use three servers and a full minute of load, and check times and rates")

const (
	numCallers = 50
	// thinkTime is the delay between two requests of a well-behaved caller.
	thinkTime = 100 * time.Millisecond
	// offenderLoops is the number of requests that the offender has in flight.
	offenderLoops = 32
	management    = "00000000-0000-4000-8000-00000000aaaa"
	// offenderIP is the source address of the DNS flood, which has no token.
	offenderIP = "127.0.0.77"
)

// Caller 0 is the offender.
func accessorOf(caller int) string { return fmt.Sprintf("acce5500-0000-4000-8000-%012d", caller) }
func secretOf(caller int) string   { return fmt.Sprintf("5ec2e700-0000-4000-8000-%012d", caller) }

// cluster is servers and the client agent that all callers use.
type cluster struct {
	t      *testing.T
	binary string
	agent  *agentproc.Process
	http   *http.Client

	served, failed atomic.Int64 // requests of the well-behaved callers
	limited        atomic.Int64 // responses to the offender with status 429 and Retry-After
}

func startCluster(t *testing.T, binary string) *cluster {
	t.Helper()
	c := &cluster{t: t, binary: binary, http: &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 100}}}
	t.Cleanup(c.http.CloseIdleConnections)
	servers := 1
	if *full {
		servers = 3
	}
	addrs := new(agentproc.Allocator).Loopback(servers + 1)
	for i, addr := range addrs {
		tokens := map[string]any{"initial_management": management, "agent": management, "dns": management}
		spec := agentproc.Spec{
			Binary: binary,
			Dir:    filepath.Join(t.TempDir(), "agent"),
			Name:   "client",
			Bind:   addr,
			Join:   addrs[:servers],
			Extra:  map[string]any{"acl": map[string]any{"enabled": true, "default_policy": "deny", "tokens": tokens}},
		}
		if i < servers {
			spec.Name, spec.Server, spec.Expect = fmt.Sprint("server", i), true, servers
		}
		p, err := agentproc.Start(spec)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.Kill)
		c.agent = p
	}
	c.await("the first write", func() bool { return c.send(t.Context(), management, "PUT /v1/kv/app/config", "x") == 200 })
	c.mustPut("/v1/acl/policy", `{"Name":"app","Rules":"key_prefix \"\" { policy = \"write\" } `+
		`service_prefix \"\" { policy = \"read\" } node_prefix \"\" { policy = \"read\" }"}`)
	for i := range numCallers {
		c.mustPut("/v1/acl/token", fmt.Sprintf(`{"AccessorID":%q,"SecretID":%q,"Policies":[{"Name":"app"}]}`, accessorOf(i), secretOf(i)))
		c.mustPut(fmt.Sprint("/v1/kv/huge/", i), strings.Repeat("x", 32<<10))
	}
	c.mustPut("/v1/agent/service/register", `{"Name":"web","Port":80}`)
	return c
}

// send sends a request such as "GET /v1/kv/a" to the client agent, and returns the status, or 0 without a response.
func (c *cluster) send(ctx context.Context, token, request, body string) int {
	method, path, _ := strings.Cut(request, " ")
	req, err := http.NewRequestWithContext(ctx, method, "http://"+c.agent.Spec.HTTPAddr()+path, strings.NewReader(body))
	if err != nil {
		panic(err)
	}
	req.Header.Set(api.TokenHeader, token)
	resp, err := c.http.Do(req)
	if err != nil {
		return 0
	}
	defer resp.Body.Close()
	_, _ = io.Copy(io.Discard, resp.Body)
	if resp.StatusCode == http.StatusTooManyRequests && resp.Header.Get("Retry-After") != "" && token == secretOf(0) {
		c.limited.Add(1)
	}
	return resp.StatusCode
}

func (c *cluster) mustPut(path, body string) {
	c.t.Helper()
	if status := c.send(c.t.Context(), management, "PUT "+path, body); status != http.StatusOK {
		c.t.Fatalf("PUT %s: got status %d, want 200", path, status)
	}
}

func (c *cluster) await(what string, done func() bool) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	if err := c.agent.Await(ctx, 250*time.Millisecond, func(context.Context) bool { return done() }); err != nil {
		c.t.Fatalf("waiting for %s: %v", what, err)
	}
}

func (c *cluster) ctl(args ...string) []byte {
	c.t.Helper()
	cmd := exec.CommandContext(c.t.Context(), c.binary, args...)
	cmd.Env = []string{"CONSUL_HTTP_ADDR=" + c.agent.Spec.HTTPAddr(), "CONSUL_HTTP_TOKEN=" + management, agentproc.RaceEnv()}
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		c.t.Fatalf("ctl %q: %v\n%s", args, err, &stderr)
	}
	return out
}

func (c *cluster) top(args ...string) (top api.Top) {
	c.t.Helper()
	if err := json.Unmarshal(c.ctl(append([]string{"top", "-o", "json"}, args...)...), &top); err != nil {
		c.t.Fatal(err)
	}
	return top
}

// repeat calls f on a new goroutine, with a delay in between, until the test ends.
func (c *cluster) repeat(delay time.Duration, f func(context.Context)) {
	var loop sync.WaitGroup
	loop.Go(func() {
		for ctx := c.t.Context(); ctx.Err() == nil; backoff.Sleep(ctx, delay) {
			f(ctx)
		}
	})
	c.t.Cleanup(loop.Wait)
}

// startOthers starts the well-behaved callers, which read keys, write keys or look up a service.
func (c *cluster) startOthers() {
	for i := 1; i < numCallers; i++ {
		request := []string{"GET /v1/kv/app/config", "GET /v1/health/service/web", fmt.Sprint("PUT /v1/kv/app/", i)}[i%3]
		c.repeat(thinkTime, func(ctx context.Context) {
			if c.send(ctx, secretOf(i), request, "") == http.StatusOK {
				c.served.Add(1)
			} else if ctx.Err() == nil {
				c.failed.Add(1)
			}
		})
	}
}

// startOffender repeats an HTTP request without a delay, or a DNS query if request is "".
func (c *cluster) startOffender(request string) {
	resolver := &dns.Client{Dialer: &net.Dialer{LocalAddr: &net.UDPAddr{IP: net.ParseIP(offenderIP)}}}
	for range offenderLoops {
		c.repeat(0, func(ctx context.Context) {
			if request != "" {
				c.send(ctx, secretOf(0), request, "")
				return
			}
			query := new(dns.Msg).SetQuestion("web.service.consul.", dns.TypeA)
			_, _, _ = resolver.ExchangeContext(ctx, query, net.JoinHostPort(c.agent.Spec.Bind, "8600"))
		})
	}
}

// othersRate returns how many requests per second the well-behaved callers complete during d.
func (c *cluster) othersRate(d time.Duration) float64 {
	start, before := time.Now(), c.served.Load()
	backoff.Sleep(c.t.Context(), d)
	return float64(c.served.Load()-before) / time.Since(start).Seconds()
}

func TestOffenderIsFoundAndLimited(t *testing.T) {
	binary, err := agentproc.Build(t.Context(), t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	warmUp, sample := time.Duration(0), 500*time.Millisecond
	if *full {
		warmUp, sample = 55*time.Second, 5*time.Second
	}
	for _, x := range []struct{ name, request string }{
		{"write loop", "PUT /v1/kv/hot/counter"},
		{"stuck index", "GET /v1/health/service/web?index=1"}, // the client agent's cache serves it
		{"huge lists", "GET /v1/kv/huge/?recurse"},
		{"DNS flood", ""},
	} {
		t.Run(x.name, func(t *testing.T) {
			c := startCluster(t, binary)
			c.startOthers()
			backoff.Sleep(t.Context(), warmUp)
			before := c.othersRate(sample)
			start := time.Now()
			c.startOffender(x.request)
			c.await("the offender to be first", func() bool {
				first := c.top().Rows[0]
				return first.Node == "client" && (first.Token == accessorOf(0) || first.Address == offenderIP)
			})
			took := time.Since(start)
			t.Logf("first after %.1f s", took.Seconds())
			if *full && took > 10*time.Second {
				t.Errorf("the offender was first after %v, want at most 10 s", took)
			}
			if x.request != "" {
				c.limitOffender(before, sample)
			}
		})
	}
}

func (c *cluster) limitOffender(before float64, sample time.Duration) {
	during := c.othersRate(sample)
	c.ctl("limit", "set", "-accessor-id", accessorOf(0), "-rate", "2")
	c.await("all of the offender's loops to get status 429", func() bool { return c.limited.Load() >= offenderLoops })
	after := c.othersRate(sample)
	c.t.Logf("the others' requests per second: %.0f before, %.0f with the offender, %.0f after the limit", before, during, after)
	if *full && after < 0.9*before {
		c.t.Errorf("the others have %.0f%% of their earlier rate, want at least 90%%", 100*after/before)
	}
	c.await("the offender's rejections to be listed", func() bool {
		first := c.top("-sort", "rejections").Rows[0]
		return first.Token == accessorOf(0) && first.Rejections > 0
	})
	if n := c.failed.Load(); n > 0 {
		c.t.Errorf("%d requests of other callers failed, want none", n)
	}
}

func TestAntiEntropyCountsForItsNodeAndService(t *testing.T) {
	binary, err := agentproc.Build(t.Context(), t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	c := startCluster(t, binary)
	c.mustPut("/v1/agent/service/register", `{"Name":"flapping","Check":{"TTL":"1h"}}`)
	c.repeat(10*time.Millisecond, func(ctx context.Context) {
		c.send(ctx, management, "PUT /v1/agent/check/pass/service:flapping", "")
		backoff.Sleep(ctx, 10*time.Millisecond)
		c.send(ctx, management, "PUT /v1/agent/check/fail/service:flapping", "")
	})
	c.await("the service's writes to be listed", func() bool {
		rows := c.top("-by", "service", "-sort", "writes").Rows
		return len(rows) > 0 && rows[0].Service == "flapping" && rows[0].Writes > 10
	})
	rows := c.top("-by", "address").Rows
	for _, row := range rows {
		if row.Node == "client" && row.Address == api.AgentAddress && row.Writes >= 10 {
			return
		}
	}
	t.Errorf("got %+v, want the client agent's own writes", rows)
}
