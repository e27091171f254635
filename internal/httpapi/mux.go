package httpapi

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unicode"

	"github.com/ctl-sh/ctl/internal/util/connlimit"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Dispatcher knows this agent's role in its cluster and forwards requests.
type Dispatcher interface {
	// CanServeLocally reports whether this agent satisfies placement w in datacenter dc ("" is the local one). It must
	// be fast, because it is called for every request.
	CanServeLocally(w Placement, dc string) bool
	// Forward sends req to an agent that satisfies w in dc, or to the next hop toward one, and returns the response. It
	// makes one attempt; the mux retries while the error's kind or the response is retryable. It returns when ctx is
	// done.
	Forward(ctx context.Context, w Placement, dc string, req *WireRequest) (*WireResponse, error)
}

// Metrics creates the observer of each route, once, when the mux is created.
type Metrics interface {
	// Route returns the observer for a method and a path label: the pattern without its wildcard,
	// with underscores instead of slashes.
	Route(method, path string) Observer
}

// Observer is called after every request of a route.
type Observer interface {
	Observe(status int, d time.Duration)
}

type noMetrics struct{}

func (noMetrics) Route(string, string) Observer       { return noMetrics{} }
func (noMetrics) Observe(status int, d time.Duration) {}

// Config contains the dependencies and settings of a [Mux]. Only Routes and Dispatcher are
// required.
type Config struct {
	Routes     []Route
	Dispatcher Dispatcher
	Logger     *slog.Logger
	Metrics    Metrics
	// NodeName is the name of this agent, for handlers whose response depends on the receiving
	// agent.
	NodeName string

	// DefaultACLPolicy is sent with every response; "" means "allow".
	DefaultACLPolicy string
	// Context, if set, returns the handler's context for a request from the client at address remote.
	Context func(ctx context.Context, remote string) context.Context
	// PermissionsVersion, if set, returns a comparable value that changes when the token's permissions change, or an
	// error for an unknown token. If now is true, the value is at most a few seconds old. When it changes, streams are
	// closed and blocking queries are rerun with the new permissions.
	PermissionsVersion func(ctx context.Context, token string, now bool) (any, error)
	// ACLs enables the checks that Route.Public and Route.Permissions describe; nil disables them.
	ACLs ACLs
	// DefaultToken returns the secret for requests without one; nil uses the anonymous token.
	DefaultToken func() string
	// ResponseHeaders are added to every response.
	ResponseHeaders map[string]string
	// TranslateOutside, if set, is this agent's datacenter: responses about other datacenters contain WAN addresses
	// (see Route.Addresses). A response header announces this.
	TranslateOutside string
	// Pretty indents all JSON, for development agents.
	Pretty bool

	// BlockEndpoints are path prefixes that are rejected with 403.
	BlockEndpoints []string
	// AllowedHosts are the host names by which browsers may reach this agent, in addition to IP addresses and names
	// that an attacker cannot register: "name", or ".domain" for all subdomains. An origin, "https://name", allows its
	// pages to use the API. [Mux.SetAllowedHosts] changes them.
	AllowedHosts []string
	// AllowWriteFrom, unless empty, are the only networks whose clients may use methods other than
	// GET, HEAD and OPTIONS.
	AllowWriteFrom []netip.Prefix
	// AllowUnprintable accepts paths with unprintable characters.
	AllowUnprintable bool
	// NoCache ignores ?cached.
	NoCache bool
	// DiscoveryMaxStale allows stale reads, up to this age, on Discovery routes when a request sets no consistency
	// mode; zero disables this.
	DiscoveryMaxStale time.Duration

	// Mounts are handlers for paths outside /v1/, by prefix: the web UI, profiles.
	Mounts map[string]http.Handler
	// Home is the path to which "/" redirects; "" responds with a line of text.
	Home string

	// Cache serves reads of Cacheable routes; nil disables caching.
	Cache Cache

	// Admit, if set, is called before this agent serves a request as a server; an error rejects the request. It is not
	// called for the agent's own requests, nor for routes that operators need in emergencies: /v1/status, /v1/operator
	// and Internal routes.
	Admit func(write bool) error

	// Primary, if set, sends a request to the primary datacenter, and returns the response once the change has been
	// replicated to this datacenter. It is called for requests that are [Route.OwnedByPrimary], and is nil in the
	// primary datacenter.
	Primary func(ctx context.Context, req *WireRequest) (*WireResponse, error)

	// Lineage, if set, is called before this server serves a request with [LineageParam], whose value is passed as
	// pinned. An error rejects the request. The header is added to the response either way.
	Lineage func(ctx context.Context, pinned string) (http.Header, error)

	// Audit records client requests; nil disables auditing.
	Audit *Audit
	// Describe returns the names of the objects in a body that a route's handler has decoded. It is needed even without
	// Audit, for the audit logs of agents that forward requests to this one.
	Describe func(pattern string, decoded any) string

	// RetryTimeout is how long a request that was definitely not applied is retried while there is no leader or no
	// server; zero disables retries.
	RetryTimeout time.Duration
	// ClusterID returns the ID of the cluster that this agent belongs to, or "". It may be nil. See [api.ClusterParam].
	ClusterID func() string
	// ForwardTimeout is the timeout of a forwarded request, in addition to the wait of a blocking
	// one; zero means 60 s.
	ForwardTimeout time.Duration
	// MaxWait is the maximum wait time of a blocking query, and DefaultWait applies if it sets none, as in the query
	// engine.
	MaxWait, DefaultWait time.Duration
	// MaxBlocking is the maximum number of concurrent blocking reads; zero means 100,000.
	MaxBlocking int
	// MaxUnreadBytes is the maximum total size of large responses that clients have not read yet;
	// zero means 128 MiB. [Mux.SetMaxUnreadBytes] changes it.
	MaxUnreadBytes int64
	// BodyIdleTimeout is how long a client may stall while sending a request body or reading a response; zero means 30
	// s.
	BodyIdleTimeout time.Duration
}

