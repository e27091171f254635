package httpapi

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
)

// Audit records the requests that clients send to this agent, but not those forwarded by other agents, so each request
// is recorded once per cluster.
type Audit struct {
	// Reads is true if read-only requests are also recorded.
	Reads bool
	// Begin is called with the request's token before the request runs, because the request may delete the token. It
	// returns a function that is called with the result before the client receives it. Neither may block on file I/O.
	Begin func(ctx context.Context, token string) func(*AuditEvent)
}

// AuditEvent is a client request and its result.
type AuditEvent struct {
	Time       time.Time
	Method     string
	Pattern    string // route pattern
	Value      string // value of the pattern's wildcard
	Query      url.Values
	RemoteAddr string
	Body       []byte // nil if it was not read
	Object     string // the result of Config.Describe on the agent that ran the handler; "" if there is none
	Status     int
	Response   []byte // nil for streams
}

// auditRecord is an AuditEvent whose result is not known yet. Its methods are no-ops on a nil receiver.
type auditRecord struct {
	AuditEvent
	onFinish func(*AuditEvent)
}

// beginAuditRecord starts the audit record for r. It returns nil if r is not audited, because it is read-only or its
// path is unknown.
func (m *Mux) beginAuditRecord(r *http.Request, start time.Time) *auditRecord {
	if m.cfg.Audit == nil || !m.cfg.Audit.Reads && client.IsSafeRequest(r.Method, "") {
		return nil // skip the route lookup
	}
	found := m.table.matchPath(requestPath{decoded: r.URL.Path, raw: r.URL.RawPath})
	if found.endpoint == nil || found.endpoint.internal {
		return nil
	}
	if !m.cfg.Audit.Reads && client.IsSafeRequest(r.Method, found.endpoint.pattern) {
		return nil
	}
	q := r.URL.Query()
	token, _ := extractToken(q, r.Header)
	if token == "" {
		token = m.cfg.DefaultToken()
	}
	return &auditRecord{
		AuditEvent: AuditEvent{
			Time: start, Method: r.Method, Pattern: found.endpoint.pattern, Value: found.value, Query: q, RemoteAddr: r.RemoteAddr,
		},
		onFinish: m.cfg.Audit.Begin(r.Context(), token),
	}
}

func (r *auditRecord) captureBody(req *Request) {
	if r != nil {
		r.Body, req.audited = req.Body, true
	}
}

// describeAuditedObjects returns the object names in the decoded body of an audited request, or "".
func (m *Mux) describeAuditedObjects(x *exchange) string {
	if !x.req.audited || x.req.decoded == nil || m.cfg.Describe == nil {
		return ""
	}
	return m.cfg.Describe(x.route.Pattern, x.req.decoded)
}

func (r *auditRecord) finishWithResponse(a *encodedResponse) {
	if r != nil {
		r.Object, r.Status, r.Response = a.object, a.status, a.body
		r.onFinish(&r.AuditEvent)
	}
}
