package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"path"
	"strings"

	"github.com/ctl-sh/ctl/internal/state/acl/authz"
)

// Where is the place at which a handler must run.
type Where uint8

// The possible places.
const (
	// Local is the agent that receives the request, whatever its role.
	Local Where = iota
	// Server is any server of the requested datacenter.
	Server
	// Leader is the leader of the requested datacenter.
	Leader
	// Current is a Server that is up to date with the leader. It is used for reads that are not
	// stale; routes do not set it.
	Current
)

// String returns the name for logs.
func (w Where) String() string {
	switch w {
	case Server:
		return "server"
	case Leader:
		return "leader"
	case Current:
		return "current"
	default:
		return "local"
	}
}

// Handler answers one request. It runs on the request's goroutine and may block. ctx ends when the
// client disconnects, when a forwarding agent gives up and, for blocking reads and streams, when
// the agent stops. A nil Response is an empty 200. If it returns both a Response and an error, only
// Meta and headers of the Response are added to the error response. A handler that may run on a
// server may be called again with the same Request after it failed with a retryable kind.
type Handler func(ctx context.Context, r *Request) (*Response, error)

// Route is one method of a path.
type Route struct {
	// Method is an HTTP method other than HEAD and OPTIONS.
	Method string
	// Pattern is an exact path, or one with a single wildcard as its last or second to last
	// segment: "/v1/kv/{key...}" matches the rest of the path unchanged, "/v1/session/info/{id}"
	// matches the rest of a cleaned path, including slashes, and "/v1/query/{id}/execute" the part
	// before a fixed suffix.
	Pattern string
	// Where is the place at which the handler must run.
	Where Where
	// WhereOf, if set, replaces Where for a request, for routes whose requests can read or write.
	WhereOf func(*Request) Where
	// Reads is set for a route that only reads, although its method is not GET. Its requests may select a consistency mode
	// and wait for a change.
	Reads bool
	// DatacenterOf, if set, returns the datacenter that the body of a request names, or "". The request is
	// forwarded to it as if the query named it.
	DatacenterOf func(*Request) string
	// Handle is the handler. It is required.
	Handle Handler
	// Public routes need no permission. The handler of any other route must resolve the token of the request, or its
	// response is replaced by an error; and it cannot write to the log before a permission was granted. See authz.Trace.
	Public bool
	// Permissions are those of which a caller needs at least one, for any object, to get a large body or filter decoded.
	// They authorize nothing. nil means any permission to write, or to read if the route only reads.
	Permissions []authz.Permission
	// RawBody is set if the body is not JSON, so that limits of nesting and of list lengths do not apply.
	RawBody bool
	// Internal routes are only for agents: requests that an agent forwards or sends itself are
	// answered; for clients of the HTTP API the path does not exist. Only servers, of any datacenter,
	// may send them over RPC, unless ClientAgents is set.
	Internal bool
	// ClientAgents lets client agents use an Internal route. Its handler must not trust them.
	ClientAgents bool
	// MaxBody is the maximum size of the request's body in bytes. Zero means 1 MiB, or 64 KiB for Public
	// routes, for methods other than GET and DELETE, whose bodies are not read.
	MaxBody int64
	// StreamBody leaves the body to the handler, which reads it from Request.Reader. Only for Local
	// routes; MaxBody has no effect.
	StreamBody bool
	// MaxBodyKey is the configuration key that changes MaxBody, for the text of the 413 response;
	// "" if there is none.
	MaxBodyKey string
	// Consistency adds X-Consul-Effective-Consistency to responses.
	Consistency bool
	// Addresses is set if responses contain addresses of nodes or services. The handler uses [Request.FromOutside].
	Addresses bool
	// Discovery applies discovery_max_stale to requests without a consistency mode.
	Discovery bool
	// Unscoped routes are about objects that are not in a namespace. They accept requests with a
	// namespace, because clients that have one send it with every request.
	Unscoped bool
	// Shared, if set, reports whether a request is about state that belongs to the primary datacenter. Servers of other
	// datacenters send such a request there; see Config.Primary.
	Shared func(ctx context.Context, r *Request) (bool, error)
	// Kept allows Config.Memory to answer requests with ?cached, and blocking reads that would have
	// to be forwarded.
	Kept bool
}

