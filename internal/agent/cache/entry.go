package cache

import (
	"context"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint/catalogapi"
	"github.com/ctl-sh/ctl/internal/state/intention"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// content is the parsed content of a response. It is immutable.
type content struct {
	body   *httpapi.SharedBody
	exists bool
	found  *catalogapi.HealthResult // for services, connects and ingresses
	node   *Node                    // for nodes
	rules  *intention.Rules         // for rules
	// virtual is the address, for virtuals.
	virtual netip.Addr

	once    sync.Once
	service *Service // found, in the form that DNS uses
}

// instances returns the instances in the form that DNS uses, or nil if there are none.
func (c *content) instances() *Service {
	if c == nil || !c.exists {
		return nil
	}
	c.once.Do(func() { c.service = newService(c.found.Rows()) })
	return c.service
}

// version is the content of a view between two changes. It is immutable.
type version struct {
	reply
	at        time.Time // when it was received
	epoch     uint64    // increases when the state was replaced, which ends all blocking reads
	confirmed bool      // read linearizably
	// next is closed when there is a newer version or the view has ended.
	next chan struct{}
}

// entry is one view.
type entry struct {
	loaded chan struct{} // closed after the first load; current or err is set then
	err    error         // of the first load

	current atomic.Pointer[version]
	failing atomic.Int64 // Unix time in nanoseconds of the first failure since the last success, or 0
	used    atomic.Bool  // since the last sweep
	waiting atomic.Int64 // number of blocking reads that wait for the next version
	wanted  atomic.Bool  // kept even if the object does not exist
	stop    context.CancelFunc

	idle  int // sweeps without use; guarded by the store's mu
	bytes int // size of the response; guarded by the store's mu

	mu           sync.Mutex
	ended        bool
	linearizable bool               // use linearizable reads
	interrupt    context.CancelFunc // ends a stale read; nil while there is none
}

// publish makes v the current version and wakes all waiting reads.
func (e *entry) publish(v *version) {
	v.next = make(chan struct{})
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.ended {
		close(v.next)
	}
	if old := e.current.Swap(v); old != nil && !e.ended {
		close(old.next)
	}
}

// end stops updates and wakes all waiting reads.
func (e *entry) end() {
	e.stop()
	e.mu.Lock()
	defer e.mu.Unlock()
	if v := e.current.Load(); v != nil && !e.ended {
		close(v.next)
	}
	e.ended = true
}

func (e *entry) isLoaded() bool {
	select {
	case <-e.loaded:
		return true
	default:
		return false
	}
}

func (e *entry) hasEnded() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.ended
}

// confirm makes all further reads of the view linearizable, and interrupts a stale one.
func (e *entry) confirm() {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.linearizable {
		return
	}
	e.linearizable = true
	if e.interrupt != nil {
		e.interrupt()
	}
}

// round returns the context of one request and whether it may be stale.
func (e *entry) round(ctx context.Context) (round context.Context, stale bool, done context.CancelFunc) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.linearizable {
		return ctx, false, func() {}
	}
	round, cancel := context.WithCancel(ctx)
	e.interrupt = cancel
	return round, true, func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		e.interrupt = nil
		cancel()
	}
}

// fails records that the view cannot be updated, and wakes all waiting reads.
func (e *entry) fails(now time.Time) {
	if e.failing.CompareAndSwap(0, now.UnixNano()) {
		v := *e.current.Load()
		e.publish(&v)
	}
}

// failingFor returns the time for which updates have been failing.
func (e *entry) failingFor() time.Duration {
	since := e.failing.Load()
	if since == 0 {
		return 0
	}
	return max(time.Since(time.Unix(0, since)), 1)
}

// tooOld reports whether updates have been failing for longer than limit.
func (e *entry) tooOld(limit time.Duration) bool { return limit > 0 && e.failingFor() > limit }

// age returns the time since v was known to be current.
func (e *entry) age(v *version) time.Duration {
	if v.index == 0 { // there is no blocking query for it
		return time.Since(v.at)
	}
	return e.failingFor()
}

