package lock

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/ctl-sh/ctl/internal/cli/cmd/lock/supervisor"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/hashicorp/consul/api"
)

const (
	// requestTimeout limits a request, in addition to the wait of a blocking query, and the whole release. It is longer than
	// the time for which an agent holds a request during an election.
	requestTimeout = 10 * time.Second
	// watchWait is the wait of blocking queries.
	watchWait = 15 * time.Second
	// retryInterval is the time between attempts after an error, and during a lock-delay, whose end changes no key.
	retryInterval = 500 * time.Millisecond
	// outageLimit is the time after which a waiter gives up if all its attempts fail with errors.
	outageLimit = 15 * time.Second
)

// contender acquires, watches and releases a lock with a session.
type contender struct {
	keys    keys
	session *session
}

// loss describes why the lock is no longer held, and how long the program has to exit.
type loss struct {
	reason error
	grace  time.Duration
}

// permanent reports whether a request would fail again in the same way.
func permanent(err error) bool {
	if status, ok := errors.AsType[api.StatusError](err); ok {
		return status.Code < http.StatusInternalServerError && status.Code != http.StatusTooManyRequests
	}
	return errors.As(err, new(conflictError))
}

// read returns a consistent snapshot. Unless index is 0, it first waits for a change, for at most wait.
func (c contender) read(ctx context.Context, index uint64, wait time.Duration) (snapshot, uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, wait+requestTimeout)
	defer cancel()
	q := c.keys.conn.Query(ctx)
	q.AllowStale, q.RequireConsistent = false, true
	q.WaitIndex, q.WaitTime = index, wait
	return c.keys.read(q)
}

// acquire blocks until the lock is held and the deadline leaves time to start the program. If try is not 0, it fails
// after that time, but not before its first attempt. After an error the lock may be held, so release must be called.
func (c contender) acquire(ctx context.Context, try time.Duration) error {
	began := time.Now()
	var index uint64
	var wait time.Duration
	var failingSince time.Time
	for {
		s, at, err := c.read(ctx, index, wait)
		held := err == nil && s.held()
		if err == nil && !held && !s.full() {
			taking, cancel := context.WithTimeout(ctx, requestTimeout)
			held, err = s.take(taking)
			cancel()
		}
		select {
		case <-c.session.ended:
			return errSessionEnded
		default:
		}
		if held && time.Until(c.session.deadline().Term) > termAfter/2 {
			return nil
		}
		expired := try > 0 && time.Since(began) >= try
		if err != nil {
			if failingSince.IsZero() {
				failingSince = time.Now()
			}
			if permanent(err) || expired || time.Since(failingSince) > outageLimit || !backoff.Sleep(ctx, retryInterval) {
				return err
			}
			index, wait = 0, 0
			continue
		}
		if expired {
			return fmt.Errorf("it was not free within %s", try)
		}
		failingSince, index, wait = time.Time{}, at, retryInterval
		if s.full() {
			wait = watchWait
		}
		if try > 0 {
			wait = max(min(wait, try-time.Since(began)), time.Millisecond)
		}
	}
}

// watch sends to losses whenever it finds that the lock is not held, until ctx ends. It retries errors without a limit:
// the session's deadline decides how long an outage may last.
func (c contender) watch(ctx context.Context, losses chan<- loss) {
	var index uint64
	for ctx.Err() == nil {
		s, at, err := c.read(ctx, index, watchWait)
		index = at
		var l loss
		switch {
		case permanent(err):
			l = loss{err, supervisor.Grace}
		case err != nil, s.held():
		case s.full():
			l = loss{errors.New("another session holds it"), 0}
		default:
			l = loss{errors.New("the session has ended, or the key was deleted"), supervisor.Grace}
		}
		if l.reason != nil {
			select {
			case losses <- l:
			case <-ctx.Done():
			}
		}
		if err != nil {
			backoff.Sleep(ctx, retryInterval)
		}
	}
}

// release releases the lock if it is held, and deletes unused keys. It retries until ctx ends.
func (c contender) release(ctx context.Context) error {
	for {
		s, _, err := c.read(ctx, 0, 0)
		done := false
		if err == nil {
			done, err = s.release(ctx)
		}
		if done || err != nil && (permanent(err) || !backoff.Sleep(ctx, retryInterval)) {
			return err
		}
	}
}
