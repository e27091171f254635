package routing

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
)

const (
	// probeInterval is the time between two probes of a server in another datacenter. disputedInterval applies while
	// gossip contradicts a server that responds; it bounds how long a server that has really left stays listed.
	probeInterval    = 5 * time.Second
	disputedInterval = 500 * time.Millisecond
	// maxUnconfirmedProbes limits the concurrent probes of addresses that only gossip knows, which can be any number.
	maxUnconfirmedProbes = 64
)

// endpoint is the RPC address of a server in another datacenter.
type endpoint struct{ datacenter, addr string }

func endpointOf(s gossip.Server) endpoint { return endpoint{s.Datacenter, s.Addr} }

// remoteServer is what is known about an endpoint.
type remoteServer struct {
	server    gossip.Server // as gossip last reported it alive
	disputed  bool          // gossip no longer reports a server as alive there
	responds  bool          // the last probe succeeded
	probing   bool
	lastProbe time.Time // start time
}

type probeResult struct {
	endpoint
	responds bool
}

// remoteProber probes the servers of other datacenters, so that forged gossip cannot hide one that responds. It belongs
// to [Router.Run].
type remoteProber struct {
	probe   func(context.Context, gossip.Server) bool // nil confirms nothing
	known   map[endpoint]*remoteServer
	results chan probeResult
	probes  sync.WaitGroup
}

// trackAndReinsertResponding records the servers that gossip reports outside the local datacenter, and adds to found
// those that respond although gossip reports otherwise. It returns the endpoints that respond.
func (rs *remoteProber) trackAndReinsertResponding(serversByDC map[string]map[serverKey]gossip.Server, localDC string) map[endpoint]bool {
	if rs.probe == nil {
		return nil
	}
	for _, r := range rs.known {
		r.disputed = true
	}
	for dc, servers := range serversByDC {
		for _, s := range servers {
			if dc == localDC || s.Status == gossip.StatusFailed {
				continue
			}
			r := rs.known[endpointOf(s)]
			if r == nil {
				r = &remoteServer{}
				rs.known[endpointOf(s)] = r
			}
			r.server, r.disputed = s, false
		}
	}
	responding := map[endpoint]bool{}
	for e, r := range rs.known {
		switch {
		case r.responds:
			responding[e] = true
			if r.disputed {
				reinsertServer(serversByDC, r.server)
			}
		case r.disputed && !r.probing:
			delete(rs.known, e)
		}
	}
	return responding
}

// reinsertServer adds s to found, in place of the failed servers at its address.
func reinsertServer(serversByDC map[string]map[serverKey]gossip.Server, s gossip.Server) {
	servers := serversByDC[s.Datacenter]
	if servers == nil {
		servers = map[serverKey]gossip.Server{}
		serversByDC[s.Datacenter] = servers
	}
	maps.DeleteFunc(servers, func(_ serverKey, other gossip.Server) bool { return other.Addr == s.Addr })
	if _, taken := servers[serverKeyOf(s)]; taken { // the server may really have moved, so both addresses are listed
		s.ID = ""
		s.Name += "@" + s.Addr
	}
	servers[serverKeyOf(s)] = s
}

// startDueProbes starts the probes that are due. It returns a channel that delivers when the next one is, or nil.
func (rs *remoteProber) startDueProbes(ctx context.Context) <-chan time.Time {
	if len(rs.known) == 0 {
		return nil
	}
	wait, unconfirmed := probeInterval, 0
	var due []*remoteServer
	for _, r := range rs.known {
		left := probeInterval - time.Since(r.lastProbe)
		if r.disputed {
			left = disputedInterval - time.Since(r.lastProbe)
		}
		switch {
		case r.probing && !r.responds:
			unconfirmed++
		case r.probing:
		case left > 0:
			wait = min(wait, left)
		default:
			due = append(due, r)
		}
	}
	slices.SortFunc(due, func(a, b *remoteServer) int { return a.lastProbe.Compare(b.lastProbe) }) // each gets its turn
	for _, r := range due {
		if !r.responds {
			if unconfirmed++; unconfirmed > maxUnconfirmedProbes {
				continue
			}
		}
		r.probing, r.lastProbe = true, time.Now()
		s := r.server
		rs.probes.Go(func() {
			select {
			case rs.results <- probeResult{endpointOf(s), rs.probe(ctx, s)}:
			case <-ctx.Done():
			}
		})
	}
	return time.After(wait)
}

// recordProbe stores the result of a probe, and reports whether the servers must be read again.
func (rs *remoteProber) recordProbe(result probeResult) bool {
	r := rs.known[result.endpoint]
	changed := r.responds != result.responds || r.disputed && !result.responds
	r.probing, r.responds = false, result.responds
	return changed
}

// sortRespondingFirst moves the servers that respond before all others, which anybody with the gossip key can forge.
func (t *serverTable) sortRespondingFirst() {
	order := func(a, b gossip.Server) int {
		switch first := t.responding[endpointOf(a)]; {
		case first == t.responding[endpointOf(b)]:
			return 0
		case first:
			return -1
		}
		return 1
	}
	for dc, servers := range t.byDC {
		if !slices.IsSortedFunc(servers, order) {
			t.byDC[dc] = slices.SortedStableFunc(slices.Values(servers), order)
		}
	}
}