func (e *entry) use() {
	if !e.used.Load() {
		e.used.Store(true)
	}
}

// lookup answers from the view of k, which the first use creates. If the object does not exist, the
// result is nil or has exists unset.
func (s *Store) lookup(ctx context.Context, k key, o Options) (*content, error) {
	if !o.Fresh {
		s.mu.RLock()
		e := s.views[k]
		s.mu.RUnlock()
		if e == nil && o.Wait {
			e, _ = s.begin(k, false, k.strict())
		}
		if e != nil {
			if c, ok, err := e.read(ctx, o); ok || err != nil {
				return c, err
			}
		}
	}
	if !o.Wait {
		return nil, ErrNotHere
	}
	return s.direct(ctx, k, !o.Fresh && o.MaxStale == 0 && !k.strict())
}

// read returns the content of the view. If o allows it, it waits for the first load. It returns
// false if the view cannot answer.
func (e *entry) read(ctx context.Context, o Options) (c *content, ok bool, err error) {
	select {
	case <-e.loaded:
	default:
		if !o.Wait {
			return nil, false, nil
		}
		select {
		case <-e.loaded:
		case <-ctx.Done():
			return nil, false, context.Cause(ctx)
		}
	}
	if e.err != nil {
		return nil, false, e.err
	}
	if e.tooOld(o.MaxStale) {
		return nil, false, nil
	}
	e.use()
	return e.current.Load().content, true, nil
}

// direct sends one request without storing the response.
func (s *Store) direct(ctx context.Context, k key, stale bool) (*content, error) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.LoadTimeout)
	defer cancel()
	got, err := s.load(ctx, k, stale)
	return got.content, err
}

// load sends one request; the number of concurrent loads is limited.
func (s *Store) load(ctx context.Context, k key, stale bool) (reply, error) {
	select {
	case s.loads <- struct{}{}:
		defer func() { <-s.loads }()
		return s.request(ctx, k, 0, stale, nil)
	case <-ctx.Done():
		return reply{}, failure.Wrap(failure.Timeout, context.Cause(ctx))
	}
}

// maxKeyBytes is the maximum size of the names in the key of a view. MaxBytes counts only responses, and a client chooses the
// key.
const maxKeyBytes = 2 << 10

// begin returns the view of k, and whether it had been loaded before. If there is none, it creates
// it and starts the first load. wanted keeps the view even if the object does not exist; confirm
// makes a new view linearizable from the first update on. It returns nil if there is no space for
// another view.
func (s *Store) begin(k key, wanted, confirm bool) (e *entry, here bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e := s.views[k]; e != nil {
		if wanted {
			e.wanted.Store(true)
		}
		return e, e.isLoaded()
	}
	if s.running == nil || len(s.views) >= s.cfg.MaxViews || len(k.name)+len(k.dc)+len(k.token) > maxKeyBytes {
		return nil, false
	}
	ctx, cancel := context.WithCancel(s.running)
	e = &entry{loaded: make(chan struct{}), stop: cancel, linearizable: confirm}
	e.wanted.Store(wanted)
	s.views[k] = e
	s.wg.Go(func() {
		defer s.remove(k, e)
		s.run(ctx, k, e)
	})
	return e, false
}

// run loads a view and keeps it up to date until ctx ends.
func (s *Store) run(ctx context.Context, k key, e *entry) {
	ctx = client.TrackCluster(ctx)
	loading, cancel := context.WithTimeout(ctx, s.cfg.LoadTimeout)
	got, err := s.load(loading, k, !k.strict())
	cancel()
	e.err = err
	stays := err == nil && s.store(e, got, false)
	// If the object does not exist or the load failed, waiting reads get this result, and the next
	// lookup loads again.
	if stays = stays && (got.exists || e.wanted.Load()); !stays {
		s.remove(k, e)
	}
	close(e.loaded)
	if stays {
		s.follow(ctx, k, e)
	}
}

