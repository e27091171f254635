package rpc

import (
	"context"
	"fmt"
	"runtime/debug"

	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"google.golang.org/grpc"
)

// serviceName and the name of the method form the HTTP/2 path of a call. They must not change,
// because agents of different versions call each other.
const serviceName = "ctl.v1"

// Method is the name of a call and the types of its request and response. It is a value, so a
// caller may copy it and change Write for one call.
type Method[Req, Resp any] struct {
	// Name is resource.verb, for instance "kv.apply". A name is never reused with other types.
	Name string
	// Write marks calls that must not run twice: if the response is lost, they fail with failure.OutcomeUnknown.
	Write bool
	// Callers declares who is allowed to call the method. The zero value allows only servers.
	Callers Callers
	// Waits marks calls that may wait for minutes, such as blocking queries. Each has a gRPC stream of its own, which
	// costs more CPU time but less memory than a call stream.
	Waits bool
}

// Registration is a method with its handler, for [NewServer].
type Registration struct {
	name         string
	write        bool
	callers      Callers
	newRequest   func() codec.Message // returns an empty request
	unaryHandler func(context.Context, codec.Message) (codec.Message, error)
	// For a Stream, streamHandler is set instead of unaryHandler.
	streamHandler func(grpc.ServerStream, codec.Message) error
}

// Handle binds the handler fn to m. Each call runs fn on its own goroutine. fn's context is canceled at the caller's
// deadline, or when the caller cancels the call or the server stops. A nil response stands for the zero Resp. The
// caller gets the kind and the text of an error. If fn panics, the stack is logged, and the caller gets
// failure.Internal, or failure.OutcomeUnknown for a write.
func Handle[Req, Resp any, PReq interface {
	*Req
	codec.Message
}, PResp interface {
	*Resp
	codec.Message
}](m Method[Req, Resp], fn func(context.Context, *Req) (*Resp, error)) Registration {
	return Registration{
		name:       m.Name,
		write:      m.Write,
		callers:    m.Callers,
		newRequest: func() codec.Message { return PReq(new(Req)) },
		unaryHandler: func(ctx context.Context, req codec.Message) (codec.Message, error) {
			resp, err := fn(ctx, (*Req)(req.(PReq)))
			if err != nil {
				return nil, err
			}
			if resp == nil {
				resp = new(Resp)
			}
			return PResp(resp), nil
		},
	}
}

// methodDesc returns gRPC's description of the method, for calls with a stream of their own.
func (r Registration) methodDesc(s *Server) grpc.MethodDesc {
	return grpc.MethodDesc{
		MethodName: r.name,
		Handler: func(_ any, ctx context.Context, dec func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
			conn, err := s.authorizeAndCountStream(ctx, r)
			if err != nil {
				return nil, err
			}
			req := &sizedRequest{Message: r.newRequest()}
			defer conn.releaseBytes(req)
			err = dec(req)
			conn.releaseStreamSlot() // an agent may have any number of blocking queries; the HTTP API limits them
			if err != nil {
				return nil, toGRPCStatus(failure.Newf(failure.BadRequest, "decode %s request: %w", r.name, err))
			}
			return s.runHandler(ctx, r, req.Message)
		},
	}
}

// runHandler runs the handler of r. It counts the call and recovers from panics. The error is a gRPC status.
func (s *Server) runHandler(ctx context.Context, r Registration, req codec.Message) (resp codec.Message, err error) {
	s.metrics.Requests.Inc()
	defer func() {
		if p := recover(); p != nil {
			s.log.Error("handler panicked", "method", r.name, "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
			resp, err = nil, r.panicError(p)
		}
		if err != nil {
			s.metrics.Errors.Inc()
			err = toGRPCStatus(err)
		}
	}()
	return r.unaryHandler(ctx, req)
}

func (r Registration) panicError(p any) error {
	kind := failure.Internal
	if r.write {
		kind = failure.OutcomeUnknown
	}
	return failure.Newf(kind, "%s: handler panicked: %v", r.name, p)
}
