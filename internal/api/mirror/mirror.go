// Package mirror continuously replicates KV keys from one datacenter to another.
//
//	datacenter dc1, config/a > this datacenter, config/a
//
// A mirror is one-way: it owns all keys under the target prefix, deletes those that the source does not have, and
// changes no other keys. The leader runs the configured mirrors, and `ctl kv mirror` runs one in the foreground. Rules:
//
//   - It uses only the HTTP API, so it has a token's permissions and works between any two versions.
//   - It stores nothing but the replicated keys. A new leader does one full sync and continues.
//   - Keys are deleted only after the source has listed all its keys. A source that is empty at the first
//     full sync deletes nothing: the prefix may be wrong, or the datacenter new.
//   - The transport must reject a source that has become another cluster; see lineageapi.Guard.
//   - A restore in either datacenter triggers an immediate full sync.
//   - After the first full sync, only changed keys are transferred. A full sync runs every [fullSyncInterval]
//     to correct manual changes in the target. Until then, the state reports a lag.
package mirror

import (
	"context"
	"hash/maphash"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/logging"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

const (
	// fullSyncInterval is how often all keys are compared. A shorter interval transfers all values more often; a longer
	// one leaves manual changes in the target uncorrected for longer.
	fullSyncInterval = 10 * time.Minute
	// driftCheckInterval is the minimum interval between checks for manual changes in the target. The interval is
	// longer while the source does not change: see waitTime.
	driftCheckInterval = 10 * time.Second
	// coalesceDelay is the delay after a sync, so that several changes are transferred at once.
	coalesceDelay = 50 * time.Millisecond
	// Backoff after a failure.
	minBackoff, maxBackoff = 500 * time.Millisecond, 15 * time.Second
)

// Spec defines a mirror.
type Spec struct {
	// Datacenter is the source, and Prefix selects its keys.
	Datacenter, Prefix string
	// Target replaces Prefix in the replicated keys. Neither is empty.
	Target string
	// Token is the ACL token for both datacenters; if empty, the client's is used.
	Token string
}

// State is the state of a mirror.
type State struct {
	Spec
	// Keys is the number of replicated keys.
	Keys int
	// Behind is the time since which the target may differ from the source; zero if it is in sync.
	Behind time.Time
	// Written and Deleted count the target keys changed since the mirror was started.
	Written, Deleted int
	// Err is the reason why the last attempt failed; nil if it succeeded.
	Err error
}

// Lag returns how long the target may have differed from the source.
func (s *State) Lag(now time.Time) time.Duration {
	if s.Behind.IsZero() {
		return 0
	}
	return now.Sub(s.Behind)
}

// Mirror replicates one prefix. Its state may be read concurrently.
type Mirror struct {
	replicator replicator
	log        *slog.Logger
	state      watchable.Value[State]
}

// New returns a mirror whose target is the datacenter of c's agent. With dryRun, it only counts the changes that it
// would make.
func New(spec Spec, c *client.Client, dryRun bool, log *slog.Logger) *Mirror {
	m := &Mirror{log: log.With("datacenter", spec.Datacenter, "prefix", spec.Prefix, "target", spec.Target)}
	m.replicator = replicator{Spec: spec, api: c, log: m.log, dryRun: dryRun, seed: maphash.MakeSeed(), onSourceChange: m.markBehind}
	m.state.Set(State{Spec: spec, Behind: time.Now()})
	return m
}

// State returns the current state, and a channel that is closed when it changes.
func (m *Mirror) State() (State, <-chan struct{}) { return m.state.Watch() }

// markBehind records that the source has changes that are not replicated yet.
func (m *Mirror) markBehind() {
	if m.state.Get().Behind.IsZero() {
		m.state.Update(func(s State) State { s.Behind = time.Now(); return s })
	}
}

// Sync replicates all changes. After the first call, it first waits a limited time for a change.
func (m *Mirror) Sync(ctx context.Context) error {
	began := time.Now()
	err := m.replicator.sync(ctx)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	m.state.Update(func(s State) State {
		s.Written, s.Deleted, s.Err = m.replicator.written, m.replicator.deleted, err
		if m.replicator.replicaHashes != nil {
			s.Keys = len(m.replicator.replicaHashes)
		}
		switch {
		case err == nil && m.replicator.replicaHashes != nil && !m.replicator.drifted:
			s.Behind = time.Time{}
		case s.Behind.IsZero():
			s.Behind = began
		}
		return s
	})
	return err
}

// warnIfTargetDrifted looks for replicated keys that another client has changed. The next full sync corrects them.
func (m *Mirror) warnIfTargetDrifted(ctx context.Context) {
	before := m.replicator.drifted
	if err := m.replicator.detectDrift(ctx); err != nil {
		m.log.Debug("failed to read replicated KV keys, will retry", logging.KeyError, err)
		return
	}
	if m.replicator.drifted && !before {
		m.markBehind()
		m.log.Warn("replicated KV keys were modified by another client and will be overwritten", "within", fullSyncInterval)
	}
}

// Run keeps the target up to date until ctx is done. It retries after failures.
func (m *Mirror) Run(ctx context.Context) {
	for ctx.Err() == nil {
		untilRestore, stop := context.WithCancel(ctx)
		var running sync.WaitGroup
		running.Go(func() { m.syncLoop(untilRestore) })
		m.replicator.awaitTargetRestore(ctx)
		stop()
		running.Wait()
		m.replicator.forceFullSync()
	}
}

// syncLoop syncs until ctx is done; Run cancels it when a snapshot is restored in the target.
func (m *Mirror) syncLoop(ctx context.Context) {
	retry := backoff.New(minBackoff, maxBackoff)
	compared, checked, first, last := time.Now(), time.Now(), true, ""
	for ctx.Err() == nil {
		err := m.Sync(ctx)
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			if err.Error() != last {
				m.log.Warn("failed to replicate KV keys from another datacenter, will retry", logging.KeyError, err)
			}
			last = err.Error()
			backoff.Sleep(ctx, api.ReplicationRetryDelay(err, retry.Next()))
			continue
		}
		if first || last != "" {
			now := m.state.Get()
			m.log.Info("replicated KV keys are up to date", "keys", now.Keys, "written", now.Written, "deleted", now.Deleted)
		}
		first, last = false, ""
		retry.Reset()
		if time.Since(compared) > fullSyncInterval {
			compared = time.Now()
			m.replicator.forceFullSync()
		} else if time.Since(checked) > driftCheckInterval {
			checked = time.Now()
			m.warnIfTargetDrifted(ctx)
		}
		backoff.Sleep(ctx, coalesceDelay)
	}
}

