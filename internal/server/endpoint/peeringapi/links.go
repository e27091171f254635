package peeringapi

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/server/peerlink"
	"github.com/ctl-sh/ctl/internal/state/peering"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/connlimit"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// linkSet contains this server's open peering connections. There are none unless it is the leader: the zero value
// refuses connections.
type linkSet struct {
	mu        sync.Mutex
	leaderCtx context.Context // the leadership term in which connections run
	open      map[string]*link
	running   sync.WaitGroup
	allowed   watchable.Value[bool] // whether this server is the leader
}

// link is the connection of one peering.
type link struct {
	// remote is the peer's last valid description, as it was sent, and resolved has the addresses of its gateways. Only
	// storePeerRootsAndAddresses uses them, in one goroutine at a time.
	remote   *peering.Cluster
	resolved resolvedHosts

	conn *peerlink.Conn
	// cluster and addresses describe this cluster as it was announced to the peer when the connection opened.
	cluster   peering.Cluster
	addresses []string
	cancel    context.CancelCauseFunc
	done      chan struct{} // closed after the connection has shut down
	// lastSend, lastReceive and lastHeartbeat are Unix times in nanoseconds; 0 if there was no such message.
	lastSend, lastReceive, lastHeartbeat atomic.Int64
	// remainingBytes is how much the peer can send before the size of its services must be checked again.
	remainingBytes int
}

// send sends a message and records the time.
func (l *link) send(m *peerlink.Message) error {
	err := l.conn.Send(m)
	if err == nil {
		l.lastSend.Store(time.Now().UnixNano())
	}
	return err
}

// cancelAndWait closes the connection with a reason, and waits until it has shut down.
func (l *link) cancelAndWait(reason error) {
	l.cancel(reason)
	<-l.done
}

// enableWhileLeader allows connections until ctx is canceled. The returned function closes them all and waits for them.
func (l *linkSet) enableWhileLeader(ctx context.Context) (closeAll func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.leaderCtx, l.open = ctx, map[string]*link{}
	l.allowed.Set(true)
	return func() {
		l.allowed.Set(false)
		l.mu.Lock()
		l.leaderCtx = nil
		for _, link := range l.open {
			link.cancel(errNotLeader)
		}
		l.mu.Unlock()
		l.running.Wait()
	}
}

var (
	errNotLeader = errors.New("this server is no longer the leader")
	errReplaced  = errors.New("replaced by a new connection")
)

// leaderContext returns the context of the current term, or nil if this server is not the leader.
func (l *linkSet) leaderContext() context.Context {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.leaderCtx
}

// leadershipWaitTimeout is how long connections wait for the leader task on a newly elected leader.
const leadershipWaitTimeout = 2 * time.Second

// waitForLeadership returns when connections are allowed, or after leadershipWaitTimeout.
func (l *linkSet) waitForLeadership(ctx context.Context) {
	if allowed, changed := l.allowed.Watch(); !allowed {
		backoff.SleepUntilSignal(ctx, changed, leadershipWaitTimeout)
	}
}

// replaceAndRunLink calls f for a peering's connection, after closing any previous connection of the same peering. f's
// context is canceled when the connection closes, leadership is lost or ctx is canceled. replaceAndRunLink fails with
// errNotLeader if this server is not the leader.
func (l *linkSet) replaceAndRunLink(ctx context.Context, peeringID string, newLink *link, f func(context.Context) error) error {
	newLink.done = make(chan struct{})
	var leaderCtx context.Context
	for leaderCtx == nil {
		l.mu.Lock()
		if l.leaderCtx == nil || l.leaderCtx.Err() != nil {
			l.mu.Unlock()
			return errNotLeader
		}
		old := l.open[peeringID]
		if old == nil {
			leaderCtx, newLink.cancel = context.WithCancelCause(l.leaderCtx)
			l.open[peeringID] = newLink
			l.running.Add(1)
		}
		l.mu.Unlock()
		if old != nil {
			old.cancelAndWait(errReplaced)
		}
	}
	defer l.running.Done()
	defer close(newLink.done)
	defer func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.open, peeringID)
	}()
	defer newLink.cancel(nil)
	defer context.AfterFunc(ctx, func() { newLink.cancel(context.Cause(ctx)) })()
	return f(leaderCtx)
}

// get returns the connection of a peering, or nil.
func (l *linkSet) get(peeringID string) *link {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.open[peeringID]
}

// streamStatus returns the timestamps of a peering's connection.
func (l *linkSet) streamStatus(peeringID string) (s streamStatus) {
	link := l.get(peeringID)
	if link == nil {
		return s
	}
	at := func(t *atomic.Int64) *time.Time {
		if n := t.Load(); n != 0 {
			at := time.Unix(0, n).UTC()
			return &at
		}
		return nil
	}
	s.LastSend, s.LastReceive, s.LastHeartbeat = at(&link.lastSend), at(&link.lastReceive), at(&link.lastHeartbeat)
	return s
}

// maxHandshakes limits the connections that have not been admitted yet, and maxHandshakesPerIP those from one address,
// so that no single client can lock out other clusters.
const (
	maxHandshakes      = 64
	maxHandshakesPerIP = 16
)

// servePeerListeners accepts connections from other clusters until ctx is canceled.
func (a *peeringAPI) servePeerListeners(ctx context.Context, ready func()) error {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	handshakes, perIP := make(chan struct{}, maxHandshakes), connlimit.New(maxHandshakesPerIP)
	for _, ln := range a.Listeners {
		running.Go(func() {
			stop := context.AfterFunc(ctx, func() { _ = ln.Close() })
			defer stop()
			a.acceptLoop(ctx, ln, handshakes, perIP, &running)
		})
	}
	ready()
	<-ctx.Done()
	return nil
}

func (a *peeringAPI) acceptLoop(ctx context.Context, ln net.Listener, handshakes chan struct{}, perIP *connlimit.Limiter, running *sync.WaitGroup) {
	for ctx.Err() == nil {
		conn, err := ln.Accept()
		if err != nil {
			if ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
				return
			}
			a.Logger.Warn("failed to accept connection, will retry", "error", err)
			backoff.Sleep(ctx, time.Second) // the process may have no free file descriptors
			continue
		}
		release, ok := perIP.Acquire(conn.RemoteAddr())
		if !ok {
			_ = conn.Close()
			continue
		}
		select {
		case handshakes <- struct{}{}:
			running.Go(func() { a.serveInboundPeering(ctx, conn, func() { <-handshakes; release() }) })
		default:
			release()
			_ = conn.Close() // the client retries
		}
	}
}