func (c Config) withDefaults() Config {
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Metrics == nil {
		c.Metrics = noMetrics{}
	}
	if c.DefaultACLPolicy == "" {
		c.DefaultACLPolicy = "allow"
	}
	if c.DefaultToken == nil {
		c.DefaultToken = func() string { return "" }
	}
	if c.ForwardTimeout == 0 {
		c.ForwardTimeout = time.Minute
	}
	if c.MaxWait == 0 {
		c.MaxWait = 600 * time.Second
	}
	if c.DefaultWait == 0 {
		c.DefaultWait = 300 * time.Second
	}
	if c.MaxBlocking == 0 {
		c.MaxBlocking = 100_000
	}
	if c.MaxUnreadBytes == 0 {
		c.MaxUnreadBytes = 128 << 20
	}
	if c.BodyIdleTimeout == 0 {
		c.BodyIdleTimeout = 30 * time.Second
	}
	return c
}

// Mux serves requests using the route table: as an http.Handler on the agent that receives them from clients, and
// through [Mux.ServeWire] on an agent that they are forwarded to.
type Mux struct {
	cfg           Config
	log           *slog.Logger
	table         *routeTable
	options       optionParser
	staticHeaders []staticHeader
	gzips         gzipPool
	budget        *responseBudget

	bodies        connlimit.Quota
	blocking      atomic.Int64
	browserPolicy atomic.Pointer[browserPolicy]
}

// staticHeader is a header that is set on every response. All responses share its slice, which net/http only reads.
type staticHeader struct {
	key    string
	values []string
}

// NewMux validates the routes and creates the mux.
func NewMux(cfg Config) (*Mux, error) {
	cfg = cfg.withDefaults()
	t, err := newRouteTable(cfg.Routes, cfg.Metrics)
	if err != nil {
		return nil, err
	}
	m := &Mux{
		cfg:     cfg,
		log:     cfg.Logger,
		table:   t,
		options: optionParser{useCache: !cfg.NoCache, discoveryMaxStale: cfg.DiscoveryMaxStale},
		gzips:   newGzipPool(), budget: newResponseBudget(cfg.MaxUnreadBytes),
	}
	if err := m.SetAllowedHosts(cfg.AllowedHosts); err != nil {
		return nil, err
	}
	m.staticHeaders = append(m.staticHeaders,
		staticHeader{"Vary", []string{"Accept-Encoding"}},
		staticHeader{"X-Consul-Default-Acl-Policy", []string{cfg.DefaultACLPolicy}})
	if cfg.TranslateOutside != "" {
		m.staticHeaders = append(m.staticHeaders, staticHeader{"X-Consul-Translate-Addresses", []string{"true"}})
	}
	for key, value := range cfg.ResponseHeaders {
		m.staticHeaders = append(m.staticHeaders, staticHeader{http.CanonicalHeaderKey(key), []string{value}})
	}
	return m, nil
}

