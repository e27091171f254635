package forward

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

const (
	// searchInterval is the minimum time between two searches for a replacement of the same server. It limits the
	// probes while no server has a leader.
	searchInterval = 500 * time.Millisecond
	// electionGrace is how long a server may lack a leader before it is replaced. If it were shorter, all of a server's
	// clients would fail over while it is being elected.
	electionGrace = 250 * time.Millisecond
	// writeProbeInterval is the time between two probes of a server that has not responded to a write yet.
	writeProbeInterval = time.Second
)

// failoverSearch looks for a server that knows a leader. found is valid once done is closed.
type failoverSearch struct {
	start time.Time
	done  chan struct{}
	found bool
}

// failoverSearches contains the latest search for each server address. The zero value is empty.
type failoverSearches struct {
	mu     sync.Mutex
	latest map[string]*failoverSearch
}

// failOverIfLeaderless fails over from the server at addr if its response shows that it has no leader. It waits for the
// result only after a blocking query, whose successor would otherwise block on the same server.
func (f *Forwarder) failOverIfLeaderless(ctx context.Context, dc, addr string, req *httpapi.WireRequest, resp *httpapi.WireResponse) {
	if failure.Kind(resp.Kind) != failure.NoLeader && !strings.Contains(resp.Header, "X-Consul-Knownleader: false\n") {
		return
	}
	if isBlockingQuery(req) { // the server has waited for a leader already
		f.startFailoverSearch(dc, addr, 0).waitForResult(ctx)
	} else {
		f.startFailoverSearch(dc, addr, electionGrace)
	}
}

// startFailoverSearch probes the other servers in dc in the background, and prefers the first one that knows a leader.
// If none does, the server at addr stays in use: during an election, the next in the list may be the failed leader. It
// also stays in use if grace is not 0 and it knows a leader after that time.
func (f *Forwarder) startFailoverSearch(dc, addr string, grace time.Duration) *failoverSearch {
	f.searches.mu.Lock()
	defer f.searches.mu.Unlock()
	if s := f.searches.latest[addr]; s != nil && time.Since(s.start) < searchInterval {
		return s
	}
	if f.searches.latest == nil {
		f.searches.latest = map[string]*failoverSearch{}
	}
	s := &failoverSearch{start: time.Now(), done: make(chan struct{})}
	f.searches.latest[addr] = s
	go func() { // exits when the probes time out
		defer close(s.done)
		if grace > 0 {
			time.Sleep(grace)
			if f.findServerWithLeader(dc, []gossip.Server{{Addr: addr}}, "") != "" {
				return
			}
		}
		s.found = f.preferServer(dc, f.findServerWithLeader(dc, f.router.Servers(dc), addr))
	}()
	return s
}

// waitForResult reports whether the search found a server. It returns false if ctx is done first.
func (s *failoverSearch) waitForResult(ctx context.Context) bool {
	select {
	case <-s.done:
		return s.found
	case <-ctx.Done():
		return false
	}
}

// findServerWithLeader probes all servers but the one at skipAddr, and returns the address of the first that names a
// leader, or "".
func (f *Forwarder) findServerWithLeader(dc string, servers []gossip.Server, skipAddr string) string {
	timeout := wanProbe.timeout
	if f.isLocalDC(dc) {
		timeout = lanProbe.timeout
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	found := make(chan string, len(servers))
	var probes sync.WaitGroup
	for _, s := range servers {
		if s.Addr == skipAddr {
			continue
		}
		probes.Go(func() {
			var leader string
			req := probeRequest
			resp, err := f.send(ctx, f.poolForDC(dc), s.Addr, &req)
			if err == nil && json.Unmarshal(resp.Body, &leader) == nil && leader != "" {
				found <- s.Addr
				cancel()
			}
		})
	}
	probes.Wait()
	close(found)
	return <-found
}

// sendWriteWithFailover sends a client agent's write to the server at addr. If the network drops the server's packets
// while another server has a leader, later requests go there, and the write fails after about 3 s instead of when its
// connection times out. It then fails as OutcomeUnknown, or as Unavailable if it was never sent.
func (f *Forwarder) sendWriteWithFailover(ctx context.Context, addr string, req *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	late := time.AfterFunc(lanProbe.delay, func() {
		for {
			silent := !f.respondsToProbe(ctx, f.cfg.Pool, addr, lanProbe.timeout) && ctx.Err() == nil
			// The second probe has a longer timeout, because the write may still succeed on a busy server.
			if silent && f.startFailoverSearch("", addr, 0).waitForResult(ctx) && f.ignoresProbe(ctx, addr, wanProbe.timeout) {
				cancel(errUnresponsive)
			}
			if !backoff.Sleep(ctx, writeProbeInterval) {
				return
			}
		}
	})
	defer late.Stop()
	resp, err := f.send(ctx, f.cfg.Pool, addr, req)
	if err == nil || !errors.Is(context.Cause(ctx), errUnresponsive) {
		return resp, err
	}
	kind := failure.OutcomeUnknown
	if failure.Is(err, failure.Timeout) || failure.Is(err, failure.Unavailable) { // see rpc.Call
		kind = failure.Unavailable
	}
	return nil, failure.Newf(kind, "%s: %w", addr, errUnresponsive)
}
