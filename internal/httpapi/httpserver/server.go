// Package httpserver serves a handler on plaintext and TLS listeners. It limits connections, tells clients why they
// were rejected, parks the connections of waiting requests (package parking), and shuts down without losing requests.
package httpserver

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi/parking"
	"github.com/ctl-sh/ctl/internal/util/connlimit"
)

// Config contains the dependencies and settings of a [Server]; zero limits use the
// defaults below.
type Config struct {
	// Listeners are served until the server stops, which closes them.
	Listeners []net.Listener
	// Secure listeners use TLS, with the configuration TLS. HandshakeTimeout is the timeout of a
	// handshake; zero means 5 s.
	Secure           []net.Listener
	TLS              *tls.Config
	HandshakeTimeout time.Duration
	// OnTLSError is called for connections that failed because only one side uses TLS, or because one side rejected the
	// other's certificate. It may be called concurrently at any time; nil disables it.
	OnTLSError func(peer string, err error)
	// Handler serves the requests.
	Handler http.Handler
	Logger  *slog.Logger
	// MaxConnsPerClient is the maximum number of connections per IP address; zero means no limit.
	// Unix sockets are not limited.
	MaxConnsPerClient int
	// MaxHeaderBytes is the maximum size of a request's line and headers; zero means 64 KiB. net/http parses them
	// before any token is checked, and needs up to 40 times their size for that.
	MaxHeaderBytes int
	// ReadHeaderTimeout is the timeout for reading the request line and headers; zero means 5 s.
	ReadHeaderTimeout time.Duration
	// IdleTimeout is the time after which connections without requests are closed; zero means 5
	// min. This is longer than clients keep their idle connections, so that they close first and
	// never send a request on a connection that is being closed.
	IdleTimeout time.Duration
	// DrainTimeout is how long a stopping server waits for non-blocking requests; zero means 5 s.
	DrainTimeout time.Duration
}

func (c Config) withDefaults() Config {
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.HandshakeTimeout == 0 {
		c.HandshakeTimeout = 5 * time.Second
	}
	if c.OnTLSError == nil {
		c.OnTLSError = func(string, error) {}
	}
	if c.MaxHeaderBytes == 0 {
		c.MaxHeaderBytes = 64 << 10
	}
	if c.ReadHeaderTimeout == 0 {
		c.ReadHeaderTimeout = 5 * time.Second
	}
	if c.IdleTimeout == 0 {
		c.IdleTimeout = 5 * time.Minute
	}
	if c.DrainTimeout == 0 {
		c.DrainTimeout = 5 * time.Second
	}
	return c
}

// Server serves a handler on several listeners.
type Server struct {
	cfg      Config
	limiter  *connlimit.Limiter
	rejecter connRejecter
}

// New creates a server. It starts nothing.
func New(cfg Config) *Server {
	cfg = cfg.withDefaults()
	return &Server{
		cfg:      cfg,
		limiter:  connlimit.New(cfg.MaxConnsPerClient),
		rejecter: connRejecter{slots: make(chan struct{}, 64)},
	}
}

// SetMaxConnsPerClient changes the limit for new connections.
func (s *Server) SetMaxConnsPerClient(n int) { s.limiter.SetLimit(n) }

// Run serves requests until ctx is done or a listener fails. It then stops accepting connections, cancels blocking
// queries and streams immediately, waits up to the drain timeout for other requests, cancels them, and returns when all
// its goroutines have exited.
func (s *Server) Run(ctx context.Context, ready func()) error {
	stopping, stop := context.WithCancel(context.Background())
	defer stop()
	requests, cancel := context.WithCancel(context.WithValue(context.Background(), stopKey{}, stopping))
	defer cancel()
	var conns sync.WaitGroup
	hs := &http.Server{
		Handler:           s.cfg.Handler,
		ReadHeaderTimeout: s.cfg.ReadHeaderTimeout,
		IdleTimeout:       s.cfg.IdleTimeout,
		MaxHeaderBytes:    s.cfg.MaxHeaderBytes,
		ErrorLog:          s.newNetHTTPErrorLog(),
		Protocols:         new(http.Protocols),
		HTTP2:             &http.HTTP2Config{MaxConcurrentStreams: maxStreams},
		BaseContext:       func(net.Listener) context.Context { return requests },
		ConnContext:       withParkableConn,
		ConnState: func(c net.Conn, state http.ConnState) {
			switch state {
			case http.StateActive: // called when a request has been read
				if c, ok := c.(*parking.Conn); ok {
					c.MarkRequestRead()
				}
			case http.StateNew: // called before the connection's goroutine starts
				conns.Add(1)
			case http.StateClosed, http.StateHijacked: // called when the goroutine exits
				conns.Done()
			default:
			}
		},
	}
	hs.Protocols.SetHTTP1(true)
	hs.Protocols.SetHTTP2(true) // only over TLS
	failed := make(chan error, len(s.cfg.Listeners)+len(s.cfg.Secure)+1)
	var serving sync.WaitGroup
	lot := parking.NewLot(s.cfg.IdleTimeout)
	defer lot.Close() //nolint:errcheck // it never fails
	serving.Go(func() { failed <- hs.Serve(lot) })
	for _, l := range s.cfg.Listeners {
		serving.Go(func() {
			limited := &connlimit.Listener{Listener: l, Limiter: s.limiter, Logger: s.cfg.Logger, Reject: func(c net.Conn) {
				s.rejecter.rejectWith429(c, fmt.Sprintf("Too many concurrent connections from your address (limit %d)\n", s.limiter.Limit()))
			}}
			failed <- hs.Serve(&plainListener{limited, s.cfg.OnTLSError, lot})
		})
	}
	for _, l := range s.cfg.Secure {
		serving.Go(func() {
			// Before a handshake no response can be sent.
			limited := &connlimit.Listener{Listener: l, Limiter: s.limiter, Logger: s.cfg.Logger}
			failed <- hs.Serve(&tlsListener{Listener: limited, config: s.cfg.TLS, timeout: s.cfg.HandshakeTimeout})
		})
	}
	ready()
	var err error
	select {
	case <-ctx.Done():
	case err = <-failed:
		err = fmt.Errorf("http server: %w", err)
	}
	stop()
	s.shutdownGracefully(hs, lot, cancel)
	serving.Wait()
	conns.Wait()
	s.rejecter.wait()
	return err
}

