package simulation

import (
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"
)

// conn is one end of a stream between two hosts.
type conn struct {
	host          *Host
	local, remote netip.AddrPort
	in, out       *pipe
	read, write   deadline
	closed        chan struct{}
	once          sync.Once
	// reset is closed when a write has failed because the other side is closed: on a
	// real socket reads fail from that moment, too.
	reset     chan struct{}
	resetOnce sync.Once
}

// newConnPair returns both ends of a new stream from a to b.
func newConnPair(a, b *Host, from, to netip.AddrPort, forward, reverse *link) (near, far *conn) {
	x, y := newPipe(forward), newPipe(reverse)
	near = &conn{host: a, local: from, remote: to, in: y, out: x, closed: make(chan struct{}), reset: make(chan struct{})}
	far = &conn{host: b, local: to, remote: from, in: x, out: y, closed: make(chan struct{}), reset: make(chan struct{})}
	return near, far
}

// pipe carries bytes in one direction.
type pipe struct {
	link    *link
	arrived chan struct{} // size 1: signals that there may be data to read
	drained chan struct{} // size 1: signals that there may be room to write

	mu           sync.Mutex
	chunks       []chunk
	size         int
	readerClosed bool
}

// chunk is the data of one write and its arrival time.
type chunk struct {
	at   time.Time
	data []byte
}

func newPipe(l *link) *pipe {
	return &pipe{link: l, arrived: make(chan struct{}, 1), drained: make(chan struct{}, 1)}
}

func trySignal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default: // an earlier signal is still unread
	}
}

// enqueue appends a chunk. A chunk without data marks the end of the stream.
func (f *pipe) enqueue(data []byte) {
	now, _, _ := f.link.currentCondition()
	delay, lost := f.link.sampleDelayAndLoss(now)
	if lost {
		delay += retransmission
	}
	at := time.Now().Add(delay)
	f.mu.Lock()
	defer f.mu.Unlock()
	if n := len(f.chunks); n > 0 && f.chunks[n-1].at.After(at) {
		at = f.chunks[n-1].at // in order
	}
	f.chunks = append(f.chunks, chunk{at, data})
	f.size += len(data)
	trySignal(f.arrived)
}

// readArrived reads the data that has arrived. Without any it returns how long to wait for the
// next chunk, or a channel that is closed when the condition of the link changes.
func (f *pipe) readArrived(p []byte) (n int, wait time.Duration, changed <-chan struct{}, err error) {
	now, open, changed := f.link.currentCondition()
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.chunks) == 0 {
		return 0, 0, nil, nil
	}
	if now.Cut || now.Held {
		return 0, 0, changed, nil
	}
	clock := time.Now()
	for len(f.chunks) > 0 && n < len(p) {
		c := &f.chunks[0]
		due := c.at
		if due.Before(open) {
			due = open.Add(now.Delay) // sent again after the cut
		}
		if wait = due.Sub(clock); wait > 0 {
			break
		}
		if len(c.data) == 0 {
			if n == 0 {
				return 0, 0, nil, io.EOF // the chunk stays, so that every later read returns EOF too
			}
			break
		}
		k := copy(p[n:], c.data)
		n += k
		if c.data = c.data[k:]; len(c.data) == 0 {
			f.chunks[0] = chunk{}
			f.chunks = f.chunks[1:]
		}
	}
	f.size -= n
	if n > 0 {
		trySignal(f.drained)
	}
	return n, wait, nil, nil
}

// Read implements net.Conn.
func (c *conn) Read(p []byte) (int, error) {
	for {
		expired := c.read.expiredChan()
		select {
		case <-c.closed:
			return 0, c.opError("read", net.ErrClosed)
		case <-expired:
			return 0, c.opError("read", os.ErrDeadlineExceeded)
		default:
		}
		if len(p) == 0 {
			return 0, nil
		}
		n, wait, changed, err := c.in.readArrived(p)
		if n > 0 || err != nil {
			return n, err
		}
		if isClosed(c.reset) {
			return 0, c.opError("read", os.NewSyscallError("read", syscall.ECONNRESET))
		}
		var timer *time.Timer
		var due <-chan time.Time
		if wait > 0 {
			timer = time.NewTimer(wait)
			due = timer.C
		}
		select {
		case <-c.in.arrived:
		case <-due:
		case <-changed:
		case <-expired:
		case <-c.closed:
		case <-c.reset:
		}
		if timer != nil {
			timer.Stop()
		}
	}
}

// Write implements net.Conn.
func (c *conn) Write(p []byte) (int, error) {
	for {
		expired := c.write.expiredChan()
		select {
		case <-c.closed:
			return 0, c.opError("write", net.ErrClosed)
		case <-expired:
			return 0, c.opError("write", os.ErrDeadlineExceeded)
		default:
		}
		now, _, _ := c.out.link.currentCondition()
		c.out.mu.Lock()
		closed, full := c.out.readerClosed && !now.Cut && !now.Held, c.out.size > streamBuffer
		c.out.mu.Unlock()
		switch {
		case closed:
			c.resetOnce.Do(func() { close(c.reset) })
			return 0, c.opError("write", os.NewSyscallError("write", syscall.EPIPE))
		case !full:
			if len(p) > 0 {
				c.out.enqueue(append([]byte(nil), p...))
			}
			return len(p), nil
		}
		select {
		case <-c.out.drained:
		case <-expired:
		case <-c.closed:
		}
	}
}

func (c *conn) opError(op string, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}

// Close implements net.Conn. Data written before still arrives.
func (c *conn) Close() error {
	c.once.Do(func() {
		close(c.closed)
		c.host.untrackConn(c)
		c.read.set(time.Time{})
		c.write.set(time.Time{})
		c.in.mu.Lock()
		c.in.readerClosed, c.in.chunks, c.in.size = true, nil, 0
		c.in.mu.Unlock()
		trySignal(c.in.drained)
		c.out.enqueue(nil)
	})
	return nil
}

// LocalAddr implements net.Conn.
func (c *conn) LocalAddr() net.Addr { return net.TCPAddrFromAddrPort(c.local) }

// RemoteAddr implements net.Conn.
func (c *conn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.remote) }

// SetDeadline implements net.Conn.
func (c *conn) SetDeadline(t time.Time) error {
	c.read.set(t)
	c.write.set(t)
	return nil
}

// SetReadDeadline implements net.Conn.
func (c *conn) SetReadDeadline(t time.Time) error { c.read.set(t); return nil }

// SetWriteDeadline implements net.Conn.
func (c *conn) SetWriteDeadline(t time.Time) error { c.write.set(t); return nil }

// deadline closes a channel at a given time. The zero value never does.
type deadline struct {
	mu      sync.Mutex
	timer   *time.Timer
	expired chan struct{}
}

// expiredChan returns a channel that is closed at the deadline.
func (d *deadline) expiredChan() <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.expired == nil {
		d.expired = make(chan struct{})
	}
	return d.expired
}

func (d *deadline) set(t time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	fired := d.timer != nil && !d.timer.Stop()
	d.timer = nil
	if d.expired == nil || fired || isClosed(d.expired) {
		d.expired = make(chan struct{})
	}
	if t.IsZero() {
		return
	}
	expired := d.expired
	if left := time.Until(t); left > 0 {
		d.timer = time.AfterFunc(left, func() { close(expired) })
	} else {
		close(expired)
	}
}

func isClosed(c chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
