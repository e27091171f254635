package compromised

import (
	"context"
	"crypto/tls"
	"net"
	"testing"

	"github.com/ctl-sh/ctl/internal/failure"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/rpc"
	"github.com/ctl-sh/ctl/internal/tlsconf"
)

func TestClientHostAgainstRPC(t *testing.T) {
	c := startCluster(t, nil)
	before := c.protectedState()
	stolen := c.credentials(attackerNode)
	pool := rpc.NewPool(rpc.PoolConfig{Dial: func(ctx context.Context, addr string) (net.Conn, error) {
		conf := &tls.Config{
			InsecureSkipVerify: true, //nolint:gosec // an attacker
			NextProtos:         []string{tlsconf.ProtocolRPC},
			Certificates:       []tls.Certificate{stolen.certificate},
		}
		return (&tls.Dialer{Config: conf}).DialContext(ctx, "tcp", addr)
	}})
	defer pool.Close()
	history := rpc.Stream[httpapi.WireRequest, httpapi.WireResponse]{Name: "history.read"}
	err := rpc.Open(t.Context(), pool, c.hosts["s1"].ip+":8300", history, &httpapi.WireRequest{},
		func(*httpapi.WireResponse) error { return nil })
	if !failure.Is(err, failure.PermissionDenied) {
		t.Errorf("history.read: got %v, want permission denied", err)
	}
	c.checkUnchanged(before)
}
