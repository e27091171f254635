package forward

import (
	"context"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/routing"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// fakeServer responds to a forwarded request.
type fakeServer func(context.Context, *httpapi.WireRequest) (*httpapi.WireResponse, error)

func withLeader(context.Context, *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	return &httpapi.WireResponse{Header: "X-Consul-Knownleader: true\n", Body: []byte(`"10.0.0.9:8300"`)}, nil
}

func withoutLeader(_ context.Context, req *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	if req.IsWrite() {
		return &httpapi.WireResponse{Kind: uint8(failure.NoLeader)}, nil
	}
	return &httpapi.WireResponse{Header: "X-Consul-Knownleader: false\n", Body: []byte(`""`)}, nil
}

// serverInElection returns a server that has no leader for 100 ms after its first request, like the target of a
// leadership transfer.
func serverInElection() fakeServer {
	began := sync.OnceValue(time.Now)
	return func(ctx context.Context, req *httpapi.WireRequest) (*httpapi.WireResponse, error) {
		if time.Since(began()) < 100*time.Millisecond {
			return withoutLeader(ctx, req)
		}
		return withLeader(ctx, req)
	}
}

// slowServer responds to writes after a minute, and to probes after probe. A canceled request fails with kind.
func slowServer(probe time.Duration, kind failure.Kind) fakeServer {
	return func(ctx context.Context, req *httpapi.WireRequest) (*httpapi.WireResponse, error) {
		delay := probe
		if req.IsWrite() {
			delay = time.Minute
		}
		select {
		case <-time.After(delay):
			return withLeader(ctx, req)
		case <-ctx.Done():
			return nil, failure.Wrap(kind, ctx.Err())
		}
	}
}

// stoppingServer refuses probes, but finishes a write after a minute.
func stoppingServer(ctx context.Context, req *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	if !req.IsWrite() {
		return nil, failure.New(failure.Unavailable, "connection refused")
	}
	return slowServer(0, failure.OutcomeUnknown)(ctx, req)
}

// startWithServers returns a running Forwarder in localDC, and the addresses of dc1's servers in its order of
// preference.
func startWithServers(t *testing.T, localDC string, servers [3]fakeServer) (f *Forwarder, addrs []string) {
	t.Helper()
	pool := rpc.NewPool(rpc.PoolConfig{Dial: func(context.Context, string) (net.Conn, error) { return nil, net.ErrClosed }})
	cfg := Config{Datacenter: localDC, Sources: []routing.Source{&threeServers{}}, Pool: pool}
	if localDC != "dc1" {
		cfg.Server = &Server{}
	}
	f = New(cfg)
	go func() { _ = f.Run(t.Context(), func() {}) }() // returns nil
	synctest.Wait()
	byAddr := map[string]fakeServer{}
	for i, s := range f.router.Servers("dc1") {
		byAddr[s.Addr] = servers[i]
		addrs = append(addrs, s.Addr)
	}
	f.send = func(ctx context.Context, _ *rpc.Pool, addr string, req *httpapi.WireRequest) (*httpapi.WireResponse, error) {
		return byAddr[addr](ctx, req)
	}
	return f, addrs
}

func TestFailover(t *testing.T) {
	write := &httpapi.WireRequest{Method: http.MethodPut, Path: "/v1/kv/a"}
	read := &httpapi.WireRequest{Method: http.MethodGet, Path: "/v1/kv/a", RawQuery: "stale"}
	watch := &httpapi.WireRequest{Method: http.MethodGet, Path: "/v1/kv/a", RawQuery: "stale&index=7"}
	dropped, unconnected := slowServer(time.Hour, failure.OutcomeUnknown), slowServer(time.Hour, failure.Timeout)
	giveUp := lanProbe.delay + lanProbe.timeout + wanProbe.timeout
	type servers = [3]fakeServer
	for _, c := range []struct {
		name    string
		from    string // datacenter
		req     *httpapi.WireRequest
		servers servers
		took    time.Duration
		kind    failure.Kind // Internal means no error
		next    int          // the server for the next request
	}{
		{"a server with a leader is kept", "dc1", read, servers{withLeader, withLeader, withLeader}, 0, failure.Internal, 0},
		{"a write finds no leader", "dc1", write, servers{withoutLeader, dropped, withLeader}, 0, failure.Internal, 2},
		{"a stale read finds no leader", "dc1", read, servers{withoutLeader, withoutLeader, withLeader}, 0, failure.Internal, 2},
		{"a watch waits for the search", "dc1", watch, servers{withoutLeader, slowServer(time.Millisecond, failure.Timeout), dropped}, time.Millisecond, failure.Internal, 1},
		{"a watch in another datacenter", "dc2", watch, servers{withoutLeader, withoutLeader, withLeader}, 0, failure.Internal, 2},
		{"an election does not move to the failed leader", "dc1", write, servers{withoutLeader, dropped, withoutLeader}, 0, failure.Internal, 0},
		{"a server that is being elected is kept", "dc1", write, servers{serverInElection(), withLeader, withLeader}, 0, failure.Internal, 0},
		{"a write is dropped", "dc1", write, servers{dropped, withLeader, dropped}, giveUp, failure.OutcomeUnknown, 1},
		{"a write was never sent", "dc1", write, servers{unconnected, withLeader, dropped}, giveUp, failure.Unavailable, 1},
		{"a write waits for a busy server", "dc1", write, servers{slowServer(time.Second, failure.OutcomeUnknown), withLeader, dropped}, time.Minute, failure.Internal, 1},
		{"a write waits for a stopping server", "dc1", write, servers{stoppingServer, withLeader, dropped}, time.Minute, failure.Internal, 1},
		{"a write waits if no other server has a leader", "dc1", write, servers{dropped, withoutLeader, dropped}, time.Minute, failure.Internal, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, addrs := startWithServers(t, c.from, c.servers)
				began := time.Now()
				_, err := f.Forward(t.Context(), httpapi.Server, "dc1", c.req)
				if took := time.Since(began); took != c.took || failure.KindOf(err) != c.kind {
					t.Errorf("ended after %v with %v, want %v and the kind %s", took, err, c.took, c.kind)
				}
				time.Sleep(wanProbe.timeout)
				if got := f.router.Servers("dc1")[0].Addr; got != addrs[c.next] {
					t.Errorf("the next request goes to %s, want number %d of %q", got, c.next, addrs)
				}
			})
		})
	}
}

func TestProbesAreLimitedWithoutLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var probes atomic.Int64
		other := func(ctx context.Context, req *httpapi.WireRequest) (*httpapi.WireResponse, error) {
			probes.Add(1)
			return withoutLeader(ctx, req)
		}
		f, _ := startWithServers(t, "dc1", [3]fakeServer{withoutLeader, other, other})
		for range 100 {
			if _, err := f.Forward(t.Context(), httpapi.Server, "", &httpapi.WireRequest{Method: http.MethodGet}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(searchInterval / 50)
		}
		if got := probes.Load(); got != 4 {
			t.Errorf("100 requests in two intervals caused %d probes, want 4", got)
		}
	})
}
