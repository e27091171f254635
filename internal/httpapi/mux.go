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

// Dispatcher knows the role of this agent in its cluster.
type Dispatcher interface {
	// Here reports whether this agent is at w in datacenter dc ("" is its own). It must be fast,
	// because it is called for every request.
	Here(w Where, dc string) bool
	// Forward sends req to an agent that is at w in dc, or closer to it, and returns the response.
	// It makes one attempt: the mux retries while the error's kind or the response is retryable. It
	// ends with ctx.
	Forward(ctx context.Context, w Where, dc string, req *WireRequest) (*WireResponse, error)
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
	// Context, if set, returns the context of the handler of a request from the client at an address.
	Context func(ctx context.Context, remote string) context.Context
	// Rights, if set, returns a comparable value that changes when the rights of a token change, and fails for an unknown
	// token. If now is true, the value is at most some seconds old. When it changes, streams end, and blocking reads are
	// answered again with the new ones.
	Rights func(ctx context.Context, token string, now bool) (any, error)
	// ACLs enables the checks that Route.Public and Route.Permissions describe; nil disables them.
	ACLs ACLs
	// DefaultToken returns the secret for requests without one; nil uses the anonymous token.
	DefaultToken func() string
	// ResponseHeaders are added to every response.
	ResponseHeaders map[string]string
	// TranslateOutside, if set, is the datacenter of this agent: responses about others contain the addresses at
	// which objects are reached from outside (see Route.Addresses). A header announces it.
	TranslateOutside string
	// Pretty indents all JSON, for development agents.
	Pretty bool

	// BlockEndpoints are path prefixes that are answered with 403.
	BlockEndpoints []string
	// AllowedHosts are host names with which browsers may use this agent, in addition to addresses
	// and names that no attacker can register: "name", or ".domain" for all names below it. An
	// origin, "https://name", allows its pages to use the API. [Mux.SetAllowedHosts] changes them.
	AllowedHosts []string
	// AllowWriteFrom, unless empty, are the only networks whose clients may use methods other than
	// GET, HEAD and OPTIONS.
	AllowWriteFrom []netip.Prefix
	// AllowUnprintable accepts paths with unprintable characters.
	AllowUnprintable bool
	// NoCache ignores ?cached.
	NoCache bool
	// DiscoveryMaxStale makes reads of Discovery routes without a consistency mode stale, up to
	// this age; zero does not.
	DiscoveryMaxStale time.Duration

	// Mounts are handlers for paths outside /v1/, by prefix: the web UI, profiles.
	Mounts map[string]http.Handler
	// Home is the path to which "/" redirects; "" responds with a line of text.
	Home string

	// Memory answers reads of Kept routes from memory; nil disables this.
	Memory Memory

	// Admit, if set, is called before this agent answers a request as a server; its error is the
	// response. It is not called for the agent's own requests, nor for routes that operators need
	// in emergencies: /v1/status, /v1/operator and Internal routes.
	Admit func(write bool) error

	// Primary, if set, sends a request to the primary datacenter, and returns the response once this datacenter has a copy of
	// what the request changed. It is called for requests that are [Route.Shared], and nil in the primary datacenter.
	Primary func(ctx context.Context, req *WireRequest) (*WireResponse, error)

	// Lineage, if set, is called before this server evaluates a request with [LineageParam], whose value is pinned. An error
	// rejects the request. The header is added to the response in any case.
	Lineage func(ctx context.Context, pinned string) (http.Header, error)

	// Audit records the requests of clients; nil records none.
	Audit *Audit
	// Describe returns the names of the objects in a body that the handler of a route has decoded. It is needed even
	// without Audit, for the audit log of agents that forward requests to this one.
	Describe func(pattern string, decoded any) string

	// Hold is the time for which a request that was certainly not applied is retried while there is
	// no leader or no server; zero disables retries.
	Hold time.Duration
	// ClusterID returns the ID of the cluster that this agent belongs to, or "". It may be nil. See [api.ClusterParam].
	ClusterID func() string
	// ForwardTimeout is the timeout of a forwarded request, in addition to the wait of a blocking
	// one; zero means 60 s.
	ForwardTimeout time.Duration
	// MaxWait is the maximum wait of a blocking read, and DefaultWait that of one without a wait,
	// as in the query engine.
	MaxWait, DefaultWait time.Duration
	// MaxBlocking is the maximum number of concurrent blocking reads; zero means 100,000.
	MaxBlocking int
	// MaxUnreadBytes is the maximum total size of large responses that clients have not read yet;
	// zero means 128 MiB. [Mux.SetMaxUnreadBytes] changes it.
	MaxUnreadBytes int64
	// BodyIdleTimeout is the maximum pause while a client sends a request's body or reads a
	// response; zero means 30 s.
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

// Mux answers requests with the route table: as an http.Handler on the agent that receives them
// from clients, by [Mux.ServeWire] on an agent to which they are forwarded.
type Mux struct {
	cfg    Config
	log    *slog.Logger
	table  *table
	rules  optionRules
	static []staticHeader
	gzips  gzipPool
	unread *unread

	bodies   connlimit.Quota
	blocking atomic.Int64
	browsers atomic.Pointer[browserRules]
}

// staticHeader is a header of every response. All responses share its slice, which net/http only
// reads.
type staticHeader struct {
	key    string
	values []string
}

// NewMux validates the routes and creates the mux.
func NewMux(cfg Config) (*Mux, error) {
	cfg = cfg.withDefaults()
	t, err := newTable(cfg.Routes, cfg.Metrics)
	if err != nil {
		return nil, err
	}
	m := &Mux{
		cfg:   cfg,
		log:   cfg.Logger,
		table: t,
		rules: optionRules{useCache: !cfg.NoCache, discoveryMaxStale: cfg.DiscoveryMaxStale},
		gzips: newGzipPool(), unread: newUnread(cfg.MaxUnreadBytes),
	}
	if err := m.SetAllowedHosts(cfg.AllowedHosts); err != nil {
		return nil, err
	}
	m.static = append(m.static,
		staticHeader{"Vary", []string{"Accept-Encoding"}},
		staticHeader{"X-Consul-Default-Acl-Policy", []string{cfg.DefaultACLPolicy}})
	if cfg.TranslateOutside != "" {
		m.static = append(m.static, staticHeader{"X-Consul-Translate-Addresses", []string{"true"}})
	}
	for key, value := range cfg.ResponseHeaders {
		m.static = append(m.static, staticHeader{http.CanonicalHeaderKey(key), []string{value}})
	}
	return m, nil
}

// SetAllowedHosts replaces Config.AllowedHosts for later requests. If an entry looks like an origin
// but is invalid, it fails and changes nothing.
func (m *Mux) SetAllowedHosts(hosts []string) error {
	rules, err := newBrowserRules(hosts, m.cfg.ResponseHeaders)
	if err == nil {
		m.browsers.Store(rules)
	}
	return err
}

// SetMaxUnreadBytes replaces Config.MaxUnreadBytes for later responses.
func (m *Mux) SetMaxUnreadBytes(n int64) { m.unread.setLimit(n) }

// Blocking returns the number of blocking reads that are waiting on this agent.
func (m *Mux) Blocking() int64 { return m.blocking.Load() }

// ServeHTTP implements http.Handler.
func (m *Mux) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	begun := time.Now()
	r = withDots(r)
	s := newStay(m, r)
	if earlier := s.repeated(); earlier != nil {
		begun = earlier.begun
	}
	record := m.record(r, begun)
	if a := m.browsers.Load().refuse(r); a != nil {
		record.finish(a)
		m.logRequest(r.Context(), "request finished", r.Method, r.URL.Path, r.RemoteAddr, a, begun)
		m.write(w, r, a)
		return
	}
	if h := m.cfg.mounted(r.URL.Path); h != nil {
		m.setStatic(w.Header())
		h.ServeHTTP(w, r)
		return
	}
	route, a := m.edge(w, r, record, s)
	if a.parked != nil {
		if s.park(w, r, a.parked, begun) {
			return
		}
		route, a = m.edge(w, r, record, s)
	}
	m.finish(w, r, route, a, record, begun)
	if a.unread {
		swallow(w, r)
	}
}

