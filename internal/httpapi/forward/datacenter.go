package forward

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/util/failpoint"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// toDatacenter sends req to the servers of another datacenter, the nearest first, until one receives it. If
// none can be reached, it fails with NoServer, which is not retried: gossip needs half a minute to report that a
// datacenter is unreachable, and its clients should use another one at once.
func (f *Forwarder) toDatacenter(ctx context.Context, dc string, req *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	servers := f.router.Servers(dc)
	if len(servers) == 0 {
		return nil, failure.New(failure.NoPath, failure.TextNoPath)
	}
	pool := f.pool(dc)
	var refusal *httpapi.WireResponse
	for i, server := range servers {
		suspect := server.Status == gossip.StatusFailed || f.silent.has(server.Addr)
		if suspect && !f.ready(pool, server.Addr) {
			continue // ready has started to connect; a later request uses the connection
		}
		p := far
		p.others = servers[i+1:]
		resp, err := f.askIn(ctx, pool, server.Addr, req, p)
		if !unanswered(resp, err) {
			f.silent.remove(server.Addr)
			if err == nil {
				f.leaveIfLeaderless(ctx, dc, server.Addr, req, resp)
			}
			return resp, err
		}
		if failpoint.On(failpoint.StuckRoute) {
			return resp, err
		}
		f.router.NotifyFailed(server.Addr)
		if err == nil {
			refusal = resp // by a server that starts or stops
			continue
		}
		f.silent.add(server.Addr)
		if errors.Is(err, errSilent) {
			pool.Drop(server.Addr) // a new connection shows when the server can be reached again
		}
		if !failure.Is(err, failure.Unavailable) || ctx.Err() != nil {
			return nil, err // the server may have received the request
		}
	}
	if refusal != nil {
		return refusal, nil
	}
	if httpapi.IsPatient(ctx) {
		return nil, failure.New(failure.NoLeader, failure.TextNoRemoteServer) // is retried
	}
	return nil, failure.New(failure.NoServer, failure.TextNoRemoteServer)
}

// away reports whether gossip knows no living server of a datacenter, for [failpoint.OwnAnswer].
func (f *Forwarder) away(dc string) bool {
	server, err := f.router.Pick(strings.ToLower(dc))
	return err != nil || server.Status == gossip.StatusFailed
}

// probeAll probes servers of other datacenters at the same time, and records those that do not answer.
func (f *Forwarder) probeAll(ctx context.Context, pool *rpc.Pool, servers []gossip.Server) {
	var probes sync.WaitGroup
	defer probes.Wait()
	for _, server := range servers {
		probes.Go(func() {
			if !f.probe(ctx, pool, server.Addr, far.probe) && ctx.Err() == nil {
				f.silent.add(server.Addr)
				pool.Drop(server.Addr)
			}
		})
	}
}

// confirmTimeout is the time in which a server of another datacenter must respond to be trusted more than gossip.
const confirmTimeout = 3 * time.Second

// confirmRemote reports whether a server of another datacenter responds. The handshake proves its datacenter.
func (f *Forwarder) confirmRemote(ctx context.Context, s gossip.Server) bool {
	pool := f.probes.Datacenter(s.Datacenter)
	responds := f.probe(ctx, pool, s.Addr, confirmTimeout)
	if !responds {
		pool.Drop(s.Addr) // the pool would keep reconnecting
	}
	return responds
}

// suspicionTime is the time after which a server that received no request is no longer suspected. With a longer one, the
// first request after an outage without requests could fail; with a shorter one, clients that ask rarely wait for a timeout
// more often during an outage.
const suspicionTime = time.Minute

// unreachable contains the addresses of servers in other datacenters whose last request failed, with the time at which they
// were last needed. They receive no requests until there is a connection to them. The zero value is empty.
type unreachable struct {
	mu    sync.RWMutex
	addrs map[string]time.Time
}

// has reports whether a server is suspected, and extends the suspicion.
func (u *unreachable) has(addr string) bool {
	u.mu.RLock()
	needed, suspected := u.addrs[addr]
	u.mu.RUnlock()
	switch {
	case !suspected:
		return false
	case time.Since(needed) >= suspicionTime:
		u.remove(addr)
		return false
	}
	u.add(addr)
	return true
}

func (u *unreachable) add(addr string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.addrs == nil {
		u.addrs = map[string]time.Time{}
	}
	u.addrs[addr] = time.Now()
}

func (u *unreachable) remove(addr string) {
	u.mu.RLock()
	_, suspected := u.addrs[addr]
	u.mu.RUnlock()
	if !suspected {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.addrs, addr)
}
