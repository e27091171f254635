package forward

import (
	"context"
	"sync"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// callGroup lets concurrent callers with the same key share one call. The zero value is ready to use.
type callGroup[K comparable, V any] struct {
	mu      sync.Mutex
	waiting map[K]*sharedCall[V]
}

// sharedCall is a call in progress.
type sharedCall[V any] struct {
	refs   int // guarded by callGroup.mu
	cancel context.CancelFunc

	done  chan struct{} // closed when value and err are set
	value V
	err   error
}

// do returns the result of the call for k. The first of several callers starts call, whose context is canceled when no
// caller is waiting any more. It fails with failure.Timeout if ctx is done first.
func (g *callGroup[K, V]) do(ctx context.Context, k K, call func(context.Context) (V, error)) (V, error) {
	g.mu.Lock()
	c := g.waiting[k]
	if c == nil {
		c = &sharedCall[V]{done: make(chan struct{})}
		var calling context.Context
		calling, c.cancel = context.WithCancel(context.WithoutCancel(ctx))
		if g.waiting == nil {
			g.waiting = map[K]*sharedCall[V]{}
		}
		g.waiting[k] = c
		go func() {
			c.value, c.err = call(calling)
			g.mu.Lock()
			g.cancelAndRemove(k, c)
			g.mu.Unlock()
			close(c.done)
		}()
	}
	c.refs++
	g.mu.Unlock()
	defer func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		if c.refs--; c.refs == 0 {
			g.cancelAndRemove(k, c)
		}
	}()
	select {
	case <-c.done:
		return c.value, c.err
	case <-ctx.Done():
		var none V
		return none, failure.Wrap(failure.Timeout, context.Cause(ctx))
	}
}

// cancelAndRemove cancels a call and removes it, so that the next caller starts a new one. mu must be held.
func (g *callGroup[K, V]) cancelAndRemove(k K, c *sharedCall[V]) {
	c.cancel()
	if g.waiting[k] == c {
		delete(g.waiting, k)
	}
}
