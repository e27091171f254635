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

// LockNode is the node to which all sessions of Locks are bound. The caller registers it in the
// catalog. It has no agent and no checks, so that a session ends only by its TTL or by request.
const LockNode = "lock-clients"

// LockLoad configures Locks.
type LockLoad struct {
	Cluster Cluster
	Clock   func() time.Duration // time since the run began
	Keys    int                  // number of locks
	Clients int                  // number of clients that want the same lock
	TTL     time.Duration        // of all sessions
	// Delay is the longest lock-delay.
	Delay time.Duration
	Seed  uint64
	// Server returns the server for the next requests of a client.
	Server func(r *rand.Rand) int
}

// Locks has keys that clients lock in turns. A holder renews its session and writes to a store
// outside the cluster, which refuses the numbers of earlier locks. In the end the holder unlocks
// the key, destroys its session, or stops renewing it: as a client that crashed, or as one that
// was suspended and writes again when another client holds the lock.
//
// The checks use only the clock of the harness. NewLocks returns a Locks.
type Locks struct {
	LockLoad
	*lockRecord
}

// NewLocks returns locks without clients.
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

// lockClient is one client that locks a key again and again.
type lockClient struct {
	locks *Locks
	key   string
	rand  *rand.Rand
	stop  <-chan struct{}
}

// pause waits for a third of the TTL, and reports whether the client continues.
func (c *lockClient) pause(ctx context.Context) bool {
	third := c.locks.TTL / 3
	return !backoff.SleepUntilSignal(ctx, c.stop, third/2+time.Duration(c.rand.Int64N(int64(third)))) && ctx.Err() == nil
}

func (c *lockClient) run(ctx context.Context) {
	for c.pause(ctx) {
		if s := c.create(ctx); s != "" {
			c.compete(ctx, s)
		}
	}
}

// compete locks the key with a session, holds it for some time, and ends the lock.
func (c *lockClient) compete(ctx context.Context, session string) {
	turns := 1 + c.rand.IntN(6)
	for c.pause(ctx) {
		if !c.renew(ctx, session) {
			return
		}
		row, ok := c.read(ctx)
		switch {
		case !ok:
		case row.Session == session:
			c.locks.write(row)
			if turns--; turns == 0 {
				c.end(ctx, row)
				return
			}
		case row.Session == "":
			_, _ = c.ask(ctx, http.MethodPut, kvPath(c.key, "acquire="+session), session)
			c.read(ctx) // records the outcome
		}
	}
}

// end ends the lock of a session in one of several ways.
func (c *lockClient) end(ctx context.Context, held lockRow) {
	switch c.rand.IntN(8) {
	case 0:
		c.locks.closed(held.Session, c.locks.Clock(), true)
		_, _ = c.ask(ctx, http.MethodPut, kvPath(c.key, "release="+held.Session), "") // after an error the session expires
	case 1:
		c.locks.closed(held.Session, c.locks.Clock(), false)
		_, _ = c.ask(ctx, http.MethodPut, "/v1/session/destroy/"+held.Session, "") // after an error it expires
	case 2, 3, 4: // suspended
		for range 30 {
			if !c.pause(ctx) {
				return
			}
			if row, ok := c.read(ctx); ok && row.LockIndex > held.LockIndex {
				break
			}
		}
		c.locks.write(held)
	default: // crashed
	}
}

// ask sends a request to any server. It ends early enough to repeat it before the session ends.
func (c *lockClient) ask(ctx context.Context, method, path, body string) (a Answer, err error) {
	ctx, cancel := context.WithTimeout(ctx, min(c.locks.TTL/2, requestTimeout))
	defer cancel()
	return c.locks.Cluster.Ask(ctx, c.locks.Server(c.rand), method, path, body)
}

// create creates a session and returns its id, or "" if it failed.
func (c *lockClient) create(ctx context.Context) string {
	delay := c.locks.Delay * time.Duration(c.rand.IntN(3)) / 2
	body := fmt.Sprintf(`{"Node":%q,"NodeChecks":[],"TTL":%q,"LockDelay":%q,"Behavior":%q}`,
		LockNode, c.locks.TTL, delay, []string{"release", "release", "delete"}[c.rand.IntN(3)])
	call := c.locks.Clock()
	a, err := c.ask(ctx, http.MethodPut, "/v1/session/create", body)
	var created struct{ ID string }
	if err != nil || a.Status != http.StatusOK || json.Unmarshal(a.Body, &created) != nil {
		return ""
	}
	c.locks.created(lockSession{id: created.ID, ttl: c.locks.TTL, delay: delay, renewed: call})
	return created.ID
}

