package watcher

import (
	"context"
	"errors"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/model"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// Watcher implements source.Feed for one cluster. Create it with New and start it with Run.
type Watcher struct {
	cfg Config
	now func() time.Time

	changed         chan struct{}
	interestChanged chan struct{} // the interest has changed
	retry           chan struct{} // Retry was called

	mu             sync.Mutex
	changeTime     time.Time // start of the current change, which is the time of all its events
	model          *model.Model
	interest       source.Interest
	client         *api.Client     // client for actions; nil before the first connection
	configuredNode string          // the configured agent's node name; only used by Run
	peers          map[string]bool // hosts of the Raft configuration; never modified

	signaled   bool // a signal was sent, or is scheduled, since the last Current
	lastSignal time.Time
	timer      *time.Timer
}

// New returns a Watcher that is not running. It fails if there is no endpoint.
func New(cfg Config) (*Watcher, error) {
	if len(cfg.Endpoints) == 0 {
		return nil, errors.New("no agent address is configured")
	}
	if cfg.MinSignalInterval == 0 {
		cfg.MinSignalInterval = 16 * time.Millisecond
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	s := &Watcher{
		cfg: cfg, now: cfg.Now, changeTime: cfg.Now(),
		changed: make(chan struct{}, 1), interestChanged: make(chan struct{}, 1), retry: make(chan struct{}, 1),
	}
	s.model = model.New(func() time.Time { return s.changeTime })
	s.timer = time.AfterFunc(time.Hour, s.onSignalTimer)
	s.timer.Stop()
	c := s.model.Connection
	c.Since, c.Context, c.Datacenter = s.now(), cfg.Context, cfg.Datacenter
	c.Address, c.Others = s.endpointAndAlternates(0)
	c.SetReadOnly(cfg.ReadOnly)
	return s, nil
}

// endpointAndAlternates returns the address of the i-th endpoint, and the others.
func (s *Watcher) endpointAndAlternates(i int) (address string, others []string) {
	for j, e := range s.cfg.Endpoints {
		if j != i {
			others = append(others, e.Name)
		}
	}
	return s.cfg.Endpoints[i].Name, others
}

// Current implements Feed.
func (s *Watcher) Current() *source.State {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.signaled = false
	return s.model.Current()
}

// Changed implements Feed.
func (s *Watcher) Changed() <-chan struct{} { return s.changed }

// updateModel changes the model and signals it.
func (s *Watcher) updateModel(change func(m *model.Model)) {
	s.updateModelAndMaybeSignal(func() bool {
		change(s.model)
		return true
	})
}

// updateModelAndMaybeSignal runs change under the lock and signals if it returns true. change returns false if the
// changed data is not visible; that data is then drawn with the next change.
func (s *Watcher) updateModelAndMaybeSignal(change func() (notify bool)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.model.Version
	s.changeTime = s.now()
	if notify := change(); s.model.Version == before || s.signaled || !notify {
		return
	}
	s.signaled = true
	if wait := s.cfg.MinSignalInterval - s.changeTime.Sub(s.lastSignal); wait > 0 {
		s.timer.Reset(wait)
		return
	}
	s.signalLocked()
}

func (s *Watcher) onSignalTimer() {
	defer s.recoverPanic()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.signalLocked()
}

func (s *Watcher) signalLocked() {
	s.lastSignal = s.now()
	select {
	case s.changed <- struct{}{}:
	default: // the last signal was not received yet and also covers this change
	}
}

// SetInterest implements Feed.
func (s *Watcher) SetInterest(in source.Interest) {
	in.Prefixes = slices.Clone(in.Prefixes)
	s.updateModel(func(m *model.Model) {
		s.interest = in
		m.SetInterest(m.WithAlwaysWatched(in))
	})
	trySend(s.interestChanged)
}

// effectiveInterest returns the current interest plus the lists that are always watched.
func (s *Watcher) effectiveInterest() source.Interest {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.model.WithAlwaysWatched(s.interest)
}

func trySend(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// Retry implements Feed.
func (s *Watcher) Retry() { trySend(s.retry) }

// DismissOutageSummary implements Feed.
func (s *Watcher) DismissOutageSummary() {
	s.updateModel(func(m *model.Model) { m.Connection.ClearOutageSummary() })
}

// SetReadOnly implements Feed.
func (s *Watcher) SetReadOnly(reason string) {
	s.updateModel(func(m *model.Model) { m.Connection.SetReadOnly(reason) })
}

// Backoff limits for connection attempts.
const (
	minRetryDelay = 250 * time.Millisecond
	maxRetryDelay = 10 * time.Second
)

// Run watches the cluster until ctx is canceled, reconnecting as necessary. It returns nil.
func (s *Watcher) Run(ctx context.Context) error {
	defer s.recoverPanic()
	defer s.timer.Stop()
	delays := backoff.New(minRetryDelay, maxRetryDelay)
	var baseDelay time.Duration // delay before jitter; the actual wait is at least half of it
	round := 0                  // number of times that no other member responded
	for i, attempt := 0, 1; ctx.Err() == nil; attempt++ {
		ep := s.cfg.Endpoints[i]
		s.updateModel(func(m *model.Model) {
			address, others := s.endpointAndAlternates(i)
			m.Connection.RecordAttempt(address, others, attempt)
		})
		began := s.now()
		problem, _ := s.runConnection(ctx, api.NewClient(ep, s.cfg.Datacenter, s.cfg.TokenSource, s.now), "")
		if ctx.Err() != nil {
			return nil
		}
		if s.now().Sub(began) > maxRetryDelay {
			attempt = 0
			delays.Reset()
			baseDelay = 0
		}
		i = (i + 1) % len(s.cfg.Endpoints)
		if i != 0 && attempt < len(s.cfg.Endpoints) {
			s.updateModel(func(m *model.Model) { m.Connection.RecordDisconnected(problem, time.Time{}) })
			continue // try the context's other addresses first, without delay
		}
		if i == 0 && attempt > len(s.cfg.Endpoints) {
			s.updateModel(func(m *model.Model) { m.Connection.RecordDisconnected(problem, time.Time{}) })
			if s.runFallbackConnection(ctx, round) {
				attempt, baseDelay = 0, 0
				delays.Reset()
				continue
			}
			round++
		}
		baseDelay = min(max(2*baseDelay, minRetryDelay), maxRetryDelay)
		wait := min(baseDelay/2+delays.Next()/2, maxRetryDelay)
		s.updateModel(func(m *model.Model) { m.Connection.RecordDisconnected(problem, s.now().Add(wait)) })
		t := time.NewTimer(wait)
		select {
		case <-t.C:
		case <-s.retry:
			t.Stop()
		case <-ctx.Done():
			t.Stop()
		}
	}
	return nil
}

// responseTimeout is the timeout for an agent's first response.
const responseTimeout = 5 * time.Second

// recoverPanic passes a panic to Config.OnPanic. It must be deferred.
func (s *Watcher) recoverPanic() {
	if s.cfg.OnPanic == nil {
		return
	}
	if r := recover(); r != nil {
		s.cfg.OnPanic(r, debug.Stack())
	}
}

// runConnection connects to an agent and returns when the connection is lost, with the reason. It reports whether the
// agent responded. fallbackNode is the node name of a fallback member, or "" for a configured agent.
//
// It requests /v1/agent/self and the stream concurrently, so that dashboard startup takes one round trip instead of
// three.
func (s *Watcher) runConnection(ctx context.Context, c *api.Client, fallbackNode string) (problem *source.Problem, connected bool) {
	connCtx, disconnect := context.WithCancelCause(ctx)
	v := newConnection(s, c, disconnect)
	defer v.wg.Wait()
	defer disconnect(nil)
	stream := v.openStreamAsync(connCtx)
	timeout := responseTimeout
	if fallbackNode != "" {
		timeout = fallbackTimeout
	}
	selfCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var self api.AgentSelf
	m, err := c.GetBlocking(selfCtx, "/v1/agent/self", nil, &self)
	var selfErr *source.Problem
	if err != nil {
		selfErr = source.AsProblem(err, s.now())
		if selfErr.Kind != source.Denied {
			return selfErr, false
		}
		// A token without permission to read the agent may allow other reads.
		self = api.AgentSelf{}
	}
	v.Server = self.Config.Server
	agent, configuredAddr := self.ToAgent(c.Endpoint), ""
	agent.ACL = agent.ACL || selfErr != nil
	switch {
	case fallbackNode == "":
		s.configuredNode = agent.Node
	case agent.Node != "" && agent.Node != fallbackNode:
		return &source.Problem{Kind: source.Other, Text: c.Endpoint.Name + ": expected node " + fallbackNode + ", got " + agent.Node, At: s.now()}, false
	default:
		configuredAddr = s.cfg.Endpoints[0].Name
		v.Spawn(func() { v.failBackWhenReachable(connCtx, disconnect) })
	}
	s.updateModel(func(mod *model.Model) {
		s.client = c
		mod.Connection.Unauthorized = selfErr
		mod.Connection.RecordConnected(c.Endpoint.Name, configuredAddr, agent, m)
	})
	v.Spawn(func() { s.pollTrustedFallbackHosts(connCtx, c.Endpoint) })
	v.run(connCtx, stream)
	cause := context.Cause(connCtx)
	if errors.Is(cause, errFailback) {
		s.updateModel(func(m *model.Model) { m.Connection.RecordFailback() })
		return nil, true
	}
	if !errors.As(cause, &problem) {
		problem = &source.Problem{Kind: source.Unreachable, Text: "connection closed", At: s.now()}
	}
	if fallbackNode != "" {
		s.updateModel(func(m *model.Model) { m.Connection.RecordDisconnected(problem, time.Time{}) })
	}
	return problem, true
}
