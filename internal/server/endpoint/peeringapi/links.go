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

// links contains the open connections of this server. There are some only while it leads: the zero value refuses them.
type links struct {
	mu      sync.Mutex
	leading context.Context //nolint:containedctx // the term of the duty, in which connections run
	open    map[string]*link
	running sync.WaitGroup
	allowed watchable.Value[bool] // whether there is a term
}

// link is the connection of one peering.
type link struct {
	// remote is the last valid description of the peer as it was sent, and resolved has the addresses of its gateways.
	// Only learn uses them, in one goroutine at a time.
	remote   *peering.Cluster
	resolved resolvedHosts

	conn *peerlink.Conn
	// cluster and addresses describe this cluster as the other one knows it from the beginning of the connection.
	cluster   peering.Cluster
	addresses []string
	end       context.CancelCauseFunc
	done      chan struct{} // closed after the end
	// sent, received and alive are the times of the last message in each direction, and of the last sign of life, in
	// nanoseconds of Unix time; 0 if there was none.
	sent, received, alive atomic.Int64
	// room is the number of bytes that the other cluster can send before the size of its services must be checked again.
	room int
}

// send sends a message and remembers the time.
func (l *link) send(m *peerlink.Message) error {
	err := l.conn.Send(m)
	if err == nil {
		l.sent.Store(time.Now().UnixNano())
	}
	return err
}

// stop ends the connection for a reason, and returns after its end.
func (l *link) stop(reason error) {
	l.end(reason)
	<-l.done
}

// lead allows connections until ctx ends, and returns after all have ended.
func (l *links) lead(ctx context.Context) (end func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.leading, l.open = ctx, map[string]*link{}
	l.allowed.Set(true)
	return func() {
		l.allowed.Set(false)
		l.mu.Lock()
		l.leading = nil
		for _, link := range l.open {
			link.end(errNotLeading)
		}
		l.mu.Unlock()
		l.running.Wait()
	}
}

var (
	errNotLeading = errors.New("this server does not lead its cluster any more")
	errReplaced   = errors.New("there is a new connection")
)

// term returns the context of the current term, or nil if this server does not lead.
func (l *links) term() context.Context {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.leading
}

// beginTime is how long connections wait for the duty of a server that has just become the leader.
const beginTime = 2 * time.Second

// await returns when connections are allowed, or after beginTime.
func (l *links) await(ctx context.Context) {
	if allowed, changed := l.allowed.Watch(); !allowed {
		backoff.SleepUntilSignal(ctx, changed, beginTime)
	}
}

// run calls f for the connection of a peering, after it has ended an earlier connection of the same peering. The context of
// f ends with the connection, with the term of this leader or with ctx. run fails with errNotLeading if this server does not
// lead.
func (l *links) run(ctx context.Context, id string, own *link, f func(context.Context) error) error {
	own.done = make(chan struct{})
	var leading context.Context
	for leading == nil {
		l.mu.Lock()
		if l.leading == nil || l.leading.Err() != nil {
			l.mu.Unlock()
			return errNotLeading
		}
		old := l.open[id]
		if old == nil {
			leading, own.end = context.WithCancelCause(l.leading)
			l.open[id] = own
			l.running.Add(1)
		}
		l.mu.Unlock()
		if old != nil {
			old.stop(errReplaced)
		}
	}
	defer l.running.Done()
	defer close(own.done)
	defer func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.open, id)
	}()
	defer own.end(nil)
	defer context.AfterFunc(ctx, func() { own.end(context.Cause(ctx)) })()
	return f(leading)
}

// of returns the connection of a peering, or nil.
func (l *links) of(id string) *link {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.open[id]
}

// status returns the times of the connection of a peering.
func (l *links) status(id string) (s streamStatus) {
	link := l.of(id)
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
	s.LastSend, s.LastReceive, s.LastHeartbeat = at(&link.sent), at(&link.received), at(&link.alive)
	return s
}

// maxGreeting limits the connections that have not been admitted yet, and maxGreetingFrom those from one address, so that no
// single stranger can keep other clusters out.
const (
	maxGreeting     = 64
	maxGreetingFrom = 16
)

// serve accepts connections from other clusters until ctx ends.
func (a *api) serve(ctx context.Context, ready func()) error {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	greeting, from := make(chan struct{}, maxGreeting), connlimit.New(maxGreetingFrom)
	for _, ln := range a.Listeners {
		running.Go(func() {
			stop := context.AfterFunc(ctx, func() { _ = ln.Close() })
			defer stop()
			a.acceptFrom(ctx, ln, greeting, from, &running)
		})
	}
	ready()
	<-ctx.Done()
	return nil
}

func (a *api) acceptFrom(ctx context.Context, ln net.Listener, greeting chan struct{}, from *connlimit.Limiter, running *sync.WaitGroup) {
	for ctx.Err() == nil {
		conn, err := ln.Accept()
		if err != nil {
			if ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
				return
			}
			a.Logger.Warn("accept failed, pausing", "error", err)
			backoff.Sleep(ctx, time.Second) // the process may have no free file descriptors
			continue
		}
		release, ok := from.Acquire(conn.RemoteAddr())
		if !ok {
			_ = conn.Close()
			continue
		}
		select {
		case greeting <- struct{}{}:
			running.Go(func() { a.accept(ctx, conn, func() { <-greeting; release() }) })
		default:
			release()
			_ = conn.Close() // its client tries again
		}
	}
}
