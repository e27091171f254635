// Package parking holds the connections of HTTP clients that wait for a change, or between two requests, without a goroutine
// and buffers for each of them.
//
// A server takes a connection out of net/http (http.Hijacker) and parks it. When a channel is closed or the time is over, a
// function answers the waiting request. The connection then waits for the next request, with which it comes out of
// [Lot.Accept], for net/http.
//
// A parked connection uses about 2 KiB; in net/http it is about 20 KiB. Connections that wait for the same channels share
// one goroutine. New requests and clients that disconnect are noticed by one epoll instance, so that connections can only be
// parked on Linux.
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
	// together is the number of connections that continue at the same time, and patience the time after which a slow one no longer
	// counts. This limits the memory that many answers to one change need.
	together = 64
	patience = 5 * time.Millisecond
)

// Wait describes what a parked connection waits for.
type Wait struct {
	Changes Changes
	Until   time.Time
	// Continue is called on a goroutine of its own when the wait is over. It must call Park, AwaitRequest, Return or Close. All
	// connections that continue because of one change get the same Change; it is nil if there was none.
	Continue func(*Change)
	// End is called once before Continue, or when the client has disconnected.
	End func()
}

// Change is a change for which several connections have waited. They can share work.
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

// Lot holds parked connections. It is a net.Listener of those with a new request. Its methods may be called concurrently.
type Lot struct {
	idle  time.Duration
	seed  maphash.Seed
	slots chan struct{} // one for each connection that continues

	mu       sync.Mutex
	poll     *poll     // nil until the first connection is parked
	changed  sync.Cond // signals changes of ready and busy
	parked   map[uint64]*Conn
	last     uint64 // of the numbers in parked
	groups   map[uint64]*group
	ready    []*Conn
	busy     int // connections that are about to be parked, continue, or return to net/http
	draining bool
	closed   bool
	wg       sync.WaitGroup
}

// NewLot creates a Lot. Connections that wait for a request are closed after the time idle. Close must be called at the end.
func NewLot(idle time.Duration) *Lot {
	l := &Lot{
		idle: idle,
		seed: maphash.MakeSeed(), slots: make(chan struct{}, together),
		parked: map[uint64]*Conn{}, groups: map[uint64]*group{},
	}
	l.changed.L = &l.mu
	return l
}

// Conn is a connection that can be parked.
type Conn struct {
	net.Conn
	lot    *Lot
	socket syscall.Conn
	ahead  []byte // read before everything else
	note   any
	// returns is true from Return until Requested is called.
	returns atomic.Bool

	// The other fields are guarded by the mutex of the Lot. They are only set while the connection is parked, except polled.
	number uint64
	wait   Wait
	group  *group
	timer  *time.Timer
	polled bool // has been parked before
}

// Conn returns c as a *Conn, or unchanged if it is no socket. socket is the connection itself, which c may wrap.
func (l *Lot) Conn(c, socket net.Conn) net.Conn {
	s, ok := socket.(syscall.Conn)
	if !ok {
		return c
	}
	return &Conn{Conn: c, lot: l, socket: s}
}

// Read implements net.Conn.
func (c *Conn) Read(b []byte) (int, error) {
	if len(c.ahead) == 0 {
		return c.Conn.Read(b)
	}
	n := copy(b, c.ahead)
	if c.ahead = c.ahead[n:]; len(c.ahead) == 0 {
		c.ahead = nil
	}
	return n, nil
}

// Close implements net.Conn.
func (c *Conn) Close() error {
	defer c.returned()
	return c.Conn.Close()
}

// Enter reports whether the connection can be parked. If it can, the caller must call Park or Leave.
func (c *Conn) Enter(w Changes) bool {
	l := c.lot
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.draining || len(w) > maxChannels || !l.polls() {
		return false
	}
	l.busy++
	return true
}

// polls reports whether disconnected clients are noticed, which is not possible on every system. The mutex is held.
func (l *Lot) polls() bool {
	if l.poll != nil {
		return true
	}
	p, err := newPoll()
	if err != nil {
		return false
	}
	l.poll = p
	l.wg.Go(func() { p.run(l.event) })
	return true
}

// Leave is called instead of Park.
func (c *Conn) Leave() {
	c.lot.mu.Lock()
	defer c.lot.mu.Unlock()
	c.lot.left()
}

// left ends a part of busy. The mutex is held.
func (l *Lot) left() {
	l.busy--
	l.changed.Broadcast()
}

// Park parks a connection after Enter. The caller must no longer use the connection.
func (c *Conn) Park(w Wait) {
	l := c.lot
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.left()
	if l.park(c, w, false) {
		l.join(c)
	}
	if l.draining {
		l.resume(c, nil)
	}
}

// AwaitRequest waits for the next request of a client after Continue, and returns the connection to net/http with it. The caller
// must no longer use the connection.
func (c *Conn) AwaitRequest() {
	l := c.lot
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.draining {
		_ = c.Conn.Close() // as net/http does with idle connections
		return
	}
	l.park(c, Wait{Until: time.Now().Add(l.idle)}, true)
}

// park adds c to the parked connections. It closes c and returns false if that is not possible. The mutex is held.
func (l *Lot) park(c *Conn, w Wait, requests bool) bool {
	l.last++
	number := l.last
	c.number, c.wait = number, w
	l.parked[number] = c
	if l.closed || l.poll.watch(c.socket, number, requests, c.polled) != nil {
		l.abandon(c)
		return false
	}
	c.polled = true
	c.timer = time.AfterFunc(time.Until(w.Until), func() { l.over(number) })
	return true
}

