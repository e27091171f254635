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

// sendToDatacenter tries the servers of another datacenter, nearest first, until one receives req. If none is
// reachable, it fails with NoServer, which is not retried: gossip takes half a minute to report an unreachable
// datacenter, and its clients should fail over immediately.
func (f *Forwarder) sendToDatacenter(ctx context.Context, dc string, req *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	servers := f.router.Servers(dc)
	if len(servers) == 0 {
		return nil, failure.New(failure.NoPath, failure.TextNoPath)
	}
	pool := f.poolForDC(dc)
	var unavailableResp *httpapi.WireResponse
	for i, server := range servers {
		suspect := server.Status == gossip.StatusFailed || f.suspects.containsAndRefresh(server.Addr)
		if suspect && !f.isConnected(pool, server.Addr) {
			continue // isConnected has started to connect; a later request uses the connection
		}
		p := wanProbe
		p.others = servers[i+1:]
		resp, err := f.sendWithLivenessProbe(ctx, pool, server.Addr, req, p)
		if !shouldTryNextServer(resp, err) {
			f.suspects.remove(server.Addr)
			if err == nil {
				f.failOverIfLeaderless(ctx, dc, server.Addr, req, resp)
			}
			return resp, err
		}
		if failpoint.On(failpoint.StuckRoute) {
			return resp, err
		}
		f.router.NotifyFailed(server.Addr)
		if err == nil {
			unavailableResp = resp // from a server that is starting or stopping
			continue
		}
		f.suspects.add(server.Addr)
		if errors.Is(err, errUnresponsive) {
			pool.CloseAddress(server.Addr) // a new connection shows when the server is reachable again
		}
		if !failure.Is(err, failure.Unavailable) || ctx.Err() != nil {
			return nil, err // the server may have received the request
		}
	}
	if unavailableResp != nil {
		return unavailableResp, nil
	}
	if httpapi.HasBackgroundRetry(ctx) {
		return nil, failure.New(failure.NoLeader, failure.TextNoRemoteServer) // retryable
	}
	return nil, failure.New(failure.NoServer, failure.TextNoRemoteServer)
}

// isDatacenterDown reports whether gossip knows no live server in dc, for [failpoint.LocalResponse].
func (f *Forwarder) isDatacenterDown(dc string) bool {
	server, err := f.router.Pick(strings.ToLower(dc))
	return err != nil || server.Status == gossip.StatusFailed
}

// markUnresponsiveServers probes remote servers concurrently, and marks those that do not respond as suspect.
func (f *Forwarder) markUnresponsiveServers(ctx context.Context, pool *rpc.Pool, servers []gossip.Server) {
	var probes sync.WaitGroup
	defer probes.Wait()
	for _, server := range servers {
		probes.Go(func() {
			if !f.respondsToProbe(ctx, pool, server.Addr, wanProbe.timeout) && ctx.Err() == nil {
				f.suspects.add(server.Addr)
				pool.CloseAddress(server.Addr)
			}
		})
	}
}

// confirmTimeout is how quickly a remote server must respond to override gossip.
const confirmTimeout = 3 * time.Second

// probeRemoteServer reports whether a server of another datacenter responds. The handshake proves its datacenter.
func (f *Forwarder) probeRemoteServer(ctx context.Context, s gossip.Server) bool {
	pool := f.probes.ForDatacenter(s.Datacenter)
	responds := f.respondsToProbe(ctx, pool, s.Addr, confirmTimeout)
	if !responds {
		pool.CloseAddress(s.Addr) // the pool would keep reconnecting
	}
	return responds
}

// suspicionTTL is how long a server stays suspect without being needed for a request. If it were longer, the first
// request after an idle outage could fail; if it were shorter, infrequent clients would hit timeouts more often during
// an outage.
const suspicionTTL = time.Minute

// suspectSet holds the addresses of remote servers whose last request failed, and when each was last needed. They
// receive no requests until a connection is established. The zero value is empty.
type suspectSet struct {
	mu    sync.RWMutex
	addrs map[string]time.Time
}

// containsAndRefresh reports whether a server is suspect, and extends the suspicion.
func (u *suspectSet) containsAndRefresh(addr string) bool {
	u.mu.RLock()
	lastUsed, suspected := u.addrs[addr]
	u.mu.RUnlock()
	switch {
	case !suspected:
		return false
	case time.Since(lastUsed) >= suspicionTTL:
		u.remove(addr)
		return false
	}
	u.add(addr)
	return true
}

func (u *suspectSet) add(addr string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.addrs == nil {
		u.addrs = map[string]time.Time{}
	}
	u.addrs[addr] = time.Now()
}

func (u *suspectSet) remove(addr string) {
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
