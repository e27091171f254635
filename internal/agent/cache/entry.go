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
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// content is the parsed content of a response. It is immutable.
type content struct {
	body       *httpapi.SharedBody // nil if found came from a subscription
	exists     bool
	found      *catalogapi.HealthResult // for kindService, kindConnect and kindIngress
	node       *Node                    // for kindNode
	intentions *intention.Rules         // for kindIntentions
	// virtualIP is set for kindVirtualIP.
	virtualIP netip.Addr

	once sync.Once
	// service is found, in the form that DNS uses. Until once has run, it is that of an earlier version, or nil.
	service atomic.Pointer[Service]
}

// dnsService returns the instances in the form that DNS uses, or nil if there are none.
func (c *content) dnsService() *Service {
	if c == nil || !c.exists {
		return nil
	}
	c.once.Do(func() { c.service.Store(newService(c.found.Rows(), c.service.Load())) })
	return c.service.Load()
}

// version is an entry's content between two changes. It is immutable.
type version struct {
	reply
	receivedAt time.Time
	epoch      uint64 // increases when the state was replaced, which wakes all blocking queries
	confirmed  bool   // read linearizably
	// next is closed when there is a newer version or the entry is closed.
	next chan struct{}
}

// entry is one cached response, kept current by a subscription or a blocking query.
type entry struct {
	loaded chan struct{} // closed after the first load; current or err is set then
	err    error         // of the first load

	current       atomic.Pointer[version]
	failingSince  atomic.Int64 // Unix time in nanoseconds of the first failure since the last success, or 0
	used          atomic.Bool  // since the last sweep
	waiting       atomic.Int64 // number of blocking reads that wait for the next version
	keepIfMissing atomic.Bool  // kept even if the object does not exist
	pins          atomic.Int64 // see Store.pinEntry; changed only under the store's mu
	stop          context.CancelFunc

	idle  int // sweeps without use; guarded by the store's mu
	bytes int // size of the response; guarded by the store's mu

	mu           sync.Mutex
	closed       bool
	linearizable bool               // use linearizable reads
	interrupt    context.CancelFunc // cancels a stale read; nil while there is none
}

// publishVersion makes v the current version and wakes all waiting reads.
func (e *entry) publishVersion(v *version) {
	if old := e.current.Load(); old != nil && old.content != nil && v.content != nil && v.exists {
		v.service.CompareAndSwap(nil, old.service.Load())
	}
	v.next = make(chan struct{})
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed {
		close(v.next)
	}
	if old := e.current.Swap(v); old != nil && !e.closed {
		close(old.next)
	}
}

// close stops updates and wakes all waiting reads.
func (e *entry) close() {
	e.stop()
	e.mu.Lock()
	defer e.mu.Unlock()
	if v := e.current.Load(); v != nil && !e.closed {
		close(v.next)
	}
	e.closed = true
}

func (e *entry) isLoaded() bool {
	select {
	case <-e.loaded:
		return true
	default:
		return false
	}
}

func (e *entry) isClosed() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.closed
}

// switchToLinearizable makes all further reads for the entry linearizable, and interrupts a stale one.
func (e *entry) switchToLinearizable() {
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

// beginQuery returns the context for one request and whether it may be stale.
func (e *entry) beginQuery(ctx context.Context) (round context.Context, stale bool, done context.CancelFunc) {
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

// markFailing records that the entry cannot be updated, and wakes all waiting reads.
func (e *entry) markFailing(now time.Time) {
	if e.failingSince.CompareAndSwap(0, now.UnixNano()) {
		v := *e.current.Load()
		e.publishVersion(&v)
	}
}

// failingFor returns the time for which updates have been failing.
func (e *entry) failingFor() time.Duration {
	since := e.failingSince.Load()
	if since == 0 {
		return 0
	}
	return max(time.Since(time.Unix(0, since)), 1)
}

// failingLongerThan reports whether updates have been failing for longer than limit.
func (e *entry) failingLongerThan(limit time.Duration) bool {
	return limit > 0 && e.failingFor() > limit
}

// versionAge returns the time since v was known to be current.
func (e *entry) versionAge(v *version) time.Duration {
	if v.index == 0 { // there is no blocking query for it
		return time.Since(v.receivedAt)
	}
	return e.failingFor()
}

func (e *entry) markUsed() {
	if !e.used.Load() {
		e.used.Store(true)
	}
}

// lookupContent returns the content of k's entry, which the first use creates. If the object does not exist, the result
// is nil or has exists unset.
func (s *Store) lookupContent(ctx context.Context, k key, o Options) (*content, error) {
	if !o.Fresh {
		s.mu.RLock()
		e := s.entries[k]
		s.mu.RUnlock()
		if e == nil && o.Wait {
			e, _ = s.getOrStartEntry(k, false, k.requiresLeader())
		}
		if e != nil {
			if c, ok, err := e.readContent(ctx, o); ok || err != nil {
				return c, err
			}
		}
	}
	if !o.Wait {
		return nil, ErrNotCached
	}
	return s.fetchUncached(ctx, k, !o.Fresh && o.MaxStale == 0 && !k.requiresLeader())
}

// readContent returns the entry's content. If o allows it, it waits for the first load. It returns false if the entry
// cannot serve the read.
func (e *entry) readContent(ctx context.Context, o Options) (c *content, ok bool, err error) {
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
	if e.failingLongerThan(o.MaxStale) {
		return nil, false, nil
	}
	e.markUsed()
	return e.current.Load().content, true, nil
}

// fetchUncached sends one request without storing the response.
func (s *Store) fetchUncached(ctx context.Context, k key, allowStale bool) (*content, error) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.LoadTimeout)
	defer cancel()
	got, err := s.fetchWithConcurrencyLimit(ctx, k, allowStale)
	return got.content, err
}

