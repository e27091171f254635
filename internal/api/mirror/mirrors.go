// Package mirror copies keys of one datacenter to another, and keeps the copies up to date.
//
//	datacenter dc1, config/a  >  this datacenter, config/a
//
// A mirror works in one direction: it owns all keys that begin with the prefix of the copies, deletes those that the
// source does not have, and changes no other keys. The leader runs the mirrors of the configuration, and
// `ctl kv mirror` runs one in the foreground. Rules:
//
//   - It uses only the HTTP API, so it has the rights of a token, and works between any two versions.
//   - It stores nothing but the copies. A new leader compares all keys once, and continues.
//   - Keys are deleted only if the source has sent the names of all its keys. A source that has none at the first
//     comparison deletes nothing: the prefix may be wrong, or the datacenter new.
//   - The transport must reject a source that has become another cluster; see lineageapi.Guard.
//   - After a restore in either datacenter, all keys are compared at once.
//   - After the first comparison, only changed keys are transferred. All keys are compared again after [compareEvery], so
//     that copies that were changed by hand are corrected. Until then, the state contains a lag.
package mirror

import (
	"context"
	"hash/maphash"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/server/endpoint/lineageapi"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/logging"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

const (
	// compareEvery is the interval at which all keys are compared again. Shorter transfers all values more often; longer
	// leaves copies that were changed by hand for longer.
	compareEvery = 10 * time.Minute
	// checkEvery is the minimum interval at which the mirror looks for copies that were changed by hand. The interval is
	// longer while the source does not change: see waitTime.
	checkEvery = 10 * time.Second
	// collectTime is the pause after changes, so that several are transferred at once.
	collectTime = 50 * time.Millisecond
	// Pauses after a failure.
	minPause, maxPause = 500 * time.Millisecond, 15 * time.Second
)

// Spec defines a mirror.
type Spec struct {
	// Datacenter is the source, and Prefix the beginning of its keys.
	Datacenter, Prefix string
	// Target is the beginning of the copies, which replaces Prefix. Neither is empty.
	Target string
	// Token is the secret for both datacenters; empty uses that of the client.
	Token string
}

// State is the state of a mirror.
type State struct {
	Spec
	// Keys is the number of copies.
	Keys int
	// Behind is the time since which the copies may differ from the source; zero if they are equal.
	Behind time.Time
	// Written and Deleted count the changed copies since the mirror was started.
	Written, Deleted int
	// Err is the reason why the last attempt failed; nil if it succeeded.
	Err error
}

// Lag returns the time since which the copies may differ from the source.
func (s *State) Lag(now time.Time) time.Duration {
	if s.Behind.IsZero() {
		return 0
	}
	return now.Sub(s.Behind)
}

// Mirror is one mirror. Its state may be read concurrently.
type Mirror struct {
	copier copier
	log    *slog.Logger
	state  watchable.Value[State]
}

// New returns a mirror whose target is the datacenter of the agent that api belongs to. With dry, it only counts the
// changes that it would make.
func New(spec Spec, api *client.Client, dry bool, log *slog.Logger) *Mirror {
	m := &Mirror{log: log.With("datacenter", spec.Datacenter, "prefix", spec.Prefix, "target", spec.Target)}
	m.copier = copier{Spec: spec, api: api, log: m.log, dry: dry, seed: maphash.MakeSeed(), changed: m.behind}
	m.state.Set(State{Spec: spec, Behind: time.Now()})
	return m
}

// State returns the current state, and a channel that is closed when it changes.
func (m *Mirror) State() (State, <-chan struct{}) { return m.state.Watch() }

// behind records that the source has changes that are not copied yet.
func (m *Mirror) behind() {
	if m.state.Get().Behind.IsZero() {
		m.state.Update(func(s State) State { s.Behind = time.Now(); return s })
	}
}

// Sync copies all changes. After the first time, it waits for one first, for some time at most.
func (m *Mirror) Sync(ctx context.Context) error {
	began := time.Now()
	err := m.copier.sync(ctx)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	m.state.Update(func(s State) State {
		s.Written, s.Deleted, s.Err = m.copier.written, m.copier.deleted, err
		if m.copier.copied != nil {
			s.Keys = len(m.copier.copied)
		}
		switch {
		case err == nil && m.copier.copied != nil && !m.copier.differs:
			s.Behind = time.Time{}
		case s.Behind.IsZero():
			s.Behind = began
		}
		return s
	})
	return err
}

// check looks for copies that another client has changed. They are corrected by the next comparison of all keys.
func (m *Mirror) check(ctx context.Context) {
	before := m.copier.differs
	if err := m.copier.checkTarget(ctx); err != nil {
		m.log.Debug("could not read the copies of another datacenter's keys; will retry", logging.KeyError, err)
		return
	}
	if m.copier.differs && !before {
		m.behind()
		m.log.Warn("another client has changed copies of another datacenter's keys; they will be corrected", "within", compareEvery)
	}
}

// Run keeps the copies up to date until ctx ends. It retries after failures.
func (m *Mirror) Run(ctx context.Context) {
	for ctx.Err() == nil {
		untilRestore, stop := context.WithCancel(ctx)
		var running sync.WaitGroup
		running.Go(func() { m.follow(untilRestore) })
		m.copier.awaitTargetRestore(ctx)
		stop()
		running.Wait()
		m.copier.reset()
	}
}

// follow is Run for as long as no snapshot is restored in the target.
func (m *Mirror) follow(ctx context.Context) {
	pauses := backoff.New(minPause, maxPause)
	compared, checked, first, last := time.Now(), time.Now(), true, ""
	for ctx.Err() == nil {
		err := m.Sync(ctx)
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			if err.Error() != last {
				m.log.Warn("could not copy the keys of another datacenter; will retry", logging.KeyError, err)
			}
			last = err.Error()
			backoff.Sleep(ctx, lineageapi.RetryDelay(err, pauses.Next()))
			continue
		}
		if first || last != "" {
			now := m.state.Get()
			m.log.Info("the copies of another datacenter's keys are up to date", "keys", now.Keys, "written", now.Written, "deleted", now.Deleted)
		}
		first, last = false, ""
		pauses.Reset()
		if time.Since(compared) > compareEvery {
			compared = time.Now()
			m.copier.reset()
		} else if time.Since(checked) > checkEvery {
			checked = time.Now()
			m.check(ctx)
		}
		backoff.Sleep(ctx, collectTime)
	}
}

