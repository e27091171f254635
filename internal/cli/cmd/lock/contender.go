package lock

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/ctl-sh/ctl/internal/cli/supervisor"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/hashicorp/consul/api"
)

const (
	// requestTimeout bounds a request (on top of a blocking query's wait time) and the whole release. It is longer than
	// the time an agent holds a request during an election.
	requestTimeout = 10 * time.Second
	// watchWait is the wait time of blocking queries.
	watchWait = 15 * time.Second
	// retryInterval is the delay between attempts after an error, and during a lock-delay, whose expiry changes no key.
	retryInterval = 500 * time.Millisecond
	// outageLimit is how long a waiter keeps retrying while all its attempts fail with errors.
	outageLimit = 15 * time.Second
)

// contender acquires, watches and releases a lock with a session.
type contender struct {
	keys    lockKeys
	session *session
}

// lockLoss describes why the lock is no longer held, and how long the child has to exit.
type lockLoss struct {
	reason error
	grace  time.Duration
}

// isPermanentError reports whether retrying the request would fail in the same way.
func isPermanentError(err error) bool {
	if status, ok := errors.AsType[api.StatusError](err); ok {
		return status.Code < http.StatusInternalServerError && status.Code != http.StatusTooManyRequests
	}
	return errors.As(err, new(conflictError))
}

// readLockState does a consistent read of the lock. Unless waitIndex is 0, it first blocks until a change, for at most
// maxWait.
func (c contender) readLockState(ctx context.Context, waitIndex uint64, maxWait time.Duration) (lockState, uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, maxWait+requestTimeout)
	defer cancel()
	q := c.keys.conn.QueryOptions(ctx)
	q.AllowStale, q.RequireConsistent = false, true
	q.WaitIndex, q.WaitTime = waitIndex, maxWait
	return c.keys.readLockState(q)
}

// acquireLock blocks until the lock is held and the deadline leaves time to start the child. If tryTimeout is not 0, it
// fails after that time, but not before its first attempt. After an error the lock may be held, so releaseLock must be
// called.
func (c contender) acquireLock(ctx context.Context, tryTimeout time.Duration) error {
	start := time.Now()
	var index uint64
	var wait time.Duration
	var failingSince time.Time
	for {
		s, lastIndex, err := c.readLockState(ctx, index, wait)
		held := err == nil && s.isHeld()
		if err == nil && !held && !s.isFull() {
			attemptCtx, cancel := context.WithTimeout(ctx, requestTimeout)
			held, err = s.tryAcquire(attemptCtx)
			cancel()
		}
		select {
		case <-c.session.invalidated:
			return errSessionInvalidated
		default:
		}
		if held && time.Until(c.session.childDeadline().Term) > termAfter/2 {
			return nil
		}
		expired := tryTimeout > 0 && time.Since(start) >= tryTimeout
		if err != nil {
			if failingSince.IsZero() {
				failingSince = time.Now()
			}
			if isPermanentError(err) || expired || time.Since(failingSince) > outageLimit || !backoff.Sleep(ctx, retryInterval) {
				return err
			}
			index, wait = 0, 0
			continue
		}
		if expired {
			return fmt.Errorf("timed out after %s waiting for the lock", tryTimeout)
		}
		failingSince, index, wait = time.Time{}, lastIndex, retryInterval
		if s.isFull() {
			wait = watchWait
		}
		if tryTimeout > 0 {
			wait = max(min(wait, tryTimeout-time.Since(start)), time.Millisecond)
		}
	}
}

// watchForLoss sends to losses whenever it finds that the lock is not held, until ctx is done. It retries errors
// indefinitely: the session's deadline bounds how long an outage may last.
func (c contender) watchForLoss(ctx context.Context, losses chan<- lockLoss) {
	var index uint64
	for ctx.Err() == nil {
		s, lastIndex, err := c.readLockState(ctx, index, watchWait)
		index = lastIndex
		var l lockLoss
		switch {
		case isPermanentError(err):
			l = lockLoss{err, supervisor.GracePeriod}
		case err != nil, s.isHeld():
		case s.isFull():
			l = lockLoss{errors.New("another session holds it"), 0}
		default:
			l = lockLoss{errors.New("the session was invalidated or the key was deleted"), supervisor.GracePeriod}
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

// releaseLock releases the lock if it is held, and deletes unused keys. It retries until ctx is done.
func (c contender) releaseLock(ctx context.Context) error {
	for {
		s, _, err := c.readLockState(ctx, 0, 0)
		done := false
		if err == nil {
			done, err = s.tryRelease(ctx)
		}
		if done || err != nil && (isPermanentError(err) || !backoff.Sleep(ctx, retryInterval)) {
			return err
		}
	}
}
