package streamapi

import (
	"context"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// recheckInterval is how soon an idle subscription notices that its token's permissions have changed.
const recheckInterval = 2 * time.Second

// grant is a token with the permissions under which a subscription started.
type grant struct {
	token       string
	permissions any
}

// grantWatches polls each grant once for all subscriptions that use it. The zero value is ready to use.
type grantWatches struct {
	mu      sync.Mutex
	byGrant map[grant]*grantWatch
}

type grantWatch struct {
	users   int // guarded by grantWatches.mu
	stop    context.CancelFunc
	revoked chan struct{} // closed when polling has stopped
}

// watchGrant returns a channel that is closed soon after g's token has other permissions or is deleted. The caller must
// call release.
func (s *Subscriptions) watchGrant(g grant) (revoked <-chan struct{}, release func()) {
	all := &s.grants
	all.mu.Lock()
	defer all.mu.Unlock()
	w := all.byGrant[g]
	if w == nil {
		ctx, stop := context.WithCancel(context.Background())
		w = &grantWatch{stop: stop, revoked: make(chan struct{})}
		if all.byGrant == nil {
			all.byGrant = map[grant]*grantWatch{}
		}
		all.byGrant[g] = w
		go func() { // the last release waits for it
			defer close(w.revoked)
			for backoff.Sleep(ctx, recheckInterval) {
				if current, _ := s.isCurrent(ctx, g); !current { // the next subscription reports the error
					break
				}
			}
			all.remove(g, w)
		}()
	}
	w.users++
	return w.revoked, func() {
		all.mu.Lock()
		w.users--
		last := w.users == 0
		if last && all.byGrant[g] == w {
			delete(all.byGrant, g)
		}
		all.mu.Unlock()
		if last {
			w.stop()
			<-w.revoked
		}
	}
}

// remove makes the next subscription with g start a new watch.
func (all *grantWatches) remove(g grant, w *grantWatch) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.byGrant[g] == w {
		delete(all.byGrant, g)
	}
}

// isCurrent reports whether g's token still has g's permissions. It fails if the token is unknown.
func (s *Subscriptions) isCurrent(ctx context.Context, g grant) (bool, error) {
	now, err := s.Permissions(ctx, g.token, false)
	return err == nil && now == g.permissions, err
}
