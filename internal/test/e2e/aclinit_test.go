package e2e

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
)

// requester continuously sends requests with its token, as the applications in a running cluster do.
type requester struct {
	name   string
	secret string
	grants []string // arguments of `ctl acl token create`
	// request sends the n-th request.
	request func(ctx context.Context, n int) error
	sent    atomic.Int64
}

// send sends a request that must succeed.
func (p *requester) send(ctx context.Context, method, url, body string) error {
	req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("X-Consul-Token", p.secret)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s %s: %d %s", method, url, resp.StatusCode, text)
	}
	return err
}

// TestAccessControlIsIntroducedWithoutInterruption takes a running cluster from no ACLs to default deny while a
// service, a watcher, a DNS client and a metrics scraper keep working.
func TestAccessControlIsIntroducedWithoutInterruption(t *testing.T) {
	c := startAgents(t, func(*secureCluster, int) map[string]any { return nil })
	hosts := make([]string, len(c.procs))
	for i, p := range c.procs {
		hosts[i] = "http://" + p.Spec.HTTPAddr()
		c.awaitReady(i)
	}
	ctl := func(token string, args ...string) (string, error) {
		ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
		defer cancel()
		cmd := exec.CommandContext(ctx, c.procs[0].Spec.Binary, args...)
		cmd.Env = []string{"HOME=" + c.dir, "CTL_HTTP_ADDR=" + hosts[0], "CTL_HTTP_TOKEN_FILE=" + token}
		var out bytes.Buffer
		cmd.Stdout, cmd.Stderr = &out, &out
		err := cmd.Run()
		return out.String(), err
	}
	resolver := &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "udp", net.JoinHostPort(c.procs[3].Spec.Bind, "8600"))
	}}
	var (
		service    = &requester{name: "a service", secret: "11111111-0000-4000-8000-000000000001", grants: []string{"-service-identity", "web"}}
		watcher    = &requester{name: "a watcher", secret: "11111111-0000-4000-8000-000000000002", grants: []string{"-policy-name", "config"}}
		scraper    = &requester{name: "a collector of metrics", secret: "11111111-0000-4000-8000-000000000003", grants: []string{"-policy-name", "metrics"}}
		dns        = &requester{name: "a DNS client"}
		requesters = []*requester{service, watcher, scraper, dns}
	)
	service.request = func(ctx context.Context, n int) error {
		if n%2 == 0 { // a new instance
			return service.send(ctx, http.MethodPut, hosts[3]+"/v1/agent/service/register", fmt.Sprintf(`{"Name":"web","Port":%d,"Check":{"TTL":"1h","Status":"passing"}}`, 80+n%7))
		}
		return service.send(ctx, http.MethodPut, hosts[3]+"/v1/agent/check/pass/service:web", "")
	}
	watcher.request = func(ctx context.Context, n int) error {
		if n%2 == 0 {
			return watcher.send(ctx, http.MethodPut, hosts[n%4]+"/v1/kv/config/a", fmt.Sprint(n))
		}
		return watcher.send(ctx, http.MethodGet, hosts[n%4]+"/v1/kv/config/?recurse&wait=100ms&index=1", "")
	}
	scraper.request = func(ctx context.Context, n int) error {
		return scraper.send(ctx, http.MethodGet, hosts[n%4]+"/v1/agent/metrics?format=prometheus", "")
	}
	dns.request = func(ctx context.Context, _ int) error {
		_, err := resolver.LookupHost(ctx, "web.service.consul.")
		return err
	}

	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	if err := service.request(ctx, 0); err != nil {
		t.Fatal(err)
	}
	if err := watcher.request(ctx, 0); err != nil {
		t.Fatal(err)
	}
	err := c.procs[3].Await(ctx, 20*time.Millisecond, func(ctx context.Context) bool { return dns.request(ctx, 0) == nil })
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range requesters {
		running.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				if err := p.request(t.Context(), n); err != nil {
					t.Errorf("request %d of %s: %v", n, p.name, err)
					return
				}
				p.sent.Add(1)
			}
		})
	}
	// awaitProgress waits until each requester has sent more requests.
	awaitProgress := func() {
		for _, p := range requesters {
			until := p.sent.Load() + 20
			err := c.procs[0].Await(ctx, 20*time.Millisecond, func(context.Context) bool { return p.sent.Load() >= until || t.Failed() })
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	run := func(args ...string) string {
		t.Helper()
		token := filepath.Join(c.dir, "management.token")
		if _, err := os.Stat(token); err != nil {
			token = ""
		}
		out, err := ctl(token, args...)
		if err != nil {
			t.Fatalf("ctl %s: %v\n%s", strings.Join(args, " "), err, out)
		}
		return out
	}

	wantState := func(want string) {
		t.Helper()
		if out := run("info"); !strings.Contains(out, "\tacl = "+want+"\n") {
			t.Errorf("ctl info printed\n%s\nwant acl = %s", out, want)
		}
	}

	awaitProgress()
	wantState("disabled")
	before := filepath.Join(c.dir, "before.snap")
	run("snapshot", "save", before)
	out := run("acl", "init", "-token-out", filepath.Join(c.dir, "management.token"))
	if n := strings.Count(out, "Set the tokens on agent"); n != 4 {
		t.Errorf("%d agents got their tokens, want 4:\n%s", n, out)
	}
	awaitProgress()
	if out := run("acl", "denied"); !strings.Contains(out, "key:write") {
		t.Errorf("what would be refused lacks the writes of the watcher, which has no token yet:\n%s", out)
	}
	run("acl", "policy", "create", "-name=config", `-rules=key_prefix "config/" { policy = "write" }`)
	run("acl", "policy", "create", "-name=metrics", `-rules=agent_prefix "" { policy = "read" }`)
	for _, p := range requesters {
		if p.grants != nil {
			run(append([]string{"acl", "token", "create", "-secret=" + p.secret}, p.grants...)...)
		}
	}
	awaitProgress()
	wantState("permissive")
	run("acl", "enforce", "--yes")
	for _, host := range hosts {
		err := c.procs[0].Await(ctx, 20*time.Millisecond, func(ctx context.Context) bool {
			return (&requester{}).send(ctx, http.MethodGet, host+"/v1/kv/config/a", "") != nil
		})
		if err != nil {
			t.Fatalf("%s refuses nothing", host)
		}
	}
	awaitProgress()
	wantState("enabled")

	// After a restart, an agent enforces ACLs and still has its tokens.
	p := c.procs[3]
	stop()
	running.Wait()
	if err := p.Stop(waitTimeout); err != nil {
		t.Fatal(err)
	}
	if err := c.restart(3); err != nil {
		t.Fatal(err)
	}
	for _, p := range requesters {
		err := c.procs[3].Await(t.Context(), 20*time.Millisecond, func(ctx context.Context) bool { return p.request(ctx, 3) == nil })
		if err != nil {
			t.Fatalf("%s after the restart of its agent: %v", p.name, err)
		}
	}
	if err := (&requester{}).send(t.Context(), http.MethodGet, hosts[3]+"/v1/agent/self", ""); err == nil {
		t.Error("a restarted agent answers requests without a token")
	}

	// A snapshot from before ACLs contains no tokens. The stored secret becomes the initial management token again.
	err = c.procs[0].Await(t.Context(), 100*time.Millisecond, func(context.Context) bool { // the restarted agent may still count as failed
		return strings.Count(run("members"), " alive ") == 4
	})
	if err != nil {
		t.Fatal(err)
	}
	run("snapshot", "restore", "--yes", before)
	out = run("acl", "init", "-token-out", filepath.Join(c.dir, "management.token"))
	if n := strings.Count(out, "Set the tokens on agent"); n != 4 {
		t.Errorf("after restoring a snapshot, %d agents got their tokens, want 4:\n%s", n, out)
	}
}

// restart restarts an agent that has exited.
func (c *secureCluster) restart(i int) error {
	p, err := agentproc.Start(c.procs[i].Spec)
	if err == nil {
		c.procs[i] = p
	}
	return err
}
