package forward

import (
	"context"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// TestWriteToAReplacedLeader sends a write to a leader that needs a minute for it, and is replaced after a second.
func TestWriteToAReplacedLeader(t *testing.T) {
	const slow, election = time.Minute, time.Second
	silent := slowServer(slow, failure.OutcomeUnknown)
	for _, c := range []struct {
		name     string
		replaced bool
		leader   fakeServer
		limit    time.Duration
		kind     failure.Kind
	}{
		{"replaced and silent", true, silent, election + lanProbe.delay + lanProbe.timeout, failure.OutcomeUnknown},
		{"replaced, and answers", true, slowServer(time.Millisecond, failure.OutcomeUnknown), slow, failure.Internal},
		{"replaced, and stopping", true, stoppingServer, slow, failure.Internal},
		{"not replaced", false, silent, slow, failure.Internal},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				pool := rpc.NewPool(rpc.PoolConfig{Dial: func(context.Context, string) (net.Conn, error) { return nil, net.ErrClosed }})
				f := New(Config{Datacenter: "dc1", Pool: pool, Server: &Server{ID: "s1", Leader: func() (id, addr string, ready bool) {
					if c.replaced && time.Since(began) >= election {
						return "s3", "10.0.0.3:8300", false
					}
					return "s2", "10.0.0.2:8300", false
				}}})
				f.send = func(ctx context.Context, _ *rpc.Pool, _ string, req *httpapi.WireRequest) (*httpapi.WireResponse, error) {
					return c.leader(ctx, req)
				}
				_, err := f.Forward(t.Context(), httpapi.Leader, "", &httpapi.WireRequest{Method: http.MethodPut, Path: "/v1/kv/a"})
				if took := time.Since(began); took > c.limit || c.limit == slow && took != slow || failure.KindOf(err) != c.kind {
					t.Errorf("ended after %v with %v, want %v at most and the kind %s", took, err, c.limit, c.kind)
				}
			})
		})
	}
}
