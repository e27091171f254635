package proxycfg

import (
	"context"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/httpapi/inprocess"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Cache shares API objects among Watchers: if many proxies with the same token have the same upstream, a single
// blocking query watches its instances. The zero Cache is ready to use.
type Cache struct {
	mu      sync.Mutex
	watches map[objectKey]*sharedWatch
}

// sharedWatch keeps an object up to date while Watchers use it.
type sharedWatch struct {
	latest atomic.Pointer[result]
	stop   context.CancelFunc
	done   chan struct{}
	// users is guarded by Cache.mu.
	users map[*Watcher]struct{}
}

// result is the latest state of an object. It is immutable.
type result struct {
	// value is the result of the last successful read, or nil before the first one.
	value any
	// err is the error of the last read, or nil.
	err error
}

// acquireWatch returns the watch on an object, starting it if necessary. From then on, w is notified of each change.
func (c *Cache) acquireWatch(ctx context.Context, k objectKey, w *Watcher) *sharedWatch {
	c.mu.Lock()
	defer c.mu.Unlock()
	f := c.watches[k]
	if f == nil {
		// Other watchers may use it for longer than this one.
		ctx, stop := context.WithCancel(context.WithoutCancel(ctx))
		f = &sharedWatch{stop: stop, done: make(chan struct{}), users: map[*Watcher]struct{}{}}
		if c.watches == nil {
			c.watches = map[objectKey]*sharedWatch{}
		}
		c.watches[k] = f
		go func() { // releaseWatches waits for it to exit
			defer close(f.done)
			c.runWatch(ctx, k, f)
		}()
	}
	f.users[w] = struct{}{}
	return f
}

// releaseWatches releases w's watches. It stops those with no other user and waits for them to exit.
func (c *Cache) releaseWatches(w *Watcher, unused map[objectKey]*object) {
	c.mu.Lock()
	var stopped []*sharedWatch
	for k, o := range unused {
		f := o.sharedWatch
		delete(f.users, w)
		if len(f.users) == 0 {
			delete(c.watches, k)
			f.stop()
			stopped = append(stopped, f)
		}
	}
	c.mu.Unlock()
	for _, f := range stopped {
		<-f.done
	}
}

// Query timing. maxBackoff also bounds how long a proxy takes to notice that an unreachable agent or server is back.
const (
	blockingQueryWait = 5 * time.Minute
	minBackoff        = 200 * time.Millisecond
	maxBackoff        = 5 * time.Second
	pollInterval      = 10 * time.Second
	// serversPollInterval bounds how long a new peering or a new leader waits for mesh gateways.
	serversPollInterval = time.Second
	// maxRegistrationBackoff is less than DeregistrationGrace, so that a re-registered proxy is noticed in time.
	maxRegistrationBackoff = time.Second
)

type constantBackoff time.Duration

// Next and Reset implement client.Backoff.
func (a constantBackoff) Next() time.Duration { return time.Duration(a) }
func (constantBackoff) Reset()                {}

// runWatch watches an object until ctx is done.
func (c *Cache) runWatch(ctx context.Context, k objectKey, f *sharedWatch) {
	var retry client.Backoff = backoff.New(minBackoff, maxBackoff)
	switch k.kind {
	case kindRegistration: // served by the local agent
		retry = backoff.New(minBackoff, maxRegistrationBackoff)
	case kindPreparedQuery, kindDatacenters:
		retry = constantBackoff(pollInterval)
	case kindPeeringServers:
		retry = constantBackoff(serversPollInterval)
	default:
	}
	for value, err := range client.Watch(ctx, 0, retry, inprocess.WithShallowStack(k.newFetchFunc())) {
		old := f.latest.Load()
		next := &result{err: err}
		if err == nil {
			next.value = value
		}
		if old != nil && (err != nil || valuesEqual(old.value, value)) {
			if next.value = old.value; sameError(err, old.err) {
				continue
			}
		}
		f.latest.Store(next)
		c.notifyWatchers(f)
		if k.kind == kindAgent && (err == nil || failure.Is(err, failure.PermissionDenied)) {
			return // a node's name never changes
		}
	}
}

func (c *Cache) notifyWatchers(f *sharedWatch) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for w := range f.users {
		w.enqueueChange(f)
	}
}

// valuesEqual reports whether two values of an object are equal. If so, the old one stays in use, so that snapshots
// share it.
func valuesEqual(old, value any) bool {
	if a, ok := old.(*Roots); ok {
		b, ok := value.(*Roots)
		return ok && a.PEM == b.PEM && a.TrustDomain == b.TrustDomain // the pools are derived from the PEM
	}
	if a, ok := old.(*Peers); ok {
		b, ok := value.(*Peers)
		return ok && a.text == b.text
	}
	return reflect.DeepEqual(old, value)
}

// sameError reports whether two errors have the same kind and text.
func sameError(a, b error) bool {
	if a == nil || b == nil {
		return a == nil && b == nil
	}
	return failure.KindOf(a) == failure.KindOf(b) && a.Error() == b.Error()
}
