package tlsconf

import (
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"syscall"
)

// detectTLS wraps the connections of dial, to detect servers that require TLS.
func detectTLS(dial Dial) Dial {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		c, err := dial(ctx, addr)
		if err != nil {
			return nil, err
		}
		return &plainConn{Conn: c}, nil
	}
}

// plainConn is a connection without TLS to a server. A server that requires TLS cannot report that.
// It closes the connection before it has sent anything.
type plainConn struct {
	net.Conn
	begun atomic.Bool // whether data was received
}

// Read implements net.Conn.
func (c *plainConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 && !c.begun.Load() {
		c.begun.Store(true)
	}
	return n, c.suspect(err)
}

// Write implements net.Conn.
func (c *plainConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	return n, c.suspect(err)
}

// suspect explains an error on a connection without any received data.
func (c *plainConn) suspect(err error) error {
	if err == nil || c.begun.Load() {
		return err
	}
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) {
		return &explained{"the server closed the connection without a response: it may require TLS, which this agent does not use (tls.internal_rpc.verify_outgoing)", err}
	}
	return err
}
