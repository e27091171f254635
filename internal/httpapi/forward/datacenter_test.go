package forward

import (
	"context"
	"net"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/routing"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// TestOtherDatacenter sends requests to a datacenter with two servers that gossip reports as alive.
func TestOtherDatacenter(t *testing.T) {
	read := &httpapi.WireRequest{Method: http.MethodGet, Path: "/v1/kv/a"}
	write := &httpapi.WireRequest{Method: http.MethodPut, Path: "/v1/kv/a"}
	refused := failure.New(failure.Unavailable, "connection refused")
	lost := failure.New(failure.OutcomeUnknown, "the connection was closed")
	starting := &httpapi.WireResponse{Kind: uint8(failure.Unavailable)}
	const patientRead = "patient"
	for _, c := range []struct {
		name   string
		req    *httpapi.WireRequest
		ctx    string
		err    error                 // returned by both servers
		resp   *httpapi.WireResponse // returned by both servers
		silent bool                  // neither server responds
		took   time.Duration
		kind   failure.Kind // of the error, or of the response
		text   string
		tried  int // number of servers that received the first request
		again  int // likewise for the second request
	}{
		{name: "all refuse connections", req: read, err: refused, kind: failure.NoServer, text: failure.TextNoRemoteServer, tried: 2},
		{name: "all refuse connections, a write", req: write, err: refused, kind: failure.NoServer, text: failure.TextNoRemoteServer, tried: 2},
		{name: "all refuse connections, no client waits", req: read, ctx: patientRead, err: refused, kind: failure.NoLeader, text: failure.TextNoRemoteServer, tried: 2},
		{name: "the response to a write is lost", req: write, err: lost, kind: failure.OutcomeUnknown, text: lost.Error(), tried: 1, again: 1},
		{name: "all start", req: read, resp: starting, kind: failure.Unavailable, tried: 2, again: 2},
		{name: "all packets are dropped", req: read, silent: true, took: wanProbe.delay + wanProbe.timeout, kind: failure.NoServer, text: failure.TextNoRemoteServer, tried: 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				wan := &members{list: []gossip.Member{
					member("dc2", "s1", "10.0.2.1", gossip.StatusAlive), member("dc2", "s2", "10.0.2.2", gossip.StatusAlive),
				}}
				pool := rpc.NewPool(rpc.PoolConfig{Dial: func(context.Context, string) (net.Conn, error) { return nil, net.ErrClosed }})
				f := New(Config{Datacenter: "dc1", Sources: []routing.Source{&members{}, wan}, Pool: pool, Server: &Server{ID: "s0", NodeID: "s0"}})
				f.isConnected = func(*rpc.Pool, string) bool { return false }
				var contacted []string
				f.send = func(ctx context.Context, _ *rpc.Pool, addr string, req *httpapi.WireRequest) (*httpapi.WireResponse, error) {
					if req == c.req {
						contacted = append(contacted, addr)
					}
					if c.silent {
						<-ctx.Done()
						return nil, failure.Wrap(failure.Timeout, ctx.Err())
					}
					return c.resp, c.err
				}
				ctx, cancel := context.WithCancel(t.Context())
				done := make(chan error, 1)
				go func() { done <- f.Run(ctx, func() {}) }()
				synctest.Wait()
				if c.ctx == patientRead {
					ctx = httpapi.WithBackgroundRetry(ctx)
				}
				for i, want := range []int{c.tried, c.again} {
					began := time.Now()
					contacted = nil
					resp, err := f.Forward(ctx, httpapi.Server, "dc2", c.req)
					kind, text := failure.KindOf(err), ""
					if err != nil {
						text = err.Error()
					} else {
						kind = failure.Kind(resp.Kind)
					}
					if kind != c.kind || text != c.text {
						t.Errorf("request %d: %v of the kind %s, want %q of the kind %s", i+1, err, kind, c.text, c.kind)
					}
					slices.Sort(contacted)
					if got := len(slices.Compact(contacted)); got != want {
						t.Errorf("request %d was sent to %d servers, want %d", i+1, got, want)
					}
					if took := time.Since(began); i == 0 && took != c.took || i > 0 && took != 0 {
						t.Errorf("request %d took %v, want %v for the first and nothing for the second", i+1, took, c.took)
					}
				}
				time.Sleep(suspicionTTL)
				contacted = nil
				if _, err := f.Forward(ctx, httpapi.Server, "dc2", c.req); len(contacted) == 0 {
					t.Errorf("after a minute without requests none was sent: %v", err)
				}
				// The servers can be reached again.
				c.silent, c.err, c.resp = false, nil, &httpapi.WireResponse{}
				f.isConnected = func(*rpc.Pool, string) bool { return true }
				if _, err := f.Forward(ctx, httpapi.Server, "dc2", c.req); err != nil {
					t.Errorf("after their return: %v", err)
				}
				cancel()
				if err := <-done; err != nil {
					t.Error(err)
				}
			})
		})
	}
}