// fetchWithConcurrencyLimit sends one request; the number of concurrent loads is limited.
func (s *Store) fetchWithConcurrencyLimit(ctx context.Context, k key, allowStale bool) (reply, error) {
	select {
	case s.loads <- struct{}{}:
		defer func() { <-s.loads }()
		return s.fetchReply(ctx, k, 0, allowStale, nil)
	case <-ctx.Done():
		return reply{}, failure.Wrap(failure.Timeout, context.Cause(ctx))
	}
}

// maxKeyBytes is the maximum size of the names in a key. MaxBytes counts only responses, and a client chooses the key.
const maxKeyBytes = 2 << 10

// getOrStartEntry returns k's entry, and whether it was already loaded. If there is none, it creates it and starts the
// first load. keepIfMissing keeps the entry even if the object does not exist; linearizable makes a new entry
// linearizable from the first update on. It returns nil if the cache is full.
func (s *Store) getOrStartEntry(k key, keepIfMissing, linearizable bool) (e *entry, wasLoaded bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e := s.entries[k]; e != nil {
		if keepIfMissing {
			e.keepIfMissing.Store(true)
		}
		return e, e.isLoaded()
	}
	full := len(s.entries)-s.pinned >= s.cfg.MaxEntries
	if s.running == nil || full || len(k.name)+len(k.dc)+len(k.token) > maxKeyBytes {
		return nil, false
	}
	e = &entry{linearizable: linearizable}
	e.keepIfMissing.Store(keepIfMissing)
	s.startEntryLocked(k, e)
	return e, false
}

// startEntryLocked adds a new entry and starts its first load. The caller holds mu.
func (s *Store) startEntryLocked(k key, e *entry) {
	ctx, cancel := context.WithCancel(s.running)
	e.loaded, e.stop = make(chan struct{}), cancel
	s.entries[k] = e
	s.wg.Go(func() {
		defer s.removeEntry(k, e)
		s.loadAndWatchEntry(ctx, k, e)
	})
}

// loadEntry does the first read of an entry. For a pinned one, it neither times out nor takes one of the MaxLoads: a
// proxy's upstreams in an unreachable datacenter would keep them all busy.
func (s *Store) loadEntry(ctx context.Context, k key, e *entry) (reply, error) {
	if e.pins.Load() > 0 {
		return s.fetchReply(ctx, k, 0, !k.requiresLeader(), nil)
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.LoadTimeout)
	defer cancel()
	return s.fetchWithConcurrencyLimit(ctx, k, !k.requiresLeader())
}

// loadAndWatchEntry loads an entry and keeps it up to date until ctx is canceled.
func (s *Store) loadAndWatchEntry(ctx context.Context, k key, e *entry) {
	ctx = client.TrackCluster(ctx)
	got, err := s.loadEntry(ctx, k, e)
	e.err = err
	keep := err == nil && s.storeVersion(e, got, false)
	// If the object does not exist or the load failed, waiting reads get this result, and the next
	// lookup loads again.
	if keep = keep && (got.exists || e.keepIfMissing.Load()); !keep {
		s.removeEntry(k, e)
	}
	close(e.loaded)
	if keep {
		s.keepEntryCurrent(ctx, k, e)
	}
}

