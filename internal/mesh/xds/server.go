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

// Source generates the resources for clients.
type Source interface {
	// WatchResources publishes a client's resources to out until ctx is done. The client receives nothing until the
	// first non-nil value; this is also how to wait for a client that is not known yet.
	//
	// An error closes the stream. The client sees its message, and can tell from its kind whether it needs another
	// token.
	WatchResources(ctx context.Context, c *Client, out *watchable.Value[Resources]) error
}

// Node is how a client identifies itself. It contains everything that the server decodes from a request's node.
type Node struct {
	ID string
	// CatalogNode is the string in the node_name metadata, or "".
	CatalogNode string
}

// Client is the proxy or application at the other end of a stream.
type Client struct {
	// Node comes from the first request. Its ID is never empty.
	Node Node
	// Token is the secret of the ACL token, or "".
	Token string
	// Names holds the sorted names that the client currently subscribes to, by type. A Source that cannot generate all
	// resources in advance watches it.
	Names watchable.Value[map[Type][]string]
}

// Config describes a Server. Source is required.
type Config struct {
	Source Source
	// AuthorizeToken returns an error if a token cannot get resources for any client. The stream is then closed before
	// its first request is read. nil admits all streams.
	AuthorizeToken func(ctx context.Context, token string) error
	// CountStreams, if set, is called with 1 when an authorized stream opens, and with -1 when it closes.
	CountStreams func(change int64)
	// PlainListeners serve plaintext and TLSListeners serve TLS. The server closes them.
	PlainListeners, TLSListeners []net.Listener
	// TLS is required with TLSListeners.
	TLS    *tls.Config
	Logger *slog.Logger
}

// Server serves resources to any number of clients.
type Server struct {
	discovery.UnimplementedAggregatedDiscoveryServiceServer
	c Config
	// streams waits for the streams' goroutines. gRPC lets some of them exit only after their stream is closed.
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

// Connection limits. A client that does not respond to a keepalive ping is disconnected after the sum of the first two.
//
// The others protect the agent from unauthorized clients. Each proxy has one connection with one stream, and many
// proxies may share their host's address.
const (
	keepaliveInterval  = 30 * time.Second
	keepaliveTimeout   = 10 * time.Second
	minPingInterval    = 5 * time.Second
	maxRequestBytes    = 16 << 20 // a proxy that reconnects lists all its resources
	maxConnsPerIP      = 1024
	maxStreamsPerConn  = 16
	maxStreamsPerToken = 4096     // the proxies of a host may share a token
	maxIDBytes         = 1024     // of a node ID, which is logged
	maxHeaderBytes     = 16 << 10 // per stream, after decompression
	// windowBytes is what a client can send on a stream before the server reads it.
	windowBytes      = 64 << 10
	handshakeTimeout = 10 * time.Second
	idleTimeout      = time.Minute // of a connection without streams
)

// Run serves clients until ctx is done.
func (s *Server) Run(ctx context.Context, ready func()) error {
	defer s.streams.Wait()
	options := []grpc.ServerOption{
		grpc.WaitForHandlers(true),
		grpc.MaxRecvMsgSize(maxRequestBytes),
		grpc.MaxConcurrentStreams(maxStreamsPerConn),
		grpc.MaxHeaderListSize(maxHeaderBytes),
		grpc.StaticStreamWindowSize(windowBytes),
		grpc.ConnectionTimeout(handshakeTimeout),
		grpc.ForceServerCodec(rawCodec{}),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: keepaliveInterval, Timeout: keepaliveTimeout, MaxConnectionIdle: idleTimeout}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: minPingInterval, PermitWithoutStream: true}),
	}
	clients := connlimit.New(maxConnsPerIP)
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
	serve(s.c.PlainListeners)
	serve(s.c.TLSListeners, grpc.Creds(credentials.NewTLS(s.c.TLS)))
	ready()
	return group.Wait()
}

// StreamAggregatedResources implements the state-of-the-world variant.
func (s *Server) StreamAggregatedResources(stream grpc.BidiStreamingServer[discovery.DiscoveryRequest, discovery.DiscoveryResponse]) error {
	send := func(r *response) error {
		m := &discovery.DiscoveryResponse{TypeUrl: string(r.typ), Nonce: r.nonce, VersionInfo: r.versionHash()}
		for _, x := range r.resources {
			m.Resources = append(m.Resources, x.Body)
		}
		return stream.Send(m)
	}
	return s.serveStream(stream.Context(), newStreamState(false), newRequestReader(stream, sotwFields), send)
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
	return s.serveStream(stream.Context(), newStreamState(true), newRequestReader(stream, deltaFields), send)
}