// SetAllowedHosts replaces Config.AllowedHosts for later requests. If an entry looks like an origin
// but is invalid, it fails and changes nothing.
func (m *Mux) SetAllowedHosts(hosts []string) error {
	rules, err := newBrowserPolicy(hosts, m.cfg.ResponseHeaders)
	if err == nil {
		m.browserPolicy.Store(rules)
	}
	return err
}

// SetMaxUnreadBytes replaces Config.MaxUnreadBytes for later responses.
func (m *Mux) SetMaxUnreadBytes(n int64) { m.budget.setLimit(n) }

// BlockingQueryCount returns the number of blocking queries that are waiting on this agent.
func (m *Mux) BlockingQueryCount() int64 { return m.blocking.Load() }

// ServeHTTP implements http.Handler.
func (m *Mux) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	start := time.Now()
	r = substituteDotSegment(r)
	s := newBlockingState(m, r)
	if prev := s.resumedFrom(); prev != nil {
		start = prev.start
	}
	record := m.beginAuditRecord(r, start)
	if a := m.browserPolicy.Load().rejectUntrustedPage(r); a != nil {
		record.recordResponse(a)
		m.logRequest(r.Context(), "request finished", r.Method, r.URL.Path, r.RemoteAddr, a, start)
		m.writeResponse(w, r, a)
		return
	}
	if h := m.cfg.mountedHandler(r.URL.Path); h != nil {
		m.setStaticHeaders(w.Header())
		h.ServeHTTP(w, r)
		return
	}
	route, a := m.serveClientRequest(w, r, record, s)
	if a.parked != nil {
		if s.parkConnection(w, r, a.parked, start) {
			return
		}
		route, a = m.serveClientRequest(w, r, record, s)
	}
	m.auditAndWriteResponse(w, r, route, a, record, start)
	if a.bodyUnread {
		flushAndDiscardBody(w, r)
	}
}

// auditAndWriteResponse audits, logs and sends the response to r, and records its metrics.
func (m *Mux) auditAndWriteResponse(w http.ResponseWriter, r *http.Request, route *boundRoute, a *encodedResponse, record *auditRecord, start time.Time) {
	a.adjustErrorForClient(r.Method)
	record.recordResponse(a)
	m.logRequest(r.Context(), "request finished", r.Method, r.URL.Path, r.RemoteAddr, a, start)
	m.writeResponse(w, r, a)
	if route != nil {
		route.observe.Observe(a.status, time.Since(start))
	}
}

// dotsParam is the query parameter for an object named "." or "..", which browsers resolve in paths even when
// percent-encoded. The path has ":" in its place.
const dotsParam = "dots"

// substituteDotSegment returns r with the ":" in its path replaced by the name in dotsParam.
func substituteDotSegment(r *http.Request) *http.Request {
	if !strings.Contains(r.URL.RawQuery, dotsParam+"=") {
		return r
	}
	name := r.URL.Query().Get(dotsParam)
	if name != "." && name != ".." {
		return r
	}
	insert := func(path, name string) string {
		return strings.TrimSuffix(strings.Replace(path+"/", "/:/", "/"+name+"/", 1), "/")
	}
	u := *r.URL
	u.Path, u.RawPath = insert(u.Path, name), insert(u.EscapedPath(), strings.ReplaceAll(name, ".", "%2E"))
	r = r.WithContext(r.Context()) // a copy
	r.URL = &u
	return r
}

func (c *Config) mountedHandler(path string) http.Handler {
	if len(c.Mounts) == 0 || strings.HasPrefix(path, "/v1/") {
		return nil
	}
	var best string
	for prefix := range c.Mounts {
		if strings.HasPrefix(path, prefix) && len(prefix) > len(best) {
			best = prefix
		}
	}
	return c.Mounts[best]
}

