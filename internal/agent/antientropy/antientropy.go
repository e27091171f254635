// Package antientropy keeps the catalog's copy of this node current: it compares the registrations
// in package local with those in the catalog, and sends the differences.
//
// A change on this agent is sent at once (a partial sync). A full sync compares everything. It runs
// at the start, when a server appears, after a restore, and about once a minute. In larger clusters
// it runs less often, at random moments, so that the agents do not send at the same time. A failed
// sync is retried with growing pauses.
//
// Rules:
//
//   - Without a difference, nothing is written.
//   - The first sync is a full one, because the catalog decides some properties of this node's
//     services.
//   - A change that the catalog refuses is logged, and not sent again before the next full sync.
//     It does not delay other changes.
//   - A client's registration is sent with the client's token. If that is denied, the agent's token
//     only deregisters it or reports that its checks fail.
//   - If the agent's token cannot read the catalog, changes with a token of their own are still sent,
//     as far as that is safe without a comparison.
//
// Source: the public documentation of anti-entropy.
package antientropy

import (
	"cmp"
	"context"
	"log/slog"
	"math"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/local"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// Config describes a Syncer.
type Config struct {
	// Interval is the shortest time between full syncs; 0 is a minute.
	Interval time.Duration
	// Nodes returns the number of nodes in the cluster, which determines how far full syncs are
	// spread; nil is a small cluster. It must not block.
	Nodes func() int
	// Blocked is called for each write that was refused for lack of permission, with the type of
	// object and operation, such as "service.registration". It may be nil.
	Blocked func(what string)
	// NameTaken is called with the address of another alive agent that has this agent's name at the
	// leader and had it first. It may be nil.
	NameTaken func(address string)
	// ServiceToken returns the token for the agent's own services and checks, which have none: those of
	// configuration files, and those registered before there were ACLs. nil uses that of the agent.
	ServiceToken func() string
	// Logger receives the log; nil discards it.
	Logger *slog.Logger
}

// Syncer sends changes to the catalog. Create it with New and call Run.
type Syncer struct {
	cfg     Config
	state   *local.State
	api     *client.Client
	log     *slog.Logger
	turn    chan struct{} // size 1; full during a sync
	full    chan struct{} // size 1; full if a full sync is requested
	fresh   chan struct{} // size 1; full if a full sync with the newest state of the catalog is requested
	back    chan struct{} // size 1; full if a push reached the catalog after a failure
	known   atomic.Bool   // whether a full sync has succeeded
	failing atomic.Bool   // whether the last sync failed, so that Run retries
	// These fields belong to the goroutine that syncs. synced is the version of the last change that
	// was sent; compared is the last comparison without a difference.
	synced   uint64
	compared comparison
	stuck    bool // whether a sync was denied, or found a conflict, since the last successful full one
}

// New returns a Syncer that sends the registrations in state to the catalog behind api.
func New(cfg Config, state *local.State, api *client.Client) *Syncer {
	if cfg.Interval <= 0 {
		cfg.Interval = time.Minute
	}
	if cfg.Nodes == nil {
		cfg.Nodes = func() int { return 1 }
	}
	if cfg.Blocked == nil {
		cfg.Blocked = func(string) {}
	}
	if cfg.NameTaken == nil {
		cfg.NameTaken = func(string) {}
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	return &Syncer{cfg: cfg, state: state, api: api, log: cfg.Logger, turn: make(chan struct{}, 1), full: make(chan struct{}, 1), fresh: make(chan struct{}, 1), back: make(chan struct{}, 1)}
}

// Times between syncs.
const (
	firstRetry  = time.Second
	retryLimit  = 15 * time.Second
	serverDelay = 3 * time.Second
	// leaderTimeout is the timeout of a push for the question whether there is a leader again.
	leaderTimeout = 250 * time.Millisecond
	// collectTime is how long Run waits for further changes before it sends them together. A Push does
	// not wait.
	collectTime = 10 * time.Millisecond
	// smallCluster is the number of nodes up to which waits are not extended.
	smallCluster = 128
)

// Scale returns the factor for random waits in a cluster: 1 up to 128 nodes, and one more each time
// that number doubles.
func Scale(nodes int) int {
	if nodes <= smallCluster {
		return 1
	}
	return int(math.Ceil(math.Log2(float64(nodes))-math.Log2(smallCluster))) + 1
}

func (s *Syncer) jitter(d time.Duration) time.Duration {
	return rand.N(d * time.Duration(Scale(s.cfg.Nodes())))
}

// Trigger requests a full sync, for example when a server appears. It does not block.
func (s *Syncer) Trigger() {
	select {
	case s.full <- struct{}{}:
	default:
	}
}

// Recheck requests a full sync with the newest state of the catalog, for example when an object of
// this node was removed there. It does not block.
func (s *Syncer) Recheck() {
	select {
	case s.fresh <- struct{}{}:
	default:
	}
}

// Resync is like Recheck, after an event that all agents see, such as a restore. The agents of a large cluster spread their
// syncs over some seconds. It does not block.
func (s *Syncer) Resync() {
	time.AfterFunc(rand.N(1+serverDelay*time.Duration(Scale(s.cfg.Nodes())-1)), s.Recheck)
}

// Push sends the changes of this agent, and returns when the catalog has them or the attempt fails.
// After a failed sync it fails at once if there is still no leader, so that registrations do not
// wait for each other's timeouts; Run sends the changes later. Any number of goroutines may call
// it.
func (s *Syncer) Push(ctx context.Context) error {
	failing := s.failing.Load()
	if failing && !s.hasLeader(ctx) {
		return errFailing
	}
	want := s.state.Changed().Get()
	if err := s.acquire(ctx); err != nil {
		return err
	}
	defer s.release()
	if s.synced >= want && s.state.Unverified() == nil {
		return nil // another push has sent them
	}
	err := s.sync(ctx, sendChanges)
	if failing && err == nil {
		select {
		case s.back <- struct{}{}:
		default:
		}
	}
	return err
}

// hasLeader reports whether there is a leader. A sync that failed just before an election, as when a
// cluster starts, can then be repeated at once.
func (s *Syncer) hasLeader(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	var leader string
	_, err := s.get(ctx, "/v1/status/leader", false, &leader)
	return err == nil && leader != ""
}

var errFailing = failure.New(failure.Unavailable, "the last sync with the catalog failed; it will be retried")

func (s *Syncer) acquire(ctx context.Context) error {
	select {
	case s.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (s *Syncer) release() { <-s.turn }

// compare runs a full sync. The caller holds the turn.
func (s *Syncer) compare(ctx context.Context, stale bool) error {
	a, err := s.ask(ctx, stale)
	if err != nil {
		return err
	}
	if s.known.Load() && s.comparison(a) == s.compared {
		return s.write(ctx) // no difference last time, and no change since
	}
	s.compared = comparison{}
	remote, err := s.read(ctx, a)
	if err != nil {
		return err
	}
	before := s.comparison(a)
	s.state.Compare(remote)
	s.known.Store(true)
	if err := s.write(ctx); err != nil {
		return err
	}
	if s.comparison(a) == before { // every difference counts as a change
		s.compared = before
	}
	return nil
}

// Run syncs until ctx ends.
func (s *Syncer) Run(ctx context.Context, ready func()) error {
	ready()
	retry := backoff.New(firstRetry, retryLimit)
	timer := time.NewTimer(0)
	defer timer.Stop()
	due, reason := compareAll, ""
	for ctx.Err() == nil {
		_, changed := s.state.Changed().Watch()
		err := s.inTurn(ctx, due)
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			wait := retry.Next() * time.Duration(Scale(s.cfg.Nodes()))
			level := slog.LevelWarn
			if failure.Is(err, failure.Conflict) && err.Error() == reason {
				level = slog.LevelDebug // an operator has to solve it, and it was logged before
			}
			reason = err.Error()
			s.log.Log(ctx, level, "the sync with the catalog failed; will retry", logging.KeyDuration, wait, logging.KeyError, err)
			timer.Reset(wait)
			if !failure.Is(err, failure.PermissionDenied) {
				changed = nil // a further change would fail for the same reason
			}
			due = max(due, compareAll)
		case due != sendChanges:
			retry.Reset()
			timer.Reset(s.cfg.Interval + s.jitter(s.cfg.Interval))
			due = sendChanges
		}
		due = s.next(ctx, due, changed, timer)
	}
	return nil
}

// next waits until a sync is due, and returns its extent, which is at least due.
func (s *Syncer) next(ctx context.Context, due extent, changed <-chan struct{}, timer *time.Timer) extent {
	full := s.full
	for {
		select {
		case <-changed:
			backoff.Sleep(ctx, collectTime)
			return due
		case <-timer.C:
			return max(due, compareAll)
		case <-full:
			// Not all agents at the same time; changes do not wait for it.
			timer.Reset(s.jitter(serverDelay))
			full = nil
		case <-s.fresh:
			return compareNewest
		case <-s.back:
			return max(due, compareAll)
		case <-ctx.Done():
			return due
		}
	}
}

// extent is the extent of a sync.
type extent uint8

const (
	sendChanges extent = iota
	compareAll
	compareNewest // linearizable reads
)

func (s *Syncer) inTurn(ctx context.Context, e extent) error {
	if err := s.acquire(ctx); err != nil {
		return err
	}
	defer s.release()
	return s.sync(ctx, e)
}

// sync runs one sync. It is a full one if requested, or if none has succeeded yet. The caller holds
// the turn.
func (s *Syncer) sync(ctx context.Context, e extent) (err error) {
	now := s.state.Changed().Get()
	full := e != sendChanges || !s.known.Load()
	if full {
		err = s.compare(ctx, e != compareNewest)
	} else {
		err = s.write(ctx)
	}
	switch {
	case failure.Is(err, failure.PermissionDenied): // of a read: a denied write is no error
		s.reportStuck("the agent token is denied: " + err.Error())
		items := slices.DeleteFunc(s.state.PendingUncompared(), func(i local.Item) bool { return s.token(&i) == "" })
		err = cmp.Or(s.writeItems(ctx, items), err)
	case failure.Is(err, failure.Conflict):
		s.reportStuck(err.Error())
	case err == nil && full:
		s.stuck = false
		s.state.SetSyncError("")
	}
	if ctx.Err() == nil {
		s.failing.Store(err != nil)
	}
	if err != nil {
		return err
	}
	s.synced = max(s.synced, now)
	if err := s.state.PersistAcknowledged(); err != nil {
		s.log.Warn("cannot write registrations to disk", logging.KeyError, err)
	}
	return nil
}

// reportStuck publishes the reason of a failure when it repeats: a single one is normal while a cluster starts.
func (s *Syncer) reportStuck(reason string) {
	if s.stuck {
		s.state.SetSyncError(reason)
	}
	s.stuck = true
}
