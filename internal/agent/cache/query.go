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

// Selection is the result of a prepared query.
type Selection struct {
	// Name is the name of the service, and Datacenter the one that has the instances, or the peer with PeerSuffix.
	Name, Datacenter string
	// Service contains the instances in the order in which clients should use them.
	Service *Service
	// TTL is that of the query; negative if it has none.
	TTL time.Duration
}

// queryPatience is how long Query waits for the servers if it has an earlier result. Requests wait for seconds while
// there is no server, and DNS clients give up after one or two.
const queryPatience = 800 * time.Millisecond

// lastResult is the newest result of a prepared query that had instances. It is guarded by the store's mu.
type lastResult struct {
	selection *Selection
	bytes     int       // size of the response
	at        time.Time // when it was received
	used      time.Time
	// overdue is closed when the newest execution that has exceeded queryPatience ends; nil if there was none.
	overdue <-chan struct{}
}

// Query runs a prepared query, or returns nil if there is none with this name. Queries that select
// instances near their client use the address from.
//
// The result can differ each time, so every call needs a server. If none responds in time, Query returns the last result
// of the query instead, whichever client it was for, unless o requires a newer one.
func (s *Store) Query(ctx context.Context, dc, name string, from netip.Addr, o Options) (*Selection, error) {
	if !o.Wait {
		return nil, ErrNotHere
	}
	k := key{dc: s.other(dc), name: name, token: s.cfg.Token()}
	var (
		found *Selection
		err   error
		done  = make(chan struct{})
	)
	s.mu.Lock()
	last, running := s.results[k], s.running
	if last == nil || running == nil || o.Fresh || o.MaxStale > 0 && time.Since(last.at) > o.MaxStale {
		s.mu.Unlock()
		return s.executeAndKeep(ctx, k, from, o)
	}
	last.used = time.Now()
	if last.isOverdue() {
		s.mu.Unlock()
		return last.selection, nil
	}
	s.wg.Go(func() { // outlives this call, so that a slow query still replaces the last result
		defer close(done)
		ctx, cancel := context.WithTimeout(running, s.cfg.LoadTimeout)
		defer cancel()
		found, err = s.executeAndKeep(ctx, k, from, o)
	})
	s.mu.Unlock()
	if !backoff.SleepUntilSignal(ctx, done, queryPatience) {
		s.mu.Lock()
		defer s.mu.Unlock()
		last.overdue = done
		return last.selection, nil
	}
	if isOutage(err) {
		return last.selection, nil
	}
	return found, err
}

func (r *lastResult) isOverdue() bool {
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

// executeAndKeep executes a query and updates its last result. The results have their own limits, as high as those of views.
func (s *Store) executeAndKeep(ctx context.Context, k key, from netip.Addr, o Options) (*Selection, error) {
	found, size, err := s.execute(ctx, k, from, o)
	if isOutage(err) {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dropResult(k)
	if found != nil && len(found.Service.Instances) > 0 && len(s.results) < s.cfg.MaxViews && s.resultBytes+size <= s.cfg.MaxBytes {
		now := time.Now()
		s.results[k] = &lastResult{
			selection: found,
			bytes:     size,
			at:        now,
			used:      now,
		}
		s.resultBytes += size
	}
	return found, err
}

// dropResult deletes the last result of a query, if there is one. mu is held.
func (s *Store) dropResult(k key) {
	if r := s.results[k]; r != nil {
		s.resultBytes -= r.bytes
		delete(s.results, k)
	}
}

// execute sends the request for a query, and also returns the size of its instances in the response.
func (s *Store) execute(ctx context.Context, k key, from netip.Addr, o Options) (*Selection, int, error) {
	var answer struct {
		Service, Datacenter string
		PeerName            string
		Nodes               json.RawMessage
		DNS                 struct{ TTL string }
	}
	_, err := s.cfg.API.Get(ctx, "/v1/query/"+url.PathEscape(k.name)+"/execute", client.Options{
		Datacenter: k.dc, Token: k.token, Stale: !o.Fresh, Query: url.Values{"source": {from.String()}},
	}, &answer)
	if failure.Is(err, failure.NotFound) {
		return nil, 0, nil
	}
	if err != nil {
		return nil, 0, err
	}
	found, err := catalogapi.ParseHealthResult(answer.Nodes, nil)
	if err != nil {
		return nil, 0, failure.Newf(failure.Internal, "read the result of query %q: %w", k.name, err)
	}
	out := &Selection{Name: answer.Service, Datacenter: answer.Datacenter, Service: newService(found.Rows()), TTL: -1}
	if answer.PeerName != "" {
		out.Datacenter = answer.PeerName + PeerSuffix
	}
	if ttl, err := time.ParseDuration(answer.DNS.TTL); err == nil {
		out.TTL = ttl
	}
	return out, len(answer.Nodes), nil
}