// endpoint is a pattern with its methods.
type endpoint struct {
	pattern string
	prefix  string // the pattern up to its wildcard; all of an exact one
	name    string // name of the wildcard; "" for an exact pattern
	suffix  string // text after the wildcard
	raw     bool   // {name...}
	allow   string // value of the Allow header
	// internal is true if all routes of the endpoint are internal; they must not be mixed.
	internal bool
	methods  []boundRoute
}

// boundRoute is a Route with values that are determined once.
type boundRoute struct {
	Route
	observe Observer
	limited bool // Config.Admit is called
}

func (e *endpoint) route(method string) *boundRoute {
	for i := range e.methods {
		if e.methods[i].Method == method {
			return &e.methods[i]
		}
	}
	return nil
}

// table finds the endpoint of a path.
type table struct {
	exact map[string]*endpoint
	// prefixes contains endpoints with a wildcard by prefix; within one, those with a longer suffix
	// come first.
	prefixes map[string][]*endpoint
	depth    int // number of slashes in the longest prefix
}

// newTable builds the table. It fails if a pattern is invalid or a method is declared twice.
func newTable(routes []Route, metrics Metrics) (*table, error) {
	t := &table{exact: make(map[string]*endpoint), prefixes: make(map[string][]*endpoint)}
	for _, r := range routes {
		if r.Handle == nil || r.Method == "" || r.Method == "HEAD" || r.Method == "OPTIONS" {
			return nil, fmt.Errorf("route %s %s: no handler or invalid method", r.Method, r.Pattern)
		}
		e, err := t.endpoint(r.Pattern)
		if err != nil {
			return nil, fmt.Errorf("route %s %s: %w", r.Method, r.Pattern, err)
		}
		if e.route(r.Method) != nil {
			return nil, fmt.Errorf("route %s %s: declared twice", r.Method, r.Pattern)
		}
		if len(e.methods) > 0 && e.internal != r.Internal {
			return nil, fmt.Errorf("route %s %s: internal for some methods only", r.Method, r.Pattern)
		}
		e.internal = r.Internal
		label := strings.ReplaceAll(strings.TrimPrefix(e.prefix+e.suffix, "/"), "/", "_")
		e.methods = append(e.methods, boundRoute{Route: r, observe: metrics.Route(r.Method, label), limited: limited(&r)})
		e.allow += "," + r.Method
	}
	return t, nil
}

// limited reports whether requests for a route count towards the request limits of a server.
func limited(r *Route) bool {
	return r.Where != Local && !r.Internal && !strings.HasPrefix(r.Pattern, "/v1/status/") && !strings.HasPrefix(r.Pattern, "/v1/operator/")
}

// endpoint returns the endpoint for pattern, creating it if necessary.
func (t *table) endpoint(pattern string) (*endpoint, error) {
	e, err := parsePattern(pattern)
	if err != nil {
		return nil, err
	}
	if e.name == "" {
		if known := t.exact[pattern]; known != nil {
			return known, nil
		}
		t.exact[pattern] = e
		return e, nil
	}
	for _, known := range t.prefixes[e.prefix] {
		if known.suffix == e.suffix {
			if known.pattern != pattern {
				return nil, fmt.Errorf("same as %s with another wildcard name", known.pattern)
			}
			return known, nil
		}
	}
	t.depth = max(t.depth, strings.Count(e.prefix, "/"))
	list := t.prefixes[e.prefix]
	at := 0
	for at < len(list) && len(list[at].suffix) > len(e.suffix) {
		at++
	}
	t.prefixes[e.prefix] = append(list[:at:at], append([]*endpoint{e}, list[at:]...)...)
	return e, nil
}