// logRequest logs a response before it is sent; internal errors are logged at level Error. The
// query is never logged, because it may contain a token.
func (m *Mux) logRequest(ctx context.Context, msg, method, path, from string, a *encodedResponse, start time.Time) {
	level := slog.LevelDebug
	if a.failed && a.kind == failure.Internal {
		level = slog.LevelError
	}
	if !m.log.Enabled(ctx, level) {
		return
	}
	attrs := []slog.Attr{
		slog.String("method", method), slog.String("path", redactPath(path)), slog.String("from", from),
		slog.Int("status", a.status), slog.Duration("latency", time.Since(start)),
	}
	if a.failed {
		attrs = append(attrs, slog.String("error", string(a.body)))
	}
	m.log.LogAttrs(ctx, level, msg, attrs...)
}

// redactPath returns path in a form that is safe to log. IDs are removed from token paths: old clients send secrets
// there, and users mistake secrets for accessors.
func redactPath(path string) string {
	const acl = "/v1/acl/"
	if kind, id, _ := strings.Cut(strings.TrimPrefix(path, acl), "/"); id != "" && strings.HasPrefix(path, acl) {
		return acl + kind + "/…"
	}
	return path
}

// serveClientRequest serves a request on the agent that receives it from the client. The route is nil if none matches.
func (m *Mux) serveClientRequest(w http.ResponseWriter, r *http.Request, record *auditRecord, s *blockingState) (*boundRoute, *encodedResponse) {
	if !m.cfg.AllowUnprintable && !isPrintable(r.URL.Path) {
		return nil, textResponse(http.StatusBadRequest, "Invalid URL path: it has unprintable characters")
	}
	path := requestPath{decoded: r.URL.Path, raw: r.URL.RawPath}
	found := m.table.matchPath(path)
	if found.endpoint != nil && found.endpoint.internal {
		return nil, m.unknownPathResponse(path.decoded)
	}
	route, a := m.selectRoute(found, r.Method, r.URL)
	if a != nil {
		return route, a
	}
	if a := m.rejectDisallowedWrite(r); a != nil {
		return route, a
	}
	req, a := m.parseRequest(r, route, found)
	if a != nil {
		return route, a
	}
	if route.StreamBody {
		body := &bodyReader{rc: http.NewResponseController(w), body: r.Body, idleTimeout: m.cfg.BodyIdleTimeout}
		defer func() { _ = body.rc.SetReadDeadline(time.Time{}) }() // see readBody
		req.Reader = body
		a := m.serveFromCacheOrDispatch(r.Context(), routedRequest{req: req, route: route, path: path, rawQuery: r.URL.RawQuery})
		a.close, a.bodyUnread = a.close || !body.sawEOF, a.bodyUnread || !body.sawEOF
		return route, a
	}
	quota := bodyQuota{mux: m, route: route, req: req}
	defer quota.release()
	if a := m.readBody(w, r, &quota); a != nil {
		return route, a
	}
	record.captureBody(req)
	return route, m.serveFromCacheOrDispatch(r.Context(), routedRequest{req: req, route: route, path: path, blocking: s, rawQuery: m.options.queryForForwarding(r.URL.RawQuery, req.Query, req.Options)})
}

// selectRoute converts a route table match to a route, or to the response for an unknown path or method.
func (m *Mux) selectRoute(found match, method string, u *url.URL) (*boundRoute, *encodedResponse) {
	switch {
	case found.redirect != "":
		location := found.redirect
		if u.RawQuery != "" {
			location += "?" + u.RawQuery
		}
		return nil, &encodedResponse{status: http.StatusTemporaryRedirect, contentType: textType, location: location}
	case found.endpoint == nil:
		return nil, m.unknownPathResponse(u.Path)
	case m.cfg.isPathBlocked(u.Path):
		return nil, textResponse(http.StatusForbidden, failure.TextBlockedEndpoint)
	case method == http.MethodOptions:
		return nil, &encodedResponse{status: http.StatusOK, contentType: jsonType, allow: found.endpoint.allow}
	}
	route := found.endpoint.routeForMethod(method)
	if route == nil {
		a := textResponse(http.StatusMethodNotAllowed, "method "+method+" not allowed")
		a.allow = found.endpoint.allow
		return nil, a
	}
	return route, nil
}

