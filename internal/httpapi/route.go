package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"path"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
)

// Placement specifies which agent must run a handler.
type Placement uint8

// The placements.
const (
	// Local is the agent that receives the request, whatever its role.
	Local Placement = iota
	// Server is any server of the requested datacenter.
	Server
	// Leader is the leader of the requested datacenter.
	Leader
	// Current is a Server that is up to date with the leader. It is used for reads that are not
	// stale; routes do not set it.
	Current
)

// String returns the name for logs.
func (w Placement) String() string {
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

// Handler serves one request. It runs on the request's goroutine and may block. ctx is canceled when the client
// disconnects, when a forwarding agent gives up and, for blocking queries and streams, when the agent shuts down. A nil
// Response is an empty 200. If the handler returns both a Response and an error, only the Response's Meta and headers
// are added to the error response. A handler that can run on a server may be called again with the same Request after
// it failed with a retryable kind.
type Handler func(ctx context.Context, r *Request) (*Response, error)

// Route binds a method and a path pattern to a handler.
type Route struct {
	// Method is an HTTP method other than HEAD and OPTIONS.
	Method string
	// Pattern is an exact path, or one with a single wildcard as its last or second to last
	// segment: "/v1/kv/{key...}" matches the rest of the path unchanged, "/v1/session/info/{id}"
	// matches the rest of a cleaned path, including slashes, and "/v1/query/{id}/execute" the part
	// before a fixed suffix.
	Pattern string
	// Where specifies which agent must run the handler.
	Where Placement
	// WhereOf, if set, overrides Where per request, for routes whose requests can either read or write.
	WhereOf func(*Request) Placement
	// AnyServer lets every server run a Server route in every consistency mode, because it reads no replicated state.
	AnyServer bool
	// Reads marks a read-only route whose method is not GET. Its requests may select a consistency mode and block for a
	// change.
	Reads bool
	// DatacenterOf, if set, returns the datacenter named in the request body, or "". The request is forwarded there as
	// if the query string named it.
	DatacenterOf func(*Request) string
	// Handle is the handler. It is required.
	Handle Handler
	// Public routes need no permission. Any other route's handler must resolve the request's token, or its response is
	// replaced by an error, and it cannot write to the Raft log before a permission was granted. See authz.Trace.
	Public bool
	// Snapshot marks a route whose handler authorizes and reads everything at once: it neither waits for changes nor
	// streams later ones. The engine then does not look the token up to track its permissions, so only the handler
	// decides how long to wait for a server.
	Snapshot bool
	// Permissions lists permissions of which a caller needs at least one, on any object, to have a large body or filter
	// decoded. They authorize nothing. nil means any write permission, or any read permission for a read-only route.
	Permissions []authz.Permission
	// RawBody is set if the body is not JSON, so that the nesting and list length limits do not apply.
	RawBody bool
	// Internal routes are only for agents: they serve requests that an agent forwards or sends itself, and do not exist
	// for HTTP API clients. Only servers, of any datacenter, may call them over RPC, unless ClientAgents is set.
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
	// Addresses is set if responses contain node or service addresses. The handler uses [Request.NeedsWANAddresses].
	Addresses bool
	// Discovery applies discovery_max_stale to requests without a consistency mode.
	Discovery bool
	// Unscoped routes serve objects that are not namespaced. They accept requests with a namespace, because clients
	// that have one send it with every request.
	Unscoped bool
	// OwnedByPrimary, if set, reports whether a request targets state that the primary datacenter owns. Servers in
	// other datacenters forward such a request there; see Config.Primary.
	OwnedByPrimary func(ctx context.Context, r *Request) (bool, error)
	// Cacheable allows Config.Cache to serve ?cached requests, and blocking queries that would otherwise be forwarded.
	Cacheable bool
}

// endpoint is a pattern with its methods.
type endpoint struct {
	pattern string
	prefix  string // the pattern up to its wildcard, or all of an exact pattern
	name    string // name of the wildcard; "" for an exact pattern
	suffix  string // text after the wildcard
	raw     bool   // {name...}
	allow   string // value of the Allow header
	// internal is true if all routes of the endpoint are internal; they must not be mixed.
	internal bool
	methods  []boundRoute
}

// boundRoute is a Route with precomputed values.
type boundRoute struct {
	Route
	observe     Observer
	rateLimited bool   // Config.Admit is called
	usageName   string // see api.UsageKey
	throttled   bool   // Config.Charge is called
}

func (e *endpoint) routeForMethod(method string) *boundRoute {
	for i := range e.methods {
		if e.methods[i].Method == method {
			return &e.methods[i]
		}
	}
	return nil
}

// routeTable maps paths to endpoints.
type routeTable struct {
	exact map[string]*endpoint
	// prefixes contains endpoints with a wildcard by prefix; within one, those with a longer suffix
	// come first.
	prefixes map[string][]*endpoint
	depth    int // number of slashes in the longest prefix
}

// newRouteTable builds the table. It fails if a pattern is invalid or a method is declared twice.
func newRouteTable(routes []Route, metrics Metrics) (*routeTable, error) {
	t := &routeTable{exact: make(map[string]*endpoint), prefixes: make(map[string][]*endpoint)}
	for _, r := range routes {
		if r.Handle == nil || r.Method == "" || r.Method == "HEAD" || r.Method == "OPTIONS" {
			return nil, fmt.Errorf("route %s %s: missing handler or invalid method", r.Method, r.Pattern)
		}
		e, err := t.getOrCreateEndpoint(r.Pattern)
		if err != nil {
			return nil, fmt.Errorf("route %s %s: %w", r.Method, r.Pattern, err)
		}
		if e.routeForMethod(r.Method) != nil {
			return nil, fmt.Errorf("route %s %s: declared twice", r.Method, r.Pattern)
		}
		if len(e.methods) > 0 && e.internal != r.Internal {
			return nil, fmt.Errorf("route %s %s: internal for some methods only", r.Method, r.Pattern)
		}
		e.internal = r.Internal
		label := strings.ReplaceAll(strings.TrimPrefix(e.prefix+e.suffix, "/"), "/", "_")
		e.methods = append(e.methods, boundRoute{
			Route:       r,
			observe:     metrics.Route(r.Method, label),
			rateLimited: countsTowardRateLimit(&r),
			usageName:   r.Method + " " + r.Pattern,
			throttled:   isThrottled(&r),
		})
		e.allow += "," + r.Method
	}
	return t, nil
}

// countsTowardRateLimit reports whether requests for r count toward a server's rate limits.
func countsTowardRateLimit(r *Route) bool {
	return r.Where != Local && !r.Internal && !r.AnyServer && r.Pattern != api.LimitsPath &&
		!strings.HasPrefix(r.Pattern, "/v1/status/") && !strings.HasPrefix(r.Pattern, "/v1/operator/")
}

func (t *routeTable) getOrCreateEndpoint(pattern string) (*endpoint, error) {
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
				return nil, fmt.Errorf("conflicts with %s, which differs only in the wildcard name", known.pattern)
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
		return nil, errors.New("must start with a slash")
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
		return nil, errors.New("ambiguous pattern: the wildcard also matches the text that follows it")
	}
	return e, nil
}

