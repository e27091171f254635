package workload

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// LockNode is the node to which all sessions of Locks are bound. The caller registers it in the catalog. It has no
// agent and no checks, so a session is invalidated only by its TTL or by request.
const LockNode = "lock-clients"

// LockLoad configures Locks.
type LockLoad struct {
	Cluster Cluster
	Clock   func() time.Duration // time since the run began
	Keys    int                  // number of locks
	Clients int                  // number of clients that compete for each lock
	TTL     time.Duration        // for all sessions
	// Delay is the longest lock-delay.
	Delay time.Duration
	Seed  uint64
	// Server returns the server for the next requests of a client.
	Server func(r *rand.Rand) int
}

// Locks is a workload in which clients take turns locking keys. A holder renews its session and writes to an external
// store, which rejects stale lock indexes. Eventually the holder unlocks the key, destroys its session, or stops
// renewing it, either like a crashed client or like one that was suspended and writes again while another client holds
// the lock.
//
// The checks use only the harness clock. Use NewLocks to create one.
type Locks struct {
	LockLoad
	*lockRecord
}

// NewLocks returns a lock workload whose clients have not started.
func NewLocks(l LockLoad) *Locks {
	return &Locks{LockLoad: l, lockRecord: newLockRecord()}
}

// LockPrefix is the common prefix of the locked keys.
const LockPrefix = "locks/"

func lockKey(i int) string { return fmt.Sprintf("%s%d", LockPrefix, i) }

// Start starts the clients and returns a function that stops them and waits for their last
// request. Their sessions remain.
func (l *Locks) Start(ctx context.Context) (stop func()) {
	stopped := make(chan struct{})
	var running sync.WaitGroup
	for i := range l.Keys * l.Clients {
		c := &lockClient{
			locks: l,
			key:   lockKey(i % l.Keys),
			rand:  rand.New(rand.NewPCG(l.Seed, 1<<32|uint64(i))),
			stop:  stopped,
		}
		running.Go(func() { c.run(ctx) })
	}
	return sync.OnceFunc(func() {
		close(stopped)
		running.Wait()
	})
}

// lockClient is a client that repeatedly locks a key.
type lockClient struct {
	locks *Locks
	key   string
	rand  *rand.Rand
	stop  <-chan struct{}
}

// sleepUnlessStopped waits about a third of the TTL and reports whether the client should continue.
func (c *lockClient) sleepUnlessStopped(ctx context.Context) bool {
	third := c.locks.TTL / 3
	return !backoff.SleepUntilSignal(ctx, c.stop, third/2+time.Duration(c.rand.Int64N(int64(third)))) && ctx.Err() == nil
}

func (c *lockClient) run(ctx context.Context) {
	for c.sleepUnlessStopped(ctx) {
		if s := c.createSession(ctx); s != "" {
			c.acquireAndHold(ctx, s)
		}
	}
}

// acquireAndHold locks the key with a session, holds it for a while, and gives it up.
func (c *lockClient) acquireAndHold(ctx context.Context, session string) {
	turns := 1 + c.rand.IntN(6)
	for c.sleepUnlessStopped(ctx) {
		if !c.renewSession(ctx, session) {
			return
		}
		row, ok := c.readLock(ctx)
		switch {
		case !ok:
		case row.Session == session:
			c.locks.recordFencedWrite(row)
			if turns--; turns == 0 {
				c.giveUpLock(ctx, row)
				return
			}
		case row.Session == "":
			_, _ = c.request(ctx, http.MethodPut, kvPath(c.key, "acquire="+session), session)
			c.readLock(ctx) // records the outcome
		}
	}
}

// giveUpLock releases or abandons a session's lock in a random way.
func (c *lockClient) giveUpLock(ctx context.Context, held lockRow) {
	switch c.rand.IntN(8) {
	case 0:
		c.locks.recordRelease(held.Session, c.locks.Clock(), true)
		_, _ = c.request(ctx, http.MethodPut, kvPath(c.key, "release="+held.Session), "") // after an error the session expires
	case 1:
		c.locks.recordRelease(held.Session, c.locks.Clock(), false)
		_, _ = c.request(ctx, http.MethodPut, "/v1/session/destroy/"+held.Session, "") // after an error it expires
	case 2, 3, 4: // suspended
		for range 30 {
			if !c.sleepUnlessStopped(ctx) {
				return
			}
			if row, ok := c.readLock(ctx); ok && row.LockIndex > held.LockIndex {
				break
			}
		}
		c.locks.recordFencedWrite(held)
	default: // crashed
	}
}

// request sends a request to any server. It times out early enough to retry before the session expires.
func (c *lockClient) request(ctx context.Context, method, path, body string) (a Response, err error) {
	ctx, cancel := context.WithTimeout(ctx, min(c.locks.TTL/2, requestTimeout))
	defer cancel()
	return c.locks.Cluster.Request(ctx, c.locks.Server(c.rand), method, path, body)
}

