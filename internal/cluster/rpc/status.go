package rpc

import (
	"context"
	"strings"

	"github.com/ctl-sh/ctl/internal/util/failure"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// maxErrorText bounds the text of an error in a response. Errors are sent in HTTP/2 headers, whose size is limited.
const maxErrorText = 16 << 10

// toGRPCStatus encodes err as a gRPC status: the text, the kind as a detail, and the most similar gRPC
// code for other clients and tools.
func toGRPCStatus(err error) error {
	kind := failure.KindOf(err)
	text := err.Error()
	if len(text) > maxErrorText {
		text = text[:maxErrorText] + " (cut)"
	}
	s := status.New(grpcCodeForKind(kind), strings.ToValidUTF8(text, "\uFFFD"))
	if d, derr := s.WithDetails(wrapperspb.UInt32(uint32(kind))); derr == nil {
		s = d
	}
	return s.Err()
}

func grpcCodeForKind(k failure.Kind) codes.Code {
	switch k {
	case failure.BadRequest, failure.Invalid:
		return codes.InvalidArgument
	case failure.NotFound:
		return codes.NotFound
	case failure.PermissionDenied:
		return codes.PermissionDenied
	case failure.Conflict:
		return codes.Aborted
	case failure.TooLarge, failure.RateLimited, failure.NotStored:
		return codes.ResourceExhausted
	case failure.NoLeader, failure.NoPath, failure.NoServer:
		return codes.FailedPrecondition
	case failure.Unavailable:
		return codes.Unavailable
	case failure.OutcomeUnknown:
		return codes.Unknown
	case failure.Timeout:
		return codes.DeadlineExceeded
	case failure.Unsupported:
		return codes.Unimplemented
	default:
		return codes.Internal
	}
}

// handlerFailureKind returns the kind of a handler's error. It returns false if the error did not come from
// a handler of ctl.
func handlerFailureKind(s *status.Status) (failure.Kind, bool) {
	for _, d := range s.Details() {
		if v, ok := d.(*wrapperspb.UInt32Value); ok {
			return failure.Kind(v.GetValue()), true
		}
	}
	return failure.Internal, false
}

// isUnimplemented reports whether the server does not know the path of a call, so that no handler has run.
func isUnimplemented(err error) bool {
	s := status.Convert(err)
	_, handled := handlerFailureKind(s)
	return s.Code() == codes.Unimplemented && !handled
}

// fromGRPCStatus converts the error of a call to an error with a kind. sent is true if any part of the
// request may have been sent.
func fromGRPCStatus(ctx context.Context, c callInfo, err error, sent bool) error {
	s, ok := status.FromError(err)
	if !ok {
		return failure.Wrap(failure.Internal, err)
	}
	if kind, ok := handlerFailureKind(s); ok {
		return failure.New(kind, s.Message())
	}
	kind := transportFailureKind(ctx, s.Code(), c.write, sent)
	if kind == failure.Timeout {
		return &failure.Error{Kind: kind, Msg: c.name + " at " + c.addr, Err: contextError(ctx, s.Code())}
	}
	return failure.Newf(kind, "%s at %s: %s", c.name, c.addr, s.Message())
}

// transportFailureKind returns the kind of an error that came from gRPC, on either side, instead of from the
// handler.
func transportFailureKind(ctx context.Context, code codes.Code, write, sent bool) failure.Kind {
	switch {
	case code == codes.Unimplemented:
		return failure.Unsupported // the other agent is older and has no such method
	case code == codes.ResourceExhausted && !sent:
		return failure.TooLarge
	case sent && write:
		return failure.OutcomeUnknown
	case code == codes.DeadlineExceeded, code == codes.Canceled && ctx.Err() != nil:
		return failure.Timeout
	case code == codes.ResourceExhausted:
		return failure.TooLarge // the response to a read exceeds our limit
	case code == codes.Unavailable, code == codes.Canceled:
		return failure.Unavailable
	case !sent:
		return failure.Unavailable
	default:
		return failure.Internal
	}
}

// contextError returns the context's error that belongs to a gRPC code, so that errors.Is finds it
// in the error of a call.
func contextError(ctx context.Context, code codes.Code) error {
	if err := context.Cause(ctx); err != nil {
		return err
	}
	if code == codes.Canceled {
		return context.Canceled
	}
	return context.DeadlineExceeded
}
