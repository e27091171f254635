// Package parking holds HTTP client connections that are waiting for a change, or idle between requests, without a
// goroutine and buffers for each.
//
// A server hijacks a connection from net/http (http.Hijacker) and parks it. When a channel is closed or the wait times
// out, a callback responds to the waiting request. The connection then waits for the next request, at which point
// [Lot.Accept] returns it to net/http.
//
// A parked connection uses about 2 KiB, compared to about 20 KiB in net/http. Connections that wait on the same
// channels share one goroutine. One epoll instance detects new requests and client disconnects, so connections can only
// be parked on Linux.
package parking

import (
	"context"
	"hash/maphash"
	"iter"
	"maps"
	"net"
	"reflect"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// Changes is a set of channels. One of them is closed at the next change.
type Changes = map[<-chan struct{}]struct{}

const (
	// maxChannels is the largest set of channels for which a connection is parked, a limit of package reflect.
	maxChannels = 1 << 15
	// maxConcurrentResumes is the number of connections that resume concurrently, and resumeSlotTimeout the time after
	// which a slow one no longer counts. This limits the memory needed for many responses to one change.
	maxConcurrentResumes = 64
	resumeSlotTimeout    = 5 * time.Millisecond
)

// Wait describes what a parked connection waits for.
type Wait struct {
	Changes Changes
	Until   time.Time
	// Continue is called on its own goroutine when the wait is over. It must call Park, AwaitRequest, ReturnToServer or
	// Close. All connections resumed by one change get the same Change; it is nil if there was none.
	Continue func(*Change)
	// End is called once before Continue, or when the client has disconnected.
	End func()
}

// Change is a change that several connections waited for. It lets them share work.
type Change struct {
	mu   sync.Mutex
	once map[string]func() any
}

// Once returns the result of the first call of f with this key after the change. It may be called concurrently.
func (c *Change) Once(key string, f func() any) any {
	c.mu.Lock()
	once := c.once[key]
	if once == nil {
		if c.once == nil {
			c.once = map[string]func() any{}
		}
		once = sync.OnceValue(f)
		c.once[key] = once
	}
	c.mu.Unlock()
	return once()
}

// Lot holds parked connections. It is a net.Listener for those that have a new request. It is safe for concurrent use.
type Lot struct {
	idleTimeout time.Duration
	seed        maphash.Seed
	slots       chan struct{} // one per resuming connection

	mu       sync.Mutex
	poller   *poller   // nil until the first connection is parked
	changed  sync.Cond // signals changes of ready and busy
	parked   map[uint64]*Conn
	lastID   uint64 // last key used in parked
	groups   map[uint64]*connGroup
	ready    []*Conn
	busy     int // connections that are being parked, resumed or returned to net/http
	draining bool
	closed   bool
	wg       sync.WaitGroup
}

// NewLot creates a Lot. Connections that wait for a request are closed after idleTimeout. The caller must call Close.
func NewLot(idleTimeout time.Duration) *Lot {
	l := &Lot{
		idleTimeout: idleTimeout,
		seed:        maphash.MakeSeed(), slots: make(chan struct{}, maxConcurrentResumes),
		parked: map[uint64]*Conn{}, groups: map[uint64]*connGroup{},
	}
	l.changed.L = &l.mu
	return l
}

// Conn is a connection that can be parked.
type Conn struct {
	net.Conn
	lot      *Lot
	socket   syscall.Conn
	buffered []byte // read before the socket
	state    any
	// returning is true from ReturnToServer until MarkRequestRead is called.
	returning atomic.Bool

	// The remaining fields are guarded by the Lot's mutex. Except for polled, they are set only while the connection is
	// parked.
	id     uint64
	wait   Wait
	group  *connGroup
	timer  *time.Timer
	polled bool // has been parked before
}

// WrapConn returns c as a *Conn, or unchanged if it is not a socket. socket is the underlying connection, which c may
// wrap.
func (l *Lot) WrapConn(c, socket net.Conn) net.Conn {
	s, ok := socket.(syscall.Conn)
	if !ok {
		return c
	}
	return &Conn{Conn: c, lot: l, socket: s}
}

// Read implements net.Conn.
func (c *Conn) Read(b []byte) (int, error) {
	if len(c.buffered) == 0 {
		return c.Conn.Read(b)
	}
	n := copy(b, c.buffered)
	if c.buffered = c.buffered[n:]; len(c.buffered) == 0 {
		c.buffered = nil
	}
	return n, nil
}

// Close implements net.Conn.
func (c *Conn) Close() error {
	defer c.markReturnedToServer()
	return c.Conn.Close()
}

// BeginPark reports whether the connection can be parked. If it can, the caller must call Park or CancelPark.
func (c *Conn) BeginPark(w Changes) bool {
	l := c.lot
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.draining || len(w) > maxChannels || !l.ensurePoller() {
		return false
	}
	l.busy++
	return true
}

// ensurePoller starts the poller if needed. It returns false on systems where client disconnects cannot be detected.
// The mutex is held.
func (l *Lot) ensurePoller() bool {
	if l.poller != nil {
		return true
	}
	p, err := newPoller()
	if err != nil {
		return false
	}
	l.poller = p
	l.wg.Go(func() { p.run(l.handlePollEvent) })
	return true
}

// CancelPark undoes BeginPark. It is called instead of Park.
func (c *Conn) CancelPark() {
	c.lot.mu.Lock()
	defer c.lot.mu.Unlock()
	c.lot.decrementBusy()
}

// decrementBusy marks one busy connection as done. The mutex is held.
func (l *Lot) decrementBusy() {
	l.busy--
	l.changed.Broadcast()
}

// Park parks a connection after BeginPark. The caller must no longer use the connection.
func (c *Conn) Park(w Wait) {
	l := c.lot
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.decrementBusy()
	if l.addParkedConn(c, w, false) {
		l.addToGroup(c)
	}
	if l.draining {
		l.resumeConn(c, nil)
	}
}

// AwaitRequest waits for the client's next request after Continue, and then returns the connection to net/http. The
// caller must no longer use the connection.
func (c *Conn) AwaitRequest() {
	l := c.lot
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.draining {
		_ = c.Conn.Close() // as net/http does with idle connections
		return
	}
	l.addParkedConn(c, Wait{Until: time.Now().Add(l.idleTimeout)}, true)
}

// addParkedConn adds c to the parked connections. It closes c and returns false if that is not possible. The mutex is
// held.
func (l *Lot) addParkedConn(c *Conn, w Wait, awaitRequest bool) bool {
	l.lastID++
	id := l.lastID
	c.id, c.wait = id, w
	l.parked[id] = c
	if l.closed || l.poller.watchSocket(c.socket, id, awaitRequest, c.polled) != nil {
		l.closeParkedConn(c)
		return false
	}
	c.polled = true
	c.timer = time.AfterFunc(time.Until(w.Until), func() { l.resumeAfterTimeout(id) })
	return true
}

// ReturnToServer hands a connection back to net/http after Continue: Accept returns it, and reads yield buffered first.
// The request's handler gets state from [Conn.TakeResumeState]. The caller must no longer use the connection.
func (c *Conn) ReturnToServer(buffered []byte, state any) {
	c.lot.mu.Lock()
	defer c.lot.mu.Unlock()
	c.lot.enqueueForAccept(c, buffered, state)
}

// enqueueForAccept does the work of ReturnToServer. The mutex is held.
func (l *Lot) enqueueForAccept(c *Conn, buffered []byte, state any) {
	if l.closed {
		_ = c.Conn.Close() // Accept does not return it
		return
	}
	c.buffered, c.state = append(buffered, c.buffered...), state
	c.returning.Store(true)
	l.busy++
	l.ready = append(l.ready, c)
	l.changed.Broadcast()
}

// MarkRequestRead must be called when net/http has read a request from the connection, whether or not a handler serves
// it.
func (c *Conn) MarkRequestRead() { c.markReturnedToServer() }

// TakeResumeState returns the state passed to ReturnToServer for the connection's first request, and nil afterwards.
// Only the handler of a request on this connection may call it.
func (c *Conn) TakeResumeState() any {
	state := c.state
	c.state = nil
	return state
}

// markReturnedToServer marks the connection as back in net/http, at most once.
func (c *Conn) markReturnedToServer() {
	if c.returning.CompareAndSwap(true, false) {
		c.CancelPark()
	}
}

// removeParkedConn stops a parked connection's wait. The mutex is held.
func (l *Lot) removeParkedConn(c *Conn) {
	delete(l.parked, c.id)
	if c.timer != nil {
		c.timer.Stop()
		c.timer = nil
	}
	if g := c.group; g != nil {
		c.group = nil
		if delete(g.members, c); len(g.members) == 0 {
			l.removeGroup(g)
		}
	}
	if c.wait.End != nil {
		c.wait.End()
	}
}

// closeParkedConn closes a parked connection whose client has disconnected. The mutex is held.
func (l *Lot) closeParkedConn(c *Conn) {
	l.removeParkedConn(c)
	c.wait = Wait{}
	_ = c.Conn.Close() // nothing is lost
}

// resumeAfterTimeout resumes a connection whose wait has timed out.
func (l *Lot) resumeAfterTimeout(id uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c := l.parked[id]; c != nil {
		l.resumeConn(c, nil)
	}
}

// resumeConn stops a connection's wait and calls its Continue function. The mutex is held.
func (l *Lot) resumeConn(c *Conn, change *Change) {
	next := c.wait.Continue
	if next == nil { // it waits for a request
		l.closeParkedConn(c)
		return
	}
	l.removeParkedConn(c)
	c.wait = Wait{}
	l.busy++
	l.wg.Go(func() {
		defer c.CancelPark()
		l.slots <- struct{}{}
		var free atomic.Bool
		release := func() {
			if !free.Swap(true) {
				<-l.slots
			}
		}
		slow := time.AfterFunc(resumeSlotTimeout, release)
		next(change)
		slow.Stop()
		release()
	})
}

// handlePollEvent is called when a client has disconnected, or has sent the request that its connection was waiting
// for.
func (l *Lot) handlePollEvent(id uint64, hasRequest bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.parked[id]
	switch {
	case c == nil:
	case hasRequest:
		l.removeParkedConn(c)
		c.wait = Wait{}
		l.enqueueForAccept(c, nil, nil)
	default:
		l.closeParkedConn(c)
	}
}

// connGroup contains the parked connections that wait for the same channels.
type connGroup struct {
	hash    uint64
	changes Changes
	members map[*Conn]struct{}
	stop    chan struct{}
	next    *connGroup // with the same hash
}

// addToGroup adds a connection to its group. The mutex is held.
func (l *Lot) addToGroup(c *Conn) {
	hash := uint64(len(c.wait.Changes))
	for ch := range c.wait.Changes {
		hash += maphash.Comparable(l.seed, ch)
	}
	g := l.groups[hash]
	for g != nil && !maps.Equal(g.changes, c.wait.Changes) {
		g = g.next
	}
	if g == nil {
		g = &connGroup{hash: hash, changes: c.wait.Changes, members: map[*Conn]struct{}{}, stop: make(chan struct{}), next: l.groups[hash]}
		l.groups[hash] = g
		l.wg.Go(func() { l.resumeGroupOnChange(g) })
	}
	c.wait.Changes = nil // the group has the same set
	c.group = g
	g.members[c] = struct{}{}
}

// removeGroup removes and stops a group. The mutex is held.
func (l *Lot) removeGroup(g *connGroup) {
	at := l.groups[g.hash]
	if at == g {
		if g.next == nil {
			delete(l.groups, g.hash)
		} else {
			l.groups[g.hash] = g.next
		}
	} else {
		for at.next != g {
			at = at.next
		}
		at.next = g.next
	}
	close(g.stop)
}

// resumeGroupOnChange resumes a group's connections on the next change.
func (l *Lot) resumeGroupOnChange(g *connGroup) {
	if g.waitForChange() {
		l.resumeAll(maps.Keys(g.members), new(Change))
	}
}

// resumeAll resumes connections in batches, so that the first ones get their responses in the meantime.
func (l *Lot) resumeAll(conns iter.Seq[*Conn], change *Change) {
	for l.resumeBatch(conns, change) {
		l.slots <- struct{}{} // wait until one has responded
		<-l.slots
	}
}

// resumeBatch resumes one batch for resumeAll. It returns false when there are no more.
func (l *Lot) resumeBatch(conns iter.Seq[*Conn], change *Change) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := 0
	for c := range conns {
		if n++; n > maxConcurrentResumes {
			return true
		}
		l.resumeConn(c, change)
	}
	return false
}