// store makes the response the view's current version. It returns false if the views have become
// too large.
func (s *Store) store(e *entry, got reply, confirmed bool) bool {
	v := &version{reply: got, at: time.Now(), confirmed: confirmed}
	if old := e.current.Load(); old != nil {
		v.epoch = old.epoch
		// A lower index comes from another cluster.
		if got.index < old.index || got.restored != old.restored {
			v.epoch++
		}
	}
	e.publish(v)
	size := 0
	if got.body != nil {
		size = len(got.body.Bytes())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if e.hasEnded() {
		return false
	}
	s.bytes += size - e.bytes
	e.bytes = size
	return s.bytes <= s.cfg.MaxBytes
}

// follow keeps e up to date until ctx ends, access is denied or the views become too large.
func (s *Store) follow(ctx context.Context, k key, e *entry) {
	ctx = httpapi.WithBackgroundRetry(ctx) // retries as soon as a server is back
	ask := func(ctx context.Context, index uint64) (update, uint64, error) {
		u, err := s.next(ctx, k, e, index)
		return u, u.index, err
	}
	for u, err := range client.Watch(ctx, e.current.Load().index, backoff.New(time.Second, 30*time.Second), ask) {
		switch {
		case failure.Is(err, failure.PermissionDenied):
			return
		case err != nil:
			e.fails(time.Now())
			s.cfg.Logger.Debug("could not update a view", "name", k.name, logging.KeyError, err)
			if !u.stale && !s.refresh(ctx, k, e) {
				return
			}
		default:
			e.failing.Store(0)
			if !s.store(e, u.reply, !u.stale) {
				return
			}
		}
	}
}

// update is the result of one round of the blocking query. stale is set if any server may have
// answered.
type update struct {
	reply
	stale bool
}

// next requests the version of e after index; 0 does not wait for a change.
func (s *Store) next(ctx context.Context, k key, e *entry, index uint64) (update, error) {
	for {
		old := e.current.Load()
		round, stale, done := e.round(ctx)
		if !stale && !old.confirmed {
			index = 0 // the next request must not block
		}
		got, err := s.request(round, k, index, stale, old.content)
		if err == nil && stale && got.index < old.index {
			// The server lags behind, or the state was restored from an older one. Only the leader
			// knows which.
			stale = false
			got, err = s.request(round, k, 0, stale, old.content)
		}
		interrupted := round.Err() != nil
		done()
		if !interrupted || ctx.Err() != nil {
			return update{got, stale}, err
		}
	}
}

// refresh reads from any server while there is no leader, for clients that allow stale data. It
// ignores a server that lags behind. It returns false if the views have become too large.
func (s *Store) refresh(ctx context.Context, k key, e *entry) bool {
	old := e.current.Load()
	got, err := s.request(ctx, k, 0, true, old.content)
	return err != nil || got.index < old.index || s.store(e, got, false)
}

// remove deletes e, if it is still there, and wakes its waiting reads.
func (s *Store) remove(k key, e *entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.drop(k, e)
}

// drop ends e. mu is held.
func (s *Store) drop(k key, e *entry) {
	if s.views[k] == e {
		delete(s.views, k)
	}
	s.bytes -= e.bytes
	e.bytes = 0
	e.end()
}

// idleSweeps is the number of sweeps without use after which a view is deleted. A view of an object
// that does not exist is deleted by the first one. Rules are kept for a day or more: a service that is
// rarely called must accept calls even while no server can be reached.
const (
	idleSweeps      = 5
	idleSweepsRules = 288 * idleSweeps
)

func (s *Store) dropIdle() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for k, e := range s.views {
		e.idle++
		if e.used.Swap(false) || e.waiting.Load() > 0 {
			e.idle = 0
		}
		limit := idleSweeps
		if k.kind == rules {
			limit = idleSweepsRules
		}
		if v := e.current.Load(); v != nil && !v.exists {
			limit = 1
		}
		if e.idle >= limit {
			s.drop(k, e)
		}
	}
	for k, r := range s.results {
		if time.Since(r.used) >= s.cfg.IdleAfter {
			s.dropResult(k)
		}
	}
}
