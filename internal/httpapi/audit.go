package httpapi

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/ctl-sh/ctl/internal/api/readonly"
)

// Audit records the requests that clients send to this agent, not those that other agents forward to it: every request is
// recorded once in the cluster.
type Audit struct {
	// Reads is true if requests that only read are recorded, too.
	Reads bool
	// Begin is called before a request is performed, with its token, because the request may delete the token. It returns the
	// function that is called with the result before the client receives it. Neither may wait for a file.
	Begin func(ctx context.Context, token string) func(*Exchange)
}

// Exchange is a request of a client with its result.
type Exchange struct {
	Time       time.Time
	Method     string
	Pattern    string // of the route
	Value      string // of the pattern's wildcard
	Query      url.Values
	RemoteAddr string
	Body       []byte // nil if it was not read
	Object     string // the result of Config.Describe on the agent that ran the handler; "" if there is none
	Status     int
	Response   []byte // nil for streams
}

// record is an Exchange whose result is not known yet. All methods of nil do nothing.
type record struct {
	Exchange
	end func(*Exchange)
}

// record begins the record of a request. It returns nil if the request is not recorded: it only reads, or there is no such
// path.
func (m *Mux) record(r *http.Request, begun time.Time) *record {
	if m.cfg.Audit == nil || !m.cfg.Audit.Reads && readonly.IsSafeRequest(r.Method, "") {
		return nil // without searching for the route
	}
	found := m.table.find(target{decoded: r.URL.Path, raw: r.URL.RawPath})
	if found.endpoint == nil || found.endpoint.internal {
		return nil
	}
	if !m.cfg.Audit.Reads && readonly.IsSafeRequest(r.Method, found.endpoint.pattern) {
		return nil
	}
	q := r.URL.Query()
	token, _ := tokenOf(q, r.Header)
	if token == "" {
		token = m.cfg.DefaultToken()
	}
	return &record{
		Exchange: Exchange{
			Time: begun, Method: r.Method, Pattern: found.endpoint.pattern, Value: found.value, Query: q, RemoteAddr: r.RemoteAddr,
		},
		end: m.cfg.Audit.Begin(r.Context(), token),
	}
}

func (r *record) read(req *Request) {
	if r != nil {
		r.Body, req.audited = req.Body, true
	}
}

// describe adds the names in the body that the handler of an audited request has decoded to its response.
func (m *Mux) describe(c call, a *answer) *answer {
	if c.req.audited && c.req.decoded != nil && m.cfg.Describe != nil {
		a.object = m.cfg.Describe(c.route.Pattern, c.req.decoded)
	}
	return a
}

func (r *record) finish(a *answer) {
	if r != nil {
		r.Object, r.Status, r.Response = a.object, a.status, a.body
		r.end(&r.Exchange)
	}
}
