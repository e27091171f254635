package remoteops_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/delegation"
	"github.com/ctl-sh/ctl/internal/agent/remoteops"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/routing"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/forward"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/test/schedule"
	"github.com/ctl-sh/ctl/internal/test/simulation"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// cluster is a datacenter on an in-memory network, with gossip that the test controls.
type cluster struct {
	t       *testing.T
	net     *simulation.Network
	changes watchable.Value[uint64]

	mu      sync.Mutex
	members []gossip.Member
}

// agent is one run of an agent.
type agent struct {
	name   string
	addr   netip.Addr
	host   *simulation.Host
	api    *remoteops.API
	mux    *httpapi.Mux
	logs   *logging.Logs
	denial string // error message with which all requests are denied
	old    bool   // an older version, which forwards tokens
	stop   func()

	mu       sync.Mutex
	requests []string
}

func (c *cluster) Members() []gossip.Member {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.members)
}

func (c *cluster) Changes() *watchable.Value[uint64] { return &c.changes }

// setMember adds or replaces a member.
func (c *cluster) setMember(m gossip.Member) {
	c.mu.Lock()
	c.members = append(slices.DeleteFunc(c.members, func(o gossip.Member) bool { return o.Name == m.Name }), m)
	c.mu.Unlock()
	c.changes.Update(func(n uint64) uint64 { return n + 1 })
}

// localGossip is the gossip pool of one agent.
type localGossip struct {
	*cluster
	self gossip.Member
}

func (localGossip) Size() int                    { return 1 }
func (l localGossip) LocalMember() gossip.Member { return l.self }

// newMember returns the member of a server s1, s2 … or a client agent.
func newMember(name, id string, addr netip.Addr, allowed bool) gossip.Member {
	m := gossip.Member{Name: name, Addr: addr.String(), Port: 8301, Status: gossip.StatusAlive, Tags: map[string]string{"id": id, "dc": "dc1", "role": "node"}}
	if allowed {
		m.Tags["remote_acts"] = "1"
	}
	if name[0] == 's' {
		m.Tags["role"], m.Tags["port"] = "consul", "8300"
	}
	return m
}

// withCluster runs test with three servers and the clients c1 and c2.
func withCluster(t *testing.T, test func(t *testing.T, c *cluster, agents map[string]*agent)) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, net: simulation.NewNetwork(1)}
		agents := map[string]*agent{}
		for i, name := range []string{"s1", "s2", "s3", "c1", "c2"} {
			agents[name] = c.startAgent(name, name+"-id", byte(i+1), true, true)
		}
		time.Sleep(10 * time.Second) // fake time
		defer func() {
			for _, a := range agents {
				a.stop()
			}
		}()
		test(t, c, agents)
	})
}

