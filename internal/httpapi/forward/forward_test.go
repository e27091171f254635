package forward

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/routing"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// threeServers is a gossip pool with three servers.
type threeServers struct {
	changes watchable.Value[uint64]
	status  atomic.Int64 // of all servers; 0 is alive
}

func (s *threeServers) Members() []gossip.Member {
	status := gossip.Status(s.status.Load())
	if status == gossip.StatusNone {
		status = gossip.StatusAlive
	}
	var out []gossip.Member
	for n := range 3 {
		out = append(out, gossip.Member{
			Name: fmt.Sprint("s", n), Addr: fmt.Sprint("10.0.0.", n+1), Status: status,
			Tags: map[string]string{"role": "consul", "dc": "dc1", "id": fmt.Sprint("id", n), "port": "8300"},
		})
	}
	return out
}

func (s *threeServers) Changes() *watchable.Value[uint64] { return &s.changes }

func TestUnreadyServerIsTriedLast(t *testing.T) {
	for _, c := range []struct {
		name     string
		respKind failure.Kind
		err      error
		moves    bool
	}{
		{"it answers", failure.Internal, nil, false},
		{"it starts, or stops", failure.Unavailable, nil, true},
		{"it cannot be reached", failure.Internal, failure.New(failure.Unavailable, "no connection"), true},
	} {
		t.Run(c.name, func(t *testing.T) {
			var contacted []string
			pool := rpc.NewPool(rpc.PoolConfig{Dial: func(context.Context, string) (net.Conn, error) { return nil, net.ErrClosed }})
			client := New(Config{Datacenter: "dc1", Sources: []routing.Source{&threeServers{}}, Pool: pool})
			client.send = func(_ context.Context, _ *rpc.Pool, addr string, _ *httpapi.WireRequest) (*httpapi.WireResponse, error) {
				contacted = append(contacted, addr)
				if c.err != nil {
					return nil, c.err
				}
				return &httpapi.WireResponse{Kind: uint8(c.respKind)}, nil
			}
			ctx, cancel := context.WithCancel(t.Context())
			ready, done := make(chan struct{}), make(chan error, 1)
			go func() { done <- client.Run(ctx, func() { close(ready) }) }()
			<-ready
			for range 2 {
				_, _ = client.Forward(ctx, httpapi.Server, "", &httpapi.WireRequest{}) // the result is irrelevant here
			}
			if moved := contacted[0] != contacted[1]; moved != c.moves {
				t.Errorf("asked %q, want another the second time: %t", contacted, c.moves)
			}
			cancel()
			if err := <-done; err != nil {
				t.Error(err)
			}
		})
	}
}

// TestLostServers tests a client agent that discovers and then loses its servers. The error kind shows whether a retry
// is worthwhile: NoLeader is retryable, NoServer is not.
func TestLostServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lan := &threeServers{}
		pool := rpc.NewPool(rpc.PoolConfig{Dial: func(context.Context, string) (net.Conn, error) { return nil, net.ErrClosed }})
		client := New(Config{Datacenter: "dc1", Sources: []routing.Source{lan}, Pool: pool})
		client.send = func(context.Context, *rpc.Pool, string, *httpapi.WireRequest) (*httpapi.WireResponse, error) {
			return &httpapi.WireResponse{}, nil
		}
		connected := false
		client.isConnected = func(*rpc.Pool, string) bool { return connected }
		ctx, cancel := context.WithCancel(t.Context())
		want := func(name string, ctx context.Context, kind failure.Kind) {
			t.Helper()
			_, err := client.Forward(ctx, httpapi.Server, "", &httpapi.WireRequest{})
			if failure.KindOf(err) != kind || err != nil && err.Error() != failure.TextNoServers {
				t.Errorf("%s: %v, want the kind %s", name, err, kind)
			}
		}
		become := func(status gossip.Status) {
			lan.status.Store(int64(status))
			lan.changes.Update(func(n uint64) uint64 { return n + 1 })
			synctest.Wait()
		}
		want("just started", ctx, failure.NoLeader)
		time.Sleep(startupGrace)
		want("started long ago", ctx, failure.NoServer)
		want("a request that has time", httpapi.WithBackgroundRetry(ctx), failure.NoLeader)
		done := make(chan error, 1)
		go func() { done <- client.Run(ctx, func() {}) }()
		synctest.Wait()
		want("alive", ctx, failure.Internal)
		become(gossip.StatusFailed)
		want("failed", ctx, failure.NoServer)
		want("failed, a request that has time", httpapi.WithBackgroundRetry(ctx), failure.Internal)
		connected = true
		want("failed, but connected", ctx, failure.Internal)
		become(gossip.StatusLeft)
		want("left", ctx, failure.NoServer)
		become(gossip.StatusAlive)
		want("back", ctx, failure.Internal)
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// members is a gossip pool whose members do not change.
type members struct {
	list    []gossip.Member
	changes watchable.Value[uint64]
}

func (m *members) Members() []gossip.Member          { return m.list }
func (m *members) Changes() *watchable.Value[uint64] { return &m.changes }

func member(dc, id, addr string, status gossip.Status) gossip.Member {
	return gossip.Member{
		Name: id, Addr: addr, Status: status,
		Tags: map[string]string{"role": "consul", "dc": dc, "id": id, "port": "8300"},
	}
}