// finish records the response to a request, and sends it.
func (m *Mux) finish(w http.ResponseWriter, r *http.Request, route *boundRoute, a *answer, record *record, begun time.Time) {
	a.forClient(r.Method)
	record.finish(a)
	m.logRequest(r.Context(), "request finished", r.Method, r.URL.Path, r.RemoteAddr, a, begun)
	m.write(w, r, a)
	if route != nil {
		route.observe.Observe(a.status, time.Since(begun))
	}
}

// dotsParam is the query parameter for an object with the name "." or "..", which browsers resolve in paths, even if it is
// encoded. The path has ":" in its place.
const dotsParam = "dots"

// withDots returns a request whose path contains the name in dotsParam.
func withDots(r *http.Request) *http.Request {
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

func (c *Config) mounted(path string) http.Handler {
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
func (m *Mux) logRequest(ctx context.Context, msg, method, path, from string, a *answer, begun time.Time) {
	level := slog.LevelDebug
	if a.failed && a.kind == failure.Internal {
		level = slog.LevelError
	}
	if !m.log.Enabled(ctx, level) {
		return
	}
	attrs := []slog.Attr{
		slog.String("method", method), slog.String("path", loggedPath(path)), slog.String("from", from),
		slog.Int("status", a.status), slog.Duration("latency", time.Since(begun)),
	}
	if a.failed {
		attrs = append(attrs, slog.String("error", string(a.body)))
	}
	m.log.LogAttrs(ctx, level, msg, attrs...)
}

// loggedPath returns a path as it may be logged. Paths about tokens have no ID: old clients send secrets there, and people
// mistake them for accessors.
func loggedPath(path string) string {
	const acl = "/v1/acl/"
	if kind, id, _ := strings.Cut(strings.TrimPrefix(path, acl), "/"); id != "" && strings.HasPrefix(path, acl) {
		return acl + kind + "/…"
	}
	return path
}

// edge answers a request on the agent that receives it from the client. The route is nil if none
// matches.
func (m *Mux) edge(w http.ResponseWriter, r *http.Request, record *record, s *stay) (*boundRoute, *answer) {
	if !m.cfg.AllowUnprintable && !printable(r.URL.Path) {
		return nil, text(http.StatusBadRequest, "Invalid URL path: it has unprintable characters")
	}
	path := target{decoded: r.URL.Path, raw: r.URL.RawPath}
	found := m.table.find(path)
	if found.endpoint != nil && found.endpoint.internal {
		return nil, m.unknownPath(path.decoded)
	}
	route, a := m.pick(found, r.Method, r.URL)
	if a != nil {
		return route, a
	}
	if a := m.refuse(r); a != nil {
		return route, a
	}
	req, a := m.parse(r, route, found)
	if a != nil {
		return route, a
	}
	if route.StreamBody {
		body := &bodyReader{rc: http.NewResponseController(w), body: r.Body, idle: m.cfg.BodyIdleTimeout}
		defer func() { _ = body.rc.SetReadDeadline(time.Time{}) }() // see readBody
		req.Reader = body
		a := m.asked(r.Context(), call{req: req, route: route, path: path, rawQuery: r.URL.RawQuery})
		a.close, a.unread = a.close || !body.ended, a.unread || !body.ended
		return route, a
	}
	quota := bodyQuota{mux: m, route: route, req: req}
	defer quota.release()
	if a := m.readBody(w, r, &quota); a != nil {
		return route, a
	}
	record.read(req)
	return route, m.asked(r.Context(), call{req: req, route: route, path: path, stay: s, rawQuery: m.rules.handedOn(r.URL.RawQuery, req.Query, req.Options)})
}

// pick converts the result of the table to a route, or to the response for an unknown path or
// method.
func (m *Mux) pick(found match, method string, u *url.URL) (*boundRoute, *answer) {
	switch {
	case found.redirect != "":
		location := found.redirect
		if u.RawQuery != "" {
			location += "?" + u.RawQuery
		}
		return nil, &answer{status: http.StatusTemporaryRedirect, contentType: textType, location: location}
	case found.endpoint == nil:
		return nil, m.unknownPath(u.Path)
	case m.cfg.blocked(u.Path):
		return nil, text(http.StatusForbidden, failure.TextBlockedEndpoint)
	case method == http.MethodOptions:
		return nil, &answer{status: http.StatusOK, contentType: jsonType, allow: found.endpoint.allow}
	}
	route := found.endpoint.route(method)
	if route == nil {
		a := text(http.StatusMethodNotAllowed, "method "+method+" not allowed")
		a.allow = found.endpoint.allow
		return nil, a
	}
	return route, nil
}

func (m *Mux) unknownPath(path string) *answer {
	switch {
	case strings.HasPrefix(path, "/v1/"):
		if m.cfg.blocked(path) {
			return text(http.StatusForbidden, failure.TextBlockedEndpoint)
		}
		return text(http.StatusNotFound, failure.TextInvalidPath+"\n")
	case path == "/" && m.cfg.Home != "":
		return &answer{status: http.StatusMovedPermanently, contentType: textType, location: m.cfg.Home}
	case path == "/":
		return text(http.StatusOK, "ctl agent: the web UI is disabled; the API is below /v1/\n")
	case path == "/ui" || strings.HasPrefix(path, "/ui/"):
		return text(http.StatusNotFound, "The web UI is disabled. To enable it, add this to the configuration: {\"ui_config\": {\"enabled\": true}}\n")
	default:
		return text(http.StatusNotFound, "Invalid URL path: paths of the HTTP API start with /v1/\n")
	}
}

func (c *Config) blocked(path string) bool {
	return slices.ContainsFunc(c.BlockEndpoints, func(prefix string) bool { return strings.HasPrefix(path, prefix) })
}

// refuse returns the response for a write from a network that is not allowed.
func (m *Mux) refuse(r *http.Request) *answer {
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
	return text(http.StatusForbidden, failure.TextRestricted)
}

// printable reports whether path contains only printable characters.
func printable(path string) bool {
	for _, c := range path {
		if (c < 0x20 || c > 0x7e) && !unicode.IsPrint(c) {
			return false
		}
	}
	return true
}

// parse parses everything except the body.
func (m *Mux) parse(r *http.Request, route *boundRoute, found match) (*Request, *answer) {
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
	if req.Options, err = m.rules.parseOptions(q, r.Header, &route.Route, route.Discovery); err != nil {
		return nil, failedAnswer(err)
	}
	if m.cfg.TranslateOutside != "" && route.Addresses {
		if req.Query == nil {
			req.Query = url.Values{}
		}
		req.Query.Set(OutsideParam, m.cfg.TranslateOutside)
	}
	token, inQuery := tokenOf(q, r.Header)
	if token == "" {
		token = m.cfg.DefaultToken()
	}
	if inQuery {
		m.log.Debug("a client sent its token in the query string; use the header X-Consul-Token instead", "path", loggedPath(r.URL.Path), "from", r.RemoteAddr)
	}
	req.Options.Token = token
	return req, nil
}

func parseQuery(raw string) (url.Values, *answer) {
	if raw == "" {
		return nil, nil
	}
	if n := strings.Count(raw, "&"); n >= maxQueryParams {
		return nil, text(http.StatusBadRequest, fmt.Sprintf("Invalid query string: it has %d parameters, the limit is %d", n+1, maxQueryParams))
	}
	q, err := url.ParseQuery(raw)
	if err != nil {
		return nil, text(http.StatusInternalServerError, "Invalid query string: "+err.Error())
	}
	return q, nil
}
