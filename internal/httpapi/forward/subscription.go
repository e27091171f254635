package forward

import (
	"context"
	"strings"

	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// StreamWithFailover calls open with the next server on the way to datacenter dc, and returns its result. It is for
// streams that replace a blocking query: if the server is unreachable or has no leader, the next call uses a better one.
// On a server, dc must be another datacenter.
func (f *Forwarder) StreamWithFailover(
	ctx context.Context, dc string, open func(ctx context.Context, pool *rpc.Pool, addr string) error,
) error {
	if f.cfg.Allow != nil {
		if err := f.cfg.Allow(); err != nil {
			return err
		}
	}
	next := strings.ToLower(dc)
	if f.cfg.Server == nil {
		next = ""
	}
	server, err := f.router.Pick(next)
	if err != nil && next == "" {
		return failure.New(failure.NoLeader, failure.TextNoServers)
	}
	if err != nil {
		return err
	}
	err = open(ctx, f.poolForDC(next), server.Addr)
	switch {
	case failure.Is(err, failure.Unavailable):
		f.router.NotifyFailed(server.Addr)
		if next != "" { // the agent that sent the request has no reason to leave this server
			return failure.Wrap(failure.NoLeader, err)
		}
	case failure.Is(err, failure.NoLeader) && (next != "" || f.isLocalDC(dc)):
		f.startFailoverSearch(next, server.Addr, 0).waitForResult(ctx)
	}
	return err
}