// Mirrors runs the mirrors of an agent's configuration while it leads. Its methods may be called concurrently, except
// for Run.
type Mirrors struct {
	api    *client.Client
	log    *slog.Logger
	wanted watchable.Value[[]Spec]

	mu      sync.Mutex
	running []*Mirror // in the order of the configuration
}

// NewMirrors returns Mirrors without any.
func NewMirrors(api client.Transport, log *slog.Logger) *Mirrors {
	return &Mirrors{api: client.New(api), log: log.With(logging.KeyComponent, "agent.kv_mirrors")}
}

// Set replaces the mirrors. Those that do not change continue.
func (m *Mirrors) Set(specs []Spec) {
	if !slices.Equal(specs, m.wanted.Get()) {
		m.wanted.Set(specs)
	}
}

// States returns the states of the mirrors, in the order of the configuration. There are none while Run does not run.
func (m *Mirrors) States() []State {
	m.mu.Lock()
	defer m.mu.Unlock()
	list := make([]State, len(m.running))
	for i, one := range m.running {
		list[i], _ = one.State()
	}
	return list
}

// Run runs the mirrors until ctx ends. It always returns nil.
func (m *Mirrors) Run(ctx context.Context) error {
	var all sync.WaitGroup
	defer all.Wait()
	type running struct {
		*Mirror
		stop func() // ends it, and waits
	}
	now := map[Spec]running{}
	defer m.set(nil)
	for {
		specs, changed := m.wanted.Watch()
		for spec, r := range now {
			if !slices.Contains(specs, spec) {
				r.stop() // before another one begins, whose keys may be the same
				delete(now, spec)
			}
		}
		list := make([]*Mirror, len(specs))
		for i, spec := range specs {
			if _, ok := now[spec]; !ok {
				one := New(spec, m.api, false, m.log)
				own, cancel := context.WithCancel(ctx)
				ended := make(chan struct{})
				now[spec] = running{one, func() { cancel(); <-ended }}
				all.Go(func() {
					defer close(ended)
					one.Run(own)
				})
			}
			list[i] = now[spec].Mirror
		}
		m.set(list)
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}

func (m *Mirrors) set(list []*Mirror) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.running = list
}
