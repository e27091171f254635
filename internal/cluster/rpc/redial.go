package rpc

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// redialDelayPerMember, times the number of members, is the mean time between two dials to one server, so that a
	// server that restarts gets about 1,000 connections per second. With more, agents find it later.
	redialDelayPerMember = time.Millisecond
	// Delays below minRedialDelay are left to gRPC's backoff. maxRedialDelay bounds the mean.
	minRedialDelay = 250 * time.Millisecond
	maxRedialDelay = 10 * time.Second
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

	mu        sync.Mutex
	notBefore time.Time
	lastErr   error
}

// dialUnlessDelayed is a Dialer. It repeats the last error instead of dialing if the last dial was too recent. That
// includes a successful one, because a busy server accepts connections and then closes them.
func (l *redialLimiter) dialUnlessDelayed(ctx context.Context, addr string) (net.Conn, error) {
	l.mu.Lock()
	now, err := time.Now(), l.lastErr
	delayed := now.Before(l.notBefore) && now.UnixNano() >= l.priorityUntil.Load()
	l.mu.Unlock()
	if delayed {
		return nil, err
	}
	conn, err := l.dial(ctx, addr)
	notBefore := now.Add(RedialDelay(l.members()))
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.notBefore, l.lastErr = notBefore, err; err == nil {
		l.lastErr = errRedialDelayed
	}
	return conn, err
}

// Prioritize makes the pool reconnect for the next d as quickly as in a small cluster.
func (p *Pool) Prioritize(d time.Duration) { p.priorityUntil.Store(time.Now().Add(d).UnixNano()) }
