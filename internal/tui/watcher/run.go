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

	changed chan struct{}
	wanted  chan struct{} // the interest has changed
	again   chan struct{} // Retry was called

	mu       sync.Mutex
	at       time.Time // start of the current change, which is the time of all its events
	model    *model.Model
	interest source.Interest
	acting   *api.Client     // client for actions; nil before the first connection
	own      string          // node of the configured agent; only used by Run
	peers    map[string]bool // hosts of the Raft configuration; never modified

	signalled bool      // a signal was sent, or is scheduled, since the last Current
	last      time.Time // time of the last signal
	timer     *time.Timer
}

// New returns a Watcher that is not running. It fails if there is no endpoint.
func New(cfg Config) (*Watcher, error) {
	if len(cfg.Endpoints) == 0 {
		return nil, errors.New("no address of an agent is configured")
	}
	if cfg.Pause == 0 {
		cfg.Pause = 16 * time.Millisecond
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	s := &Watcher{
		cfg: cfg, now: cfg.Now, at: cfg.Now(),
		changed: make(chan struct{}, 1), wanted: make(chan struct{}, 1), again: make(chan struct{}, 1),
	}
	s.model = model.New(func() time.Time { return s.at })
	s.timer = time.AfterFunc(time.Hour, s.signal)
	s.timer.Stop()
	c := s.model.Connection
	c.Since, c.Context, c.Datacenter = s.now(), cfg.Context, cfg.Datacenter
	c.Address, c.Others = s.addresses(0)
	c.SetReadOnly(cfg.ReadOnly)
	return s, nil
}

// addresses returns the address of the i-th endpoint, and the others.
func (s *Watcher) addresses(i int) (address string, others []string) {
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
	s.signalled = false
	return s.model.Current()
}

// Changed implements Feed.
func (s *Watcher) Changed() <-chan struct{} { return s.changed }

// update changes the model and signals it.
func (s *Watcher) update(change func(m *model.Model)) {
	s.change(func() bool {
		change(s.model)
		return true
	})
}

// change changes the model, and signals it if change returns true. It returns false if the changed
// data is not visible; it is then drawn with the next change.
func (s *Watcher) change(change func() (tell bool)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.model.Version
	s.at = s.now()
	if tell := change(); s.model.Version == before || s.signalled || !tell {
		return
	}
	s.signalled = true
	if wait := s.cfg.Pause - s.at.Sub(s.last); wait > 0 {
		s.timer.Reset(wait)
		return
	}
	s.give()
}

// signal is called by the timer.
func (s *Watcher) signal() {
	defer s.caught()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.give()
}

func (s *Watcher) give() {
	s.last = s.now()
	select {
	case s.changed <- struct{}{}:
	default: // the last signal was not received yet and also covers this change
	}
}

// SetInterest implements Feed.
func (s *Watcher) SetInterest(in source.Interest) {
	in.Prefixes = slices.Clone(in.Prefixes)
	s.update(func(m *model.Model) {
		s.interest = in
		m.SetInterest(m.WithAlwaysWatched(in))
	})
	poke(s.wanted)
}

// wish returns the data to read: the current interest and the lists that are always followed.
func (s *Watcher) wish() source.Interest {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.model.WithAlwaysWatched(s.interest)
}

func poke(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// Retry implements Feed.
func (s *Watcher) Retry() { poke(s.again) }

// DismissOutageSummary implements Feed.
func (s *Watcher) DismissOutageSummary() {
	s.update(func(m *model.Model) { m.Connection.ClearOutageSummary() })
}

// SetReadOnly implements Feed.
func (s *Watcher) SetReadOnly(reason string) {
	s.update(func(m *model.Model) { m.Connection.SetReadOnly(reason) })
}

// The pauses between attempts to connect.
const (
	firstRetry = 250 * time.Millisecond
	lastRetry  = 10 * time.Second
)

// Run watches the cluster until ctx ends, and reconnects if necessary. It returns nil.
func (s *Watcher) Run(ctx context.Context) error {
	defer s.caught()
	defer s.timer.Stop()
	pauses := backoff.New(firstRetry, lastRetry)
	var steady time.Duration // pause before random jitter, of which at least half is waited
	round := 0               // number of times that no other member responded
	for i, attempt := 0, 1; ctx.Err() == nil; attempt++ {
		ep := s.cfg.Endpoints[i]
		s.update(func(m *model.Model) {
			address, others := s.addresses(i)
			m.Connection.RecordAttempt(address, others, attempt)
		})
		began := s.now()
		problem, _ := s.connect(ctx, api.NewClient(ep, s.cfg.Datacenter, s.cfg.TokenSource, s.now), "")
		if ctx.Err() != nil {
			return nil
		}
		if s.now().Sub(began) > lastRetry {
			attempt = 0
			pauses.Reset()
			steady = 0
		}
		i = (i + 1) % len(s.cfg.Endpoints)
		if i != 0 && attempt < len(s.cfg.Endpoints) {
			s.update(func(m *model.Model) { m.Connection.RecordDisconnected(problem, time.Time{}) })
			continue // try the context's other addresses first, without a pause
		}
		if i == 0 && attempt > len(s.cfg.Endpoints) {
			s.update(func(m *model.Model) { m.Connection.RecordDisconnected(problem, time.Time{}) })
			if s.replaceAgent(ctx, round) {
				attempt, steady = 0, 0
				pauses.Reset()
				continue
			}
			round++
		}
		steady = min(max(2*steady, firstRetry), lastRetry)
		wait := min(steady/2+pauses.Next()/2, lastRetry)
		s.update(func(m *model.Model) { m.Connection.RecordDisconnected(problem, s.now().Add(wait)) })
		t := time.NewTimer(wait)
		select {
		case <-t.C:
		case <-s.again:
			t.Stop()
		case <-ctx.Done():
			t.Stop()
		}
	}
	return nil
}

// selfTimeout is the maximum time for the first response of an agent.
const selfTimeout = 5 * time.Second

// caught reports a panic of the goroutine that defers it.
func (s *Watcher) caught() {
	if s.cfg.Fault == nil {
		return
	}
	if r := recover(); r != nil {
		s.cfg.Fault(r, debug.Stack())
	}
}

// connect connects to an agent and returns when the connection is lost, with the reason. It reports
// whether the agent responded. member is the node name of a member that replaces the configured agents,
// or "" for one of these.
//
// It requests the agent's properties and the stream at the same time, so that the start of the
// dashboard takes one round trip instead of three.
func (s *Watcher) connect(ctx context.Context, c *api.Client, member string) (problem *source.Problem, connected bool) {
	visiting, lose := context.WithCancelCause(ctx)
	v := newConnection(s, c, lose)
	defer v.wg.Wait()
	defer lose(nil)
	stream := v.openEarly(visiting)
	patience := selfTimeout
	if member != "" {
		patience = substituteTimeout
	}
	greeting, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var self api.AgentSelf
	m, err := c.GetBlocking(greeting, "/v1/agent/self", nil, &self)
	var refusal *source.Problem
	if err != nil {
		refusal = source.AsProblem(err, s.now())
		if refusal.Kind != source.Denied {
			return refusal, false
		}
		// A token without permission to read the agent may allow other reads.
		self = api.AgentSelf{}
	}
	v.Server = self.Config.Server
	agent, instead := self.ToAgent(c.Endpoint), ""
	agent.ACL = agent.ACL || refusal != nil
	switch {
	case member == "":
		s.own = agent.Node
	case agent.Node != "" && agent.Node != member:
		return &source.Problem{Kind: source.Other, Text: c.Endpoint.Name + " is not " + member + " but " + agent.Node, At: s.now()}, false
	default:
		instead = s.cfg.Endpoints[0].Name
		v.Spawn(func() { v.awaitOwn(visiting, lose) })
	}
	s.update(func(known *model.Model) {
		s.acting = c
		known.Connection.Unauthorized = refusal
		known.Connection.RecordConnected(c.Endpoint.Name, instead, agent, m)
	})
	v.Spawn(func() { s.watchPeers(visiting, c.Endpoint) })
	v.run(visiting, stream)
	cause := context.Cause(visiting)
	if errors.Is(cause, errOwn) {
		s.update(func(m *model.Model) { m.Connection.RecordFailback() })
		return nil, true
	}
	if !errors.As(cause, &problem) {
		problem = &source.Problem{Kind: source.Unreachable, Text: "the connection ended", At: s.now()}
	}
	if member != "" {
		s.update(func(m *model.Model) { m.Connection.RecordDisconnected(problem, time.Time{}) })
	}
	return problem, true
}
