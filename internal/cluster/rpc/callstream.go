package rpc

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/tinylib/msgp/msgp"
	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
)

// Opening and closing a gRPC stream takes three quarters of the CPU time of a small call (BenchmarkCall). A call stream
// therefore carries many calls of one method, one after the other. If a call fails or is canceled, its stream is
// closed, which also cancels the call on the server.

// callStreamService is the service name in the HTTP/2 path of call streams.
const callStreamService = serviceName + ".calls"

// streamIdleTimeout is how long a call stream without calls stays open. It needs some KiB on both sides.
const streamIdleTimeout = time.Second

// callStream is the caller's side of a call stream. It has one call at a time.
type callStream struct {
	grpc.ClientStream
	close    context.CancelFunc
	lastUsed time.Time // when its last call returned
}

// connection is an HTTP/2 connection with its idle call streams.
type connection struct {
	*grpc.ClientConn
	largeRequestBytes *semaphore.Weighted // bytes of large requests in flight, up to maxPoolBytes

	mu       sync.Mutex
	idle     map[string][]*callStream // by method, most recently used last
	sweeping bool                     // a timer will call closeIdleStreams
}

// callOnPooledStream calls a method on a call stream.
func (n *connection) callOnPooledStream(ctx context.Context, c callInfo, req, resp codec.Message) error {
	if err := ctx.Err(); err != nil { // an idle stream would send req before it is closed
		return fromGRPCStatus(ctx, c, status.FromContextError(err).Err(), false)
	}
	if size := min(int64(req.Msgsize()), maxPoolBytes); size > largeRequestSize {
		if err := n.largeRequestBytes.Acquire(ctx, size); err != nil {
			return fromGRPCStatus(ctx, c, status.FromContextError(err).Err(), false)
		}
		defer n.largeRequestBytes.Release(size)
	}
	timed := &timedRequest{Message: req}
	if deadline, ok := ctx.Deadline(); ok {
		timed.Left = max(time.Until(deadline), 1)
	}
	for {
		s := n.takeIdleStream(c.name)
		reused := s != nil
		if !reused {
			var err error
			if s, err = n.openCallStream(ctx, c.name); err != nil {
				return fromGRPCStatus(ctx, c, err, false)
			}
		}
		stop := context.AfterFunc(ctx, s.close)
		sent, err := s.roundTrip(timed, resp)
		if stop() && err == nil {
			n.putIdleStream(c.name, s)
			return nil
		}
		s.close()
		if err == nil {
			return nil // ctx was canceled after the response had arrived
		}
		if isUnimplemented(err) {
			return n.callUnary(ctx, c, req, resp) // an older server has no call streams
		}
		if sent || !reused || ctx.Err() != nil {
			return fromGRPCStatus(ctx, c, err, sent)
		}
		// The stream was closed since its last call, for instance because the server was restarted.
	}
}

// openCallStream opens a call stream. It fails if ctx is done first.
func (n *connection) openCallStream(ctx context.Context, method string) (*callStream, error) {
	streamCtx, cancel := context.WithCancel(context.Background())
	stop := context.AfterFunc(ctx, cancel)
	defer stop()
	s, err := n.NewStream(streamCtx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, "/"+callStreamService+"/"+method)
	if err != nil {
		cancel()
		return nil, err
	}
	return &callStream{ClientStream: s, close: cancel}, nil
}

// roundTrip sends req and waits for resp. It returns whether any part of req may have been sent.
func (s *callStream) roundTrip(req, resp codec.Message) (sent bool, err error) {
	if err := s.SendMsg(req); err != nil {
		if errors.Is(err, io.EOF) {
			err = s.RecvMsg(resp) // returns the reason
		}
		return false, err
	}
	return true, s.RecvMsg(resp)
}

// takeIdleStream returns the method's most recently used idle call stream, or nil.
func (n *connection) takeIdleStream(method string) *callStream {
	n.mu.Lock()
	defer n.mu.Unlock()
	idle := n.idle[method]
	if len(idle) == 0 {
		return nil
	}
	s := idle[len(idle)-1]
	n.idle[method] = slices.Delete(idle, len(idle)-1, len(idle))
	return s
}

// putIdleStream keeps s for the next call of the method.
func (n *connection) putIdleStream(method string, s *callStream) {
	s.lastUsed = time.Now()
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.idle == nil {
		n.idle = make(map[string][]*callStream)
	}
	n.idle[method] = append(n.idle[method], s)
	if !n.sweeping {
		n.sweeping = true
		time.AfterFunc(streamIdleTimeout, n.closeIdleStreams)
	}
}

