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

// probePolicy configures how an unresponsive server is detected.
type probePolicy struct {
	// delay is the time without a response after which the server is probed. A shorter delay probes servers that are
	// only busy; a longer one makes clients wait longer for a partitioned server.
	delay time.Duration
	// timeout bounds the probe. If it is too short, reads fail over from a server that is only busy.
	timeout time.Duration
	// others are the servers that would receive the request next. They are probed concurrently, so that a request to a
	// partitioned datacenter fails after one timeout instead of one per server.
	others []gossip.Server
}

var (
	lanProbe = probePolicy{delay: 300 * time.Millisecond, timeout: 500 * time.Millisecond}
	// wanProbe is for servers in other datacenters. It tolerates two lost packets at a 300 ms RTT.
	wanProbe = probePolicy{delay: time.Second, timeout: 2 * time.Second}
)

// probeRequest is a request that every server serves immediately from memory.
var probeRequest = httpapi.WireRequest{Method: http.MethodGet, Path: "/v1/status/leader", RawQuery: "stale", Hops: 1, FromAgent: true}

// errUnresponsive is the cancellation cause when the server does not respond.
var errUnresponsive = errors.New("the server is not responding")

func isBlockingQuery(req *httpapi.WireRequest) bool { return strings.Contains(req.RawQuery, "index=") }

// sendWithinDatacenter sends req to a server in the local datacenter. If the server responds to neither a read nor a
// probe, it fails as Unavailable, so that the read is retried on another server. Writes and blocking queries keep
// waiting.
//
// If the network drops all packets to a host, a connection to it stays open for 15 seconds, and gossip takes several
// seconds to notice.
func (f *Forwarder) sendWithinDatacenter(ctx context.Context, addr string, req *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	return f.sendWithLivenessProbe(ctx, f.cfg.Pool, addr, req, lanProbe)
}

// sendWithLivenessProbe is sendWithinDatacenter for a server in any datacenter; pool holds the connections to it.
func (f *Forwarder) sendWithLivenessProbe(ctx context.Context, pool *rpc.Pool, addr string, req *httpapi.WireRequest, p probePolicy) (*httpapi.WireResponse, error) {
	if isBlockingQuery(req) || req.IsWrite() {
		return f.send(ctx, pool, addr, req)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silent := time.AfterFunc(p.delay, func() {
		var others sync.WaitGroup
		others.Go(func() { f.markUnresponsiveServers(ctx, pool, p.others) })
		responds := f.respondsToProbe(ctx, pool, addr, p.timeout)
		others.Wait()
		if !responds {
			cancel(errUnresponsive) // no effect if ctx is already done
		}
	})
	defer silent.Stop()
	resp, err := f.send(ctx, pool, addr, req)
	if err != nil && errors.Is(context.Cause(ctx), errUnresponsive) {
		return nil, failure.Newf(failure.Unavailable, "%s: %w", addr, errUnresponsive)
	}
	return resp, err
}

// probeKey identifies probes that can be shared.
type probeKey struct {
	pool    *rpc.Pool
	addr    string
	timeout time.Duration
}

// respondsToProbe reports whether the server at addr responds in time.
func (f *Forwarder) respondsToProbe(ctx context.Context, pool *rpc.Pool, addr string, timeout time.Duration) bool {
	return f.probe(ctx, pool, addr, timeout) == nil
}

// ignoresProbe reports whether a probe of the server at addr in the local datacenter times out. Only that is a reason to
// abandon a write: a stopping server refuses the probe but finishes its writes, and a crash fails them anyway.
func (f *Forwarder) ignoresProbe(ctx context.Context, addr string, timeout time.Duration) bool {
	return failure.Is(f.probe(ctx, f.cfg.Pool, addr, timeout), failure.Timeout) && ctx.Err() == nil
}

// probe fails with failure.Timeout if the server at addr does not respond in time. Concurrent callers share one probe,
// so that a busy server does not get another request for each one that is late.
func (f *Forwarder) probe(ctx context.Context, pool *rpc.Pool, addr string, timeout time.Duration) error {
	key := probeKey{pool, addr, timeout}
	_, err := f.liveness.do(ctx, key, func(ctx context.Context) (*httpapi.WireResponse, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		req := probeRequest
		resp, err := f.send(ctx, pool, addr, &req)
		if err != nil && ctx.Err() != nil {
			return nil, failure.Wrap(failure.Timeout, errUnresponsive)
		}
		return resp, err
	})
	return err
}

// pickResponsiveServer returns a server in the local datacenter that responds to a probe. A stream may be idle for a
// long time, so inactivity does not reveal a partitioned server.
func (f *Forwarder) pickResponsiveServer(ctx context.Context) (gossip.Server, error) {
	for range f.router.Servers("") {
		server, err := f.router.Pick("")
		if err != nil {
			break
		}
		if f.respondsToProbe(ctx, f.cfg.Pool, server.Addr, lanProbe.timeout) {
			return server, nil
		}
		f.router.NotifyFailed(server.Addr)
	}
	return gossip.Server{}, failure.New(failure.NoLeader, failure.TextNoServers)
}
