package rpc

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/util/codec"
	"golang.org/x/sync/semaphore"
)

// Quotas of a host that is not a server, over all its connections. They apply before any token is known.
const (
	// maxHostBytes bounds the requests that a host has sent, completely or in part, and that have no response yet. It
	// is large enough for maxPoolBytes and for the small requests of all blocking queries of an agent.
	maxHostBytes = 48 << 20
	// maxHostStreams bounds call streams, streams, and calls whose request has not arrived. A client agent needs one
	// for each concurrent call that does not wait, and up to 1024 for change streams.
	maxHostStreams = 4096
	// stallTimeout is how long a connection is not read while its host is above maxHostBytes. Then it is closed.
	stallTimeout = 2 * time.Second
)

// A pool keeps below the quota: requests above largeRequestSize wait while maxPoolBytes of them are in flight on a
// connection.
const (
	largeRequestSize = 4 << 10
	maxPoolBytes     = 16 << 20
)

var errHostBytes = errors.New("too many request bytes in flight from this host")

// hostQuota is what the connections of one host share.
type hostQuota struct {
	name    string
	bytes   *semaphore.Weighted
	streams atomic.Int32
	conns   int // guarded by hostQuotas.mu
}

// hostQuotas holds the quotas of the hosts that have a connection.
type hostQuotas struct {
	maxBytes int64

	mu    sync.Mutex
	hosts map[string]*hostQuota
}

func newHostQuotas(maxRequestBytes int) *hostQuotas {
	return &hostQuotas{maxBytes: max(maxHostBytes, 4*int64(maxRequestBytes)), hosts: map[string]*hostQuota{}}
}

// meterConn returns c, the server's side of an HTTP/2 connection that was not read yet, under the quota of its host.
func (q *hostQuotas) meterConn(c net.Conn, node string) *meteredConn {
	ip, _, _ := net.SplitHostPort(c.RemoteAddr().String()) // addresses without a port share one quota
	key := node + "@" + ip                                 // the node separates agents behind one NAT gateway
	q.mu.Lock()
	defer q.mu.Unlock()
	host := q.hosts[key]
	if host == nil {
		host = &hostQuota{name: key, bytes: semaphore.NewWeighted(q.maxBytes)}
		q.hosts[key] = host
	}
	host.conns++
	onClose := func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		if host.conns--; host.conns == 0 {
			delete(q.hosts, key)
		}
	}
	return &meteredConn{Conn: c, host: host, onClose: onClose, frames: frameScanner{left: prefaceBytes}}
}

// meteredConn charges the bytes of requests to a host as they arrive. Handlers cannot do that: gRPC buffers data for
// every open stream before a handler sees it.
//
// The bytes are released when their call returns. Those that never reach a handler, such as half of a canceled request,
// stay charged until the connection is closed. An agent that accumulates too many of them has to reconnect.
//
// The methods for handlers accept a nil receiver, which is a connection without quotas.
type meteredConn struct {
	net.Conn
	host    *hostQuota
	onClose func()
	frames  frameScanner // only Read uses it

	mu     sync.Mutex
	held   int64
	closed bool
}

// Read implements net.Conn.
func (c *meteredConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if data := c.frames.countDataFrameBytes(b[:n]); data > 0 {
		if err := c.chargeBytes(int64(data)); err != nil {
			return 0, err
		}
	}
	return n, err
}

func (c *meteredConn) chargeBytes(n int64) error {
	if !c.host.bytes.TryAcquire(n) {
		ctx, cancel := context.WithTimeout(context.Background(), stallTimeout)
		defer cancel()
		if c.host.bytes.Acquire(ctx, n) != nil {
			return errHostBytes
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		c.host.bytes.Release(n)
		return net.ErrClosed
	}
	c.held += n
	return nil
}

// releaseBytes returns the bytes of a request to the quota.
func (c *meteredConn) releaseBytes(req *sizedRequest) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	n := min(int64(req.size), c.held) // Close has released everything
	c.held -= n
	c.host.bytes.Release(n)
}

// acquireStreamSlot counts a stream, unless the host has too many. releaseStreamSlot must follow if it reports true.
func (c *meteredConn) acquireStreamSlot() bool {
	if c != nil && c.host.streams.Add(1) > maxHostStreams {
		c.releaseStreamSlot()
		return false
	}
	return true
}

func (c *meteredConn) releaseStreamSlot() {
	if c != nil {
		c.host.streams.Add(-1)
	}
}

// Close implements net.Conn.
func (c *meteredConn) Close() error {
	c.mu.Lock()
	first := !c.closed
	c.host.bytes.Release(c.held)
	c.held, c.closed = 0, true
	c.mu.Unlock()
	if first {
		c.onClose()
	}
	return c.Conn.Close()
}

// sizedRequest is a request that records how many bytes it took on the connection.
type sizedRequest struct {
	codec.Message
	size int
}

// UnmarshalMsg implements codec.Message.
func (r *sizedRequest) UnmarshalMsg(b []byte) ([]byte, error) {
	r.size = messagePrefixBytes + len(b)
	return r.Message.UnmarshalMsg(b)
}

// Source: RFC 9113, sections 3.4, 4.1 and 6.1; "gRPC over HTTP2", Length-Prefixed-Message.
const (
	prefaceBytes       = 24
	frameHeaderBytes   = 9
	frameTypeData      = 0
	messagePrefixBytes = 5
)

// frameScanner tracks the frame boundaries in the bytes that an HTTP/2 client sends.
type frameScanner struct {
	left   int  // bytes until the next frame header
	data   bool // they belong to a DATA frame
	header [frameHeaderBytes]byte
	have   int // bytes in header
}

// countDataFrameBytes returns how many of the next bytes of the connection are the payload of DATA frames.
func (s *frameScanner) countDataFrameBytes(b []byte) (data int) {
	for len(b) > 0 {
		if s.left > 0 {
			n := min(s.left, len(b))
			if s.data {
				data += n
			}
			s.left, b = s.left-n, b[n:]
			continue
		}
		n := copy(s.header[s.have:], b)
		s.have, b = s.have+n, b[n:]
		if h := &s.header; s.have == len(h) {
			s.left, s.data, s.have = int(h[0])<<16|int(h[1])<<8|int(h[2]), h[3] == frameTypeData, 0
		}
	}
	return data
}
