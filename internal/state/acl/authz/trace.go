package authz

import (
	"context"
	"sync/atomic"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Trace records whether a request's handler has authorized it, so that a handler that forgets to fails closed. It is
// safe for concurrent use. A nil Trace, as used for internal work, records nothing and requires nothing.
type Trace struct {
	resolved, granted atomic.Bool
}

type traceKey struct{}

// WithTrace returns a context with t, which replaces the Trace of an enclosing request even if it is nil.
func WithTrace(ctx context.Context, t *Trace) context.Context {
	return context.WithValue(ctx, traceKey{}, t)
}

// TraceFromContext returns the Trace of a context, or nil.
func TraceFromContext(ctx context.Context) *Trace {
	t, _ := ctx.Value(traceKey{}).(*Trace)
	return t
}

// RecordResolve records that a token was resolved.
func (t *Trace) RecordResolve() {
	if t != nil {
		t.resolved.Store(true)
	}
}

// RecordDecision records a decision of an Authorizer, and returns it.
func (t *Trace) RecordDecision(allowed bool) bool {
	if allowed && t != nil && !t.granted.Load() {
		t.granted.Store(true)
	}
	return allowed
}

// RequireResolve fails with Internal unless a token was resolved. That is enough for a response, because an empty list
// needs no decision.
func (t *Trace) RequireResolve() error {
	if t == nil || t.resolved.Load() {
		return nil
	}
	return failure.New(failure.Internal, "the handler did not authorize the request; please report this bug")
}

// RequireGrant fails with PermissionDenied unless a permission was granted, so that no write passes with an empty set
// of permissions.
func (t *Trace) RequireGrant() error {
	if t == nil || t.granted.Load() {
		return nil
	}
	return failure.New(failure.PermissionDenied, failure.TextPermissionDenied+": no permission allows this write")
}

// Delegate declares that ctx's request is forwarded with its token to a handler or agent that authorizes it.
func Delegate(ctx context.Context) { TraceFromContext(ctx).RecordResolve() }
