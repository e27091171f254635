package tlsconf

import (
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"syscall"
)

// withTLSRequiredHint wraps the connections of dial, to detect servers that require TLS.
func withTLSRequiredHint(dial DialFunc) DialFunc {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		c, err := dial(ctx, addr)
		if err != nil {
			return nil, err
		}
		return &plainConn{Conn: c}, nil
	}
}

// plainConn is a plaintext connection to a server. A server that requires TLS cannot report that: it closes the
// connection before sending anything.
type plainConn struct {
	net.Conn
	receivedData atomic.Bool
}

// Read implements net.Conn.
func (c *plainConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 && !c.receivedData.Load() {
		c.receivedData.Store(true)
	}
	return n, c.explainEarlyClose(err)
}

// Write implements net.Conn.
func (c *plainConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	return n, c.explainEarlyClose(err)
}

// explainEarlyClose adds a TLS hint to err if the connection was closed before any data was received.
func (c *plainConn) explainEarlyClose(err error) error {
	if err == nil || c.receivedData.Load() {
		return err
	}
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) {
		return &explainedError{"the server closed the connection without responding; it may require TLS, which is not enabled " +
			"on this agent (see tls.internal_rpc.verify_outgoing)", err}
	}
	return err
}
