// Package httpserver serves a handler on plain and secure listeners: it limits connections, explains refusals to clients, parks
// the connections of waiting requests (package parking), and stops without losing requests.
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
	// Refused is called for connections that failed because only one side uses TLS, or because one
	// side did not accept the other's certificate. It may be called concurrently at any time; nil
	// disables it.
	Refused func(peer string, err error)
	// Handler answers the requests.
	Handler http.Handler
	Logger  *slog.Logger
	// MaxConnsPerClient is the maximum number of connections per IP address; zero means no limit.
	// Unix sockets are not limited.
	MaxConnsPerClient int
	// MaxHeaderBytes is the maximum size of a request's line and headers; zero means 64 KiB. net/http parses them before
	// any token is checked, and needs up to 40 times their size for that.
	MaxHeaderBytes int
	// ReadHeaderTimeout is the timeout for reading them; zero means 5 s.
	ReadHeaderTimeout time.Duration
	// IdleTimeout is the time after which connections without requests are closed; zero means 5
	// min. This is longer than clients keep their idle connections, so that they close first and
	// never send a request on a connection that is being closed.
	IdleTimeout time.Duration
	// DrainTimeout is the time for which a stopping server waits for non-blocking requests; zero
	// means 5 s.
	DrainTimeout time.Duration
}

func (c Config) withDefaults() Config {
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.HandshakeTimeout == 0 {
		c.HandshakeTimeout = 5 * time.Second
	}
	if c.Refused == nil {
		c.Refused = func(string, error) {}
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
	farewell farewell
}

// New creates a server. It starts nothing.
func New(cfg Config) *Server {
	cfg = cfg.withDefaults()
	return &Server{
		cfg:      cfg,
		limiter:  connlimit.New(cfg.MaxConnsPerClient),
		farewell: farewell{slots: make(chan struct{}, 64)},
	}
}

// SetMaxConnsPerClient changes the limit for new connections.
func (s *Server) SetMaxConnsPerClient(n int) { s.limiter.SetLimit(n) }

// Run serves requests until ctx ends or a listener fails. Then it accepts no more connections, ends
// blocking reads and streams immediately, waits for other requests for up to the drain timeout,
// cancels them, and returns when all its goroutines have ended.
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
		ErrorLog:          s.errorLog(),
		Protocols:         new(http.Protocols),
		HTTP2:             &http.HTTP2Config{MaxConcurrentStreams: maxStreams},
		BaseContext:       func(net.Listener) context.Context { return requests },
		ConnContext:       withLink,
		ConnState: func(c net.Conn, state http.ConnState) {
			switch state {
			case http.StateActive: // called when a request has been read
				if c, ok := c.(*parking.Conn); ok {
					c.Requested()
				}
			case http.StateNew: // called before the connection's goroutine starts
				conns.Add(1)
			case http.StateClosed, http.StateHijacked: // called at its end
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
			limited := &connlimit.Listener{Listener: l, Limiter: s.limiter, Logger: s.cfg.Logger, Refuse: func(c net.Conn) {
				s.farewell.say(c, fmt.Sprintf("Too many concurrent connections from your address (limit %d)\n", s.limiter.Limit()))
			}}
			failed <- hs.Serve(&plainListener{limited, s.cfg.Refused, lot})
		})
	}
	for _, l := range s.cfg.Secure {
		serving.Go(func() {
			// Before a handshake no response can be sent.
			limited := &connlimit.Listener{Listener: l, Limiter: s.limiter, Logger: s.cfg.Logger}
			failed <- hs.Serve(&secureListener{Listener: limited, config: s.cfg.TLS, timeout: s.cfg.HandshakeTimeout})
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
	s.drain(hs, lot, cancel)
	serving.Wait()
	conns.Wait()
	s.farewell.wait()
	return err
}

// answerTime is the time for which cancelled requests may still respond.
const answerTime = time.Second

// drain stops hs in steps: gracefully, by cancelling requests, and by closing connections.
func (s *Server) drain(hs *http.Server, lot *parking.Lot, cancel context.CancelFunc) {
	graceful, done := context.WithTimeout(context.Background(), s.cfg.DrainTimeout)
	defer done()
	// Shutdown waits for the Lot, without a limit.
	if lot.Drain(graceful) == nil && hs.Shutdown(graceful) == nil {
		return
	}
	s.cfg.Logger.Warn("requests did not end in time, cancelling them", "timeout", s.cfg.DrainTimeout)
	cancel()
	answering, done := context.WithTimeout(context.Background(), answerTime)
	defer done()
	if hs.Shutdown(answering) != nil {
		_ = hs.Close() // errors of closed connections do not matter
	}
}

// maxStreams is the maximum number of concurrent requests on an HTTP/2 connection, which counts as
// one connection of its client.
const maxStreams = 100

// farewell responds to refused connections, a limited number at a time.
type farewell struct {
	slots chan struct{}
	wg    sync.WaitGroup
}

// Lingering is the time for which a refused client may read the response.
const Lingering = 500 * time.Millisecond

func (f *farewell) say(c net.Conn, why string) {
	select {
	case f.slots <- struct{}{}:
	default:
		c.Close()
		return
	}
	f.wg.Go(func() {
		defer func() { <-f.slots }()
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(Lingering))
		_, err := fmt.Fprintf(c, "HTTP/1.1 429 Too Many Requests\r\nContent-Type: text/plain; charset=utf-8\r\n"+
			"Content-Length: %d\r\nConnection: close\r\n\r\n%s", len(why), why)
		half, ok := c.(interface{ CloseWrite() error })
		if err != nil || !ok || half.CloseWrite() != nil {
			return
		}
		linger(c)
	})
}

// linger reads and discards what a client still sends while it reads the response. Closing a
// connection with unread data would reset it, and the client would lose the response.
func linger(c net.Conn) {
	_ = c.SetReadDeadline(time.Now().Add(Lingering)) // fails only if the connection is closed
	_, _ = io.CopyN(io.Discard, c, 16<<10)
}

func (f *farewell) wait() { f.wg.Wait() }

// stopKey is the context key of a context that ends when the server begins to stop.
type stopKey struct{}

// Stopping returns a context that ends when the server of a request begins to stop. It returns false if ctx is not that of a
// request.
func Stopping(ctx context.Context) (context.Context, bool) {
	stopping, ok := ctx.Value(stopKey{}).(context.Context)
	return stopping, ok
}

// linkKey is the context key of a Link.
type linkKey struct{}

// Link is the connection of a request that can be parked.
type Link struct {
	*parking.Conn
	// Context is that of the connection, and ends when requests are cancelled. Requests on the connection use contexts that are
	// derived from it.
	Context context.Context //nolint:containedctx // it is the connection's, which has no other place for it
}

func withLink(ctx context.Context, c net.Conn) context.Context {
	if c, ok := c.(*parking.Conn); ok {
		return context.WithValue(ctx, linkKey{}, &Link{c, ctx})
	}
	return ctx
}

// LinkOf returns the connection of a request, or nil if it cannot be parked.
func LinkOf(r *http.Request) *Link {
	l, _ := r.Context().Value(linkKey{}).(*Link)
	return l
}
