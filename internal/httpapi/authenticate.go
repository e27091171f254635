package httpapi

import (
	"context"
	"net/http"
	"net/url"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
)

// ACLs is what the engine needs to know about permissions before a handler runs.
type ACLs interface {
	// Enabled reports whether tokens are checked.
	Enabled() bool
	// RequireAny returns a PermissionDenied error unless token has one of the permissions on at least one object.
	RequireAny(ctx context.Context, token string, permissions []authz.Permission) error
	// CanReadAny reports whether token is allowed to read at least one object. Unlike RequireAny, it does not delay
	// the rejection of an unknown token, so its result must not be reported to the client.
	CanReadAny(ctx context.Context, token string) bool
}

// selectToken determines the token that applies to the request. It does not look the token up: the handler does, on
// the agent where it runs, and runHandlerFailClosed verifies that it did.
func (m *Mux) selectToken(x *exchange) {
	if x.wire != nil {
		x.req.Options.Token = x.wire.Token // the agent that received the request has applied its default
		return
	}
	token, inQuery := extractToken(x.req.Query, x.req.Header)
	if token == "" {
		token = m.cfg.DefaultToken()
	}
	if inQuery {
		m.log.Debug("client sent its token in the query string; use the X-Consul-Token header instead",
			"path", redactACLPath(x.req.Path), "from", x.req.RemoteAddr)
	}
	x.req.Options.Token = token
}

// extractToken returns the request's token secret, or "" if there is none, and whether it was in the query string,
// where it may end up in logs and histories.
func extractToken(q url.Values, h http.Header) (token string, inQuery bool) {
	if len(q) > 0 {
		if t := q.Get("token"); t != "" {
			return t, true
		}
	}
	if t := firstHeaderValue(h, api.TokenHeader); t != "" {
		return t, false
	}
	auth := firstHeaderValue(h, "Authorization")
	if auth == "" {
		return "", false
	}
	scheme, rest, ok := strings.Cut(strings.TrimSpace(auth), " ")
	if !ok || !strings.EqualFold(scheme, "Bearer") {
		return "", false
	}
	if words := strings.Fields(rest); len(words) > 0 {
		return words[0], false
	}
	return "", false
}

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

// lacksTokenWithACLs reports whether ACLs are enabled and the client sent no token.
func (m *Mux) lacksTokenWithACLs(r *http.Request) bool {
	token, _ := extractToken(r.URL.Query(), r.Header)
	return token == "" && m.cfg.ACLs != nil && m.cfg.ACLs.Enabled()
}
