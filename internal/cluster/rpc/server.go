package rpc

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
)

// Counter is a metric that counts events.
type Counter interface{ Inc() }

type nopCounter struct{}

func (nopCounter) Inc() {}

func counterOrNop(c Counter) Counter {
	if c == nil {
		return nopCounter{}
	}
	return c
}

// ServerMetrics holds the counters of a server. Nil counters are ignored.
type ServerMetrics struct {
	Requests Counter // started calls
	Errors   Counter // calls that returned an error
}

// ServerConfig configures a [Server]. Limits that are zero get the values of [DefaultServerConfig].
type ServerConfig struct {
	// Listener accepts gRPC connections only: [Mux.GRPCListener], or any listener in tests. The
	// server closes it.
	Listener net.Listener
	Logger   *slog.Logger
	Metrics  ServerMetrics
	// MaxRequestBytes bounds one request. It must be larger than the largest value that the
	// HTTP API accepts.
	MaxRequestBytes int
	// MaxConcurrentStreams bounds the concurrent calls on one connection; further calls wait
	// at the caller. Each forwarded blocking query is one call, so the default is far above
	// the needs of a busy agent.
	MaxConcurrentStreams uint32
	// KeepaliveInterval is how long a connection may be idle before it is probed.
	KeepaliveInterval time.Duration
	// HandshakeTimeout bounds the duration of the HTTP/2 handshake.
	HandshakeTimeout time.Duration
	// DrainTimeout is how long a stopping server waits for calls to finish before it cancels them.
	DrainTimeout time.Duration
}

// DefaultServerConfig returns the limits that replace zero fields.
func DefaultServerConfig() ServerConfig {
	return ServerConfig{
		MaxRequestBytes:      4 << 20,
		MaxConcurrentStreams: 65536,
		KeepaliveInterval:    30 * time.Second,
		HandshakeTimeout:     5 * time.Second,
		DrainTimeout:         time.Second,
	}
}

func (c ServerConfig) withDefaults() ServerConfig {
	d := DefaultServerConfig()
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.MaxRequestBytes == 0 {
		c.MaxRequestBytes = d.MaxRequestBytes
	}
	if c.MaxConcurrentStreams == 0 {
		c.MaxConcurrentStreams = d.MaxConcurrentStreams
	}
	if c.KeepaliveInterval == 0 {
		c.KeepaliveInterval = d.KeepaliveInterval
	}
	if c.HandshakeTimeout == 0 {
		c.HandshakeTimeout = d.HandshakeTimeout
	}
	if c.DrainTimeout == 0 {
		c.DrainTimeout = d.DrainTimeout
	}
	c.Metrics.Requests = counterOrNop(c.Metrics.Requests)
	c.Metrics.Errors = counterOrNop(c.Metrics.Errors)
	return c
}

// Server serves calls. Create it with [NewServer] and start it with Run.
type Server struct {
	cfg     ServerConfig
	log     *slog.Logger
	metrics ServerMetrics
	grpc    *grpc.Server
	denials rate.Sometimes // limits the log lines that a denied caller can cause

	stopping          chan struct{}  // closed when Run begins to stop
	callStreamWorkers sync.WaitGroup // the goroutines of call streams
}

// NewServer returns a server for these methods. It fails if a method is registered twice. The
// server accepts connections in Run.
func NewServer(cfg ServerConfig, regs ...Registration) (*Server, error) {
	cfg = cfg.withDefaults()
	if cfg.Listener == nil {
		return nil, errors.New("rpc server: no listener")
	}
	s := &Server{cfg: cfg, log: cfg.Logger, metrics: cfg.Metrics, stopping: make(chan struct{})}
	s.denials = rate.Sometimes{First: 32, Interval: 10 * time.Second}
	desc := &grpc.ServiceDesc{ServiceName: serviceName}
	calls := &grpc.ServiceDesc{ServiceName: callStreamService}
	seen := make(map[string]bool, len(regs))
	for _, r := range regs {
		if r.name == "" || seen[r.name] {
			return nil, fmt.Errorf("rpc server: method %q is registered twice or has no name", r.name)
		}
		seen[r.name] = true
		if r.streamHandler != nil {
			desc.Streams = append(desc.Streams, r.streamDesc(s))
			continue
		}
		desc.Methods = append(desc.Methods, r.methodDesc(s))
		calls.Streams = append(calls.Streams, r.callStreamDesc(s))
	}
	s.grpc = grpc.NewServer(serverOptions(cfg)...)
	s.grpc.RegisterService(desc, nil)
	s.grpc.RegisterService(calls, nil)
	return s, nil
}

// maxRequestHeaderBytes bounds the HTTP/2 headers of a request, which have some hundred bytes. gRPC's default is 16
// MiB.
const maxRequestHeaderBytes = 4 << 10

func serverOptions(cfg ServerConfig) []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.ForceServerCodecV2(newUntrustedCodec()),
		grpc.Creds(peerCredentials{newHostQuotas(cfg.MaxRequestBytes)}),
		grpc.MaxHeaderListSize(maxRequestHeaderBytes),
		grpc.MaxRecvMsgSize(cfg.MaxRequestBytes),
		grpc.MaxConcurrentStreams(cfg.MaxConcurrentStreams),
		grpc.ConnectionTimeout(cfg.HandshakeTimeout),
		grpc.StaticStreamWindowSize(streamWindow),
		grpc.StaticConnWindowSize(connWindow),
		grpc.ReadBufferSize(bufferBytes),
		grpc.WriteBufferSize(bufferBytes),
		grpc.WaitForHandlers(true),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: cfg.KeepaliveInterval, Timeout: keepaliveTimeout}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: keepaliveTime / 2, PermitWithoutStream: true}),
	}
}

// Run serves calls until ctx is canceled. It then accepts no more calls, waits up to the drain timeout for those in
// flight, cancels the rest, and returns after every handler has returned. It returns nil after a stop, and the
// listener's error otherwise.
func (s *Server) Run(ctx context.Context, ready func()) error {
	defer s.callStreamWorkers.Wait()
	served := make(chan error, 1)
	go func() { served <- s.grpc.Serve(s.cfg.Listener) }()
	ready()
	select {
	case err := <-served:
		s.grpc.Stop()
		return fmt.Errorf("rpc server: %w", err)
	case <-ctx.Done():
	}
	close(s.stopping)
	s.stopGracefully()
	if err := <-served; err != nil && !errors.Is(err, grpc.ErrServerStopped) {
		s.log.Debug("listener stopped", "error", err)
	}
	return nil
}

func (s *Server) stopGracefully() {
	drained := make(chan struct{})
	go func() {
		defer close(drained)
		s.grpc.GracefulStop()
	}()
	timer := time.NewTimer(s.cfg.DrainTimeout)
	defer timer.Stop()
	select {
	case <-drained:
	case <-timer.C:
		s.grpc.Stop()
		<-drained
	}
}