func (m *Mux) unknownPathResponse(path string) *encodedResponse {
	switch {
	case strings.HasPrefix(path, "/v1/"):
		if m.cfg.isPathBlocked(path) {
			return textResponse(http.StatusForbidden, failure.TextBlockedEndpoint)
		}
		return textResponse(http.StatusNotFound, failure.TextInvalidPath+"\n")
	case path == "/" && m.cfg.Home != "":
		return &encodedResponse{status: http.StatusMovedPermanently, contentType: textType, location: m.cfg.Home}
	case path == "/":
		return textResponse(http.StatusOK, "ctl agent: the web UI is disabled; the API is below /v1/\n")
	case path == "/ui" || strings.HasPrefix(path, "/ui/"):
		return textResponse(http.StatusNotFound, "The web UI is disabled. To enable it, add this to the configuration: {\"ui_config\": {\"enabled\": true}}\n")
	default:
		return textResponse(http.StatusNotFound, "Invalid URL path: paths of the HTTP API start with /v1/\n")
	}
}

func (c *Config) isPathBlocked(path string) bool {
	return slices.ContainsFunc(c.BlockEndpoints, func(prefix string) bool { return strings.HasPrefix(path, prefix) })
}

// rejectDisallowedWrite returns an error response for a write from outside AllowWriteFrom, or nil.
func (m *Mux) rejectDisallowedWrite(r *http.Request) *encodedResponse {
	if len(m.cfg.AllowWriteFrom) == 0 || r.Method == http.MethodGet {
		return nil
	}
	from, err := netip.ParseAddrPort(r.RemoteAddr)
	if err == nil {
		ip := from.Addr().Unmap().WithZone("")
		if slices.ContainsFunc(m.cfg.AllowWriteFrom, func(p netip.Prefix) bool { return p.Contains(ip) }) {
			return nil
		}
	}
	return textResponse(http.StatusForbidden, failure.TextRestricted)
}

func isPrintable(path string) bool {
	for _, c := range path {
		if (c < 0x20 || c > 0x7e) && !unicode.IsPrint(c) {
			return false
		}
	}
	return true
}

// parseRequest parses everything except the body.
func (m *Mux) parseRequest(r *http.Request, route *boundRoute, found match) (*Request, *encodedResponse) {
	q, a := parseQuery(r.URL.RawQuery)
	if a != nil {
		return nil, a
	}
	req := &Request{
		Method: r.Method, Path: r.URL.Path, Query: q, Header: r.Header, RemoteAddr: r.RemoteAddr,
		Agent: m.cfg.NodeName, wildcard: found.endpoint.name, value: found.value,
		newline: q.Has("pretty"),
	}
	req.pretty = m.cfg.Pretty || req.newline
	var err error
	if req.Options, err = m.options.parseOptions(q, r.Header, &route.Route, route.Discovery); err != nil {
		return nil, errorResponse(err)
	}
	if m.cfg.TranslateOutside != "" && route.Addresses {
		if req.Query == nil {
			req.Query = url.Values{}
		}
		req.Query.Set(TranslateOutsideParam, m.cfg.TranslateOutside)
	}
	token, inQuery := extractToken(q, r.Header)
	if token == "" {
		token = m.cfg.DefaultToken()
	}
	if inQuery {
		m.log.Debug("a client sent its token in the query string; use the header X-Consul-Token instead", "path", redactPath(r.URL.Path), "from", r.RemoteAddr)
	}
	req.Options.Token = token
	return req, nil
}

func parseQuery(raw string) (url.Values, *encodedResponse) {
	if raw == "" {
		return nil, nil
	}
	if n := strings.Count(raw, "&"); n >= maxQueryParams {
		return nil, textResponse(http.StatusBadRequest, fmt.Sprintf("Invalid query string: it has %d parameters, the limit is %d", n+1, maxQueryParams))
	}
	q, err := url.ParseQuery(raw)
	if err != nil {
		return nil, textResponse(http.StatusInternalServerError, "Invalid query string: "+err.Error())
	}
	return q, nil
}