// startAgent starts an agent; joins is whether gossip admits it.
func (c *cluster) startAgent(name, id string, host byte, allowed, joins bool) *agent {
	a := &agent{name: name, addr: netip.AddrFrom4([4]byte{10, 0, 0, host})}
	a.host = c.net.NewHost(a.addr)
	self := newMember(name, id, a.addr, allowed)
	if joins {
		c.setMember(self)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var components sync.WaitGroup
	run := func(component func(context.Context, func()) error) {
		components.Go(func() {
			if err := component(ctx, func() {}); err != nil && ctx.Err() == nil {
				c.t.Errorf("a part of %s ended: %v", name, err)
			}
		})
	}
	pool := rpc.NewPool(rpc.PoolConfig{Dial: a.host.Dial})
	logs, err := logging.Open(logging.Config{Level: "ERROR"})
	if err != nil {
		c.t.Fatal(err)
	}
	a.logs = logs
	cfg := remoteops.Config{
		NodeName: name, Datacenter: "dc1", Allowed: allowed, Gossip: localGossip{c, self}, LocalAPI: a, Logs: logs, Authz: authz.Open{},
		Logger: slog.New(slog.DiscardHandler), Pool: pool, Credentials: a,
	}
	forwardCfg := forward.Config{Datacenter: "dc1", Sources: []routing.Source{c}, Pool: pool}
	if name[0] == 's' {
		ln, err := a.host.Listen("tcp", a.addr.String()+":8300")
		if err != nil {
			c.t.Fatal(err)
		}
		if cfg.Port, err = rpc.NewMux(rpc.MuxConfig{Listener: ln}); err != nil {
			c.t.Fatal(err)
		}
		a.api = remoteops.New(cfg)
		probed := func(context.Context, *httpapi.WireRequest) *httpapi.WireResponse { return &httpapi.WireResponse{} }
		calls, err := rpc.NewServer(rpc.ServerConfig{Listener: cfg.Port.GRPCListener()}, a.api.RPCHandler(), forward.NewRPCHandler(probed))
		if err != nil {
			c.t.Fatal(err)
		}
		run(cfg.Port.Run)
		run(calls.Run)
	} else {
		f := forward.New(forwardCfg)
		run(f.Run)
		cfg.ToServer = f.StreamToServer
		a.api = remoteops.New(cfg)
	}
	run(a.api.Run)
	if a.mux, err = httpapi.NewMux(httpapi.Config{Routes: a.api.Routes(), Dispatcher: forward.New(forwardCfg)}); err != nil {
		c.t.Fatal(err)
	}
	a.stop = sync.OnceFunc(func() {
		cancel()
		a.host.Kill()
		if err := pool.Close(); err != nil {
			c.t.Error(err)
		}
		components.Wait()
		if err := logs.Close(); err != nil {
			c.t.Error(err)
		}
	})
	return a
}

// Do is the agent's local HTTP API.
func (a *agent) Do(_ context.Context, method, path string, query url.Values, _ []byte) (int, http.Header, []byte, error) {
	if a.denial != "" {
		return http.StatusForbidden, nil, []byte(a.denial), nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.requests = append(a.requests, method+" "+path+"?"+query.Encode())
	return http.StatusOK, nil, nil, nil
}

// Exchange implements remoteops.Credentials.
func (a *agent) Exchange(_ context.Context, token string, req delegation.Request) (string, error) {
	if token == "" || a.old || delegation.IsCredential(token) {
		return token, nil
	}
	return "ctl-credential." + strings.ToLower(req.Node), nil
}

// Serve implements remoteops.Credentials.
func (a *agent) Serve(ctx context.Context, _, _, _ string, handle func(context.Context)) { handle(ctx) }

// takeRequests returns the requests that the agent has received since the last call.
func (a *agent) takeRequests() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	requests := a.requests
	a.requests = nil
	return requests
}

// put sends a request to a as a client would, and returns the status and the body.
func (a *agent) put(target string) (int, string) {
	w := httptest.NewRecorder()
	a.mux.ServeHTTP(w, httptest.NewRequest(http.MethodPut, target, nil))
	return w.Code, strings.TrimSpace(w.Body.String())
}

func (a *agent) enableMaintenance(node string) (int, string) {
	return a.put("/v1/ctl/node/" + node + "/maintenance?enable=true&reason=disk")
}

const maintenanceRequest = "PUT /v1/agent/maintenance?enable=true&reason=disk"

// expectReaches fails unless a request to from for node was performed there, exactly once.
func (c *cluster) expectReaches(from, to *agent) {
	c.t.Helper()
	start := time.Now()
	status, body := from.enableMaintenance(to.name)
	if requests := to.takeRequests(); status != http.StatusOK || len(requests) != 1 || requests[0] != maintenanceRequest {
		c.t.Errorf("%s through %s after %v: %d %q, did %q, want %q", to.name, from.name, time.Since(start), status, body, requests, maintenanceRequest)
	}
}

func TestEveryAgentReachesEveryNode(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, agents map[string]*agent) {
		for _, from := range agents {
			for _, to := range agents {
				c.expectReaches(from, to)
			}
		}
		status, body := agents["c1"].put("/v1/ctl/node/C2/maintenance?enable=false&service=a%2Fb&token=secret")
		want := "PUT /v1/agent/service/maintenance/a%2Fb?enable=false&reason=&token=ctl-credential.c2"
		if requests := agents["c2"].takeRequests(); status != http.StatusOK || len(requests) != 1 || requests[0] != want {
			t.Errorf("maintenance of a service: %d %q, did %q, want %q", status, body, requests, want)
		}
	})
}

func TestTokenNeverReachesAnotherNode(t *testing.T) {
	withCluster(t, func(t *testing.T, _ *cluster, agents map[string]*agent) {
		const target, want = "/v1/ctl/node/c2/maintenance?enable=true&reason=disk&token=secret", maintenanceRequest + "&token=ctl-credential.c2"
		for _, old := range []bool{false, true} {
			agents["c1"].old = old
			for _, from := range []string{"s1", "s2", "s3", "c1"} {
				status, body := agents[from].put(target)
				if requests := agents["c2"].takeRequests(); !slices.Equal(requests, []string{want}) {
					t.Errorf("through %s, c1 is old: %t: got %d %q and %q, want %q", from, old, status, body, requests, want)
				}
			}
		}
		agents["c2"].denial = failure.TextACLNotFound
		if _, body := agents["s1"].put(target); !strings.Contains(body, "node c2 runs an older version") {
			t.Errorf("a node that does not know credentials: got %q, want its version as the reason", body)
		}
	})
}

