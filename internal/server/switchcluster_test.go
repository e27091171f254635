package server

import (
	"context"
	"net"
	"sync"
	"testing"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/identity"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
)

// TestForgedOtherClusterIsNotConfirmed reports a real server under a false cluster ID. If that were believed, a server
// could be made to abandon its cluster in favor of itself.
func TestForgedOtherClusterIsNotConfirmed(t *testing.T) {
	t.Parallel()
	id, err := identity.Open("", "b", false)
	if err == nil {
		err = id.Join("real", true)
	}
	if err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	mux, err := rpc.NewMux(rpc.MuxConfig{Listener: ln, Identity: id})
	if err != nil {
		t.Fatal(err)
	}
	calls, err := rpc.NewServer(rpc.ServerConfig{Listener: mux.GRPCListener()},
		rpc.Handle(methodBootstrap, func(context.Context, *bootstrapRequest) (*bootstrapResponse, error) {
			return &bootstrapResponse{HasState: true}, nil
		}))
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() { _ = mux.Run(t.Context(), func() {}) })
	running.Go(func() { _ = calls.Run(t.Context(), func() {}) })

	s := &Server{id: "a", cfg: Config{Pool: rpc.NewPool(rpc.PoolConfig{})}}
	for cluster, confirmed := range map[string]bool{"real": true, "forged": false} {
		_, err := s.fetchForeignBootstrapStatus(t.Context(), gossip.Server{Addr: ln.Addr().String(), ClusterID: cluster})
		if (err == nil) != confirmed {
			t.Errorf("cluster %q: got the error %v, want confirmed = %t", cluster, err, confirmed)
		}
	}
}
