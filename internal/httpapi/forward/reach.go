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

// Reached is a server with the result of a probe of its server port.
type Reached struct {
	gossip.Server
	// RoundTrip is the time that a request took on an open connection.
	RoundTrip time.Duration
	// Leader is the address of the leader that the server knows, or "".
	Leader string
	// Err is the reason why it does not answer.
	Err error
}

// StreamTo calls open with the connections to another datacenter and the address of one of its servers, and returns the
// result. After a failed connection, the next call uses another server.
func (f *Forwarder) StreamTo(ctx context.Context, datacenter string, open func(ctx context.Context, pool *rpc.Pool, addr string) error) error {
	server, err := f.router.Pick(datacenter)
	if err != nil {
		return err
	}
	err = open(ctx, f.pool(datacenter), server.Addr)
	if failure.Is(err, failure.Unavailable) {
		f.router.NotifyFailed(server.Addr)
	}
	return err
}

// reachTime is the timeout of a probe, which may open a connection to another continent.
const reachTime = 2 * time.Second

// Reach probes the servers of a datacenter, all at the same time. It includes servers that gossip reports as failed.
func (f *Forwarder) Reach(ctx context.Context, datacenter string) []Reached {
	servers := f.router.Servers(datacenter)
	list := make([]Reached, len(servers))
	var all sync.WaitGroup
	for i, s := range servers {
		list[i].Server = s
		all.Go(func() { f.reach(ctx, datacenter, &list[i]) })
	}
	all.Wait()
	return list
}

func (f *Forwarder) reach(ctx context.Context, datacenter string, s *Reached) {
	ctx, cancel := context.WithTimeoutCause(ctx, reachTime, failure.New(failure.Timeout, "no answer in "+reachTime.String()))
	defer cancel()
	for range 2 { // the first one may open the connection
		req, began := probeRequest, time.Now()
		resp, err := f.send(ctx, f.pool(datacenter), s.Addr, &req)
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
		_ = json.Unmarshal(resp.Body, &s.Leader) // another format has no leader that could be shown
	}
}
