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

// workload is a set of clients that continuously read, write and resolve names. Every request must succeed.
type workload struct {
	t       *testing.T
	stop    chan struct{}
	running sync.WaitGroup

	written, requests atomic.Int64
	writeTo           atomic.Pointer[client]
}

// startWorkload starts the clients of both clusters.
func startWorkload(t *testing.T, src, dst client) *workload {
	u := &workload{t: t, stop: make(chan struct{})}
	u.writeTo.Store(&src)
	u.runInLoop(func() {
		n := u.written.Load() + 1
		c := u.writeTo.Load()
		if text, status, err := c.try("PUT", "/v1/kv/live", fmt.Sprint(n)); err != nil || status != 200 || text != "true" {
			t.Errorf("write %d at %s: status %d, error %v: %s", n, c.url, status, err, text)
		}
		u.written.Store(n)
	})
	for _, c := range []client{src, dst} {
		reader := client{t, c.url, tokenSecret(0)}
		u.runInLoop(func() {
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
		for i := range numServices {
			name := serviceName(i)
			u.runInLoop(func() {
				if n := c.countHealthyInstances(name); n < 1 {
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

func (u *workload) runInLoop(request func()) {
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

// moveAgents replaces the Consul agents with ctl agents, one by one, while clients use both clusters.
func moveAgents(t *testing.T, binary string, src, dst client, server, newServer *agentproc.Process, agents []*agentproc.Process) {
	t.Helper()
	u := startWorkload(t, src, dst)
	defer func() {
		close(u.stop)
		u.running.Wait()
		if got := dst.do("GET", "/v1/kv/live?raw", ""); got != fmt.Sprint(u.written.Load()) {
			t.Errorf("the new cluster has the write %s, want the last one, %d", got, u.written.Load())
		}
		t.Logf("%d requests while %d agents moved", u.requests.Load(), len(agents))
	}()
	for i, agent := range agents {
		agent.Kill()
		startAgent(t, hostSpec(binary, agent.Spec.Dir+"-new", agent.Spec.Bind, i, newServer.Spec.Bind, newKey))
		name := agent.Spec.Name
		dst.await(name+" has moved", func() bool {
			var services map[string]any
			dst.get("/v1/catalog/node-services/"+name, &services)
			return services["Node"] != nil
		})
		for n := range numServices {
			dst.await("the instances have moved", func() bool {
				return dst.countHealthyInstances(serviceName(n)) == numHosts && src.countHealthyInstances(serviceName(n)) == numHosts
			})
		}
		src.put("/v1/agent/force-leave/"+name, "")
	}
	dst.await("the copies of the old machines are removed", func() bool {
		text, status, err := dst.try("GET", "/v1/catalog/nodes", "")
		return err == nil && status == 200 && !strings.Contains(text, `-old"`)
	})
	// The writer moves too. Its last writes to the old cluster must not overwrite those to the new one.
	u.writeTo.Store(&dst)
	moved := u.written.Load()
	dst.await("the client has written to the new cluster", func() bool { return u.written.Load() > moved+100 })
}
