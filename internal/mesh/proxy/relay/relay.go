// Package relay passes data between two connections, of which each may use TLS.
//
// It does not open connections and does not decide which ones may exist. Rules: the end of one direction, a reset, and a
// reader that is slower than the writer have the same effect as without the relay; while no data arrives, a connection
// holds no buffer; data of TLS that ends without a close_notify alert may be incomplete, so the other side is reset.
package relay

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/ctl-sh/ctl/internal/mesh/proxy/tlsbuffer"
)

// bufferSize is the size of all buffers. It contains two TLS records.
const bufferSize = 2 * maxRecord

// maxRecord is the longest content of a TLS record. Source: RFC 8446, section 5.1.
const maxRecord = 1 << 14

type buffer [bufferSize]byte

var buffers = sync.Pool{New: func() any { return new(buffer) }}

// Conn is one side of a relay.
type Conn struct {
	raw net.Conn
	// tls is nil for a connection without TLS.
	tls *tls.Conn
	// in reads from raw.
	in receiver
	// relayed is set after the handshake.
	relayed bool
}

// Plain returns a side without TLS. raw must be a TCP connection or a unix socket.
func Plain(raw net.Conn) *Conn { return &Conn{raw: raw, in: newReceiver(raw)} }

// Server returns a side that accepts TLS. The caller must call Handshake. raw is as in Plain.
func Server(raw net.Conn, config *tls.Config) *Conn {
	c := Plain(raw)
	c.tls = tls.Server((*transport)(c), config)
	return c
}

// Client returns a side that requests TLS. The caller must call Handshake. raw is as in Plain.
func Client(raw net.Conn, config *tls.Config) *Conn {
	c := Plain(raw)
	c.tls = tls.Client((*transport)(c), config)
	return c
}

// Handshake completes the TLS handshake within the timeout.
func (c *Conn) Handshake(timeout time.Duration) error {
	if err := c.raw.SetDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	if err := c.tls.Handshake(); err != nil {
		return err
	}
	c.relayed = true
	return c.raw.SetDeadline(time.Time{})
}

// PeerCertificate returns the certificate of the peer after a handshake in which it had to send one.
func (c *Conn) PeerCertificate() *x509.Certificate {
	return c.tls.ConnectionState().PeerCertificates[0]
}

// Reset closes the connection so that its peer notices a failure, not the end of the data. It may be called at any time.
func Reset(raw net.Conn) {
	if t, ok := raw.(*net.TCPConn); ok {
		_ = t.SetLinger(0) // fails if it is closed already
	}
	_ = raw.Close()
}

// transport is the connection on which TLS runs. After the handshake its reads do not block, so that no buffer is in use
// while a connection is idle: they fail with errNoData, which crypto/tls treats like a timeout.
type transport Conn

// noData is a temporary net.Error.
type noData struct{}

func (noData) Error() string   { return "no data has arrived" }
func (noData) Timeout() bool   { return true }
func (noData) Temporary() bool { return true }

var errNoData net.Error = noData{}

// Read implements net.Conn.
func (t *transport) Read(p []byte) (int, error) {
	if !t.relayed {
		return t.raw.Read(p)
	}
	if len(t.in.data) == 0 {
		return 0, errNoData
	}
	n := copy(p, t.in.data)
	t.in.consume(n)
	return n, nil
}

// Write and the other methods implement net.Conn.
func (t *transport) Write(p []byte) (int, error) { return t.raw.Write(p) }

// Close implements net.Conn.
func (t *transport) Close() error { return t.raw.Close() }

// LocalAddr implements net.Conn.
func (t *transport) LocalAddr() net.Addr { return t.raw.LocalAddr() }

// RemoteAddr implements net.Conn.
func (t *transport) RemoteAddr() net.Addr { return t.raw.RemoteAddr() }

// SetDeadline implements net.Conn.
func (t *transport) SetDeadline(d time.Time) error { return t.raw.SetDeadline(d) }

// SetReadDeadline implements net.Conn.
func (t *transport) SetReadDeadline(d time.Time) error { return t.raw.SetReadDeadline(d) }

// SetWriteDeadline implements net.Conn. It has no effect after the handshake: crypto/tls allows only five seconds for the
// close_notify alert, but the alert has to wait until a slow peer has read the data before it.
func (t *transport) SetWriteDeadline(d time.Time) error {
	if t.relayed {
		return nil
	}
	return t.raw.SetWriteDeadline(d)
}

// Join passes data between two sides until both directions have ended. Then it closes the connections and calls ended with
// the reason if they did not end in order. It returns immediately. To end it earlier, Reset the connections.
func Join(a, b *Conn, ended func(error)) {
	l := &link{ended: ended}
	l.open.Store(2)
	go l.pass(a, b)
	go l.pass(b, a)
}

// link is a pair of sides.
type link struct {
	open  atomic.Int32 // directions
	ended func(error)
	// err is the first error. failed reports whether it has been set.
	failed atomic.Bool
	err    error
}

// pass passes one direction.
func (l *link) pass(from, to *Conn) {
	var err error
	if from.tls == nil {
		err = from.sendPlain(to)
	} else {
		err = from.sendDecrypted(to)
	}
	if err == nil {
		err = to.closeWrite()
	}
	if err != nil {
		if l.failed.CompareAndSwap(false, true) {
			l.err = err
		}
		Reset(from.raw)
		Reset(to.raw)
	}
	if l.open.Add(-1) == 0 {
		_ = from.raw.Close()
		_ = to.raw.Close()
		l.ended(l.err)
	}
}

// sendPlain passes data without TLS. It returns nil at its end.
func (c *Conn) sendPlain(to *Conn) error {
	for {
		switch err := c.in.receive(); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		}
		more := len(c.in.data) == bufferSize
		err := to.write(c.in.data)
		c.in.consume(len(c.in.data))
		if err == nil && more && to.tls == nil {
			err = spliceArrived(to.raw, c.raw)
		}
		if err != nil {
			return err
		}
	}
}

// sendDecrypted passes data that arrives with TLS. It returns nil after a close_notify alert.
func (c *Conn) sendDecrypted(to *Conn) error {
	for {
		// The buffer has room for a whole record at each read, so that crypto/tls never keeps a part of one.
		b := buffers.Get().(*buffer)
		n, err := 0, error(nil)
		for err == nil && n <= len(b)-maxRecord {
			var more int
			more, err = c.tls.Read(b[n:])
			n += more
		}
		var failed error
		if n > 0 {
			failed = to.write(b[:n])
		}
		buffers.Put(b)
		switch {
		case failed != nil:
			return failed
		case errors.Is(err, io.EOF):
			return nil
		case err == errNoData: //nolint:errorlint // crypto/tls returns it as it is
			tlsbuffer.Release(c.tls)
			if err := c.in.receive(); err != nil {
				return err // also io.EOF: the peer has not announced the end
			}
		case err != nil:
			return err
		}
	}
}

func (c *Conn) write(p []byte) error {
	if c.tls != nil {
		_, err := c.tls.Write(p)
		return err
	}
	_, err := c.raw.Write(p)
	return err
}

// closeWrite announces the end of the data to the peer, which may still send.
func (c *Conn) closeWrite() error {
	if c.tls != nil {
		return c.tls.CloseWrite()
	}
	if w, ok := c.raw.(interface{ CloseWrite() error }); ok {
		if err := w.CloseWrite(); !errors.Is(err, syscall.ENOTCONN) {
			return err
		}
	}
	return nil // the peer has closed the connection in the meantime
}
