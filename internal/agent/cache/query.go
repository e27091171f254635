package cache

import (
	"context"
	"encoding/json"
	"net/netip"
	"net/url"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/server/endpoint/catalogapi"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// QueryResult is the result of a prepared query.
type QueryResult struct {
	// Name is the name of the service, and Datacenter the one that has the instances, or the peer with PeerSuffix.
	Name, Datacenter string
	// Service contains the instances in the order in which clients should use them.
	Service *Service
	// TTL is the query's DNS TTL; negative if it has none.
	TTL time.Duration
}

// queryFallbackTimeout is how long Query waits for the servers if it has a previous result. Requests wait for seconds
// while there is no server, and DNS clients give up after one or two.
const queryFallbackTimeout = 800 * time.Millisecond

// lastResult is the newest result of a prepared query that had instances. It is guarded by the store's mu.
type lastResult struct {
	result     *QueryResult
	bytes      int // size of the response
	receivedAt time.Time
	lastUsed   time.Time
	// overdue is closed when the newest execution that has exceeded queryFallbackTimeout finishes; nil if there was
	// none.
	overdue <-chan struct{}
}

// Query runs a prepared query, or returns nil if there is none with this name. Queries that select
// instances near their client use the address from.
//
// The result can differ each time, so every call needs a server. If none responds in time, Query returns the last
// result of the query instead, whichever client it was for, unless o requires a newer one.
func (s *Store) Query(ctx context.Context, dc, name string, from netip.Addr, o Options) (*QueryResult, error) {
	if !o.Wait {
		return nil, ErrNotCached
	}
	k := key{dc: s.datacenterUnlessLocal(dc), name: name, token: s.cfg.Token()}
	var (
		found *QueryResult
		err   error
		done  = make(chan struct{})
	)
	s.mu.Lock()
	last, running := s.results[k], s.running
	if last == nil || running == nil || o.Fresh || o.MaxStale > 0 && time.Since(last.receivedAt) > o.MaxStale {
		s.mu.Unlock()
		return s.executeAndCachePreparedQuery(ctx, k, from, o)
	}
	last.lastUsed = time.Now()
	if last.hasOverdueExecution() {
		s.mu.Unlock()
		return last.result, nil
	}
	s.wg.Go(func() { // outlives this call, so that a slow query still replaces the last result
		defer close(done)
		ctx, cancel := context.WithTimeout(running, s.cfg.LoadTimeout)
		defer cancel()
		found, err = s.executeAndCachePreparedQuery(ctx, k, from, o)
	})
	s.mu.Unlock()
	if !backoff.SleepUntilSignal(ctx, done, queryFallbackTimeout) {
		s.mu.Lock()
		defer s.mu.Unlock()
		last.overdue = done
		return last.result, nil
	}
	if isOutage(err) {
		return last.result, nil
	}
	return found, err
}

func (r *lastResult) hasOverdueExecution() bool {
	select {
	case <-r.overdue:
		return false
	default:
		return r.overdue != nil
	}
}

// isOutage reports whether err leaves the result of a query unknown, as opposed to denying or rejecting the query.
func isOutage(err error) bool {
	switch failure.KindOf(err) {
	case failure.PermissionDenied, failure.NoPath, failure.Invalid, failure.BadRequest:
		return false
	default:
		return err != nil
	}
}

// executeAndCachePreparedQuery executes a query and updates its last result. The results have their own limits, equal
// to those of the entries.
func (s *Store) executeAndCachePreparedQuery(ctx context.Context, k key, from netip.Addr, o Options) (*QueryResult, error) {
	found, size, err := s.executePreparedQuery(ctx, k, from, o)
	if isOutage(err) {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.removeResultLocked(k)
	if found != nil && len(found.Service.Instances) > 0 && len(s.results) < s.cfg.MaxEntries && s.resultBytes+size <= s.cfg.MaxBytes {
		now := time.Now()
		s.results[k] = &lastResult{
			result:     found,
			bytes:      size,
			receivedAt: now,
			lastUsed:   now,
		}
		s.resultBytes += size
	}
	return found, err
}

// removeResultLocked deletes a query's last result, if there is one. The caller holds mu.
func (s *Store) removeResultLocked(k key) {
	if r := s.results[k]; r != nil {
		s.resultBytes -= r.bytes
		delete(s.results, k)
	}
}

// executePreparedQuery sends the request for a query, and also returns the size of its instances in the response.
func (s *Store) executePreparedQuery(ctx context.Context, k key, from netip.Addr, o Options) (*QueryResult, int, error) {
	var resp struct {
		Service, Datacenter string
		PeerName            string
		Nodes               json.RawMessage
		DNS                 struct{ TTL string }
	}
	_, err := s.cfg.API.Get(ctx, "/v1/query/"+url.PathEscape(k.name)+"/execute", client.Options{
		Datacenter: k.dc, Token: k.token, Stale: !o.Fresh, Query: url.Values{"source": {from.String()}},
	}, &resp)
	if failure.Is(err, failure.NotFound) {
		return nil, 0, nil
	}
	if err != nil {
		return nil, 0, err
	}
	found, err := catalogapi.ParseHealthResult(resp.Nodes, nil)
	if err != nil {
		return nil, 0, failure.Newf(failure.Internal, "decode result of prepared query %q: %w", k.name, err)
	}
	out := &QueryResult{Name: resp.Service, Datacenter: resp.Datacenter, Service: newService(found.Rows(), nil), TTL: -1}
	if resp.PeerName != "" {
		out.Datacenter = resp.PeerName + PeerSuffix
	}
	if ttl, err := time.ParseDuration(resp.DNS.TTL); err == nil {
		out.TTL = ttl
	}
	return out, len(resp.Nodes), nil
}
