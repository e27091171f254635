package migrate

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
)

// users are clients that read, write and resolve all the time. No request may fail.
type users struct {
	t       *testing.T
	stop    chan struct{}
	running sync.WaitGroup

	written, requests atomic.Int64
	writeTo           atomic.Pointer[client]
}

// use starts the users of both clusters.
func use(t *testing.T, old, now client) *users {
	u := &users{t: t, stop: make(chan struct{})}
	u.writeTo.Store(&old)
	u.repeat(func() {
		n := u.written.Load() + 1
		c := u.writeTo.Load()
		if text, status, err := c.try("PUT", "/v1/kv/live", fmt.Sprint(n)); err != nil || status != 200 || text != "true" {
			t.Errorf("write %d at %s: status %d, error %v: %s", n, c.url, status, err, text)
		}
		u.written.Store(n)
	})
	for _, c := range []client{old, now} {
		reader := client{t, c.url, secret(0)}
		u.repeat(func() {
			if text, status, err := reader.try("GET", "/v1/kv/k/001?raw", ""); err != nil || status != 200 || text != "v1" {
				t.Errorf("read at %s: status %d, error %v: %s", c.url, status, err, text)
			}
		})
		host, _, err := net.SplitHostPort(c.url[len("http://"):])
		if err != nil {
			t.Fatal(err)
		}
		resolver := &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, network, net.JoinHostPort(host, "8600"))
		}}
		for i := range services {
			name := serviceName(i)
			u.repeat(func() {
				if n := c.instances(name); n < 1 {
					t.Errorf("%d healthy instances of %s at %s", n, name, c.url)
				}
				if found, err := resolver.LookupHost(t.Context(), name+".service.consul."); err != nil || len(found) == 0 {
					t.Errorf("look up %s at %s: %v, error %v", name, c.url, found, err)
				}
			})
		}
	}
	return u
}

func (u *users) repeat(request func()) {
	u.running.Go(func() {
		for {
			select {
			case <-u.stop:
				return
			case <-time.After(20 * time.Millisecond):
				request()
				u.requests.Add(1)
			}
		}
	})
}

// move replaces the agents of Consul by those of ctl, one by one, while clients use both clusters.
func move(t *testing.T, binary string, old, now client, server, here *agentproc.Process, agents []*agentproc.Process) {
	t.Helper()
	u := use(t, old, now)
	defer func() {
		close(u.stop)
		u.running.Wait()
		if got := now.do("GET", "/v1/kv/live?raw", ""); got != fmt.Sprint(u.written.Load()) {
			t.Errorf("the new cluster has the write %s, want the last one, %d", got, u.written.Load())
		}
		t.Logf("%d requests while %d agents moved", u.requests.Load(), len(agents))
	}()
	for i, agent := range agents {
		agent.Kill()
		start(t, machine(binary, agent.Spec.Dir+"-new", agent.Spec.Bind, i, here.Spec.Bind, newKey))
		name := agent.Spec.Name
		now.await(name+" has moved", func() bool {
			var services map[string]any
			now.get("/v1/catalog/node-services/"+name, &services)
			return services["Node"] != nil
		})
		for n := range services {
			now.await("the instances have moved", func() bool {
				return now.instances(serviceName(n)) == machines && old.instances(serviceName(n)) == machines
			})
		}
		old.put("/v1/agent/force-leave/"+name, "")
	}
	now.await("the copies of the old machines are removed", func() bool {
		text, status, err := now.try("GET", "/v1/catalog/nodes", "")
		return err == nil && status == 200 && !strings.Contains(text, `-old"`)
	})
	// The client that writes moves, too. Its last writes to the old cluster must not replace those to the new one.
	u.writeTo.Store(&now)
	moved := u.written.Load()
	now.await("the client has written to the new cluster", func() bool { return u.written.Load() > moved+100 })
}