// Return gives a connection back to net/http after Continue: it comes out of Accept and delivers the bytes in ahead first. The
// handler of the request finds note in [Conn.Resume]. The caller must no longer use the connection.
func (c *Conn) Return(ahead []byte, note any) {
	c.lot.mu.Lock()
	defer c.lot.mu.Unlock()
	c.lot.giveBack(c, ahead, note)
}

// giveBack does the work of Return. The mutex is held.
func (l *Lot) giveBack(c *Conn, ahead []byte, note any) {
	if l.closed {
		_ = c.Conn.Close() // Accept does not return it
		return
	}
	c.ahead, c.note = append(ahead, c.ahead...), note
	c.returns.Store(true)
	l.busy++
	l.ready = append(l.ready, c)
	l.changed.Broadcast()
}

// Requested must be called when net/http has read a request from the connection, whether a handler answers it or not.
func (c *Conn) Requested() { c.returned() }

// Resume returns the note of a connection that was returned, for its first request, and nil afterwards. Only the handler of a
// request on this connection may call it.
func (c *Conn) Resume() any {
	note := c.note
	c.note = nil
	return note
}

// returned ends the return of a connection, once.
func (c *Conn) returned() {
	if c.returns.CompareAndSwap(true, false) {
		c.Leave()
	}
}

// remove ends the wait of a parked connection. The mutex is held.
func (l *Lot) remove(c *Conn) {
	delete(l.parked, c.number)
	if c.timer != nil {
		c.timer.Stop()
		c.timer = nil
	}
	if g := c.group; g != nil {
		c.group = nil
		if delete(g.members, c); len(g.members) == 0 {
			l.forget(g)
		}
	}
	if c.wait.End != nil {
		c.wait.End()
	}
}

// abandon closes a parked connection whose client has disconnected. The mutex is held.
func (l *Lot) abandon(c *Conn) {
	l.remove(c)
	c.wait = Wait{}
	_ = c.Conn.Close() // nothing is lost
}

// over ends the wait of a connection at its time.
func (l *Lot) over(number uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c := l.parked[number]; c != nil {
		l.resume(c, nil)
	}
}

// resume ends the wait of a connection. The mutex is held.
func (l *Lot) resume(c *Conn, why *Change) {
	next := c.wait.Continue
	if next == nil { // it waits for a request
		l.abandon(c)
		return
	}
	l.remove(c)
	c.wait = Wait{}
	l.busy++
	l.wg.Go(func() {
		defer c.Leave()
		l.slots <- struct{}{}
		var free atomic.Bool
		release := func() {
			if !free.Swap(true) {
				<-l.slots
			}
		}
		slow := time.AfterFunc(patience, release)
		next(why)
		slow.Stop()
		release()
	})
}

// event is called when a client has disconnected, or has sent a request for which its connection waits.
func (l *Lot) event(number uint64, request bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.parked[number]
	switch {
	case c == nil:
	case request:
		l.remove(c)
		c.wait = Wait{}
		l.giveBack(c, nil, nil)
	default:
		l.abandon(c)
	}
}

// group contains the parked connections that wait for the same channels.
type group struct {
	hash    uint64
	changes Changes
	members map[*Conn]struct{}
	stop    chan struct{}
	next    *group // with the same hash
}

// join adds a connection to its group. The mutex is held.
func (l *Lot) join(c *Conn) {
	hash := uint64(len(c.wait.Changes))
	for ch := range c.wait.Changes {
		hash += maphash.Comparable(l.seed, ch)
	}
	g := l.groups[hash]
	for g != nil && !maps.Equal(g.changes, c.wait.Changes) {
		g = g.next
	}
	if g == nil {
		g = &group{hash: hash, changes: c.wait.Changes, members: map[*Conn]struct{}{}, stop: make(chan struct{}), next: l.groups[hash]}
		l.groups[hash] = g
		l.wg.Go(func() { l.follow(g) })
	}
	c.wait.Changes = nil // those of the group are the same
	c.group = g
	g.members[c] = struct{}{}
}

// forget ends a group. The mutex is held.
func (l *Lot) forget(g *group) {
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

// follow ends the waits of a group at the next change.
func (l *Lot) follow(g *group) {
	if g.wait() {
		l.resumeAll(maps.Keys(g.members), new(Change))
	}
}

// resumeAll ends the waits of connections, some at a time, so that the first ones are answered in the meantime.
func (l *Lot) resumeAll(conns iter.Seq[*Conn], why *Change) {
	for l.resumeSome(conns, why) {
		l.slots <- struct{}{} // wait until one has been answered
		<-l.slots
	}
}

// resumeSome does a part of resumeAll. It returns false when there are no more.
func (l *Lot) resumeSome(conns iter.Seq[*Conn], why *Change) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := 0
	for c := range conns {
		if n++; n > together {
			return true
		}
		l.resume(c, why)
	}
	return false
}

// wait returns true at the next change, and false when the group has no members.
func (g *group) wait() bool {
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

// Drain ends all waits, and refuses new ones. It returns when no connection continues and the requests of those that have
// returned to net/http are being answered: it closes connections whose requests it has not read when it begins to stop. It
// fails with the error of ctx if some clients do not read their responses, or do not send their requests, until then.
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
		l.abandon(c)
	}
	for _, c := range l.ready {
		c.returns.Store(false)
		l.busy--
		_ = c.Conn.Close()
	}
	l.ready = nil
	l.changed.Broadcast()
	poll := l.poll
	l.mu.Unlock()
	if poll != nil {
		poll.close()
	}
	l.wg.Wait()
	return nil
}

// Addr implements net.Listener.
func (l *Lot) Addr() net.Addr { return &net.UnixAddr{Name: "parked", Net: "unix"} }