// waitForChange returns true at the next change, and false when the group has no members.
func (g *connGroup) waitForChange() bool {
	cases := make([]reflect.SelectCase, 0, len(g.changes)+1)
	cases = append(cases, reflect.SelectCase{Dir: reflect.SelectRecv, Chan: reflect.ValueOf(g.stop)})
	for ch := range g.changes {
		cases = append(cases, reflect.SelectCase{Dir: reflect.SelectRecv, Chan: reflect.ValueOf(ch)})
	}
	chosen, _, _ := reflect.Select(cases)
	return chosen > 0
}

// Accept implements net.Listener: it returns connections that return to net/http.
func (l *Lot) Accept() (net.Conn, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(l.ready) == 0 {
		if l.closed {
			return nil, net.ErrClosed
		}
		l.changed.Wait()
	}
	c := l.ready[0]
	l.ready[0] = nil
	if l.ready = l.ready[1:]; len(l.ready) == 0 {
		l.ready = nil
	}
	return c, nil
}

// Drain interrupts all waits and rejects new ones. It returns when no connection is resuming and net/http has read the
// requests of those returned to it, because on shutdown net/http closes connections whose requests it has not read. It
// returns ctx's error if some clients have not read their responses, or sent their requests, by then.
func (l *Lot) Drain(ctx context.Context) error {
	defer context.AfterFunc(ctx, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.changed.Broadcast()
	})()
	l.mu.Lock()
	l.draining = true
	l.mu.Unlock()
	l.resumeAll(maps.Values(l.parked), nil)
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.busy > 0 && ctx.Err() == nil {
		l.changed.Wait()
	}
	if l.busy > 0 {
		return ctx.Err()
	}
	return nil
}

// Close implements net.Listener. It closes all connections that Accept has not returned.
func (l *Lot) Close() error {
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return nil
	}
	l.closed, l.draining = true, true
	for _, c := range l.parked {
		l.closeParkedConn(c)
	}
	for _, c := range l.ready {
		c.returning.Store(false)
		l.busy--
		_ = c.Conn.Close()
	}
	l.ready = nil
	l.changed.Broadcast()
	poll := l.poller
	l.mu.Unlock()
	if poll != nil {
		poll.close()
	}
	l.wg.Wait()
	return nil
}

// Addr implements net.Listener.
func (l *Lot) Addr() net.Addr { return &net.UnixAddr{Name: "parked", Net: "unix"} }
