package forward

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// awaitMethod is the call that a server holds until requests can be retried. The requests themselves are not held: a
// write would have an unknown outcome if that server crashed. It needs no token, like /v1/status/leader.
var awaitMethod = rpc.Method[awaitRequest, awaitResponse]{Name: "server.await", Callers: rpc.Agents}

const (
	// A server lets up to releaseRate agents per second retry their background requests, after the first releaseBurst.
	// With more, the reloads after an outage compete with Raft and session renewals; with fewer, caches stay stale for
	// longer.
	releaseRate  = 1000
	releaseBurst = 200
	// preferenceGrace is how long the current server may take after another one is ready. Without it, all agents would
	// move to the new leader, which is ready first.
	preferenceGrace = 50 * time.Millisecond
	// legacyInterval is how long requests are retried without awaitMethod after a server did not know it.
	legacyInterval = 10 * time.Second
)

// Await blocks until a request to dc ("" is the local datacenter) that failed for lack of need is worth retrying, or
// until ctx is done. It may return early, so callers still need a backoff.
//
// All callers that wait for the same thing share one wait: a server watches Raft, and other agents have one call
// pending on each server. If ctx has [httpapi.WithBackgroundRetry], the server also spreads out the agents that it
// releases. Afterwards, the next request goes to a server that is ready.
func (f *Forwarder) Await(ctx context.Context, dc string, need httpapi.Need) {
	req := awaitRequest{Datacenter: strings.ToLower(dc), Need: uint8(need), Background: httpapi.HasBackgroundRetry(ctx)}
	if f.isLocalDC(dc) || f.cfg.Server == nil && need == httpapi.NeedConnection {
		req.Datacenter = ""
	}
	if need == httpapi.NeedConnection && f.cfg.Server != nil && req.Datacenter == "" {
		req.Need = uint8(httpapi.NeedLeader) // the only local server that a server forwards to
	}
	f.awaitShared(ctx, req)
}

func (f *Forwarder) awaitShared(ctx context.Context, req awaitRequest) {
	_, _ = f.waits.do(ctx, req, func(ctx context.Context) (struct{}, error) { // fails only if ctx is done
		if f.cfg.Server != nil && req.Datacenter == "" {
			f.cfg.Server.Await(ctx, httpapi.Need(req.Need))
		} else if time.Since(f.start) >= time.Duration(f.legacyUntil.Load()) {
			f.awaitAnyServer(ctx, req)
		}
		return struct{}{}, nil
	})
}

// AwaitHandler returns the RPC registration through which a server serves [Forwarder.Await] for other agents.
func (f *Forwarder) AwaitHandler() rpc.Registration { return rpc.Handle(awaitMethod, f.handleAwait) }

func (f *Forwarder) handleAwait(ctx context.Context, req *awaitRequest) (*awaitResponse, error) {
	if f.isLocalDC(req.Datacenter) {
		req.Datacenter = ""
	}
	if need := httpapi.Need(req.Need); need == httpapi.NeedState || need == httpapi.NeedLeader {
		f.awaitShared(ctx, awaitRequest{Datacenter: req.Datacenter, Need: req.Need})
	}
	if req.Background {
		if err := f.releases.Wait(ctx); err != nil {
			return nil, failure.Wrap(failure.Timeout, err)
		}
	}
	return nil, ctx.Err()
}

// serverReadiness is the outcome of waiting for one server.
type serverReadiness struct {
	index int // in the list of servers
	ready bool
}

// awaitAnyServer waits until a server is ready for req, and prefers that server from then on. It also returns when the
// list of servers changes, because requests may then fail differently. The other servers are called only if the
// current one is unreachable or takes longer than electionGrace.
func (f *Forwarder) awaitAnyServer(ctx context.Context, req awaitRequest) {
	dc := "" // of the servers to call
	if f.cfg.Server != nil {
		dc, req.Datacenter = req.Datacenter, ""
	}
	_, changed := f.router.Changes().Watch()
	servers := f.router.Servers(dc)
	if dc != "" && len(servers) == 0 {
		return
	}
	var calls sync.WaitGroup
	defer calls.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan serverReadiness, 2*len(servers)) // at most one failure and one success each
	started := 0
	startUpTo := func(n int) {
		for ; started < min(n, len(servers)); started++ {
			i := started
			calls.Go(func() {
				f.awaitServer(ctx, f.poolForDC(dc), servers[i].Addr, req, func(ready bool) { results <- serverReadiness{i, ready} })
			})
		}
	}
	startUpTo(1)
	widen := time.After(electionGrace)
	var settle <-chan time.Time
	best, current, failed := len(servers), 0, map[int]bool{} // current is the first server that has not failed
	for best > current || best == len(servers) {
		select {
		case r := <-results:
			if r.ready {
				if best = min(best, r.index); settle == nil {
					settle = time.After(preferenceGrace)
				}
				continue
			}
			for failed[r.index] = true; failed[current]; {
				current++
			}
			if current == len(servers) && dc != "" && !req.Background {
				return // see sendToDatacenter
			}
			startUpTo(current + 1)
		case <-widen:
			startUpTo(len(servers))
		case <-settle:
			current = best
		case <-changed:
			if _, changed = f.router.Changes().Watch(); !isPermutation(servers, f.router.Servers(dc)) {
				return
			}
		case <-ctx.Done():
			return
		}
	}
	f.preferServer(dc, servers[best].Addr)
}

// awaitServer reports true when the server at addr is ready for req. It reports false after the first failure, and
// keeps trying until ctx is done.
func (f *Forwarder) awaitServer(ctx context.Context, pool *rpc.Pool, addr string, req awaitRequest, report func(ready bool)) {
	retry := backoff.New(50*time.Millisecond, time.Second)
	for first := true; ; first = false {
		err := f.callAwait(ctx, pool, addr, &req)
		if failure.Is(err, failure.Unsupported) {
			f.legacyUntil.Store(int64(time.Since(f.start) + legacyInterval))
		}
		// The retried request will show what else is wrong.
		if !failure.Is(err, failure.Unavailable) {
			report(true)
			return
		}
		if first {
			report(false)
		}
		if !backoff.Sleep(ctx, retry.Next()) || !f.awaitConnection(ctx, pool, addr) {
			return
		}
	}
}

func callAwait(ctx context.Context, pool *rpc.Pool, addr string, req *awaitRequest) error {
	_, err := rpc.Call(ctx, pool, addr, awaitMethod, req)
	return err
}

// isPermutation reports whether a and b contain the same servers with the same status.
func isPermutation(a, b []gossip.Server) bool {
	return len(a) == len(b) && !slices.ContainsFunc(a, func(s gossip.Server) bool {
		return !slices.ContainsFunc(b, func(o gossip.Server) bool { return o.Addr == s.Addr && o.Status == s.Status })
	})
}

// preferServer makes the server at addr the first choice in dc, and reports whether it is known.
func (f *Forwarder) preferServer(dc, addr string) bool {
	servers := f.router.Servers(dc)
	i := slices.IndexFunc(servers, func(s gossip.Server) bool { return s.Addr == addr })
	for _, worse := range servers[:max(i, 0)] {
		f.router.NotifyFailed(worse.Addr)
	}
	return i >= 0
}