// closeIdleStreams closes the call streams that were not used for streamIdleTimeout.
func (n *connection) closeIdleStreams() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for method, idle := range n.idle {
		idle = slices.DeleteFunc(idle, func(s *callStream) bool {
			unused := time.Since(s.lastUsed) >= streamIdleTimeout
			if unused {
				s.close()
			}
			return unused
		})
		n.idle[method] = idle
		if len(idle) == 0 {
			delete(n.idle, method)
		}
	}
	n.sweeping = len(n.idle) > 0
	if n.sweeping {
		time.AfterFunc(streamIdleTimeout, n.closeIdleStreams)
	}
}

// timedRequest is a request on a call stream, encoded as an array of Left and Message.
type timedRequest struct {
	Left time.Duration // the time until the caller's deadline; zero means no deadline
	codec.Message
}

// Msgsize implements codec.Message.
func (r *timedRequest) Msgsize() int {
	return msgp.ArrayHeaderSize + msgp.DurationSize + r.Message.Msgsize()
}

// MarshalMsg implements codec.Message.
func (r *timedRequest) MarshalMsg(b []byte) ([]byte, error) {
	return r.Message.MarshalMsg(msgp.AppendDuration(msgp.AppendArrayHeader(b, 2), r.Left))
}

// UnmarshalMsg implements codec.Message.
func (r *timedRequest) UnmarshalMsg(b []byte) ([]byte, error) {
	n, b, err := msgp.ReadArrayHeaderBytes(b)
	if err == nil && n != 2 {
		err = msgp.ArrayError{Wanted: 2, Got: n}
	}
	if err == nil {
		r.Left, b, err = msgp.ReadDurationBytes(b)
	}
	if err != nil {
		return b, err
	}
	return r.Message.UnmarshalMsg(b)
}

// withCallerTimeout returns the context of the call: ctx with the caller's deadline, if there is one.
func (r *timedRequest) withCallerTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if r.Left == 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, r.Left)
}

// callStreamDesc returns gRPC's description of the method's call streams.
func (r Registration) callStreamDesc(s *Server) grpc.StreamDesc {
	return grpc.StreamDesc{
		StreamName:    r.name,
		ServerStreams: true,
		ClientStreams: true,
		Handler:       func(_ any, stream grpc.ServerStream) error { return s.serveCallStream(r, stream) },
	}
}

// serveCallStream serves the calls on a call stream until the caller closes it, a call fails, or the server stops. A
// stopping server finishes the current call and runs no further one.
func (s *Server) serveCallStream(r Registration, stream grpc.ServerStream) error {
	conn, err := s.authorizeAndCountStream(stream.Context(), r)
	if err != nil {
		return err
	}
	defer conn.releaseStreamSlot()
	var busy sync.Mutex // held during a call
	var stopped bool    // guarded by busy
	done := make(chan error, 1)
	// gRPC closes a stream only when its handler returns, which also unblocks RecvMsg.
	s.callStreamWorkers.Go(func() {
		for {
			req := &timedRequest{Message: r.newRequest()}
			sized := &sizedRequest{Message: req}
			if err := stream.RecvMsg(sized); err != nil {
				done <- nil // the caller has closed the stream, or gRPC has sent it the error
				return
			}
			busy.Lock()
			if stopped {
				busy.Unlock()
				return
			}
			err := s.serveCallWithDeadline(r, stream, req)
			conn.releaseBytes(sized)
			if err != nil {
				done <- err
			}
			busy.Unlock()
			if err != nil {
				return
			}
		}
	})
	select {
	case err := <-done:
		return err
	case <-s.stopping:
	}
	busy.Lock()
	defer busy.Unlock()
	stopped = true
	select {
	case err := <-done:
		return err
	default:
		return toGRPCStatus(failure.Newf(failure.Unavailable, "%s: server is shutting down", r.name))
	}
}

// serveCallWithDeadline serves one call on a call stream.
func (s *Server) serveCallWithDeadline(r Registration, stream grpc.ServerStream, req *timedRequest) error {
	ctx, cancel := req.withCallerTimeout(stream.Context())
	defer cancel()
	resp, err := s.runHandler(ctx, r, req.Message)
	if err != nil {
		return err
	}
	return stream.SendMsg(resp)
}