// newRequestReader returns the function that reads the next request of a stream.
func newRequestReader(stream grpc.ServerStream, fields requestFields) func() (Node, *request, error) {
	return func() (Node, *request, error) {
		var message []byte
		if err := stream.RecvMsg(&message); err != nil {
			return Node{}, nil, err
		}
		return fields.decodeRequest(message)
	}
}

// serveStream serves a stream until it is closed. It does not wait for a client that is not reading: closing the stream
// unblocks the send.
func (s *Server) serveStream(ctx context.Context, d *streamState, receive func() (Node, *request, error), send func(*response) error) error {
	secret := tokenFromContext(ctx)
	if s.c.AuthorizeToken != nil {
		if err := s.c.AuthorizeToken(ctx, secret); err != nil {
			return toGRPCError(err)
		}
	}
	if !s.byToken.Acquire(secret, 1, maxStreamsPerToken) {
		return status.Errorf(codes.ResourceExhausted, "this token has reached the limit of %d xDS streams on this agent; use "+
			"a separate token for each service", maxStreamsPerToken)
	}
	defer s.byToken.Release(secret, 1)
	if s.c.CountStreams != nil {
		s.c.CountStreams(1)
		defer s.c.CountStreams(-1)
	}
	node, first, err := receive()
	if err != nil {
		return err
	}
	if node.ID == "" {
		return status.Error(codes.InvalidArgument, "the first request must set node.id to the proxy's service ID")
	}
	if len(node.ID) > maxIDBytes {
		return status.Errorf(codes.InvalidArgument, "node.id is too long: %d bytes, the limit is %d", len(node.ID), maxIDBytes)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	c := &streamHandler{
		streamState: d,
		client:      &Client{Node: node, Token: secret},
		requests:    make(chan *request),
		send:        send,
		log:         s.c.Logger.With("proxy", node.ID),
	}
	s.streams.Go(func() {
		for {
			_, r, err := receive()
			if err != nil {
				cancel(err)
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
		if err := s.c.Source.WatchResources(ctx, c.client, &c.resources); err != nil {
			cancel(err)
		}
	})
	s.streams.Go(func() { cancel(c.run(ctx, first)) })
	<-ctx.Done()
	if err := context.Cause(ctx); !errors.Is(err, io.EOF) {
		return toGRPCError(err)
	}
	return nil
}

// streamHandler sends a client the resources that it subscribes to.
type streamHandler struct {
	*streamState
	client    *Client
	requests  chan *request
	resources watchable.Value[Resources]
	send      func(*response) error
	log       *slog.Logger
}

// run returns when ctx is done or a send fails.
func (c *streamHandler) run(ctx context.Context, first *request) error {
	warmingTimer := time.NewTimer(0)
	defer warmingTimer.Stop()
	for r := first; ; {
		if r != nil {
			if err := c.handleRequest(r); err != nil {
				return err
			}
			r = nil
		}
		all, changed := c.resources.Watch()
		var more chan *request // nil until the client is authorized, so that it cannot exhaust memory
		if all != nil {
			more = c.requests
			message, wait := c.nextResponse(all, time.Now())
			if message != nil {
				if err := c.send(message); err != nil {
					return err
				}
				select { // an ACK or NACK can change what is sent next
				case r = <-c.requests:
				case <-ctx.Done():
					return ctx.Err()
				default:
				}
				continue
			}
			warmingTimer.Stop()
			if wait > 0 {
				warmingTimer.Reset(wait)
			}
		}
		select {
		case r = <-more:
		case <-changed:
		case <-warmingTimer.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (c *streamHandler) handleRequest(r *request) error {
	if names := c.updateSubscriptions(r); len(names) > 0 {
		c.log.Warn("proxy rejected xDS resources; they will be resent after the next change", "type", string(r.typ), "names", names, "reason", r.nackReason)
	}
	if s := c.subscriptions[r.typ]; s != nil && len(s.names) > maxNames {
		return status.Error(codes.ResourceExhausted, errTooManyNames.Error())
	}
	if c.delta && len(r.subscribe)+len(r.unsubscribe) == 0 {
		return nil // only an ACK or NACK
	}
	if names := c.subscribedNames(); !maps.EqualFunc(names, c.client.Names.Get(), slices.Equal) {
		c.client.Names.Set(names)
	}
	return nil
}

// toGRPCError maps an error's failure kind to a gRPC status code.
func toGRPCError(err error) error {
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

// tokenFromContext returns the token of a stream, or "".
func tokenFromContext(ctx context.Context) string {
	if values := metadata.ValueFromIncomingContext(ctx, tokenHeader); len(values) > 0 {
		return values[0]
	}
	return ""
}
