package httpapi

import (
	"bytes"
	"context"
	"errors"
	"strings"

	"github.com/ctl-sh/ctl/internal/httpapi/httpserver"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Decoding JSON can use a thousand times the input size in memory, and compiling a filter even more, so input from a
// caller with no relevant permission is decoded only if it is small. That is enough to name the object in the error for
// a typical request.
const (
	smallBodyBytes    = 4 << 10
	smallBodyElements = 32
	smallBodyMembers  = 128
	smallFilterBytes  = 100
)

// Limits for all callers.
const (
	maxJSONDepth    = 64
	maxJSONElements = 50_000
	// maxPublicElements replaces maxJSONElements for Public routes, and maxPublicBody replaces defaultMaxBody.
	maxPublicElements  = 256
	maxPublicBody      = 64 << 10
	maxQueryParams     = 512
	maxDatacenterBytes = 256
)

// readBodyAndApplyLimits reads a client's body within its limits, and counts a blocking query against this agent's
// limit. It returns the context for the remaining stages, or a rejection. The caller must call releaseLimits either
// way.
//
// The limits of the agent that runs the handler are applied there; see admitAndRunHandler.
func (m *Mux) readBodyAndApplyLimits(ctx context.Context, x *exchange) (context.Context, *encodedResponse) {
	if x.r != nil {
		if rejection := m.receiveBody(x); rejection != nil {
			return nil, rejection
		}
	}
	if err := x.measureAndCheckJSONDepth(); err != nil {
		return nil, errorResponse(err)
	}
	if err := x.setDatacenterFromBody(); err != nil {
		return nil, errorResponse(err)
	}
	if !x.req.isBlocking() {
		return ctx, nil
	}
	if n := m.blocking.Add(1); x.resumed == nil && m.exceedsBlockingLimit(ctx, x.req, n) {
		m.decrementBlockingCount()
		return nil, errorResponse(failure.Newf(failure.RateLimited,
			"too many blocking queries on this agent (limit %d)", m.cfg.MaxBlocking))
	}
	ctx, x.cancelBlocking = withCancelOnShutdown(ctx)
	return ctx, nil
}

// releaseLimits returns what readBodyAndApplyLimits has reserved.
func (m *Mux) releaseLimits(x *exchange) {
	if x.cancelBlocking != nil {
		x.cancelBlocking()
		m.decrementBlockingCount()
	}
	if x.quota.reservedBytes > 0 {
		m.bodies.Release(x.quota.caller, x.quota.reservedBytes)
	}
	x.cancelBlocking, x.quota = nil, bodyQuota{}
}

// measureAndCheckJSONDepth counts the JSON elements in the request body. It returns an error if the body is nested too
// deeply for any decoder, including those of Route.DatacenterOf and Route.WhereOf.
func (x *exchange) measureAndCheckJSONDepth() error {
	if x.route.RawBody {
		return nil
	}
	var depth int
	if depth, x.elements = measureJSON(x.req.Body); depth > maxJSONDepth {
		return failure.Newf(failure.BadRequest,
			"Request decode failed: the body is nested %d levels deep, the limit is %d", depth, maxJSONDepth)
	}
	return nil
}

// checkInputLimits returns an error if the request's input is too large for its caller. The agent that handles the
// request calls it before decoding anything.
func (m *Mux) checkInputLimits(ctx context.Context, x *exchange) error {
	body := x.req.Body
	smallBody := x.route.RawBody || len(body) <= smallBodyBytes && x.elements <= smallBodyElements &&
		bytes.Count(body, []byte(":")) <= smallBodyMembers
	if smallBody && hasCheapFilter(x.req) {
		return nil
	}
	if err := m.requireRelevantPermission(ctx, x.route, x.req); err != nil {
		return err
	}
	limit := maxJSONElements
	if x.route.Public {
		limit = maxPublicElements
	}
	if x.elements > limit {
		return failure.Newf(failure.BadRequest,
			"Request decode failed: the body has %d objects and list elements, the limit is %d", x.elements, limit)
	}
	return nil
}

// hasCheapFilter reports whether the request's filter is cheap to compile. Parentheses multiply the parser's work;
// repetition counts and character classes multiply that of a regular expression.
func hasCheapFilter(req *Request) bool {
	filter := req.Query.Get("filter")
	return len(filter) <= smallFilterBytes && !strings.ContainsAny(filter, `({\`)
}

// measureJSON returns the nesting depth of a JSON text, and its number of objects, lists and list elements. It
// allocates nothing, and does not validate: the result is an upper bound for what a decoder builds before it fails.
func measureJSON(text []byte) (depth, elements int) {
	var lists uint64 // one bit per open level, innermost lowest
	level := 0
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '"':
			for i++; i < len(text) && text[i] != '"'; i++ {
				if text[i] == '\\' {
					i++
				}
			}
		case '{', '[':
			if lists&1 == 0 { // an element of a list is counted by the comma or bracket before it
				elements++
			}
			level, lists = level+1, lists<<1
			depth = max(depth, level)
			if text[i] == '[' {
				elements, lists = elements+1, lists|1
			}
		case '}', ']':
			level, lists = max(level-1, 0), lists>>1
		case ',':
			elements += int(lists & 1)
		}
	}
	return depth, elements
}

// exceedsBlockingLimit reports whether a query that raises the number of blocking queries to blockingCount must be
// rejected. Half of the limit is reserved for callers that have some permission.
func (m *Mux) exceedsBlockingLimit(ctx context.Context, req *Request, blockingCount int64) bool {
	limit := int64(m.cfg.MaxBlocking)
	return blockingCount > limit ||
		blockingCount > limit/2 && m.cfg.ACLs != nil && m.cfg.ACLs.RequireAny(ctx, req.Options.Token, anyRead) != nil
}

func (m *Mux) decrementBlockingCount() { m.blocking.Add(-1) }

// errStopping is the cancellation cause of contexts when this agent is shutting down.
var errStopping = errors.New("the agent is shutting down")

// withCancelOnShutdown returns a context that is also canceled when the agent begins to shut down.
func withCancelOnShutdown(ctx context.Context) (context.Context, context.CancelFunc) {
	stop, ok := httpserver.ShutdownContext(ctx)
	if !ok {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	if stop.Err() != nil { // AfterFunc is asynchronous, so a read could start waiting first
		cancel(errStopping)
	}
	stopAfterFunc := context.AfterFunc(stop, func() { cancel(errStopping) })
	return ctx, func() {
		stopAfterFunc()
		cancel(nil)
	}
}

// replaceErrorIfShuttingDown replaces err, unless it is nil, if ctx was canceled because the agent is shutting down.
func replaceErrorIfShuttingDown(ctx context.Context, err error) error {
	if err != nil && errors.Is(context.Cause(ctx), errStopping) {
		return failure.Wrap(failure.Unavailable, errStopping)
	}
	return err
}
