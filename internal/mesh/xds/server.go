package xds

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	discovery "github.com/envoyproxy/go-control-plane/envoy/service/discovery/v3"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/ctl-sh/ctl/internal/util/connlimit"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// Source makes the resources of clients.
type Source interface {
	// Follow publishes the resources of a client in to, until ctx ends. Until the first value that is not nil, the client
	// receives nothing; this is also the way to wait for a client that is not known yet.
	//
	// An error ends the stream. The client learns its text, and by the kind whether it needs another token.
	Follow(ctx context.Context, c *Client, to *watchable.Value[Resources]) error
}

// Client is the program at the other end of a stream.
type Client struct {
	// Node is that of the first request. Only its ID is set, which is not empty.
	Node *core.Node
	// Token is the secret of the ACL token, or "".
	Token string
	// Names contains the names that the client currently requests, sorted by type. A Source that cannot make all resources in
	// advance follows it.
	Names watchable.Value[map[Type][]string]
}

// Config describes a Server. Source is required.
type Config struct {
	Source Source
	// Admit fails if a token cannot get resources for any client. The stream then ends before its first request is read.
	// nil admits all streams.
	Admit func(ctx context.Context, token string) error
	// Plain are the listeners without TLS, and Secure those with TLS. The server closes them.
	Plain, Secure []net.Listener
	// TLS is required for Secure.
	TLS    *tls.Config
	Logger *slog.Logger
}

// Server serves resources to any number of clients.
type Server struct {
	discovery.UnimplementedAggregatedDiscoveryServiceServer
	c Config
	// streams waits for the goroutines of streams. gRPC lets some of them end only after their stream.
	streams sync.WaitGroup
	// byToken counts the admitted streams.
	byToken connlimit.Quota
}

// New returns a server. It accepts connections in Run.
func New(c Config) *Server {
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return &Server{c: c}
}

// Limits of connections. A client that does not respond to a probe is disconnected after the sum of the first two.
//
// The others protect the agent from clients without any permission. Each proxy has one connection with one stream, and many
// proxies may share the address of their machine.
const (
	probeInterval     = 30 * time.Second
	probeTimeout      = 10 * time.Second
	minPingInterval   = 5 * time.Second
	maxRequestBytes   = 16 << 20 // a proxy that reconnects lists all its resources
	maxConnsFrom      = 1024     // one address
	maxStreams        = 16       // of one connection
	maxStreamsOfToken = 4096     // the proxies of a host may share a token
	maxIDBytes        = 1024     // of a node; logs contain it
	maxHeaderBytes    = 16 << 10 // of a stream, after decompression
	// windowBytes is what a client can send on a stream before the server reads it.
	windowBytes      = 64 << 10
	handshakeTimeout = 10 * time.Second
	idleTimeout      = time.Minute // of a connection without streams
)

// Run serves clients until ctx ends.
func (s *Server) Run(ctx context.Context, ready func()) error {
	defer s.streams.Wait()
	options := []grpc.ServerOption{
		grpc.WaitForHandlers(true),
		grpc.MaxRecvMsgSize(maxRequestBytes),
		grpc.MaxConcurrentStreams(maxStreams),
		grpc.MaxHeaderListSize(maxHeaderBytes),
		grpc.StaticStreamWindowSize(windowBytes),
		grpc.ConnectionTimeout(handshakeTimeout),
		grpc.ForceServerCodec(rawCodec{}),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: probeInterval, Timeout: probeTimeout, MaxConnectionIdle: idleTimeout}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: minPingInterval, PermitWithoutStream: true}),
	}
	clients := connlimit.New(maxConnsFrom)
	group, ctx := errgroup.WithContext(ctx)
	serve := func(listeners []net.Listener, more ...grpc.ServerOption) {
		if len(listeners) == 0 {
			return
		}
		server := grpc.NewServer(append(more, options...)...)
		discovery.RegisterAggregatedDiscoveryServiceServer(server, s)
		for _, ln := range listeners {
			group.Go(func() error {
				if err := server.Serve(&connlimit.Listener{Listener: ln, Limiter: clients, Logger: s.c.Logger}); !errors.Is(err, grpc.ErrServerStopped) {
					return err
				}
				return nil
			})
		}
		group.Go(func() error {
			<-ctx.Done()
			server.Stop() // clients connect to another agent, or again later, and keep their configuration
			return nil
		})
	}
	serve(s.c.Plain)
	serve(s.c.Secure, grpc.Creds(credentials.NewTLS(s.c.TLS)))
	ready()
	return group.Wait()
}

// StreamAggregatedResources implements the state of the world.
func (s *Server) StreamAggregatedResources(stream grpc.BidiStreamingServer[discovery.DiscoveryRequest, discovery.DiscoveryResponse]) error {
	send := func(r *response) error {
		m := &discovery.DiscoveryResponse{TypeUrl: string(r.typ), Nonce: r.nonce, VersionInfo: r.version()}
		for _, x := range r.resources {
			m.Resources = append(m.Resources, x.Body)
		}
		return stream.Send(m)
	}
	return s.talk(stream.Context(), newDialog(false), receiver(stream, worldFields), send)
}

