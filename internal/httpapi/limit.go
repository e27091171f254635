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

// measureBody returns the number of JSON elements in the request body. It returns an error if the body is nested too
// deeply for any decoder, including those of Route.DatacenterOf and Route.WhereOf.
func measureBody(route *boundRoute, req *Request) (elements int, err error) {
	if route.RawBody {
		return 0, nil
	}
	depth, elements := measureJSON(req.Body)
	if depth > maxJSONDepth {
		return 0, failure.Newf(failure.BadRequest, "Request decode failed: the body is nested %d levels deep, the limit is %d", depth, maxJSONDepth)
	}
	return elements, nil
}

// checkInputLimits returns an error if the request's input is too large for its caller. The agent that handles the
// request calls it before decoding anything.
func (m *Mux) checkInputLimits(ctx context.Context, c routedRequest) error {
	body := c.req.Body
	smallBody := c.route.RawBody ||
		len(body) <= smallBodyBytes && c.elements <= smallBodyElements && bytes.Count(body, []byte(":")) <= smallBodyMembers
	if smallBody && hasCheapFilter(c.req) {
		return nil
	}
	if err := m.requireRelevantPermission(ctx, c.route, c.req); err != nil {
		return err
	}
	limit := maxJSONElements
	if c.route.Public {
		limit = maxPublicElements
	}
	if c.elements > limit {
		return failure.Newf(failure.BadRequest, "Request decode failed: the body has %d objects and list elements, the limit is %d", c.elements, limit)
	}
	return nil
}

// hasCheapFilter reports whether the request's filter is cheap to compile. Parentheses multiply the parser's work;
// repetition counts and character classes multiply that of a regular expression.
func hasCheapFilter(req *Request) bool {
	filter := req.Query.Get("filter")
	return len(filter) <= smallFilterBytes && !strings.ContainsAny(filter, `({\`)
}

// measureJSON returns the nesting depth of a JSON text, and its number of objects, lists and list elements. It allocates
// nothing, and does not validate: the result is an upper bound for what a decoder builds before it fails.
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

// beginBlockingQuery counts a blocking query and returns its context, or returns an error response if there are too
// many. The caller must call end afterwards.
func (m *Mux) beginBlockingQuery(ctx context.Context, c routedRequest) (blocking context.Context, end func(), rejection *encodedResponse) {
	if n := m.blocking.Add(1); c.blocking.resumedFrom() == nil && m.exceedsBlockingLimit(ctx, c, n) {
		m.endBlockingQuery()
		return nil, nil, errorResponse(failure.Newf(failure.RateLimited, "too many blocking queries at this agent (limit %d)", m.cfg.MaxBlocking))
	}
	ctx, cancel := withCancelOnShutdown(c.blocking.withParking(ctx))
	return ctx, func() {
		cancel()
		m.endBlockingQuery()
	}, nil
}

// exceedsBlockingLimit reports whether the nth blocking query must be rejected. Half of the limit is reserved for
// callers that have some permission.
func (m *Mux) exceedsBlockingLimit(ctx context.Context, c routedRequest, n int64) bool {
	limit := int64(m.cfg.MaxBlocking)
	return n > limit || n > limit/2 && !m.hasAnyPermission(ctx, c.req)
}

func (m *Mux) endBlockingQuery() { m.blocking.Add(-1) }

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
