package rpc

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"

	"github.com/ctl-sh/ctl/internal/pki/tlsconf"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"google.golang.org/grpc"
)

// On a reverse connection the roles are swapped: a client agent opens it to a server, and then serves the calls that
// the server sends over it. The agent therefore needs no port that servers can reach. Its hello contains the node, so
// that the server calls the right agent.

// firstByteReverse announces a reverse connection in a hello. No connection begins with this byte.
const firstByteReverse = 0x03

// reverseWindow and reverseBuffer are smaller than those of other connections, because a server may
// have thousands of reverse connections that are rarely used.
const (
	reverseWindow = 64 << 10
	reverseBuffer = 4 << 10
)

// Node identifies the agent that serves the calls on a reverse connection. The agent's certificate proves the name,
// unless the port lets everyone act as a server. The other fields are only claims.
type Node struct {
	Name string `json:"node,omitempty"`
	ID   string `json:"node_id,omitempty"`
	Addr string `json:"gossip,omitempty"` // gossip address, host:port
}

// ServeReverse opens a reverse connection to the server at addr, with the settings of p, and serves the server's calls
// to the methods in regs until ctx is canceled or the connection is closed. It returns nil if ctx was canceled. If the
// server rejected the connection, the error is a [RejectedError], and otherwise Unavailable. cfg.Listener is ignored.
func ServeReverse(ctx context.Context, p *Pool, addr string, self Node, cfg ServerConfig, regs ...Registration) error {
	c, err := p.dialReverseConn(ctx, addr, self)
	if err != nil {
		if ctx.Err() != nil {
			return nil
		}
		if failure.KindOf(err) == failure.Internal {
			err = failure.Newf(failure.Unavailable, "connect to %s: %w", addr, err)
		}
		return err
	}
	defer func() { _ = c.Close() }() // the server may have closed it
	cfg.Listener = &singleConnListener{conn: c, closed: make(chan struct{})}
	s, err := NewServer(cfg, regs...)
	if err != nil {
		return err
	}
	if err := s.Run(ctx, func() {}); err != nil {
		return failure.Newf(failure.Unavailable, "connection to %s was closed", addr)
	}
	return nil
}

func (p *Pool) dialReverseConn(ctx context.Context, addr string, self Node) (*closeNotifyConn, error) {
	ctx, cancel := context.WithTimeout(ctx, p.cfg.DialTimeout)
	defer cancel()
	c, err := p.cfg.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	h := hello{Speaks: firstByteReverse, Node: self}
	if p.cfg.Identity != nil {
		h.Peer = p.cfg.Identity.LocalPeer()
	}
	if err := exchangeHello(ctx, c, h, addr); err != nil {
		_ = c.Close() // the error that matters is err
		return nil, err
	}
	return newCloseNotifyConn(c), nil
}

// ReverseConn is a reverse connection that an agent has opened to this server.
type ReverseConn struct {
	Node Node
	pool *Pool
	conn *closeNotifyConn
}

// AcceptReverse returns the next reverse connection. The caller closes it. It fails after the mux has stopped or
// [Mux.CloseReverse] was called.
func (m *Mux) AcceptReverse() (*ReverseConn, error) {
	c, err := m.reverse.Accept()
	if err != nil {
		return nil, err
	}
	conn := newCloseNotifyConn(c)
	pool := NewPool(PoolConfig{Dial: conn.dialOnce, MaxRequestBytes: reverseWindow, MaxResponseBytes: reverseWindow})
	pool.options = append(pool.options,
		grpc.WithStaticStreamWindowSize(reverseWindow), grpc.WithStaticConnWindowSize(reverseWindow),
		grpc.WithReadBufferSize(reverseBuffer), grpc.WithWriteBufferSize(reverseBuffer),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(newUntrustedCodec())), grpc.WithMaxHeaderListSize(reverseWindow),
		grpc.WithIdleTimeout(0))
	reverse := &ReverseConn{pool: pool, conn: conn}
	if p, ok := c.(*peerConn); ok {
		reverse.Node = p.node
	}
	pool.Ready(reverse.Addr()) // starts HTTP/2, which detects when the connection is closed
	return reverse, nil
}

// CloseReverse stops accepting reverse connections.
func (m *Mux) CloseReverse() { _ = m.reverse.Close() }

// Pool returns the pool for calls to the agent. It has no other connection.
func (c *ReverseConn) Pool() *Pool { return c.pool }

// Addr returns the address of the agent for calls with its pool.
func (c *ReverseConn) Addr() string { return c.conn.RemoteAddr().String() }

// Closed returns a channel that is closed when the connection is.
func (c *ReverseConn) Closed() <-chan struct{} { return c.conn.closed }

// Close closes the connection; calls in progress fail.
func (c *ReverseConn) Close() {
	_ = c.pool.Close()
	_ = c.conn.Close() // already closed if it was used
}

const reissueAdvice = "reissue it with `ctl init -renew DIR` or `ctl tls cert create -client -node NAME`, " +
	"or restart the agent if it uses auto_encrypt"

// checkReverseHello returns the reason to reject a reverse connection, or nil.
func checkReverseHello(h hello, cert tlsconf.Peer) error {
	switch {
	case h.Datacenter != "":
		return failure.New(failure.Conflict, "agents in other datacenters cannot open reverse connections")
	case cert.Node != "" && cert.Node != strings.ToLower(h.Name):
		return failure.Newf(failure.Conflict, "the certificate is for node %q, not %.200q; %s", cert.Node, h.Name, reissueAdvice)
	case cert.Node == "" && !cert.Server:
		return failure.New(failure.Conflict, "the certificate does not identify a node in this datacenter; "+reissueAdvice)
	}
	return nil
}

// closeNotifyConn is a connection that signals when it is closed.
type closeNotifyConn struct {
	net.Conn
	closeOnce sync.Once
	closed    chan struct{}

	mu   sync.Mutex
	used bool
}

func newCloseNotifyConn(c net.Conn) *closeNotifyConn {
	return &closeNotifyConn{Conn: c, closed: make(chan struct{})}
}

// Close implements net.Conn.
func (c *closeNotifyConn) Close() error {
	defer c.closeOnce.Do(func() { close(c.closed) })
	return c.Conn.Close()
}

// dialOnce is the Dialer of a pool for this connection: it succeeds once.
func (c *closeNotifyConn) dialOnce(context.Context, string) (net.Conn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.used {
		return nil, errors.New("the agent closed its connection")
	}
	c.used = true
	return c, nil
}

// singleConnListener is a listener that accepts one connection and closes with it.
type singleConnListener struct {
	conn      *closeNotifyConn
	accepted  bool // only Accept uses it
	closeOnce sync.Once
	closed    chan struct{}
}

// Accept implements net.Listener.
func (l *singleConnListener) Accept() (net.Conn, error) {
	if !l.accepted {
		l.accepted = true
		return l.conn, nil
	}
	select {
	case <-l.conn.closed:
	case <-l.closed:
	}
	return nil, net.ErrClosed
}

// Close implements net.Listener. The connection stays open.
func (l *singleConnListener) Close() error {
	l.closeOnce.Do(func() { close(l.closed) })
	return nil
}

// Addr implements net.Listener.
func (l *singleConnListener) Addr() net.Addr { return l.conn.LocalAddr() }
