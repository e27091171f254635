package fleet

import (
	"context"
	"fmt"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// sessionTTL is the shortest TTL that servers accept by default.
const sessionTTL = 10 * time.Second

// lockCounters describes the locks of a worker's agents.
type lockCounters struct {
	held, lost atomic.Int64
	longestGap watchable.Value[time.Duration] // between two renewals
}

// HoldLocks makes one of every n agents acquire a lock, and renew its session from then on.
func (w *worker) HoldLocks(n int, _ *bool) error {
	for i := 0; i < len(w.agents); i += n {
		a := w.agents[i]
		id, err := a.acquireLock(context.Background())
		if err != nil {
			return fmt.Errorf("acquire a lock on %s: %w", a.member.name, err)
		}
		w.locks.held.Add(1)
		go a.renewSession(id, &w.locks)
	}
	return nil
}

// acquireLock returns the ID of a new session that holds a lock. The session also ends if the node is marked as failed.
func (a *agent) acquireLock(ctx context.Context) (string, error) {
	var session struct{ ID string }
	body := map[string]string{"Node": a.member.name, "TTL": sessionTTL.String()}
	if _, err := a.api.Put(ctx, "/v1/session/create", client.Options{}, body, &session); err != nil {
		return "", err
	}
	var acquired bool
	o := client.Options{Query: url.Values{"acquire": {session.ID}}}
	if _, err := a.api.Put(ctx, "/v1/kv/locks/"+a.member.name, o, true, &acquired); err != nil || acquired {
		return session.ID, err
	}
	return "", failure.New(failure.Conflict, "the lock is held by another session")
}

// renewSession renews a session after half its TTL, or a second after a failure, until the session no longer exists.
func (a *agent) renewSession(id string, c *lockCounters) {
	for last, delay := time.Now(), sessionTTL/2; ; {
		time.Sleep(delay)
		_, err := a.api.Put(context.Background(), "/v1/session/renew/"+id, client.Options{}, nil, nil)
		c.longestGap.Update(func(d time.Duration) time.Duration { return max(d, time.Since(last)) })
		switch {
		case err == nil:
			last, delay = time.Now(), sessionTTL/2
		case failure.Is(err, failure.NotFound):
			c.lost.Add(1)
			return
		default:
			delay = time.Second
		}
	}
}
