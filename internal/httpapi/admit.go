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
	// RequireAny fails as PermissionDenied unless a token has one of the permissions for at least one object.
	RequireAny(ctx context.Context, token string, permissions []authz.Permission) error
}

// Decoding JSON can take a thousand times its size, and compiling a filter more. So the input of a caller without any
// relevant permission is decoded only if it is small. That is enough to name the object in the error of a typical request.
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

// Limits for the sum of the bodies in flight, apart from the first smallBodyBytes of each.
const (
	// maxClientBodyBytes applies to each client address. It allows 200 connections that write values of 512 KiB.
	maxClientBodyBytes = 128 << 20
	// maxDeniedBodyBytes applies to all callers together that have no relevant permission as far as this agent knows. They
	// are not rejected at once, because the agent that handles a request may know better.
	maxDeniedBodyBytes = 16 << 20
)

var (
	anyRead  = []authz.Permission{{Access: authz.Read}}
	anyWrite = []authz.Permission{{Access: authz.Write}}
)

// requireAny fails unless the token of a request has a permission that is relevant to its route.
func (m *Mux) requireAny(ctx context.Context, route *boundRoute, req *Request) error {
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

// readsAnything reports whether the token of a request has any permission at all.
func (m *Mux) readsAnything(ctx context.Context, req *Request) bool {
	return m.cfg.ACLs == nil || m.cfg.ACLs.RequireAny(ctx, req.Options.Token, anyRead) == nil
}

// anonymous reports whether a client has sent no token although ACLs are enabled.
func (m *Mux) anonymous(r *http.Request) bool {
	token, _ := tokenOf(r.URL.Query(), r.Header)
	return token == "" && m.cfg.ACLs != nil && m.cfg.ACLs.Enabled()
}

// measureBody returns the number of elements in the body of a request. It fails if the body is nested too deeply for any
// decoder, including those of Route.DatacenterOf and Route.WhereOf.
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

// admitInput fails if the input of a request is too large for its caller. The agent that handles the request calls it before
// anything is decoded.
func (m *Mux) admitInput(ctx context.Context, c call) error {
	body := c.req.Body
	smallBody := c.route.RawBody ||
		len(body) <= smallBodyBytes && c.elements <= smallBodyElements && bytes.Count(body, []byte(":")) <= smallBodyMembers
	if smallBody && smallFilter(c.req) {
		return nil
	}
	if err := m.requireAny(ctx, c.route, c.req); err != nil {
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

// smallFilter reports whether the filter of a request is cheap to compile. Parentheses multiply the work of the parser, and
// repetition counts and character classes that of a regular expression.
func smallFilter(req *Request) bool {
	filter := req.Query.Get("filter")
	return len(filter) <= smallFilterBytes && !strings.ContainsAny(filter, `({\`)
}

// measureJSON returns the nesting depth of a JSON text, and its number of objects, lists and list elements. It allocates
// nothing, and does not validate: the result is an upper bound for what a decoder builds before it fails.
func measureJSON(text []byte) (depth, elements int) {
	var lists uint64 // a bit for each open level, the innermost one lowest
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

// bodyQuota accounts for the memory of one body in flight.
type bodyQuota struct {
	mux   *Mux
	route *boundRoute
	req   *Request

	caller string // the key in Mux.bodies
	denied error  // the permission that the caller lacks, or nil
	held   int64
}

// grow accounts for n more bytes, or returns the reason to reject the request.
func (q *bodyQuota) grow(ctx context.Context, n int64) error {
	if q.held == 0 {
		if err := q.mux.requireAny(ctx, q.route, q.req); failure.Is(err, failure.PermissionDenied) {
			q.denied = err
		} else if q.caller, _, err = net.SplitHostPort(q.req.RemoteAddr); err != nil {
			q.caller = "unix"
		}
	}
	limit := max(maxClientBodyBytes, 2*q.route.maxBody())
	if q.denied != nil {
		limit = maxDeniedBodyBytes
	}
	switch {
	case q.mux.bodies.Acquire(q.caller, n, limit):
		q.held += n
		return nil
	case q.denied != nil:
		return q.denied
	default:
		return failure.Newf(failure.RateLimited, "too many large requests from your address at once (limit %d MiB); nothing was done", limit>>20)
	}
}

func (q *bodyQuota) release() {
	if q.held > 0 {
		q.mux.bodies.Release(q.caller, q.held)
	}
}
