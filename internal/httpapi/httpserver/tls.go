package httpserver

import (
	"crypto/tls"
	"errors"
	"log"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi/parking"
	"github.com/ctl-sh/ctl/internal/util/connlimit"
)

// tlsListener adds TLS to the connections of a listener. net/http performs the handshake on the
// connection's own goroutine.
type tlsListener struct {
	net.Listener
	config  *tls.Config
	timeout time.Duration
}

// Accept implements net.Listener.
func (l *tlsListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return tls.Server(&handshakeConn{Conn: c, timeout: l.timeout}, l.config), nil
}

// handshakeConn replaces the first deadline that net/http sets, the handshake deadline, with the configured one. It
// also ensures that a client rejected during the handshake receives the reason.
type handshakeConn struct {
	net.Conn
	timeout                           time.Duration
	readDeadlineSet, writeDeadlineSet atomic.Bool // the first deadline has been set
	handshakeDone                     atomic.Bool // the handshake succeeded and its deadline was removed
	wroteLast                         atomic.Bool // data was written and nothing read since
}

// Read implements net.Conn.
func (c *handshakeConn) Read(b []byte) (int, error) {
	c.wroteLast.Store(false)
	return c.Conn.Read(b)
}

// Write implements net.Conn.
func (c *handshakeConn) Write(b []byte) (int, error) {
	c.wroteLast.Store(true)
	return c.Conn.Write(b)
}

// Close implements net.Conn. A client considers the handshake successful as soon as it has sent its certificate, and
// then sends its request. If that data were not read, the client would get a connection reset before it reads why it
// was rejected.
func (c *handshakeConn) Close() error {
	if c.wroteLast.Load() && !c.handshakeDone.Load() {
		discardPendingInput(c.Conn)
	}
	return c.Conn.Close()
}

// SetReadDeadline implements net.Conn.
func (c *handshakeConn) SetReadDeadline(t time.Time) error {
	if c.readDeadlineSet.Swap(true) {
		c.handshakeDone.Store(true)
	} else if !t.IsZero() {
		t = time.Now().Add(c.timeout)
	}
	return c.Conn.SetReadDeadline(t)
}

// SetWriteDeadline implements net.Conn.
func (c *handshakeConn) SetWriteDeadline(t time.Time) error {
	if !c.writeDeadlineSet.Swap(true) && !t.IsZero() {
		t = time.Now().Add(c.timeout)
	}
	return c.Conn.SetWriteDeadline(t)
}

// recordHandshake is the first byte of a TLS connection.
const recordHandshake = 0x16

var errTLSOnPlain = errors.New("the client attempted TLS on the plain HTTP port; use http://, or connect to the HTTPS port (ports.https)")

// plainListener detects clients that use TLS on a port without it. Its connections can be parked.
type plainListener struct {
	*connlimit.Listener
	onTLSError func(peer string, err error)
	lot        *parking.Lot
}

// Accept implements net.Listener.
func (l *plainListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	socket := c
	if counted, ok := c.(*connlimit.Conn); ok {
		socket = counted.Conn
	}
	return l.lot.WrapConn(&plainConn{Conn: c, onTLSError: l.onTLSError}, socket), nil
}

// plainConn detects a client that uses TLS on a port without it.
type plainConn struct {
	net.Conn
	onTLSError   func(peer string, err error)
	sawFirstByte bool // a byte was received; used only by Read, which is not called concurrently
}

// Read implements net.Conn.
func (c *plainConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 && !c.sawFirstByte {
		c.sawFirstByte = true
		if b[0] == recordHandshake {
			c.onTLSError(c.RemoteAddr().String(), errTLSOnPlain)
		}
	}
	return n, err
}

// newNetHTTPErrorLog returns the logger for net/http: failed handshakes are passed to OnTLSError, and all other lines
// are logged at level Debug.
func (s *Server) newNetHTTPErrorLog() *log.Logger {
	debug := slog.NewLogLogger(s.cfg.Logger.Handler(), slog.LevelDebug)
	return log.New(errorWriter{s, debug}, "", 0)
}

type errorWriter struct {
	s     *Server
	debug *log.Logger
}

// handshakePrefix is the prefix of net/http's log lines about failed handshakes.
const handshakePrefix = "http: TLS handshake error from "

// Write implements io.Writer.
func (w errorWriter) Write(line []byte) (int, error) {
	text := strings.TrimSpace(string(line))
	rest, handshake := strings.CutPrefix(text, handshakePrefix)
	peer, reason, ok := strings.Cut(rest, ": ")
	switch {
	case !handshake || !ok || reason == "EOF": // a port scan or health probe
		w.debug.Print(text)
	default:
		w.s.cfg.OnTLSError(peer, errors.New(reason))
	}
	return len(line), nil
}
