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
	helloTime = 5 * time.Second
	maxSilent = 512 // connections that have not announced a protocol yet; a further one replaces the oldest
)

// ALPNMux divides the connections of a listener. Create it with New and start it with Run.
//
// It reads the ClientHello of each connection to learn the offered protocols (RFC 7301), and hands the connection
// over with that message unread. The receiver performs the handshake, so each protocol has its own certificates.
type ALPNMux struct {
	ln     net.Listener
	named  *muxListener
	others *muxListener
	name   string
}

// NewALPNMux returns a Port that distinguishes the connections of clients that announce the protocol name from all others.
func NewALPNMux(ln net.Listener, name string) *ALPNMux {
	create := func() *muxListener {
		return &muxListener{address: ln.Addr(), conns: make(chan net.Conn), closed: make(chan struct{})}
	}
	return &ALPNMux{ln: ln, name: name, named: create(), others: create()}
}

// Matched returns the listener for the protocol, and Others the one for all other connections. Closing one of them refuses its
// connections; it does not close the port.
func (p *ALPNMux) Matched() net.Listener   { return p.named }
func (p *ALPNMux) Unmatched() net.Listener { return p.others }

// Run accepts connections until ctx ends. Then it closes the port and both listeners.
func (p *ALPNMux) Run(ctx context.Context, ready func()) error {
	var reading sync.WaitGroup
	defer reading.Wait()
	defer func() { _, _ = p.named.Close(), p.others.Close() }() // never fail
	stop := context.AfterFunc(ctx, func() { _ = p.ln.Close() }) // Accept reports it
	defer stop()
	var drop [maxSilent]context.CancelFunc // without effect on connections that have been accepted
	ready()
	for n := 0; ; n = (n + 1) % maxSilent {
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
			to, conn := p.classifyConn(ctx, conn)
			to.deliverConn(ctx, conn)
		})
	}
}

// classifyConn reads the first message of a client. It returns the connection as it was before.
func (p *ALPNMux) classifyConn(ctx context.Context, conn net.Conn) (*muxListener, net.Conn) {
	stop := context.AfterFunc(ctx, func() { _ = conn.SetReadDeadline(time.Unix(1, 0)) })
	defer stop()
	_ = conn.SetReadDeadline(time.Now().Add(helloTime)) // a closed connection is noticed below
	first := &recordingConn{Conn: conn}
	to := p.others
	_ = tls.Server(first, &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) { //nolint:gosec // no handshake
		if slices.Contains(hello.SupportedProtos, p.name) {
			to = p.named
		}
		return nil, errRead
	}}).HandshakeContext(ctx) // always fails; the receiver reports invalid messages
	_ = conn.SetReadDeadline(time.Time{})
	return to, &replayConn{Conn: conn, rest: io.MultiReader(&first.read, conn)}
}

var errRead = errors.New("the protocols are known")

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

// muxListener receives a part of the connections of a port.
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
		_ = conn.Close() // refused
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
