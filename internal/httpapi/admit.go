package httpapi

import (
	"bytes"
	"context"
	"net"
	"net/http"
	"strings"

	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// ACLs is what the engine needs to know about permissions before a handler runs.
type ACLs interface {
	// Enabled reports whether tokens are checked.
	Enabled() bool
	// RequireAny returns a PermissionDenied error unless token has one of the permissions on at least one object.
	RequireAny(ctx context.Context, token string, permissions []authz.Permission) error
}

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

// Limits on the total size of in-flight bodies, excluding the first smallBodyBytes of each.
const (
	// maxClientBodyBytes applies to each client address. It allows 200 connections that write values of 512 KiB.
	maxClientBodyBytes = 128 << 20
	// maxDeniedBodyBytes is shared by all callers that have no relevant permission as far as this agent knows. They are
	// not rejected immediately, because the agent that handles the request may know better.
	maxDeniedBodyBytes = 16 << 20
)

var (
	anyRead  = []authz.Permission{{Access: authz.Read}}
	anyWrite = []authz.Permission{{Access: authz.Write}}
)

// requireRelevantPermission returns an error unless the request's token has a permission that is relevant to route.
func (m *Mux) requireRelevantPermission(ctx context.Context, route *boundRoute, req *Request) error {
	permissions := route.Permissions
	switch {
	case m.cfg.ACLs == nil || route.Public:
		return nil
	case permissions != nil:
	case route.Method == http.MethodGet || route.Reads:
		permissions = anyRead
	default:
		permissions = anyWrite
	}
	return m.cfg.ACLs.RequireAny(ctx, req.Options.Token, permissions)
}

// hasAnyPermission reports whether the request's token has any permission at all.
func (m *Mux) hasAnyPermission(ctx context.Context, req *Request) bool {
	return m.cfg.ACLs == nil || m.cfg.ACLs.RequireAny(ctx, req.Options.Token, anyRead) == nil
}

// isAnonymous reports whether ACLs are enabled and the client sent no token.
func (m *Mux) isAnonymous(r *http.Request) bool {
	token, _ := extractToken(r.URL.Query(), r.Header)
	return token == "" && m.cfg.ACLs != nil && m.cfg.ACLs.Enabled()
}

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

// bodyQuota tracks the memory used by one in-flight request body.
type bodyQuota struct {
	mux   *Mux
	route *boundRoute
	req   *Request

	caller        string // the key in Mux.bodies
	deniedErr     error  // the permission that the caller lacks, or nil
	reservedBytes int64
}

// reserveBytes accounts for n more bytes, or returns the error that rejects the request.
func (q *bodyQuota) reserveBytes(ctx context.Context, n int64) error {
	if q.reservedBytes == 0 {
		if err := q.mux.requireRelevantPermission(ctx, q.route, q.req); failure.Is(err, failure.PermissionDenied) {
			q.deniedErr = err
		} else if q.caller, _, err = net.SplitHostPort(q.req.RemoteAddr); err != nil {
			q.caller = "unix"
		}
	}
	limit := max(maxClientBodyBytes, 2*q.route.maxBody())
	if q.deniedErr != nil {
		limit = maxDeniedBodyBytes
	}
	switch {
	case q.mux.bodies.Acquire(q.caller, n, limit):
		q.reservedBytes += n
		return nil
	case q.deniedErr != nil:
		return q.deniedErr
	default:
		return failure.Newf(failure.RateLimited, "too many large requests from your address at once (limit %d MiB); nothing was done", limit>>20)
	}
}

func (q *bodyQuota) release() {
	if q.reservedBytes > 0 {
		q.mux.bodies.Release(q.caller, q.reservedBytes)
	}
}
