// Package leafcert stores the certificates of the services on this agent, and the roots that verify
// those of other services. Programs that use mutual TLS read them from the agent.
//
// The agent creates the private keys and returns them only to these programs; the servers sign the
// certificates. A certificate (leaf) is in memory. It is renewed after about two thirds of its
// validity. After a rotation of the root all are renewed, spread over some time. A blocked reader
// then receives the new one. A leaf that was not requested since its creation is deleted instead.
// While the servers are unavailable, leaves and roots are used until they expire.
//
// Rules:
//
//   - A response never contains an expired leaf.
//   - One goroutine for each leaf and one for the roots query the servers, whatever the number of
//     readers.
//   - The number of leaves is limited.
//   - No key is logged or written to disk.
//
// Source: the public documentation of the agent's CA routes, and of the cache for leaf
// certificates.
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

// Store holds the roots and the leaves. Any number of goroutines may call its methods. They fail
// with Unavailable while Run does not run.
type Store struct {
	cfg Config

	mu      sync.Mutex
	running context.Context //nolint:containedctx // context of the goroutines, which outlive the request that started them
	roots   *roots          // nil while they are not needed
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

// Run keeps the requested certificates current until ctx ends, and then deletes them.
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

var errStopped = failure.New(failure.Unavailable, "the agent is starting or stopping")

// Roots are the roots of the cluster's authority.
type Roots struct {
	// JSON is the body of /v1/connect/ca/roots. It must not be changed.
	JSON []byte
	// ActiveID is the root that signs, or "" before there is one. TrustDomain is that of the
	// cluster.
	ActiveID    string
	TrustDomain string
	// Index increases with every change.
	Index uint64
}

// Freshness describes the age of a response.
type Freshness struct {
	// Hit is whether the data was already in memory.
	Hit bool
	// Age is the time since the servers became unavailable, or zero while they are available.
	Age time.Duration
}

// rootState is the current state of the roots. They are nil before the first response.
type rootState struct {
	*Roots
	// err is the error of the last attempt, or nil. lost is the time of the first of the failed
	// attempts.
	err  error
	lost time.Time
	// at is the time at which the roots arrived.
	at time.Time
}

// roots keeps the roots current while they are needed.
type roots struct {
	state watchable.Value[rootState]

	// Guarded by Store.mu.
	used    time.Time // time of the last use
	waiting int       // number of blocked readers
}

// followed returns the roots, and keeps them current at least until done is called.
func (s *Store) followed() (*roots, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r, err := s.followedLocked()
	if err == nil {
		r.waiting++
	}
	return r, err
}

func (s *Store) done(r *roots) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r.waiting--
	r.used = time.Now()
}

func (s *Store) followedLocked() (*roots, error) {
	if s.running == nil || s.running.Err() != nil {
		return nil, errStopped
	}
	if s.roots == nil {
		r := &roots{}
		s.roots = r
		ctx := s.running
		s.wg.Go(func() { s.follow(ctx, r) })
	}
	s.roots.used = time.Now()
	return s.roots, nil
}

// Roots returns the roots. If index is not zero, it waits until theirs is higher, but at most for
// wait. While the servers are unavailable, it returns the stored roots. It fails if there are none.
func (s *Store) Roots(ctx context.Context, index uint64, wait time.Duration) (*Roots, Freshness, error) {
	r, err := s.followed()
	if err != nil {
		return nil, Freshness{}, err
	}
	defer s.done(r)
	over := time.NewTimer(wait)
	defer over.Stop()
	var fresh Freshness
	for first := true; ; first = false {
		now, changed := r.state.Watch()
		if first {
			fresh.Hit = now.Roots != nil
		}
		if !now.lost.IsZero() {
			fresh.Age = time.Since(now.lost)
		}
		switch {
		case now.Roots == nil && now.err != nil:
			return nil, fresh, now.err
		case now.Roots != nil && now.Index > index:
			return now.Roots, fresh, nil
		}
		var timeout <-chan time.Time
		if now.Roots != nil { // the first response ends the wait, whatever its index
			timeout = over.C
		}
		select {
		case <-changed:
		case <-timeout:
			return now.Roots, fresh, nil
		case <-ctx.Done():
			return nil, fresh, ctx.Err()
		}
	}
}

// Pauses between attempts to reach the servers.
const (
	minPause = 200 * time.Millisecond
	maxPause = 30 * time.Second
)

// follow keeps r current until it is no longer needed.
func (s *Store) follow(ctx context.Context, r *roots) {
	for fresh, err := range client.Watch(ctx, 0, backoff.New(minPause, maxPause), s.askRoots) {
		now := rootState{Roots: fresh, at: time.Now()}
		if err != nil {
			now = r.state.Get()
			if now.err == nil {
				s.cfg.Logger.Warn("cannot query the roots of the certificate authority; will retry", logging.KeyError, err)
				now.lost = time.Now()
			}
			now.err = err
		}
		r.state.Set(now)
		if s.dropRoots(r) {
			return
		}
	}
}

// dropRoots deletes r if it is no longer needed.
func (s *Store) dropRoots(r *roots) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.leaves) > 0 || r.waiting > 0 || time.Since(r.used) < s.cfg.IdleAfter {
		return false
	}
	s.roots = nil
	return true
}

// askRoots queries a server once. If index is not zero, the query blocks until theirs is higher.
func (s *Store) askRoots(ctx context.Context, index uint64) (*Roots, uint64, error) {
	var list struct{ ActiveRootID, TrustDomain string }
	answer, err := s.cfg.API.Get(ctx, "/v1/connect/ca/roots", client.Options{Index: index, Wait: s.cfg.Wait}, &list)
	if err != nil {
		return nil, 0, client.StripStatus(err)
	}
	at := max(answer.Index, 1)
	return &Roots{JSON: answer.Body, ActiveID: list.ActiveRootID, TrustDomain: list.TrustDomain, Index: at}, at, nil
}
