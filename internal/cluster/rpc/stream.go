package rpc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime/debug"

	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"
)

// Stream names a server-streaming call, which returns any number of messages until either side closes it, and defines
// its request and message types. Streams are only for reads.
type Stream[Req, Msg any] struct {
	// Name is resource.verb. A name is never reused with other types.
	Name string
	// Callers declares who is allowed to open the stream. The zero value allows only servers.
	Callers Callers
}

// HandleStream binds the handler fn to m. Each call runs fn on its own goroutine, with a context that is canceled when
// the caller cancels the call or the server stops. send blocks while the caller is slow, and fails after the caller has
// canceled the call; it does not keep the message. fn returns nil to close the stream. If it returns an error, the
// caller gets its kind and text.
func HandleStream[Req, Msg any, PReq interface {
	*Req
	codec.Message
}, PMsg interface {
	*Msg
	codec.Message
}](m Stream[Req, Msg], fn func(ctx context.Context, req *Req, send func(*Msg) error) error) Registration {
	return Registration{
		name:       m.Name,
		callers:    m.Callers,
		newRequest: func() codec.Message { return PReq(new(Req)) },
		streamHandler: func(s grpc.ServerStream, req codec.Message) error {
			return fn(s.Context(), (*Req)(req.(PReq)), func(msg *Msg) error { return s.SendMsg(PMsg(msg)) })
		},
	}
}

// streamDesc returns gRPC's description of a stream.
func (r Registration) streamDesc(s *Server) grpc.StreamDesc {
	return grpc.StreamDesc{
		StreamName:    r.name,
		ServerStreams: true,
		Handler: func(_ any, stream grpc.ServerStream) (err error) {
			conn, err := s.authorizeAndCountStream(stream.Context(), r)
			if err != nil {
				return err
			}
			defer conn.releaseStreamSlot()
			s.metrics.Requests.Inc()
			defer func() {
				if p := recover(); p != nil {
					s.log.Error("handler panicked", "method", r.name, "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
					err = failure.Newf(failure.Internal, "%s: handler panicked: %v", r.name, p)
				}
				if err != nil {
					s.metrics.Errors.Inc()
					err = toGRPCStatus(err)
				}
			}()
			req := &sizedRequest{Message: r.newRequest()}
			defer conn.releaseBytes(req)
			if err := stream.RecvMsg(req); err != nil {
				return failure.Newf(failure.BadRequest, "decode %s request: %w", r.name, err)
			}
			return r.streamHandler(stream, req.Message)
		},
	}
}

// OpenStream opens a stream from the server at addr and calls receive with each message, until the server closes the
// stream, ctx is done, receive fails or the connection fails. A message is valid only during the call to receive. It
// returns nil if the server closed the stream, receive's error unchanged, and otherwise the same errors as Call.
func OpenStream[Req, Msg any, PReq interface {
	*Req
	codec.Message
}, PMsg interface {
	*Msg
	codec.Message
}](ctx context.Context, p *Pool, addr string, m Stream[Req, Msg], req *Req, receive func(*Msg) error) error {
	p.cfg.Metrics.Calls.Inc()
	c := callInfo{name: m.Name, addr: addr}
	cc, err := p.connFor(addr)
	if err != nil {
		p.cfg.Metrics.Failed.Inc()
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // closes the stream if receive failed
	var to peer.Peer
	fail := func(err error) error {
		p.cfg.Metrics.Failed.Inc()
		return fromGRPCStatus(ctx, c, err, to.Addr != nil)
	}
	s, err := cc.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, "/"+serviceName+"/"+m.Name, grpc.Peer(&to))
	if err != nil {
		return fail(err)
	}
	if err := s.SendMsg(PReq(req)); err != nil && !errors.Is(err, io.EOF) { // EOF: RecvMsg returns the reason
		return fail(err)
	}
	if err := s.CloseSend(); err != nil {
		return fail(err)
	}
	for {
		msg := new(Msg)
		if err := s.RecvMsg(PMsg(msg)); err != nil {
			if errors.Is(err, io.EOF) {
				return nil
			}
			return fail(err)
		}
		if err := receive(msg); err != nil {
			return err
		}
	}
}
