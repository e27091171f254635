package rpc

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/netutil"
)

const (
	// redialDelayPerMember, times the number of members, is the mean time between two dials to one server, so that a
	// server that restarts gets about 330 connections per second. With more, agents find it later. With less, a server
	// with two CPUs gets more than it admits, and agents that renew sessions have to queue.
	redialDelayPerMember = 3 * time.Millisecond
	// Delays below minRedialDelay are left to gRPC's backoff. maxRedialDelay bounds the mean.
	minRedialDelay = 250 * time.Millisecond
	maxRedialDelay = 15 * time.Second
	// The delay is doubled while a server is too busy to keep its connections. Otherwise the redials alone could keep it
	// busy. A connection that outlasts its delay by redialResetAfter resets the delay.
	redialResetAfter = 10 * time.Second
)

var errRedialDelayed = errors.New("the last connection was closed; waiting to reconnect")

// RedialDelay returns a random time that an agent in a cluster of the given size waits between two connections to a
// server. It is 0 in a small cluster.
func RedialDelay(members int) time.Duration {
	mean := min(time.Duration(members)*redialDelayPerMember, maxRedialDelay)
	if mean < minRedialDelay {
		return 0
	}
	return mean/2 + rand.N(mean)
}

// redialLimiter spaces out the dials of one connection. gRPC's own backoff cannot depend on the size of the cluster.
type redialLimiter struct {
	dial          Dialer
	members       func() int
	priorityUntil *atomic.Int64 // Unix time in nanoseconds; see Pool.Prioritize

	mu        sync.Mutex // held during an attempt; gRPC makes one at a time
	notBefore time.Time
	lastErr   error
}

// dialUnlessDelayed is a Dialer. If the last dial was too recent, it waits and repeats the last error, so that the next
// attempt has its full timeout. A successful dial counts too, because a busy server accepts connections and then closes
// them.
func (l *redialLimiter) dialUnlessDelayed(ctx context.Context, addr string) (net.Conn, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if now.Before(l.notBefore) && now.UnixNano() >= l.priorityUntil.Load() {
		if l.lastErr == nil {
			l.lastErr = errRedialDelayed // calls are waiting for this attempt; during later ones they fail immediately
		} else {
			backoff.Sleep(ctx, l.notBefore.Sub(now))
		}
		return nil, l.lastErr
	}
	conn, err := l.dial(ctx, addr)
	delay := RedialDelay(l.members())
	if !netutil.IsConnRefused(err) && now.Sub(l.notBefore) <= redialResetAfter {
		delay *= 2 // the server is busy rather than down, and the last connection was not a good one
	}
	l.notBefore, l.lastErr = time.Now().Add(delay), err
	return conn, err
}

// Prioritize makes the pool reconnect for the next d as quickly as in a small cluster.
func (p *Pool) Prioritize(d time.Duration) { p.priorityUntil.Store(time.Now().Add(d).UnixNano()) }
