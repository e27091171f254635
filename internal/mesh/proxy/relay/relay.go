// Package relay copies data between two connections, either of which may use TLS.
//
// It neither opens nor authorizes connections. Invariants: half-closes, resets and backpressure have the same effect as
// without the relay; the relay holds no buffer for an idle connection; a TLS stream that ends without a close_notify
// alert may be truncated, so the other side is reset.
//
// crypto/tls has a read buffer of its own, which grows to 18 to 36 KiB with the first large record and is kept until
// the connection is closed.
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
)

// bufferSize is the size of every buffer: two TLS records.
const bufferSize = 2 * maxRecord

// maxRecord is the maximum payload of a TLS record. Source: RFC 8446, section 5.1.
const maxRecord = 1 << 14

type buffer [bufferSize]byte

var buffers = sync.Pool{New: func() any { return new(buffer) }}

// Conn is one side of a relay.
type Conn struct {
	raw net.Conn
	// tls is nil for a connection without TLS.
	tls *tls.Conn
	// in reads from raw.
	in            receiver
	handshakeDone bool
}

// Plain returns a plaintext Conn. raw must be a TCP connection or a unix socket.
func Plain(raw net.Conn) *Conn { return &Conn{raw: raw, in: newReceiver(raw)} }

// Server returns a Conn that acts as a TLS server. The caller must call Handshake. raw is as in Plain.
func Server(raw net.Conn, config *tls.Config) *Conn {
	c := Plain(raw)
	c.tls = tls.Server((*transport)(c), config)
	return c
}

// Client returns a Conn that acts as a TLS client. The caller must call Handshake. raw is as in Plain.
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
	c.handshakeDone = true
	return c.raw.SetDeadline(time.Time{})
}

// PeerCertificate returns the peer's certificate after a handshake that required one.
func (c *Conn) PeerCertificate() *x509.Certificate {
	return c.tls.ConnectionState().PeerCertificates[0]
}

// Reset closes the connection so that its peer sees an error rather than EOF. It may be called at any time.
func Reset(raw net.Conn) {
	if t, ok := raw.(*net.TCPConn); ok {
		_ = t.SetLinger(0) // fails if it is closed already
	}
	_ = raw.Close()
}

// transport is the connection underneath TLS. After the handshake its reads do not block, so an idle connection holds
// no pooled buffer: they fail with errNoData, which crypto/tls treats like a timeout.
type transport Conn

// noDataError is a temporary net.Error.
type noDataError struct{}

func (noDataError) Error() string   { return "no data available" }
func (noDataError) Timeout() bool   { return true }
func (noDataError) Temporary() bool { return true }

var errNoData net.Error = noDataError{}

// Read implements net.Conn.
func (t *transport) Read(p []byte) (int, error) {
	if !t.handshakeDone {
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

// SetWriteDeadline implements net.Conn. It has no effect after the handshake: crypto/tls allows only five seconds for
// the close_notify alert, but the alert has to wait until a slow peer has read the data before it.
func (t *transport) SetWriteDeadline(d time.Time) error {
	if t.handshakeDone {
		return nil
	}
	return t.raw.SetWriteDeadline(d)
}

// Join copies data between a and b in the background until both directions are closed. It then closes the connections
// and calls onDone, with the error if they did not close cleanly. To stop it early, Reset the connections.
func Join(a, b *Conn, onDone func(error)) {
	l := &connPair{onDone: onDone}
	l.open.Store(2)
	go l.copyAndHalfClose(a, b)
	go l.copyAndHalfClose(b, a)
}

// connPair is the state shared by both directions of a Join.
type connPair struct {
	open   atomic.Int32 // directions
	onDone func(error)
	// err is the first error. failed reports whether it has been set.
	failed atomic.Bool
	err    error
}

func (l *connPair) copyAndHalfClose(from, to *Conn) {
	var err error
	if from.tls == nil {
		err = from.copyPlainTo(to)
	} else {
		err = from.copyDecryptedTo(to)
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
		l.onDone(l.err)
	}
}

// copyPlainTo copies from a plaintext connection. It returns nil at EOF.
func (c *Conn) copyPlainTo(to *Conn) error {
	for {
		switch err := c.in.fillBuffer(); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		}
		more := len(c.in.data) == bufferSize
		err := to.write(c.in.data)
		c.in.consume(len(c.in.data))
		if err == nil && more && to.tls == nil {
			err = spliceAvailable(to.raw, c.raw)
		}
		if err != nil {
			return err
		}
	}
}

// copyDecryptedTo copies from a TLS connection. It returns nil after a close_notify alert.
func (c *Conn) copyDecryptedTo(to *Conn) error {
	for {
		// The buffer has room for a whole record at each read, so that crypto/tls never keeps a part of one.
		b := buffers.Get().(*buffer)
		n, err := 0, error(nil)
		for err == nil && n <= len(b)-maxRecord {
			var more int
			more, err = c.tls.Read(b[n:])
			n += more
		}
		var writeErr error
		if n > 0 {
			writeErr = to.write(b[:n])
		}
		buffers.Put(b)
		switch {
		case writeErr != nil:
			return writeErr
		case errors.Is(err, io.EOF):
			return nil
		case err == errNoData: //nolint:errorlint // crypto/tls returns it unwrapped
			if err := c.in.fillBuffer(); err != nil {
				return err // including io.EOF: the peer sent no close_notify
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

// closeWrite half-closes the connection. The peer can still send.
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
