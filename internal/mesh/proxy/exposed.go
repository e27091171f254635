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

// exposedServer serves the application paths that are exposed to clients outside the mesh, such as health checks. It
// forwards no other requests.
type exposedServer struct {
	log *slog.Logger
	// requestTimeout limits how long a client can take to send a request.
	requestTimeout time.Duration
	paths          atomic.Pointer[pathTargets]
}

// pathTargets maps the paths of an exposed port to their targets.
type pathTargets map[string]pathTarget

// pathTarget is where requests for a path go.
type pathTarget struct {
	address string
	http2   bool
	// agentOnly restricts the path to the agent's checks. agentAddress is the agent's address, if known.
	agentOnly    bool
	agentAddress string
}

// allowsClient reports whether the client is allowed to request the path.
func (t pathTarget) allowsClient(r *http.Request) bool {
	from, err := netip.ParseAddrPort(r.RemoteAddr)
	if !t.agentOnly || err != nil {
		return !t.agentOnly
	}
	ip := from.Addr().Unmap()
	localAddr, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	return ip.IsLoopback() || ip.String() == t.agentAddress || localAddr != nil && localAddr.AddrPort().Addr().Unmap() == ip
}

// exposedPathsByListener returns a registration's exposed paths by listen address.
func exposedPathsByListener(c *proxycfg.Snapshot, s settings) map[address]pathTargets {
	all := map[address]pathTargets{}
	for _, e := range c.Registration.Proxy.Expose.Paths {
		if e.ListenerPort == 0 || e.Path == "" {
			continue
		}
		host, _, err := net.SplitHostPort(s.application.addr)
		if err != nil {
			host = "127.0.0.1" // the application has a unix socket
		}
		a := tcpAddress(s.host, e.ListenerPort)
		if all[a] == nil {
			all[a] = pathTargets{}
		}
		all[a][e.Path] = pathTarget{tcpAddress(host, e.LocalPathPort).addr, e.Protocol == "http2", e.ParsedFromCheck, c.AgentAddress}
	}
	return all
}

const exposedName = "exposed paths"

// String returns the name of the port for log lines.
func (*exposedServer) String() string { return exposedName }

// Limits of exposed ports. Requests are health checks and metrics.
const (
	requestTimeout  = 10 * time.Second
	idleTimeout     = 2 * time.Minute
	shutdownTimeout = time.Second
	// maxExposedConnsPerIP limits the connections from one address, which may be a load balancer's.
	maxExposedConnsPerIP = 256
)

// serve implements connHandler.
func (e *exposedServer) serve(ctx context.Context, l net.Listener) error {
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
			if !to.allowsClient(r) {
				http.Error(w, "this path is only exposed to the local agent's health checks", http.StatusForbidden)
				return
			}
			(&httputil.ReverseProxy{
				Transport: transports[to.http2],
				Rewrite: func(p *httputil.ProxyRequest) {
					p.Out.URL = &url.URL{Scheme: "http", Host: to.address, Path: r.URL.Path, RawQuery: r.URL.RawQuery}
					// After a protocol upgrade, such as to h2c, the client could request any path.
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
	done := make(chan struct{})
	cancel := context.AfterFunc(ctx, func() {
		defer close(done)
		ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
		defer stop()
		if s.Shutdown(ctx) != nil {
			_ = s.Close()
		}
	})
	err := s.Serve(&connlimit.Listener{Listener: l, Limiter: connlimit.New(maxExposedConnsPerIP), Logger: e.log})
	if !cancel() {
		<-done
	}
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return err
}
