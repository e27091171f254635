package forward

import (
	"context"
	"encoding/json"
	"net/http"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// ProbeResult is the result of probing a server's RPC port.
type ProbeResult struct {
	gossip.Server
	// RoundTrip is the time that a request took on an open connection.
	RoundTrip time.Duration
	// Leader is the address of the leader that the server knows, or "".
	Leader string
	// Err is the reason the server did not respond.
	Err error
}

// StreamToDatacenter calls open with another datacenter's connection pool and the address of one of its servers, and
// returns the result. After a failed connection, the next call uses another server.
func (f *Forwarder) StreamToDatacenter(ctx context.Context, datacenter string, open func(ctx context.Context, pool *rpc.Pool, addr string) error) error {
	server, err := f.router.Pick(datacenter)
	if err != nil {
		return err
	}
	err = open(ctx, f.poolForDC(datacenter), server.Addr)
	if failure.Is(err, failure.Unavailable) {
		f.router.NotifyFailed(server.Addr)
	}
	return err
}

// reachabilityTimeout bounds a probe, which may have to open an intercontinental connection.
const reachabilityTimeout = 2 * time.Second

// ProbeServers probes a datacenter's servers concurrently, including those that gossip reports as failed.
func (f *Forwarder) ProbeServers(ctx context.Context, datacenter string) []ProbeResult {
	servers := f.router.Servers(datacenter)
	list := make([]ProbeResult, len(servers))
	var all sync.WaitGroup
	for i, s := range servers {
		list[i].Server = s
		all.Go(func() { f.measureRoundTrip(ctx, datacenter, &list[i]) })
	}
	all.Wait()
	return list
}

func (f *Forwarder) measureRoundTrip(ctx context.Context, datacenter string, s *ProbeResult) {
	ctx, cancel := context.WithTimeoutCause(ctx, reachabilityTimeout, failure.New(failure.Timeout, "no response within "+reachabilityTimeout.String()))
	defer cancel()
	for range 2 { // the first one may open the connection
		req, began := probeRequest, time.Now()
		resp, err := f.send(ctx, f.poolForDC(datacenter), s.Addr, &req)
		if err == nil && resp.Status != http.StatusOK {
			err = failure.New(failure.Unavailable, string(resp.Body))
		}
		if err != nil {
			s.Err = err
			if ctx.Err() != nil {
				s.Err = context.Cause(ctx)
			}
			return
		}
		s.RoundTrip = time.Since(began)
		_ = json.Unmarshal(resp.Body, &s.Leader) // an unexpected format leaves Leader empty
	}
}