// cancelGrace is how long canceled requests have to respond.
const cancelGrace = time.Second

// shutdownGracefully stops hs in steps: by draining, then by canceling requests, then by closing connections.
func (s *Server) shutdownGracefully(hs *http.Server, lot *parking.Lot, cancelRequests context.CancelFunc) {
	graceful, done := context.WithTimeout(context.Background(), s.cfg.DrainTimeout)
	defer done()
	// Shutdown waits for the Lot without a timeout.
	if lot.Drain(graceful) == nil && hs.Shutdown(graceful) == nil {
		return
	}
	s.cfg.Logger.Warn("canceling requests that did not finish before the shutdown timeout", "timeout", s.cfg.DrainTimeout)
	cancelRequests()
	graceCtx, done := context.WithTimeout(context.Background(), cancelGrace)
	defer done()
	if hs.Shutdown(graceCtx) != nil {
		_ = hs.Close() // errors of closed connections do not matter
	}
}

// maxStreams is the maximum number of concurrent requests on an HTTP/2 connection, which counts as
// one connection of its client.
const maxStreams = 100

// connRejecter responds to rejected connections, a limited number at a time.
type connRejecter struct {
	slots chan struct{}
	wg    sync.WaitGroup
}

// LingerTimeout is how long a rejected client has to read the response.
const LingerTimeout = 500 * time.Millisecond

func (f *connRejecter) rejectWith429(c net.Conn, reason string) {
	select {
	case f.slots <- struct{}{}:
	default:
		c.Close()
		return
	}
	f.wg.Go(func() {
		defer func() { <-f.slots }()
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(LingerTimeout))
		_, err := fmt.Fprintf(c, "HTTP/1.1 429 Too Many Requests\r\nContent-Type: text/plain; charset=utf-8\r\n"+
			"Content-Length: %d\r\nConnection: close\r\n\r\n%s", len(reason), reason)
		half, ok := c.(interface{ CloseWrite() error })
		if err != nil || !ok || half.CloseWrite() != nil {
			return
		}
		discardPendingInput(c)
	})
}

// discardPendingInput reads and discards what a client still sends while it reads the response. Closing a
// connection with unread data would reset it, and the client would lose the response.
func discardPendingInput(c net.Conn) {
	_ = c.SetReadDeadline(time.Now().Add(LingerTimeout)) // fails only if the connection is closed
	_, _ = io.CopyN(io.Discard, c, 16<<10)
}

func (f *connRejecter) wait() { f.wg.Wait() }

// stopKey is the context key for ShutdownContext.
type stopKey struct{}

// ShutdownContext returns a context that is canceled when the request's server begins to shut down. It returns false if
// ctx is not a request context.
func ShutdownContext(ctx context.Context) (context.Context, bool) {
	stopping, ok := ctx.Value(stopKey{}).(context.Context)
	return stopping, ok
}

// parkableConnKey is the context key for a ParkableConn.
type parkableConnKey struct{}

// ParkableConn is a request's connection that can be parked.
type ParkableConn struct {
	*parking.Conn
	// Context is the connection's context, which is canceled when requests are canceled. Request contexts are derived
	// from it.
	Context context.Context // the context of the connection
}

func withParkableConn(ctx context.Context, c net.Conn) context.Context {
	if c, ok := c.(*parking.Conn); ok {
		return context.WithValue(ctx, parkableConnKey{}, &ParkableConn{c, ctx})
	}
	return ctx
}

// ParkableConnOf returns the connection of a request, or nil if it cannot be parked.
func ParkableConnOf(r *http.Request) *ParkableConn {
	l, _ := r.Context().Value(parkableConnKey{}).(*ParkableConn)
	return l
}
