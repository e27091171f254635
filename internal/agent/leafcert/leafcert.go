// Package leafcert caches the certificates of the services on this agent, and the roots that verify those of other
// services. Applications that use mTLS read them from the agent.
//
// The agent creates the private keys and returns them only to these applications; the servers sign the certificates. A
// certificate (leaf) is held in memory. It is renewed after about two thirds of its validity. After a root rotation all
// are renewed, spread over some time. A blocked reader then receives the new one. A leaf that was not requested since
// its creation is deleted instead. While the servers are unavailable, leaves and roots are used until they expire.
//
// Invariants:
//
//   - A response never contains an expired leaf.
//   - One goroutine for each leaf and one for the roots query the servers, regardless of the number of
//     readers.
//   - The number of leaves is limited.
//   - No private key is logged or written to disk.
//
// Source: the public documentation of the agent's CA routes, and of the cache for leaf certificates.
package leafcert

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// Config describes a Store. API and Datacenter are required; the other fields have defaults.
type Config struct {
	API *client.Client
	// Datacenter is the datacenter of this agent.
	Datacenter string
	Logger     *slog.Logger
	// Nodes returns the size of the cluster. The more nodes, the longer the renewals after a
	// rotation of the root are spread.
	Nodes func() int
	// Wait is the longest wait of a blocking query for the roots. Default 5m.
	Wait time.Duration
	// IdleAfter is how long the roots are kept current after their last use. Default 10m.
	IdleAfter time.Duration
	// MaxLeaves limits the number of leaves. Default 1024.
	MaxLeaves int
}

// Store holds the roots and the leaves. Its methods may be called concurrently. They fail with Unavailable unless Run
// is running.
type Store struct {
	cfg Config

	mu      sync.Mutex
	running context.Context // context of the goroutines, which outlive the request that started them
	roots   *rootsWatch     // nil while they are not needed
	leaves  map[key]*entry
	wg      sync.WaitGroup
}

// New returns an empty Store.
func New(c Config) *Store {
	if c.Wait <= 0 {
		c.Wait = 5 * time.Minute
	}
	if c.IdleAfter <= 0 {
		c.IdleAfter = 10 * time.Minute
	}
	if c.MaxLeaves <= 0 {
		c.MaxLeaves = 1024
	}
	if c.Nodes == nil {
		c.Nodes = func() int { return 1 }
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return &Store{cfg: c, leaves: map[key]*entry{}}
}

// Run keeps the requested certificates current until ctx is canceled, and then deletes them.
func (s *Store) Run(ctx context.Context, ready func()) error {
	ctx, cancel := context.WithCancel(ctx)
	defer s.wg.Wait()
	defer cancel()
	s.mu.Lock()
	s.running = ctx
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.running, s.roots = nil, nil
		clear(s.leaves)
	}()
	ready()
	<-ctx.Done()
	return nil
}

var errStopped = failure.New(failure.Unavailable, "the agent is starting up or shutting down")

// Roots are the cluster's CA roots.
type Roots struct {
	// JSON is the body of /v1/connect/ca/roots. It must not be changed.
	JSON []byte
	// ActiveID is the active root, or "" before there is one. TrustDomain is the cluster's trust domain.
	ActiveID    string
	TrustDomain string
	// Index increases with every change.
	Index uint64
}

// Freshness describes the age of a response.
type Freshness struct {
	// Hit is whether the data was already cached.
	Hit bool
	// Age is the time since the servers became unavailable, or zero while they are available.
	Age time.Duration
}

// rootState is the current state of the roots. They are nil before the first response.
type rootState struct {
	*Roots
	// err is the error of the last attempt, or nil. failingSince is the time of the first failed attempt.
	err          error
	failingSince time.Time
	receivedAt   time.Time
}

// rootsWatch keeps the roots current while they are needed.
type rootsWatch struct {
	state watchable.Value[rootState]

	// Guarded by Store.mu.
	lastUsed time.Time
	waiting  int // number of blocked readers
}

