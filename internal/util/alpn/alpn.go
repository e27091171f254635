// Package alpn shares a port among protocols over TLS. It reads the first message of each connection, in which the client
// announces its protocols (ALPN), and passes the connection on with that message unread. The receiver does the handshake, so
// that each protocol has its own certificates.
//
// Source: RFC 7301 (ALPN).
package alpn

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

// Port divides the connections of a listener. Create it with New and start it with Run.
type Port struct {
	ln     net.Listener
	named  *listener
	others *listener
	name   string
}

// New returns a Port that distinguishes the connections of clients that announce the protocol name from all others.
func New(ln net.Listener, name string) *Port {
	create := func() *listener {
		return &listener{address: ln.Addr(), conns: make(chan net.Conn), closed: make(chan struct{})}
	}
	return &Port{ln: ln, name: name, named: create(), others: create()}
}

// Named returns the listener for the protocol, and Others the one for all other connections. Closing one of them refuses its
// connections; it does not close the port.
func (p *Port) Named() net.Listener  { return p.named }
func (p *Port) Others() net.Listener { return p.others }

// Run accepts connections until ctx ends. Then it closes the port and both listeners.
func (p *Port) Run(ctx context.Context, ready func()) error {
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
			to, conn := p.classify(ctx, conn)
			to.pass(ctx, conn)
		})
	}
}

// classify reads the first message of a client. It returns the connection as it was before.
func (p *Port) classify(ctx context.Context, conn net.Conn) (*listener, net.Conn) {
	stop := context.AfterFunc(ctx, func() { _ = conn.SetReadDeadline(time.Unix(1, 0)) })
	defer stop()
	_ = conn.SetReadDeadline(time.Now().Add(helloTime)) // a closed connection is noticed below
	first := &recorder{Conn: conn}
	to := p.others
	_ = tls.Server(first, &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) { //nolint:gosec // no handshake
		if slices.Contains(hello.SupportedProtos, p.name) {
			to = p.named
		}
		return nil, errRead
	}}).HandshakeContext(ctx) // always fails; the receiver reports invalid messages
	_ = conn.SetReadDeadline(time.Time{})
	return to, &replayed{Conn: conn, rest: io.MultiReader(&first.read, conn)}
}

var errRead = errors.New("the protocols are known")

// recorder keeps what is read, and writes nothing.
type recorder struct {
	net.Conn
	read bytes.Buffer
}

func (r *recorder) Read(b []byte) (int, error) {
	n, err := r.Conn.Read(b)
	_, _ = r.read.Write(b[:n]) // never fails
	return n, err
}

func (r *recorder) Write(b []byte) (int, error) { return len(b), nil }

// replayed is a connection whose first bytes are read again.
type replayed struct {
	net.Conn
	rest io.Reader
}

func (r *replayed) Read(b []byte) (int, error) { return r.rest.Read(b) }

// listener receives a part of the connections of a port.
type listener struct {
	address net.Addr
	conns   chan net.Conn
	closed  chan struct{}
	once    sync.Once
}

// pass waits until the connection is accepted, or closes it.
func (l *listener) pass(ctx context.Context, conn net.Conn) {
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
func (l *listener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *listener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

// Addr implements net.Listener.
func (l *listener) Addr() net.Addr { return l.address }
