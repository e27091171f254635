// Package connlimit counts connections per client address.
//
// It counts only connections over IP. Access to unix sockets is limited by the permissions of their files.
package connlimit

import (
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
)

// Limiter limits the number of open connections from one IP address. It is safe for concurrent use.
type Limiter struct {
	limit atomic.Int64

	mu   sync.Mutex
	held map[netip.Addr]int
}

// New returns a Limiter that allows limit connections per address; zero means no limit.
func New(limit int) *Limiter {
	l := &Limiter{held: make(map[netip.Addr]int)}
	l.limit.Store(int64(limit))
	return l
}

// SetLimit changes the limit for new connections. Open connections remain.
func (l *Limiter) SetLimit(limit int) { l.limit.Store(int64(limit)) }

// Limit returns the current limit.
func (l *Limiter) Limit() int { return int(l.limit.Load()) }

// Acquire counts a connection from addr, and returns whether it is within the limit. If it is, the
// caller must call release when the connection has been closed; further calls do nothing. If it is
// not, the connection is not counted.
func (l *Limiter) Acquire(addr net.Addr) (release func(), ok bool) {
	ip, counted := tcpAddrIP(addr)
	if !counted {
		return func() {}, true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if limit := l.Limit(); limit > 0 && l.held[ip] >= limit {
		return nil, false
	}
	// Connections also count without a limit, so that a limit that is set later applies to them.
	l.held[ip]++
	return sync.OnceFunc(func() { l.release(ip) }), true
}

func (l *Limiter) release(ip netip.Addr) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.held[ip]--; l.held[ip] <= 0 {
		delete(l.held, ip)
	}
}

// ActiveConns returns the number of counted connections, for tests and metrics.
func (l *Limiter) ActiveConns() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := 0
	for _, h := range l.held {
		n += h
	}
	return n
}

func tcpAddrIP(addr net.Addr) (netip.Addr, bool) {
	tcp, ok := addr.(*net.TCPAddr)
	if !ok {
		return netip.Addr{}, false
	}
	ip, ok := netip.AddrFromSlice(tcp.IP)
	return ip.Unmap(), ok
}

// Conn is a connection that calls release when it is closed.
type Conn struct {
	net.Conn
	release func()
}

// NewConn wraps c. release is the function that [Limiter.Acquire] returned.
func NewConn(c net.Conn, release func()) *Conn { return &Conn{Conn: c, release: release} }

// Close closes the connection and releases it.
func (c *Conn) Close() error {
	defer c.release()
	return c.Conn.Close()
}

// Listener rejects connections that exceed the limit for their client's address.
type Listener struct {
	net.Listener
	Limiter *Limiter
	Logger  *slog.Logger
	// Reject closes a connection above the limit, optionally sending a reason first, without blocking. If nil, the
	// connection is just closed.
	Reject func(net.Conn)
}

// Accept implements net.Listener. It returns connections within the limit.
func (l *Listener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if release, ok := l.Limiter.Acquire(conn.RemoteAddr()); ok {
			return NewConn(conn, release), nil
		}
		from, _ := tcpAddrIP(conn.RemoteAddr()) // non-TCP connections are not limited
		l.Logger.Warn("rejected connection: too many connections from this address", "from", from, "limit", l.Limiter.Limit())
		if l.Reject == nil {
			_ = conn.Close() // the client will retry
		} else {
			l.Reject(conn)
		}
	}
}
