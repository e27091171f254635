package netutil

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"time"
)

// The limits protect the agent from clients that connect and send nothing.
const (
	clientHelloTimeout = 5 * time.Second
	maxPendingConns    = 512 // connections that have not announced a protocol yet; a further one replaces the oldest
)

// ALPNMux demultiplexes a listener's connections by ALPN protocol. Create it with NewALPNMux and start it with Run.
//
// It reads the ClientHello of each connection to learn the offered protocols (RFC 7301), and hands the connection over
// with that message unread. The receiver performs the handshake, so each protocol has its own certificates.
type ALPNMux struct {
	ln        net.Listener
	matched   *muxListener
	unmatched *muxListener
	protocol  string
}

// NewALPNMux returns a mux that separates the connections of clients that offer protocol from all others.
func NewALPNMux(ln net.Listener, protocol string) *ALPNMux {
	create := func() *muxListener {
		return &muxListener{address: ln.Addr(), conns: make(chan net.Conn), closed: make(chan struct{})}
	}
	return &ALPNMux{ln: ln, protocol: protocol, matched: create(), unmatched: create()}
}

// Matched returns the listener for the protocol. Closing it rejects its connections; it does not close the underlying
// listener.
func (p *ALPNMux) Matched() net.Listener { return p.matched }

// Unmatched is like Matched, for all other connections.
func (p *ALPNMux) Unmatched() net.Listener { return p.unmatched }

// Run accepts connections until ctx is done. Then it closes the underlying listener and both derived ones.
func (p *ALPNMux) Run(ctx context.Context, ready func()) error {
	var reading sync.WaitGroup
	defer reading.Wait()
	defer func() { _, _ = p.matched.Close(), p.unmatched.Close() }() // never fail
	stop := context.AfterFunc(ctx, func() { _ = p.ln.Close() })      // Accept reports it
	defer stop()
	var drop [maxPendingConns]context.CancelFunc // without effect on connections that have been accepted
	ready()
	for n := 0; ; n = (n + 1) % maxPendingConns {
		conn, err := p.ln.Accept()
		switch {
		case ctx.Err() != nil:
			if err == nil {
				_ = conn.Close() // unused
			}
			return nil
		case errors.Is(err, net.ErrClosed):
			return err
		case err != nil: // the process may have no free file descriptors
			select {
			case <-time.After(time.Second):
			case <-ctx.Done():
			}
			continue
		}
		if drop[n] != nil {
			drop[n]()
		}
		ctx, cancel := context.WithCancel(ctx)
		drop[n] = cancel
		reading.Go(func() {
			to, conn := p.selectListenerByALPN(ctx, conn)
			to.deliverConn(ctx, conn)
		})
	}
}

// selectListenerByALPN reads the ClientHello and returns the matching listener, with a connection that replays the
// message.
func (p *ALPNMux) selectListenerByALPN(ctx context.Context, conn net.Conn) (*muxListener, net.Conn) {
	stop := context.AfterFunc(ctx, func() { _ = conn.SetReadDeadline(time.Unix(1, 0)) })
	defer stop()
	_ = conn.SetReadDeadline(time.Now().Add(clientHelloTimeout)) // a closed connection is noticed below
	first := &recordingConn{Conn: conn}
	to := p.unmatched
	_ = tls.Server(first, &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) { // never used for a handshake
		if slices.Contains(hello.SupportedProtos, p.protocol) {
			to = p.matched
		}
		return nil, errHelloParsed
	}}).HandshakeContext(ctx) // always fails; the receiver reports invalid messages
	_ = conn.SetReadDeadline(time.Time{})
	return to, &replayConn{Conn: conn, rest: io.MultiReader(&first.read, conn)}
}

var errHelloParsed = errors.New("the protocols are known")

// recordingConn keeps what is read, and writes nothing.
type recordingConn struct {
	net.Conn
	read bytes.Buffer
}

func (r *recordingConn) Read(b []byte) (int, error) {
	n, err := r.Conn.Read(b)
	_, _ = r.read.Write(b[:n]) // never fails
	return n, err
}

func (r *recordingConn) Write(b []byte) (int, error) { return len(b), nil }

// replayConn is a connection whose first bytes are read again.
type replayConn struct {
	net.Conn
	rest io.Reader
}

func (r *replayConn) Read(b []byte) (int, error) { return r.rest.Read(b) }

// muxListener receives a subset of an ALPNMux's connections.
type muxListener struct {
	address net.Addr
	conns   chan net.Conn
	closed  chan struct{}
	once    sync.Once
}

// deliverConn waits until the connection is accepted, or closes it.
func (l *muxListener) deliverConn(ctx context.Context, conn net.Conn) {
	if ctx.Err() != nil {
		_ = conn.Close()
		return
	}
	select {
	case l.conns <- conn:
	case <-l.closed:
		_ = conn.Close() // rejected
	case <-ctx.Done():
		_ = conn.Close()
	}
}

// Accept implements net.Listener.
func (l *muxListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *muxListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

// Addr implements net.Listener.
func (l *muxListener) Addr() net.Addr { return l.address }
