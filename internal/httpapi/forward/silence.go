package forward

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// patience describes how a silent server is recognised.
type patience struct {
	// silent is the time without a response after which the server is probed. A shorter one probes
	// servers that are only busy; with a longer one clients wait longer if a server was cut off.
	silent time.Duration
	// probe bounds the probe. If it is too short, reads leave a server that is only busy.
	probe time.Duration
	// others are the servers that would receive the request next. They are probed at the same time, so that a request to
	// a datacenter that was cut off fails after one timeout instead of one per server.
	others []gossip.Server
}

var (
	near = patience{silent: 300 * time.Millisecond, probe: 500 * time.Millisecond}
	// far is for servers of other datacenters. It has room for two lost packets on a connection with a
	// round trip of 300 ms.
	far = patience{silent: time.Second, probe: 2 * time.Second}
)

// probeRequest is a request that every server answers at once from its memory.
var probeRequest = httpapi.WireRequest{Method: http.MethodGet, Path: "/v1/status/leader", RawQuery: "stale", Hops: 1, Own: true}

// errSilent is the cause of a context that ended because the server does not answer.
var errSilent = errors.New("the server does not answer")

// blocking reports whether req is a blocking query.
func blocking(req *httpapi.WireRequest) bool { return strings.Contains(req.RawQuery, "index=") }

// ask sends req to a server of this datacenter. If neither a read nor a probe is answered, ask fails as
// Unavailable, so that the read is sent to another server. Writes and blocking reads wait.
//
// The network may drop all packets to a machine. A connection to it then stays open for 15 seconds,
// and gossip needs some seconds to notice.
func (f *Forwarder) ask(ctx context.Context, addr string, req *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	return f.askIn(ctx, f.cfg.Pool, addr, req, near)
}

// askIn is ask for a server of any datacenter; pool has the connections to it.
func (f *Forwarder) askIn(ctx context.Context, pool *rpc.Pool, addr string, req *httpapi.WireRequest, p patience) (*httpapi.WireResponse, error) {
	if blocking(req) || req.Write() {
		return f.send(ctx, pool, addr, req)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silent := time.AfterFunc(p.silent, func() {
		var others sync.WaitGroup
		others.Go(func() { f.probeAll(ctx, pool, p.others) })
		answers := f.probe(ctx, pool, addr, p.probe)
		others.Wait()
		if !answers {
			cancel(errSilent) // without effect if ctx has ended
		}
	})
	defer silent.Stop()
	resp, err := f.send(ctx, pool, addr, req)
	if err != nil && errors.Is(context.Cause(ctx), errSilent) {
		return nil, failure.Newf(failure.Unavailable, "%s: %w", addr, errSilent)
	}
	return resp, err
}

// probe reports whether the server answers.
func (f *Forwarder) probe(ctx context.Context, pool *rpc.Pool, addr string, limit time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	req := probeRequest
	_, err := f.send(ctx, pool, addr, &req)
	return err == nil
}

// answering returns a server of this datacenter that answers a probe. A stream may contain nothing for a long
// time, so that its silence does not show that the server was cut off.
func (f *Forwarder) answering(ctx context.Context) (gossip.Server, error) {
	for range f.router.Servers("") {
		server, err := f.router.Pick("")
		if err != nil {
			break
		}
		if f.probe(ctx, f.cfg.Pool, server.Addr, near.probe) {
			return server, nil
		}
		f.router.NotifyFailed(server.Addr)
	}
	return gossip.Server{}, failure.New(failure.NoLeader, failure.TextNoServers)
}
