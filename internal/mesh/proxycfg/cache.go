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

// Cache shares objects of the API among Watchers: if many proxies with the same token call a service, one blocking query
// follows its instances. The zero Cache is ready to use.
type Cache struct {
	mu        sync.Mutex
	followers map[key]*follower
}

// follower keeps an object current while Watchers use it.
type follower struct {
	newest atomic.Pointer[result]
	stop   context.CancelFunc
	ended  chan struct{}
	// users is guarded by Cache.mu.
	users map[*Watcher]struct{}
}

// result is the newest state of an object. It is immutable.
type result struct {
	// value is the result of the last successful read, or nil before the first one.
	value any
	// err is the error of the last read, or nil.
	err error
}

// use returns the follower of an object, and starts it if there is none. From now on it wakes w after each change.
func (c *Cache) use(ctx context.Context, k key, w *Watcher) *follower {
	c.mu.Lock()
	defer c.mu.Unlock()
	f := c.followers[k]
	if f == nil {
		// Other watchers may use it for longer than this one.
		ctx, stop := context.WithCancel(context.WithoutCancel(ctx))
		f = &follower{stop: stop, ended: make(chan struct{}), users: map[*Watcher]struct{}{}}
		if c.followers == nil {
			c.followers = map[key]*follower{}
		}
		c.followers[k] = f
		go func() { // drop waits for its end
			defer close(f.ended)
			c.follow(ctx, k, f)
		}()
	}
	f.users[w] = struct{}{}
	return f
}

// drop releases followers. It stops those without another user, and waits for their end.
func (c *Cache) drop(w *Watcher, unused map[key]*object) {
	c.mu.Lock()
	var stopped []*follower
	for k, o := range unused {
		f := o.follower
		delete(f.users, w)
		if len(f.users) == 0 {
			delete(c.followers, k)
			f.stop()
			stopped = append(stopped, f)
		}
	}
	c.mu.Unlock()
	for _, f := range stopped {
		<-f.ended
	}
}

// Times of queries. maxPause is also the longest time until a proxy notices that a lost agent or server is back.
const (
	wait      = 5 * time.Minute
	minPause  = 200 * time.Millisecond
	maxPause  = 5 * time.Second
	pollPause = 10 * time.Second
	// serversPause is how long a new peering, or a new leader, may wait for mesh gateways.
	serversPause = time.Second
	// registrationPause is less than Grace, so that a proxy that is registered again is noticed in time.
	registrationPause = time.Second
)

// always is a constant pause.
type always time.Duration

// Next and Reset implement client.Backoff.
func (a always) Next() time.Duration { return time.Duration(a) }
func (always) Reset()                {}

// follow reads an object again and again until ctx ends.
func (c *Cache) follow(ctx context.Context, k key, f *follower) {
	var pauses client.Backoff = backoff.New(minPause, maxPause)
	switch k.kind {
	case registrations: // the agent answers itself
		pauses = backoff.New(minPause, registrationPause)
	case queries, datacenters:
		pauses = always(pollPause)
	case servers:
		pauses = always(serversPause)
	default:
	}
	for value, err := range client.Watch(ctx, 0, pauses, inprocess.WithShallowStack(k.reader())) {
		old := f.newest.Load()
		next := &result{err: err}
		if err == nil {
			next.value = value
		}
		if old != nil && (err != nil || same(old.value, value)) {
			if next.value = old.value; sameError(err, old.err) {
				continue
			}
		}
		f.newest.Store(next)
		c.wake(f)
		if k.kind == agents && (err == nil || failure.Is(err, failure.PermissionDenied)) {
			return // the name of a node never changes
		}
	}
}

// wake wakes the users of an object after a change.
func (c *Cache) wake(f *follower) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for w := range f.users {
		w.woken(f)
	}
}

// same reports whether two values of an object are equal. If so, the old one remains in use, so that snapshots share it.
func same(old, value any) bool {
	if a, ok := old.(*Roots); ok {
		b, ok := value.(*Roots)
		return ok && a.PEM == b.PEM && a.TrustDomain == b.TrustDomain // the pools are functions of the PEM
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