func TestServersThatFail(t *testing.T) {
	for _, failing := range []string{"s1", "s2", "s3"} {
		withCluster(t, func(t *testing.T, c *cluster, agents map[string]*agent) {
			// Gossip reports none of the failures.
			agents[failing].stop()
			for name, from := range agents {
				if name != failing {
					c.expectReaches(from, agents["c1"])
				}
			}
			agents[failing] = c.startAgent(failing, "new", failing[1]-'0', true, true)
			time.Sleep(10 * time.Second)
			c.expectReaches(agents[failing], agents["c1"])
			// The network of this server is cut, and connections stay open.
			for _, a := range agents {
				if a.name != failing {
					cut := func(l *schedule.Condition) { l.Cut = true }
					c.net.UpdateLink(a.addr, agents[failing].addr, cut)
					c.net.UpdateLink(agents[failing].addr, a.addr, cut)
				}
			}
			time.Sleep(20 * time.Second)
			for name, from := range agents {
				if name != failing {
					c.expectReaches(from, agents["c1"])
				}
			}
			if err := c.net.Heal(); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestAgentThatRestarts(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, agents map[string]*agent) {
		for range 5 {
			agents["c1"].stop()
			agents["c1"] = c.startAgent("c1", "c1-id", 4, true, true)
			c.expectReaches(agents["c2"], agents["c1"])
			c.expectReaches(agents["s1"], agents["c1"])
		}
	})
}

// TestAnotherAgentCannotImpersonateNode starts agents that have the name, and even the id, of another one.
func TestAnotherAgentCannotImpersonateNode(t *testing.T) {
	for _, id := range []string{"c1-id", "other-id"} {
		withCluster(t, func(t *testing.T, c *cluster, agents map[string]*agent) {
			other := c.startAgent("c1", id, 9, true, false)
			defer other.stop()
			time.Sleep(10 * time.Second)
			for _, from := range []string{"s1", "s2", "s3", "c2"} {
				c.expectReaches(agents[from], agents["c1"])
			}
			agents["c1"].stop()
			if status, body := agents["c2"].enableMaintenance("c1"); status != http.StatusServiceUnavailable || len(other.takeRequests()) != 0 {
				t.Errorf("without the agent of the node: %d %q, want 503", status, body)
			}
			c.setMember(newMember("c1", id, other.addr, true)) // gossip gives it the name
			c.expectReaches(agents["c2"], other)
		})
	}
}

func TestRejectedRequests(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, agents map[string]*agent) {
		for _, name := range []string{"s4", "c4"} {
			agents[name] = c.startAgent(name, name+"-id", name[0], false, true)
		}
		liar := newMember("c4", "c4-id", agents["c4"].addr, true)
		time.Sleep(10 * time.Second)
		failed := newMember("c5", "c5-id", netip.AddrFrom4([4]byte{10, 0, 0, 55}), true)
		failed.Status = gossip.StatusFailed
		c.setMember(failed)
		agents["c2"].denial = "Permission denied: token lacks permission 'node:write'"
		const off = `; set "remote_operations": true in its agent configuration and restart it, or connect to that agent directly`
		for _, tt := range []struct {
			name, target string
			status       int
			body         string
		}{
			{"a client without remote_operations", "c4/maintenance?enable=true", 403, "remote operations are disabled on node c4" + off},
			{"a server without remote_operations", "s4/maintenance?enable=true", 403, "remote operations are disabled on node s4" + off},
			{"a failed agent", "c5/maintenance?enable=true", 409, "the agent on node c5 is not running (status: failed)"},
			{"no such node", "c6/maintenance?enable=true", 404, `node "c6" is not a member of datacenter dc1`},
			{"the refusal of the node", "c2/maintenance?enable=true", 403, "Permission denied: token lacks permission 'node:write'"},
			{"no value", "c1/maintenance", 400, `Invalid value for enable: ""; use enable=true or enable=false`},
			{"an empty service", "c1/maintenance?enable=true&service=", 400, "Missing service ID"},
			{"a long reason", "c1/maintenance?enable=true&reason=" + strings.Repeat("x", 5000), 400, "reason is too long: 5000 bytes, the limit is 4096"},
			{"another datacenter", "c1/maintenance?enable=true&dc=dc2", 400, `nodes in datacenter "dc2" can only be reached through an agent in that datacenter`},
		} {
			for _, from := range []string{"c1", "s1"} {
				if status, body := agents[from].put("/v1/ctl/node/" + tt.target); status != tt.status || body != tt.body {
					t.Errorf("%s, through %s: %d %q, want %d %q", tt.name, from, status, body, tt.status, tt.body)
				}
			}
		}
		if status, _ := agents["c4"].enableMaintenance("c4"); status != http.StatusOK || len(agents["c4"].takeRequests()) != 1 {
			t.Errorf("a node through its own agent: %d, want 200 without remote_operations", status)
		}
		c.setMember(liar) // gossip is wrong: the agent itself rejects the request, too
		s4 := newMember("s4", "s4-id", agents["s4"].addr, true)
		c.setMember(s4)
		if status, body := agents["c1"].enableMaintenance("s4"); status != 403 || body != "remote operations are disabled on node s4"+off {
			t.Errorf("a server that gossip shows with remote_operations: %d %q, want 403", status, body)
		}
	})
}