// requestPath is a request's path, decoded once and, if different, as received.
type requestPath struct {
	decoded string
	raw     string // "" if it equals the standard encoding of decoded
}

// asReceived returns the path in a form where slashes and dots are literal only if they were literal in the request.
func (p requestPath) asReceived() string {
	if p.raw != "" {
		return p.raw
	}
	return p.decoded
}

// escapedPath returns the path in a form that is valid in a URL. Escapes in the request are kept, and
// missing ones are added.
func (p requestPath) escapedPath() string {
	if p.raw == "" {
		return (&url.URL{Path: p.decoded}).EscapedPath()
	}
	const hex = "0123456789ABCDEF"
	var b []byte // nil until a byte has to be escaped
	for i := range len(p.raw) {
		c := p.raw[i]
		switch {
		case !isValidPathByte(c):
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

// isValidPathByte reports whether c may occur unescaped in a URL's path, or begins an escape. Source: RFC
// 3986, pchar.
func isValidPathByte(c byte) bool {
	return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' ||
		strings.IndexByte("-._~!$&'()*+,;=:@/%", c) >= 0
}

// match is the result of matchPath: an endpoint with its wildcard value, a redirect path, or neither.
type match struct {
	endpoint *endpoint
	value    string
	redirect string // value of the Location header, without the query
}

func (t *routeTable) matchPath(p requestPath) match {
	e, value := t.lookupLongestPrefix(p.decoded)
	if e != nil && e.raw {
		// Only literal slashes are removed, as in Consul.
		if strings.HasPrefix(value, "/") && strings.HasPrefix(p.asReceived(), e.prefix+"/") {
			return match{redirect: e.prefix + strings.TrimLeft(p.escapedPath()[len(e.prefix):], "/")}
		}
		return match{endpoint: e, value: value}
	}
	if !isCleanPath(p.asReceived()) {
		if cleaned := cleanPath(p.escapedPath()); cleaned != p.escapedPath() {
			return match{redirect: cleaned}
		}
	}
	if e == nil && len(t.prefixes[p.decoded+"/"]) > 0 {
		return match{redirect: p.escapedPath() + "/"}
	}
	return match{endpoint: e, value: value}
}

// lookupLongestPrefix returns the endpoint with the longest matching prefix.
func (t *routeTable) lookupLongestPrefix(p string) (found *endpoint, value string) {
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

// isCleanPath reports whether p definitely has no empty or dot segments.
func isCleanPath(p string) bool { return !strings.Contains(p, "//") && !strings.Contains(p, "/.") }

// cleanPath returns p without empty and dot segments. Only literal dots and slashes count;
// percent-encoded ones are part of names.
func cleanPath(p string) string {
	if !strings.HasPrefix(p, "/") {
		return p
	}
	c := path.Clean(p)
	if strings.HasSuffix(p, "/") && c != "/" {
		c += "/"
	}
	return c
}
