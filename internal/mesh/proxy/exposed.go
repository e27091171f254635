package proxy

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"net/netip"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/util/connlimit"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// exposed is a port for paths of the application that clients outside the mesh may request, such as health checks. It
// passes no other requests.
type exposed struct {
	log *slog.Logger
	// requestTimeout is the longest time in which a client may send a request.
	requestTimeout time.Duration
	paths          atomic.Pointer[paths]
}

// paths contains the targets of an exposed port by path.
type paths map[string]target

// target is where requests for a path go.
type target struct {
	address string
	http2   bool
	// checks reports whether only the agent may connect, and agent contains its address if that is known.
	checks bool
	agent  string
}

// accepts reports whether a client may request the path.
func (t target) accepts(r *http.Request) bool {
	from, err := netip.ParseAddrPort(r.RemoteAddr)
	if !t.checks || err != nil {
		return !t.checks
	}
	ip := from.Addr().Unmap()
	own, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	return ip.IsLoopback() || ip.String() == t.agent || own != nil && own.AddrPort().Addr().Unmap() == ip
}

// exposedPaths returns the exposed paths of a registration by the address of their port.
func exposedPaths(c *proxycfg.Snapshot, s settings) map[address]paths {
	all := map[address]paths{}
	for _, e := range c.Registration.Proxy.Expose.Paths {
		if e.ListenerPort == 0 || e.Path == "" {
			continue
		}
		host, _, err := net.SplitHostPort(s.application.text)
		if err != nil {
			host = "127.0.0.1" // the application has a unix socket
		}
		a := tcp(s.host, e.ListenerPort)
		if all[a] == nil {
			all[a] = paths{}
		}
		all[a][e.Path] = target{tcp(host, e.LocalPathPort).text, e.Protocol == "http2", e.ParsedFromCheck, c.AgentAddress}
	}
	return all
}

const exposedName = "exposed paths"

// String returns the name of the port for log lines.
func (*exposed) String() string { return exposedName }

// Limits of exposed ports. Requests are health checks and metrics.
const (
	requestTimeout = 10 * time.Second
	idleTimeout    = 2 * time.Minute
	endTimeout     = time.Second
	// maxExposedFrom is the maximum number of connections from an address, which can be that of a load balancer.
	maxExposedFrom = 256
)

// serve implements server.
func (e *exposed) serve(ctx context.Context, l net.Listener) error {
	var http1, both http.Protocols
	http1.SetHTTP1(true)
	both.SetHTTP1(true)
	both.SetUnencryptedHTTP2(true)
	var http2 http.Protocols
	http2.SetUnencryptedHTTP2(true)
	transports := map[bool]*http.Transport{false: {Protocols: &http1}, true: {Protocols: &http2}}
	for _, t := range transports {
		defer t.CloseIdleConnections()
	}
	s := &http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			to, ok := (*e.paths.Load())[r.URL.Path]
			if !ok {
				http.Error(w, "the proxy does not expose this path", http.StatusNotFound)
				return
			}
			if !to.accepts(r) {
				http.Error(w, "the proxy exposes this path only to the checks of its agent", http.StatusForbidden)
				return
			}
			(&httputil.ReverseProxy{
				Transport: transports[to.http2],
				Rewrite: func(p *httputil.ProxyRequest) {
					p.Out.URL = &url.URL{Scheme: "http", Host: to.address, Path: r.URL.Path, RawQuery: r.URL.RawQuery}
					// After a change to another protocol, such as h2c, the client could request any path.
					p.Out.Header.Del("Connection")
					p.Out.Header.Del("Upgrade")
				},
				ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
					http.Error(w, "the proxy cannot reach the application: "+err.Error(), http.StatusBadGateway)
				},
			}).ServeHTTP(w, r)
		}),
		Protocols:   &both,
		ErrorLog:    logging.NewStdLogger(e.log),
		ReadTimeout: e.requestTimeout,
		IdleTimeout: idleTimeout,
	}
	ended := make(chan struct{})
	cancel := context.AfterFunc(ctx, func() {
		defer close(ended)
		ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), endTimeout)
		defer stop()
		if s.Shutdown(ctx) != nil {
			_ = s.Close()
		}
	})
	err := s.Serve(&connlimit.Listener{Listener: l, Limiter: connlimit.New(maxExposedFrom), Logger: e.log})
	if !cancel() {
		<-ended
	}
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return err
}