// DeltaAggregatedResources implements the incremental variant.
func (s *Server) DeltaAggregatedResources(stream grpc.BidiStreamingServer[discovery.DeltaDiscoveryRequest, discovery.DeltaDiscoveryResponse]) error {
	send := func(r *response) error {
		m := &discovery.DeltaDiscoveryResponse{TypeUrl: string(r.typ), Nonce: r.nonce, RemovedResources: r.removed}
		for _, x := range r.resources {
			m.Resources = append(m.Resources, &discovery.Resource{Name: x.Name, Version: x.Version, Resource: x.Body})
		}
		return stream.Send(m)
	}
	return s.talk(stream.Context(), newDialog(true), receiver(stream, deltaFields), send)
}

// receiver returns the function that reads the next request of a stream.
func receiver(stream grpc.ServerStream, fields requestFields) func() (*core.Node, *request, error) {
	return func() (*core.Node, *request, error) {
		var message []byte
		if err := stream.RecvMsg(&message); err != nil {
			return nil, nil, err
		}
		return fields.decode(message)
	}
}

// talk runs the conversation on a stream until it ends. It does not wait for a client that does not read: the end of the stream
// ends its send.
func (s *Server) talk(ctx context.Context, d *dialog, receive func() (*core.Node, *request, error), send func(*response) error) error {
	secret := token(ctx)
	if s.c.Admit != nil {
		if err := s.c.Admit(ctx, secret); err != nil {
			return coded(err)
		}
	}
	if !s.byToken.Acquire(secret, 1, maxStreamsOfToken) {
		return status.Errorf(codes.ResourceExhausted, "the token has %d streams at this agent: use a token for each service", maxStreamsOfToken)
	}
	defer s.byToken.Release(secret, 1)
	node, first, err := receive()
	if err != nil {
		return err
	}
	if node.GetId() == "" {
		return status.Error(codes.InvalidArgument, "the first request must contain node.id: that of the proxy's registration")
	}
	if len(node.GetId()) > maxIDBytes {
		return status.Errorf(codes.InvalidArgument, "node.id has %d bytes: it may have at most %d", len(node.GetId()), maxIDBytes)
	}
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	c := &conversation{
		dialog:   d,
		client:   &Client{Node: node, Token: secret},
		requests: make(chan *request),
		send:     send,
		log:      s.c.Logger.With("proxy", node.GetId()),
	}
	s.streams.Go(func() {
		for {
			_, r, err := receive()
			if err != nil {
				end(err)
				return
			}
			select {
			case c.requests <- r:
			case <-ctx.Done():
				return
			}
		}
	})
	s.streams.Go(func() {
		if err := s.c.Source.Follow(ctx, c.client, &c.resources); err != nil {
			end(err)
		}
	})
	s.streams.Go(func() { end(c.run(ctx, first)) })
	<-ctx.Done()
	if err := context.Cause(ctx); !errors.Is(err, io.EOF) {
		return coded(err)
	}
	return nil
}

// conversation sends a client the resources that it requests.
type conversation struct {
	*dialog
	client    *Client
	requests  chan *request
	resources watchable.Value[Resources]
	send      func(*response) error
	log       *slog.Logger
}

// run ends with ctx, or with the error of a message that cannot be sent.
func (c *conversation) run(ctx context.Context, first *request) error {
	hold := time.NewTimer(0)
	defer hold.Stop()
	for r := first; ; {
		if r != nil {
			if err := c.process(r); err != nil {
				return err
			}
			r = nil
		}
		all, changed := c.resources.Watch()
		var more chan *request // nil until the client has shown its rights: without them, it could fill the memory
		if all != nil {
			more = c.requests
			message, wait := c.next(all, time.Now())
			if message != nil {
				if err := c.send(message); err != nil {
					return err
				}
				select { // an answer can change what is sent next
				case r = <-c.requests:
				case <-ctx.Done():
					return ctx.Err()
				default:
				}
				continue
			}
			hold.Stop()
			if wait > 0 {
				hold.Reset(wait)
			}
		}
		select {
		case r = <-more:
		case <-changed:
		case <-hold.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (c *conversation) process(r *request) error {
	if names := c.receive(r); len(names) > 0 {
		c.log.Warn("a proxy refuses resources; they are sent again after a change", "type", string(r.typ), "names", names, "reason", r.refused)
	}
	if s := c.subscriptions[r.typ]; s != nil && len(s.names) > maxNames {
		return status.Error(codes.ResourceExhausted, errTooManyNames.Error())
	}
	if c.delta && len(r.subscribe)+len(r.unsubscribe) == 0 {
		return nil // it is only an answer
	}
	if names := c.names(); !maps.EqualFunc(names, c.client.Names.Get(), slices.Equal) {
		c.client.Names.Set(names)
	}
	return nil
}

// coded returns an error with the gRPC code for its kind.
func coded(err error) error {
	var f *failure.Error
	if !errors.As(err, &f) {
		return err
	}
	code := codes.Unavailable
	switch {
	case f.Kind == failure.PermissionDenied && strings.Contains(err.Error(), failure.TextACLNotFound):
		code = codes.Unauthenticated
	case f.Kind == failure.PermissionDenied:
		code = codes.PermissionDenied
	case f.Kind == failure.BadRequest || f.Kind == failure.Invalid:
		code = codes.InvalidArgument
	}
	return status.Error(code, err.Error())
}

// tokenHeader contains the secret of the ACL token.
const tokenHeader = "x-consul-token"

// token returns the token of a stream, or "".
func token(ctx context.Context) string {
	if values := metadata.ValueFromIncomingContext(ctx, tokenHeader); len(values) > 0 {
		return values[0]
	}
	return ""
}