// TestServerForwards tests server s1 in dc1, which knows dc2 and dc3 from the WAN pool. All servers in dc3 have failed.
func TestServerForwards(t *testing.T) {
	alive, failed := gossip.StatusAlive, gossip.StatusFailed
	lan := &members{list: []gossip.Member{member("dc1", "s1", "10.0.1.1", alive), member("dc1", "s2", "10.0.1.2", alive)}}
	wan := &members{list: append(lan.list[:2:2], member("dc2", "s1", "10.0.2.1", alive), member("dc3", "s1", "10.0.3.1", failed))}
	for _, c := range []struct {
		name   string
		where  httpapi.Placement
		dc     string
		leader string // its Raft id
		ready  bool
		lags   bool
		to     string // "" is this server
		pool   string // the datacenter of the connection, if it is not dc1
		err    string
	}{
		{name: "this agent", where: httpapi.Local, dc: "dc2"},
		{name: "any server", where: httpapi.Server, leader: "s2"},
		{name: "a current server", where: httpapi.Current, leader: "s2"},
		{name: "a current server, but this one lags", where: httpapi.Current, leader: "s2", lags: true, to: "10.0.1.2:8300"},
		{name: "a current server, without a leader", where: httpapi.Current, lags: true},
		{name: "the leader", where: httpapi.Leader, leader: "s2", to: "10.0.1.2:8300"},
		{name: "the leader, which is this server", where: httpapi.Leader, dc: "DC1", leader: "s1", ready: true},
		{name: "the leader, which is this server, but not ready", where: httpapi.Leader, leader: "s1", err: failure.TextNoLeader},
		{name: "the leader, without one", where: httpapi.Leader, err: failure.TextNoLeader},
		{name: "another datacenter", where: httpapi.Server, dc: "DC2", leader: "s1", ready: true, to: "10.0.2.1:8300", pool: "dc2"},
		{name: "a datacenter that has failed", where: httpapi.Server, dc: "dc3", err: failure.TextNoRemoteServer},
		{name: "an unknown datacenter", where: httpapi.Leader, dc: "dc9", err: failure.TextNoPath},
	} {
		t.Run(c.name, func(t *testing.T) {
			pool := rpc.NewPool(rpc.PoolConfig{Dial: func(context.Context, string) (net.Conn, error) { return nil, net.ErrClosed }})
			addr := map[string]string{"s1": "10.0.1.1:8300", "s2": "10.0.1.2:8300"}[c.leader]
			f := New(Config{
				Datacenter: "dc1", Sources: []routing.Source{lan, wan}, Pool: pool,
				Server: &Server{
					ID: "s1", NodeID: "s1", IsLagging: func() bool { return c.lags },
					Leader: func() (string, string, bool) { return c.leader, addr, c.ready },
				},
			})
			var to string
			f.send = func(_ context.Context, p *rpc.Pool, addr string, _ *httpapi.WireRequest) (*httpapi.WireResponse, error) {
				to = addr
				if want := pool; c.pool != "" {
					want = pool.ForDatacenter(c.pool)
					if p != want {
						t.Error("the connection does not name the datacenter")
					}
				} else if p != want {
					t.Error("the connection names another datacenter")
				}
				return &httpapi.WireResponse{}, nil
			}
			ctx, cancel := context.WithCancel(t.Context())
			ready, done := make(chan struct{}), make(chan error, 1)
			go func() { done <- f.Run(ctx, func() { close(ready) }) }()
			<-ready
			here := f.CanServeLocally(c.where, c.dc)
			if want := c.to == "" && c.err == ""; here != want {
				t.Errorf("runs here: %t, want %t", here, want)
			}
			if !here {
				_, err := f.Forward(ctx, c.where, c.dc, &httpapi.WireRequest{})
				if to != c.to || (err == nil) != (c.err == "") || err != nil && err.Error() != c.err {
					t.Errorf("sent to %q with the error %v, want %q and %q", to, err, c.to, c.err)
				}
			}
			cancel()
			if err := <-done; err != nil {
				t.Error(err)
			}
			if err := pool.Close(); err != nil {
				t.Error(err)
			}
		})
	}
}

// TestAgentWithSessionsReconnectsFirst counts the dials of an agent in a large cluster whose servers are down.
func TestAgentWithSessionsReconnectsFirst(t *testing.T) {
	for path, fast := range map[string]bool{"/v1/session/renew/a": true, "/v1/kv/a": false} {
		synctest.Test(t, func(t *testing.T) {
			var dials atomic.Int64
			pool := rpc.NewPool(rpc.PoolConfig{
				Members: func() int { return 5000 },
				Dial: func(context.Context, string) (net.Conn, error) {
					dials.Add(1)
					return nil, net.ErrClosed
				},
			})
			defer pool.Close()
			f := New(Config{Datacenter: "dc1", Sources: []routing.Source{&threeServers{}}, Pool: pool})
			go func() { _ = f.Run(t.Context(), func() {}) }() // returns nil
			synctest.Wait()
			_, err := f.Forward(t.Context(), httpapi.Leader, "", &httpapi.WireRequest{Method: "PUT", Path: path})
			time.Sleep(30 * time.Second)
			if got := dials.Load(); got > 20 != fast || !failure.Is(err, failure.Unavailable) {
				t.Errorf("%s: %d dials in 30 s after %v, want more than 20: %t", path, got, err, fast)
			}
		})
	}
}