// createSession returns the new session's ID, or "" on failure.
func (c *lockClient) createSession(ctx context.Context) string {
	delay := c.locks.Delay * time.Duration(c.rand.IntN(3)) / 2
	body := fmt.Sprintf(`{"Node":%q,"NodeChecks":[],"TTL":%q,"LockDelay":%q,"Behavior":%q}`,
		LockNode, c.locks.TTL, delay, []string{"release", "release", "delete"}[c.rand.IntN(3)])
	call := c.locks.Clock()
	a, err := c.request(ctx, http.MethodPut, "/v1/session/create", body)
	var created struct{ ID string }
	if err != nil || a.Status != http.StatusOK || json.Unmarshal(a.Body, &created) != nil {
		return ""
	}
	c.locks.recordSession(lockSession{id: created.ID, ttl: c.locks.TTL, delay: delay, renewed: call})
	return created.ID
}

// renewSession renews a session, and reports whether the client may continue with it.
func (c *lockClient) renewSession(ctx context.Context, session string) bool {
	call := c.locks.Clock()
	a, err := c.request(ctx, http.MethodPut, "/v1/session/renew/"+session, "")
	switch {
	case err != nil:
		return true
	case a.Status == http.StatusOK:
		c.locks.recordRenewal(session, call)
	case a.Status == http.StatusNotFound:
		c.locks.recordSessionNotFound(session, c.locks.Clock())
		return false
	}
	return true
}

// lockRow is a locked key, as the HTTP API returns it.
type lockRow struct {
	Key, Session string
	LockIndex    uint64
}

// readLock reads the key. ok is false without a response; a missing key is an empty row.
func (c *lockClient) readLock(ctx context.Context) (row lockRow, ok bool) {
	call := c.locks.Clock()
	a, err := c.request(ctx, http.MethodGet, kvPath(c.key, ""), "")
	if err != nil || a.Status != http.StatusOK && a.Status != http.StatusNotFound {
		return row, false
	}
	var rows []lockRow
	if a.Status == http.StatusOK && (json.Unmarshal(a.Body, &rows) != nil || len(rows) != 1) {
		return row, false
	}
	if len(rows) > 0 {
		row = rows[0]
		c.locks.recordRead(row, call, c.locks.Clock())
	}
	return row, true
}

// AwaitExpiry waits until all sessions have expired and all keys can be locked again, and returns a violation if that
// takes too long. The clients must have stopped, and the cluster must have a leader. slack is the time that requests
// may take.
func (l *Locks) AwaitExpiry(ctx context.Context, server int, slack time.Duration) []Violation {
	c := &lockClient{locks: l, rand: rand.New(rand.NewPCG(l.Seed, 0))}
	request := func(method, path, body string, into any) error {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		a, err := l.Cluster.Request(ctx, server, method, path, body)
		if err == nil && a.Status != http.StatusOK {
			err = fmt.Errorf("status %d: %s", a.Status, a.Body)
		}
		if err == nil {
			err = json.Unmarshal(a.Body, into)
		}
		return err
	}
	await := func(bound time.Duration, invariant string, condition func() error) []Violation {
		for end := l.Clock() + bound; ; backoff.Sleep(ctx, l.TTL/10) {
			err := condition()
			if err == nil {
				return nil
			}
			if l.Clock() > end || ctx.Err() != nil {
				return []Violation{{invariant, fmt.Sprintf("after %v: %v", bound, err)}}
			}
		}
	}
	violations := await(sessionTTLs*l.TTL+slack, InvariantSessionExpires, func() error {
		var left []struct{ ID string }
		if err := request(http.MethodGet, "/v1/session/node/"+url.PathEscape(LockNode), "", &left); err != nil || len(left) == 0 {
			return err
		}
		return fmt.Errorf("%d sessions have not ended, such as %s", len(left), left[0].ID)
	})
	if violations != nil {
		return violations
	}
	var last struct{ ID string }
	if err := request(http.MethodPut, "/v1/session/create", fmt.Sprintf(`{"Node":%q,"NodeChecks":[],"LockDelay":0}`, LockNode), &last); err != nil {
		return []Violation{{InvariantLockFree, err.Error()}}
	}
	l.recordSession(lockSession{id: last.ID, renewed: l.Clock()})
	for i := range l.Keys {
		c.key = lockKey(i)
		violations = append(violations, await(l.Delay+slack, InvariantLockFree, func() error {
			var locked bool
			if err := request(http.MethodPut, kvPath(c.key, "acquire="+last.ID), "last", &locked); err != nil || locked {
				return err
			}
			row, _ := c.readLock(ctx)
			return fmt.Errorf("cannot be locked: %+v", row)
		})...)
		c.readLock(ctx)
	}
	var done bool
	if err := request(http.MethodPut, "/v1/session/destroy/"+last.ID, "", &done); err != nil {
		violations = append(violations, Violation{InvariantLockFree, err.Error()})
	}
	return violations
}