// acquireRootsWatch returns the roots watch, which keeps running at least until releaseRootsWatch is called.
func (s *Store) acquireRootsWatch() (*rootsWatch, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r, err := s.ensureRootsWatchLocked()
	if err == nil {
		r.waiting++
	}
	return r, err
}

func (s *Store) releaseRootsWatch(r *rootsWatch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r.waiting--
	r.lastUsed = time.Now()
}

func (s *Store) ensureRootsWatchLocked() (*rootsWatch, error) {
	if s.running == nil || s.running.Err() != nil {
		return nil, errStopped
	}
	if s.roots == nil {
		r := &rootsWatch{}
		s.roots = r
		ctx := s.running
		s.wg.Go(func() { s.watchRoots(ctx, r) })
	}
	s.roots.lastUsed = time.Now()
	return s.roots, nil
}

// Roots returns the roots. If index is not zero, it blocks until their index is higher, but at most for wait. While the
// servers are unavailable, it returns the cached roots. It fails if there are none.
func (s *Store) Roots(ctx context.Context, index uint64, wait time.Duration) (*Roots, Freshness, error) {
	r, err := s.acquireRootsWatch()
	if err != nil {
		return nil, Freshness{}, err
	}
	defer s.releaseRootsWatch(r)
	deadline := time.NewTimer(wait)
	defer deadline.Stop()
	var fresh Freshness
	for first := true; ; first = false {
		state, changed := r.state.Watch()
		if first {
			fresh.Hit = state.Roots != nil
		}
		if !state.failingSince.IsZero() {
			fresh.Age = time.Since(state.failingSince)
		}
		switch {
		case state.Roots == nil && state.err != nil:
			return nil, fresh, state.err
		case state.Roots != nil && state.Index > index:
			return state.Roots, fresh, nil
		}
		var timeout <-chan time.Time
		if state.Roots != nil { // the first response ends the wait, whatever its index
			timeout = deadline.C
		}
		select {
		case <-changed:
		case <-timeout:
			return state.Roots, fresh, nil
		case <-ctx.Done():
			return nil, fresh, ctx.Err()
		}
	}
}

// Backoff between attempts to reach the servers.
const (
	minBackoff = 200 * time.Millisecond
	maxBackoff = 30 * time.Second
)

// watchRoots keeps r current until it is no longer needed.
func (s *Store) watchRoots(ctx context.Context, r *rootsWatch) {
	for fresh, err := range client.Watch(ctx, 0, backoff.New(minBackoff, maxBackoff), s.fetchRoots) {
		state := rootState{Roots: fresh, receivedAt: time.Now()}
		if err != nil {
			state = r.state.Get()
			if state.err == nil {
				s.cfg.Logger.Warn("failed to fetch CA roots, will retry", logging.KeyError, err)
				state.failingSince = time.Now()
			}
			state.err = err
		}
		r.state.Set(state)
		if s.dropRootsIfIdle(r) {
			return
		}
	}
}

// dropRootsIfIdle deletes r if it is no longer needed.
func (s *Store) dropRootsIfIdle(r *rootsWatch) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.leaves) > 0 || r.waiting > 0 || time.Since(r.lastUsed) < s.cfg.IdleAfter {
		return false
	}
	s.roots = nil
	return true
}

// fetchRoots queries a server once. If waitIndex is not zero, the query blocks until the roots' index is higher.
func (s *Store) fetchRoots(ctx context.Context, waitIndex uint64) (*Roots, uint64, error) {
	var list struct{ ActiveRootID, TrustDomain string }
	resp, err := s.cfg.API.Get(ctx, "/v1/connect/ca/roots", client.Options{Index: waitIndex, Wait: s.cfg.Wait}, &list)
	if err != nil {
		return nil, 0, client.StripStatus(err)
	}
	at := max(resp.Index, 1)
	return &Roots{JSON: resp.Body, ActiveID: list.ActiveRootID, TrustDomain: list.TrustDomain, Index: at}, at, nil
}
