package forward

import (
	"context"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/routing"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// TestUnresponsiveServer sends requests to a server that takes a minute to respond, or whose packets are dropped.
func TestUnresponsiveServer(t *testing.T) {
	const slow = time.Minute
	read := &httpapi.WireRequest{Method: http.MethodGet, Path: "/v1/kv/a"}
	for _, c := range []struct {
		name  string
		req   *httpapi.WireRequest
		alive bool // the server responds to the probe
		took  time.Duration
		kind  failure.Kind
	}{
		{"a read", read, false, lanProbe.delay + lanProbe.timeout, failure.Unavailable},
		{"a read from a busy server", read, true, slow, failure.Internal},
		{"a blocking read", &httpapi.WireRequest{Method: http.MethodGet, Path: "/v1/kv/a", RawQuery: "index=7"}, false, slow, failure.Internal},
		{"a write", &httpapi.WireRequest{Method: http.MethodPut, Path: "/v1/kv/a"}, false, slow, failure.Internal},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				pool := rpc.NewPool(rpc.PoolConfig{Dial: func(context.Context, string) (net.Conn, error) { return nil, net.ErrClosed }})
				f := New(Config{Datacenter: "dc1", Pool: pool})
				f.send = func(ctx context.Context, _ *rpc.Pool, _ string, req *httpapi.WireRequest) (*httpapi.WireResponse, error) {
					wait := slow
					if req.Path == probeRequest.Path && c.alive {
						wait = time.Millisecond
					}
					select {
					case <-time.After(wait):
						return &httpapi.WireResponse{}, nil
					case <-ctx.Done():
						return nil, failure.Wrap(failure.Timeout, ctx.Err())
					}
				}
				began := time.Now()
				_, err := f.sendWithinDatacenter(t.Context(), "10.0.0.1:8300", c.req)
				if took := time.Since(began); took != c.took || failure.KindOf(err) != c.kind {
					t.Errorf("ended after %v with %v, want %v and the kind %s", took, err, c.took, c.kind)
				}
			})
		})
	}
}

// TestStreamUsesResponsiveServer opens a stream while two of three servers are partitioned.
func TestStreamUsesResponsiveServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool := rpc.NewPool(rpc.PoolConfig{Dial: func(context.Context, string) (net.Conn, error) { return nil, net.ErrClosed }})
		f := New(Config{Datacenter: "dc1", Sources: []routing.Source{&threeServers{}}, Pool: pool})
		const alive = "10.0.0.2:8300"
		f.send = func(ctx context.Context, _ *rpc.Pool, addr string, _ *httpapi.WireRequest) (*httpapi.WireResponse, error) {
			if addr == alive {
				return &httpapi.WireResponse{}, nil
			}
			<-ctx.Done()
			return nil, ctx.Err()
		}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- f.Run(ctx, func() {}) }()
		synctest.Wait()
		began := time.Now()
		if err := f.StreamToServer(ctx, func(_ context.Context, addr string) error {
			if took := time.Since(began); addr != alive || took > 2*lanProbe.timeout {
				t.Errorf("opened at %s after %v, want %s within %v", addr, took, alive, 2*lanProbe.timeout)
			}
			return nil
		}); err != nil {
			t.Error(err)
		}
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}