// Manager runs an agent's configured mirrors while it is the leader. Its methods may be called concurrently, except for
// Run.
type Manager struct {
	api    *client.Client
	log    *slog.Logger
	wanted watchable.Value[[]Spec]

	mu      sync.Mutex
	running []*Mirror // in configuration order
}

// NewManager returns a Manager with no mirrors.
func NewManager(transport client.Transport, log *slog.Logger) *Manager {
	return &Manager{api: client.New(transport), log: log.With(logging.KeyComponent, "agent.kv_mirrors")}
}

// SetSpecs replaces the set of mirrors. Unchanged mirrors keep running.
func (m *Manager) SetSpecs(specs []Spec) {
	if !slices.Equal(specs, m.wanted.Get()) {
		m.wanted.Set(specs)
	}
}

// States returns the mirrors' states in configuration order. It is empty unless Run is running.
func (m *Manager) States() []State {
	m.mu.Lock()
	defer m.mu.Unlock()
	list := make([]State, len(m.running))
	for i, one := range m.running {
		list[i], _ = one.State()
	}
	return list
}

// Run runs the mirrors until ctx is done. It always returns nil.
func (m *Manager) Run(ctx context.Context) error {
	var all sync.WaitGroup
	defer all.Wait()
	type running struct {
		*Mirror
		stop func() // cancels the mirror and waits for it
	}
	now := map[Spec]running{}
	defer m.setRunning(nil)
	for {
		specs, changed := m.wanted.Watch()
		for spec, r := range now {
			if !slices.Contains(specs, spec) {
				r.stop() // before starting another one, which may own the same keys
				delete(now, spec)
			}
		}
		list := make([]*Mirror, len(specs))
		for i, spec := range specs {
			if _, ok := now[spec]; !ok {
				one := New(spec, m.api, false, m.log)
				mirrorCtx, cancel := context.WithCancel(ctx)
				done := make(chan struct{})
				now[spec] = running{one, func() { cancel(); <-done }}
				all.Go(func() {
					defer close(done)
					one.Run(mirrorCtx)
				})
			}
			list[i] = now[spec].Mirror
		}
		m.setRunning(list)
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}

func (m *Manager) setRunning(list []*Mirror) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.running = list
}