// streamLog starts reading node's log through a. Each line must be received from lines; stop closes the stream.
func (a *agent) streamLog(t *testing.T, node string) (lines <-chan string, stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	received := make(chan string)
	done := make(chan error, 1)
	go func() {
		done <- a.api.StreamLog(ctx, node, func(line []byte) error {
			select {
			case received <- string(line):
			case <-ctx.Done():
			}
			return ctx.Err()
		})
	}()
	if begin := <-received; begin != "" {
		t.Errorf("the stream begins with %q", begin)
	}
	return received, func() {
		t.Helper()
		cancel()
		if err := <-done; !errors.Is(err, context.Canceled) {
			t.Errorf("the stream ended with %v, want the reader's reason", err)
		}
	}
}

func TestLogOfAnotherNode(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, agents map[string]*agent) {
		log := agents["c1"].logs.Logger()
		lines, stop := agents["c2"].streamLog(t, "c1")
		time.Sleep(time.Second)
		log.Debug("first")
		if line := <-lines; !strings.Contains(line, "first") {
			t.Fatalf("line %q, want the first one", line)
		}
		// A reader that stops reading blocks no other request, and loses lines instead of collecting them.
		const many = 20000
		for i := range many {
			log.Info(fmt.Sprintf("line %d", i), "text", strings.Repeat("x", 500))
			if i%100 == 0 {
				time.Sleep(time.Millisecond)
			}
		}
		time.Sleep(time.Minute)
		c.expectReaches(agents["c2"], agents["c1"])
		log.Info("last")
		received, dropped := 0, false
		for line := ""; !strings.Contains(line, "last"); received++ {
			line = <-lines
			dropped = dropped || strings.Contains(line, "dropped because the client is reading too slowly")
		}
		if received >= many || !dropped {
			t.Errorf("the slow reader received %d of %d lines, dropped lines reported: %v", received, many, dropped)
		}
		stop()
		time.Sleep(time.Second)
		if log.Enabled(t.Context(), slog.LevelDebug) {
			t.Error("the agent still writes lines for a reader that has left")
		}
	})
}

func TestLogOverHTTP(t *testing.T) {
	withCluster(t, func(t *testing.T, _ *cluster, agents map[string]*agent) {
		for _, tt := range []struct {
			target string
			status int
			want   string
		}{
			{"c1/monitor?loglevel=loud", http.StatusBadRequest, "Unknown log level: loud"},
			{"c1/monitor?loglevel=warn", http.StatusOK, "[WARN]  agent: disk"},
			{"c1/monitor?loglevel=warn&logjson", http.StatusOK, `"@message":"disk"`},
		} {
			ctx, cancel := context.WithCancel(t.Context())
			w := httptest.NewRecorder()
			done := make(chan struct{})
			go func() {
				defer close(done)
				agents["s1"].mux.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodGet, "/v1/ctl/node/"+tt.target, nil))
			}()
			time.Sleep(time.Second)
			agents["c1"].logs.Logger().Info("network")
			agents["c1"].logs.Logger().Warn("disk")
			time.Sleep(time.Second)
			cancel()
			<-done
			if body := w.Body.String(); w.Code != tt.status || !strings.Contains(body, tt.want) || strings.Contains(body, "network") {
				t.Errorf("%s: %d %q, want %d and only %q", tt.target, w.Code, body, tt.status, tt.want)
			}
		}
	})
}

func TestNumberOfReadersIsLimited(t *testing.T) {
	withCluster(t, func(t *testing.T, _ *cluster, agents map[string]*agent) {
		var stop []func()
		for range 32 {
			_, end := agents["c2"].streamLog(t, "c1")
			stop = append(stop, end)
		}
		another := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			return agents["s1"].api.StreamLog(ctx, "c1", func([]byte) error { return nil })
		}
		if err := another(); !failure.Is(err, failure.RateLimited) {
			t.Errorf("with 32 readers another one gets %v, want a refusal", err)
		}
		if status, body := agents["s1"].enableMaintenance("c1"); status != http.StatusOK {
			t.Errorf("maintenance with 32 readers: %d %q, want 200", status, body)
		}
		stop[0]()
		time.Sleep(time.Second)
		if err := another(); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("after one has left, the next reader gets %v, want the log until its timeout", err)
		}
		for _, end := range stop[1:] {
			end()
		}
	})
}