func parsePattern(pattern string) (*endpoint, error) {
	e := &endpoint{pattern: pattern, prefix: pattern, allow: "OPTIONS"}
	if !strings.HasPrefix(pattern, "/") {
		return nil, errors.New("does not begin with a slash")
	}
	before, wildcard, ok := strings.Cut(pattern, "{")
	if !ok {
		return e, nil
	}
	name, suffix, ok := strings.Cut(wildcard, "}")
	e.name, e.raw = strings.CutSuffix(name, "...")
	e.prefix, e.suffix = before, suffix
	switch {
	case !ok || e.name == "" || !strings.HasSuffix(e.prefix, "/"):
		return nil, errors.New("wildcard is not a whole segment {name}")
	case strings.ContainsAny(suffix, "{}"):
		return nil, errors.New("more than one wildcard")
	case suffix != "" && (e.raw || !strings.HasPrefix(suffix, "/")):
		return nil, errors.New("wildcard is followed by text that it would match itself")
	}
	return e, nil
}

// target is the path of a request: decoded once and, if different, as received.
type target struct {
	decoded string
	raw     string // "" if it equals the standard encoding of decoded
}

// asCame returns the path with only those slashes and dots literal that were literal in the
// request.
func (p target) asCame() string {
	if p.raw != "" {
		return p.raw
	}
	return p.decoded
}

// escaped returns the path in a form that is valid in a URL. Escapes in the request are kept, and
// missing ones are added.
func (p target) escaped() string {
	if p.raw == "" {
		return (&url.URL{Path: p.decoded}).EscapedPath()
	}
	const hex = "0123456789ABCDEF"
	var b []byte // nil until a byte has to be escaped
	for i := range len(p.raw) {
		c := p.raw[i]
		switch {
		case !pathByte(c):
			if b == nil {
				b = append(make([]byte, 0, len(p.raw)+16), p.raw[:i]...)
			}
			b = append(b, '%', hex[c>>4], hex[c&15])
		case b != nil:
			b = append(b, c)
		}
	}
	if b == nil {
		return p.raw
	}
	return string(b)
}

// pathByte reports whether c may occur unescaped in a URL's path, or begins an escape. Source: RFC
// 3986, pchar.
func pathByte(c byte) bool {
	return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' ||
		strings.IndexByte("-._~!$&'()*+,;=:@/%", c) >= 0
}

// match is the result of find: an endpoint with the value of the wildcard, or a path to redirect
// to, or neither.
type match struct {
	endpoint *endpoint
	value    string
	redirect string // value of the Location header, without the query
}

func (t *table) find(p target) match {
	e, value := t.lookup(p.decoded)
	if e != nil && e.raw {
		// Only literal slashes are removed, as in Consul.
		if strings.HasPrefix(value, "/") && strings.HasPrefix(p.asCame(), e.prefix+"/") {
			return match{redirect: e.prefix + strings.TrimLeft(p.escaped()[len(e.prefix):], "/")}
		}
		return match{endpoint: e, value: value}
	}
	if !tidy(p.asCame()) {
		if cleaned := clean(p.escaped()); cleaned != p.escaped() {
			return match{redirect: cleaned}
		}
	}
	if e == nil && len(t.prefixes[p.decoded+"/"]) > 0 {
		return match{redirect: p.escaped() + "/"}
	}
	return match{endpoint: e, value: value}
}

// lookup finds the endpoint with the longest matching prefix.
func (t *table) lookup(p string) (found *endpoint, value string) {
	if e := t.exact[p]; e != nil {
		return e, ""
	}
	at := 0
	for range t.depth {
		i := strings.IndexByte(p[at:], '/')
		if i < 0 {
			break
		}
		at += i + 1
		for _, e := range t.prefixes[p[:at]] {
			if rest, ok := strings.CutSuffix(p[at:], e.suffix); ok {
				found, value = e, rest
				break
			}
		}
	}
	return found, value
}

// tidy reports whether p certainly has no empty segments and no dot segments.
func tidy(p string) bool { return !strings.Contains(p, "//") && !strings.Contains(p, "/.") }

// clean returns p without empty and dot segments. Only literal dots and slashes count;
// percent-encoded ones are part of names.
func clean(p string) string {
	if !strings.HasPrefix(p, "/") {
		return p
	}
	c := path.Clean(p)
	if strings.HasSuffix(p, "/") && c != "/" {
		c += "/"
	}
	return c
}
