package forward

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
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
	// electionGrace is how long a server may lack a leader before it is replaced. With less, the clients of a server would
	// all move away while it is being elected.
	electionGrace = 250 * time.Millisecond
	// writeProbeInterval is the time between two probes of a server that has not responded to a write yet.
	writeProbeInterval = time.Second
)

// search looks for a server that knows a leader. found is valid once done is closed.
type search struct {
	began time.Time
	done  chan struct{}
	found bool
}

// searches contains the latest search for each server address. The zero value is empty.
type searches struct {
	mu     sync.Mutex
	latest map[string]*search
}

// leaveIfLeaderless moves away from the server at addr if its response shows that it has no leader. It waits for the
// result only after a blocking read, whose successor would otherwise block on the same server.
func (f *Forwarder) leaveIfLeaderless(ctx context.Context, dc, addr string, req *httpapi.WireRequest, resp *httpapi.WireResponse) {
	if failure.Kind(resp.Kind) != failure.NoLeader && !strings.Contains(resp.Header, "X-Consul-Knownleader: false\n") {
		return
	}
	if blocking(req) { // the server has waited for a leader already
		f.leave(dc, addr, 0).wait(ctx)
	} else {
		f.leave(dc, addr, electionGrace)
	}
}

// leave probes the other servers of dc in the background, and prefers the first one that knows a leader. If none does,
// the server at addr stays in use: during an election, the next in the list may be the failed leader. So it does if
// grace is not 0 and it knows a leader after that time.
func (f *Forwarder) leave(dc, addr string, grace time.Duration) *search {
	f.searches.mu.Lock()
	defer f.searches.mu.Unlock()
	if s := f.searches.latest[addr]; s != nil && time.Since(s.began) < searchInterval {
		return s
	}
	if f.searches.latest == nil {
		f.searches.latest = map[string]*search{}
	}
	s := &search{began: time.Now(), done: make(chan struct{})}
	f.searches.latest[addr] = s
	go func() { // ends with the timeout of the probes
		defer close(s.done)
		if grace > 0 {
			time.Sleep(grace)
			if f.findServerWithLeader(dc, []gossip.Server{{Addr: addr}}, "") != "" {
				return
			}
		}
		servers := f.router.Servers(dc)
		better := f.findServerWithLeader(dc, servers, addr)
		i := slices.IndexFunc(servers, func(s gossip.Server) bool { return s.Addr == better })
		if s.found = i >= 0; s.found {
			for _, worse := range servers[:i] {
				f.router.NotifyFailed(worse.Addr)
			}
		}
	}()
	return s
}

// wait reports whether the search has found a server. It returns false if ctx ends first.
func (s *search) wait(ctx context.Context) bool {
	select {
	case <-s.done:
		return s.found
	case <-ctx.Done():
		return false
	}
}

// findServerWithLeader probes all servers but the one at except, and returns the address of the first that names a
// leader, or "".
func (f *Forwarder) findServerWithLeader(dc string, servers []gossip.Server, except string) string {
	timeout := far.probe
	if f.own(dc) {
		timeout = near.probe
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	found := make(chan string, len(servers))
	var probes sync.WaitGroup
	for _, s := range servers {
		if s.Addr == except {
			continue
		}
		probes.Go(func() {
			var leader string
			req := probeRequest
			resp, err := f.send(ctx, f.pool(dc), s.Addr, &req)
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

// sendWrite sends a write of a client agent to the server at addr. If the network drops the server's packets while
// another server has a leader, later requests go there, and the write fails after about 3 s instead of when its
// connection times out. It then fails as OutcomeUnknown, or as Unavailable if it was never sent.
func (f *Forwarder) sendWrite(ctx context.Context, addr string, req *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	late := time.AfterFunc(near.silent, func() {
		for {
			silent := !f.probe(ctx, f.cfg.Pool, addr, near.probe) && ctx.Err() == nil
			// The second probe is more patient, because the write may still succeed on a busy server.
			if silent && f.leave("", addr, 0).wait(ctx) && !f.probe(ctx, f.cfg.Pool, addr, far.probe) {
				cancel(errSilent)
			}
			if !backoff.Sleep(ctx, writeProbeInterval) {
				return
			}
		}
	})
	defer late.Stop()
	resp, err := f.send(ctx, f.cfg.Pool, addr, req)
	if err == nil || !errors.Is(context.Cause(ctx), errSilent) {
		return resp, err
	}
	kind := failure.OutcomeUnknown
	if failure.Is(err, failure.Timeout) || failure.Is(err, failure.Unavailable) { // see rpc.Call
		kind = failure.Unavailable
	}
	return nil, failure.Newf(kind, "%s: %w", addr, errSilent)
}