// renew renews a session, and reports whether the client may continue with it.
func (c *lockClient) renew(ctx context.Context, session string) bool {
	call := c.locks.Clock()
	a, err := c.ask(ctx, http.MethodPut, "/v1/session/renew/"+session, "")
	switch {
	case err != nil:
		return true
	case a.Status == http.StatusOK:
		c.locks.renewed(session, call)
	case a.Status == http.StatusNotFound:
		c.locks.missing(session, c.locks.Clock())
		return false
	}
	return true
}

// lockRow is a locked key, as the HTTP API returns it.
type lockRow struct {
	Key, Session string
	LockIndex    uint64
}

// read reads the key. It is false without an answer; a missing key is an empty row.
func (c *lockClient) read(ctx context.Context) (row lockRow, ok bool) {
	call := c.locks.Clock()
	a, err := c.ask(ctx, http.MethodGet, kvPath(c.key, ""), "")
	if err != nil || a.Status != http.StatusOK && a.Status != http.StatusNotFound {
		return row, false
	}
	var rows []lockRow
	if a.Status == http.StatusOK && (json.Unmarshal(a.Body, &rows) != nil || len(rows) != 1) {
		return row, false
	}
	if len(rows) > 0 {
		row = rows[0]
		c.locks.seen(row, call, c.locks.Clock())
	}
	return row, true
}

// AwaitEnd waits until all sessions have ended and all keys can be locked again, and returns a
// violation if that takes longer than permitted. The clients must have stopped, and the cluster
// must have a leader. slack is the time that requests may take.
func (l *Locks) AwaitEnd(ctx context.Context, server int, slack time.Duration) []Violation {
	c := &lockClient{locks: l, rand: rand.New(rand.NewPCG(l.Seed, 0))}
	ask := func(method, path, body string, into any) error {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		a, err := l.Cluster.Ask(ctx, server, method, path, body)
		if err == nil && a.Status != http.StatusOK {
			err = fmt.Errorf("status %d: %s", a.Status, a.Body)
		}
		if err == nil {
			err = json.Unmarshal(a.Body, into)
		}
		return err
	}
	await := func(bound time.Duration, promise string, condition func() error) []Violation {
		for end := l.Clock() + bound; ; backoff.Sleep(ctx, l.TTL/10) {
			err := condition()
			if err == nil {
				return nil
			}
			if l.Clock() > end || ctx.Err() != nil {
				return []Violation{{promise, fmt.Sprintf("after %v: %v", bound, err)}}
			}
		}
	}
	bad := await(sessionTTLs*l.TTL+slack, PromiseSessionEnds, func() error {
		var left []struct{ ID string }
		if err := ask(http.MethodGet, "/v1/session/node/"+url.PathEscape(LockNode), "", &left); err != nil || len(left) == 0 {
			return err
		}
		return fmt.Errorf("%d sessions have not ended, such as %s", len(left), left[0].ID)
	})
	if bad != nil {
		return bad
	}
	var last struct{ ID string }
	if err := ask(http.MethodPut, "/v1/session/create", fmt.Sprintf(`{"Node":%q,"NodeChecks":[],"LockDelay":0}`, LockNode), &last); err != nil {
		return []Violation{{PromiseLockFree, err.Error()}}
	}
	l.created(lockSession{id: last.ID, renewed: l.Clock()})
	for i := range l.Keys {
		c.key = lockKey(i)
		bad = append(bad, await(l.Delay+slack, PromiseLockFree, func() error {
			var locked bool
			if err := ask(http.MethodPut, kvPath(c.key, "acquire="+last.ID), "last", &locked); err != nil || locked {
				return err
			}
			row, _ := c.read(ctx)
			return fmt.Errorf("cannot be locked: %+v", row)
		})...)
		c.read(ctx)
	}
	var done bool
	if err := ask(http.MethodPut, "/v1/session/destroy/"+last.ID, "", &done); err != nil {
		bad = append(bad, Violation{PromiseLockFree, err.Error()})
	}
	return bad
}