// storeVersion makes the response the entry's current version. It returns false if the cache has become too large.
func (s *Store) storeVersion(e *entry, got reply, linearizable bool) bool {
	v := &version{reply: got, receivedAt: time.Now(), confirmed: linearizable}
	if old := e.current.Load(); old != nil {
		v.epoch = old.epoch
		// A lower index comes from another cluster. Other instances at the same index are due to other permissions.
		if got.index < old.index || got.restored != old.restored || got.index == old.index && got.found != old.found {
			v.epoch++
		}
	}
	e.publishVersion(v)
	size := 0
	if got.found != nil {
		size = got.found.Size()
	} else if got.body != nil {
		size = len(got.body.Bytes())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if e.isClosed() {
		return false
	}
	if e.pins.Load() > 0 {
		e.bytes = size
		return true
	}
	s.bytes += size - e.bytes
	e.bytes = size
	return s.bytes <= s.cfg.MaxBytes
}

// watchEntry keeps e up to date with blocking queries until ctx is canceled, access is denied or the cache becomes too large.
func (s *Store) watchEntry(ctx context.Context, k key, e *entry) {
	ctx = httpapi.WithBackgroundRetry(ctx) // retries as soon as a server is back
	fetch := func(ctx context.Context, index uint64) (queryUpdate, uint64, error) {
		u, err := s.fetchNextVersion(ctx, k, e, index)
		return u, u.index, err
	}
	for u, err := range client.Watch(ctx, e.current.Load().index, newEntryBackoff(e), fetch) {
		switch {
		case failure.Is(err, failure.PermissionDenied):
			return
		case err != nil:
			e.markFailing(time.Now())
			s.cfg.Logger.Debug("failed to refresh cache entry", "name", k.name, logging.KeyError, err)
			if !u.stale && !s.refreshWithStaleRead(ctx, k, e) {
				return
			}
		default:
			e.failingSince.Store(0)
			if !s.storeVersion(e, u.reply, !u.stale) {
				return
			}
		}
	}
}

// queryUpdate is the result of one round of the blocking query. stale is set if it came from a stale read.
type queryUpdate struct {
	reply
	stale bool
}

// fetchNextVersion requests the version of e after waitIndex; 0 does not wait for a change.
func (s *Store) fetchNextVersion(ctx context.Context, k key, e *entry, waitIndex uint64) (queryUpdate, error) {
	for {
		old := e.current.Load()
		round, stale, done := e.beginQuery(ctx)
		if !stale && !old.confirmed {
			waitIndex = 0 // the next request must not block
		}
		got, err := s.fetchReply(round, k, waitIndex, stale, old.content)
		if err == nil && stale && got.index < old.index {
			// The server lags behind, or the state was restored from an older one. Only the leader
			// knows which.
			stale = false
			got, err = s.fetchReply(round, k, 0, stale, old.content)
		}
		interrupted := round.Err() != nil
		done()
		if !interrupted || ctx.Err() != nil {
			return queryUpdate{got, stale}, err
		}
	}
}

// refreshWithStaleRead does a stale read while there is no leader, for clients that allow stale data. It ignores a
// server that lags behind. It returns false if the cache has become too large.
func (s *Store) refreshWithStaleRead(ctx context.Context, k key, e *entry) bool {
	old := e.current.Load()
	got, err := s.fetchReply(ctx, k, 0, true, old.content)
	return err != nil || got.index < old.index || s.storeVersion(e, got, false)
}

// removeEntry deletes e, if it is still there, and wakes its waiting reads.
func (s *Store) removeEntry(k key, e *entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.removeEntryLocked(k, e)
}

// removeEntryLocked deletes and closes e. The caller holds mu.
func (s *Store) removeEntryLocked(k key, e *entry) {
	pinned := e.pins.Load() > 0
	if s.entries[k] == e {
		delete(s.entries, k)
		if pinned {
			s.pinned--
		}
	}
	if !pinned {
		s.bytes -= e.bytes
	}
	e.bytes = 0
	e.close()
}

// idleSweeps is the number of sweeps without use after which an entry is evicted. The entry of an object that does not
// exist is evicted by the first one. Intentions are kept for a day or more: a service with little traffic must accept
// connections even while no server is reachable.
const (
	idleSweeps           = 5
	idleSweepsIntentions = 288 * idleSweeps
)

func (s *Store) evictIdle() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for k, e := range s.entries {
		e.idle++
		if e.used.Swap(false) || e.waiting.Load() > 0 {
			e.idle = 0
		}
		limit := idleSweeps
		if k.kind == kindIntentions {
			limit = idleSweepsIntentions
		}
		if v := e.current.Load(); v != nil && !v.exists {
			limit = 1
		}
		if e.idle >= limit && e.pins.Load() == 0 {
			s.removeEntryLocked(k, e)
		}
	}
	for k, r := range s.results {
		if time.Since(r.lastUsed) >= s.cfg.IdleAfter {
			s.removeResultLocked(k)
		}
	}
}
