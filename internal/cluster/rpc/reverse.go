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

// On a reverse connection the roles are exchanged: a client agent opens it to a server, and then answers
// the calls that the server sends over it. The agent therefore needs no port that servers can reach. Its
// hello contains the node, so that the server calls the right agent.

// firstByteReverse announces a reverse connection in a hello. No connection begins with this byte.
const firstByteReverse = 0x03

// reverseWindow and reverseBuffer are smaller than those of other connections, because a server may
// have thousands of reverse connections that are rarely used.
const (
	reverseWindow = 64 << 10
	reverseBuffer = 4 << 10
)

// Node identifies the agent that answers the calls on a reverse connection. The certificate of the agent
// proves the name, unless the port lets everyone act as a server. The other fields are only claims.
type Node struct {
	Name string `json:"node,omitempty"`
	ID   string `json:"node_id,omitempty"`
	Addr string `json:"gossip,omitempty"` // gossip address, host:port
}

// Answer opens a reverse connection to the server at addr, with the settings of p, and answers the
// server's calls to the methods in regs until ctx or the connection ends. It returns nil if ctx ended. If
// the server refused the connection, the error is a [RefusedError], and otherwise Unavailable. The
// Listener of cfg is ignored.
func Answer(ctx context.Context, p *Pool, addr string, who Node, cfg ServerConfig, regs ...Registration) error {
	c, err := p.openReverse(ctx, addr, who)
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
	cfg.Listener = &oneConn{conn: c, closed: make(chan struct{})}
	s, err := NewServer(cfg, regs...)
	if err != nil {
		return err
	}
	if err := s.Run(ctx, func() {}); err != nil {
		return failure.Newf(failure.Unavailable, "the connection to %s ended", addr)
	}
	return nil
}

func (p *Pool) openReverse(ctx context.Context, addr string, who Node) (*closingConn, error) {
	ctx, cancel := context.WithTimeout(ctx, p.cfg.DialTimeout)
	defer cancel()
	c, err := p.cfg.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	h := hello{Speaks: firstByteReverse, Node: who}
	if p.cfg.Identity != nil {
		h.Peer = p.cfg.Identity.Hello()
	}
	if err := sayHello(ctx, c, h, addr); err != nil {
		_ = c.Close() // the error that matters is err
		return nil, err
	}
	return newClosingConn(c), nil
}

// Callee is an agent that has opened a reverse connection to this server.
type Callee struct {
	Node Node
	pool *Pool
	conn *closingConn
}

// AcceptCallee returns the next agent that has opened a reverse connection. The caller closes it. It
// fails after the mux or [Mux.CloseReverse] has stopped accepting them.
func (m *Mux) AcceptCallee() (*Callee, error) {
	c, err := m.reverse.Accept()
	if err != nil {
		return nil, err
	}
	conn := newClosingConn(c)
	pool := NewPool(PoolConfig{Dial: conn.once, MaxRequestBytes: reverseWindow, MaxResponseBytes: reverseWindow})
	pool.options = append(pool.options,
		grpc.WithStaticStreamWindowSize(reverseWindow), grpc.WithStaticConnWindowSize(reverseWindow),
		grpc.WithReadBufferSize(reverseBuffer), grpc.WithWriteBufferSize(reverseBuffer),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(newUntrustedCodec())), grpc.WithMaxHeaderListSize(reverseWindow),
		grpc.WithIdleTimeout(0))
	callee := &Callee{pool: pool, conn: conn}
	if p, ok := c.(*peerConn); ok {
		callee.Node = p.node
	}
	pool.Ready(callee.Addr()) // begins HTTP/2, which detects the end of the connection
	return callee, nil
}

// CloseReverse stops accepting reverse connections.
func (m *Mux) CloseReverse() { _ = m.reverse.Close() }

// Pool returns the pool for calls to the agent. It has no other connection.
func (c *Callee) Pool() *Pool { return c.pool }

// Addr returns the address of the agent for calls with its pool.
func (c *Callee) Addr() string { return c.conn.RemoteAddr().String() }

// Closed returns a channel that is closed when the connection has ended.
func (c *Callee) Closed() <-chan struct{} { return c.conn.closed }

// Close ends the connection; calls in progress fail.
func (c *Callee) Close() {
	_ = c.pool.Close()
	_ = c.conn.Close() // is closed already if it was used
}

const reissueAdvice = "reissue it with `ctl init -renew DIR` or `ctl tls cert create -client -node NAME`, " +
	"or restart the agent if it uses auto_encrypt"

// checkReverse returns the reason to refuse a reverse connection, or nil.
func checkReverse(h hello, cert tlsconf.Peer) error {
	switch {
	case h.Datacenter != "":
		return failure.New(failure.Conflict, "agents of other datacenters cannot answer calls here")
	case cert.Node != "" && cert.Node != strings.ToLower(h.Name):
		return failure.Newf(failure.Conflict, "the certificate is for node %q, not %.200q: %s", cert.Node, h.Name, reissueAdvice)
	case cert.Node == "" && !cert.Server:
		return failure.New(failure.Conflict, "the certificate identifies no node of this datacenter: "+reissueAdvice)
	}
	return nil
}

// closingConn is a connection that signals its end.
type closingConn struct {
	net.Conn
	end    sync.Once
	closed chan struct{}

	mu   sync.Mutex
	used bool
}

func newClosingConn(c net.Conn) *closingConn {
	return &closingConn{Conn: c, closed: make(chan struct{})}
}

// Close implements net.Conn.
func (c *closingConn) Close() error {
	defer c.end.Do(func() { close(c.closed) })
	return c.Conn.Close()
}

// once is the Dialer of a pool for this connection: it succeeds once.
func (c *closingConn) once(context.Context, string) (net.Conn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.used {
		return nil, errors.New("the agent has closed its connection")
	}
	c.used = true
	return c, nil
}

// oneConn is a listener that accepts one connection and ends with it.
type oneConn struct {
	conn     *closingConn
	accepted bool // only Accept uses it
	close    sync.Once
	closed   chan struct{}
}

// Accept implements net.Listener.
func (l *oneConn) Accept() (net.Conn, error) {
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
func (l *oneConn) Close() error {
	l.close.Do(func() { close(l.closed) })
	return nil
}

// Addr implements net.Listener.
func (l *oneConn) Addr() net.Addr { return l.conn.LocalAddr() }
