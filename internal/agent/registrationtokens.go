package agent

import (
	"cmp"
	"context"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/inprocess"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
)

// registrationTokens selects the tokens for the work that the agent does for registered services and checks:
// anti-entropy, alias checks, proxy defaults and built-in proxies. A registration without a stored token is the agent's
// own, and gets its token. A client's registration always has one.
type registrationTokens struct{ acls *aclManager }

// tokenForAnonymousRegistration returns the token to store with the registration of a client that sent none.
//
// While the cluster has no ACLs and the agent has no token, there are no permissions to borrow, and the registration
// becomes the agent's own: `ctl acl init` grants the agent the services of its node, so that they keep working.
func (t registrationTokens) tokenForAnonymousRegistration() string {
	tokens := t.acls.tokens
	if !t.acls.Enabled() && tokens.AgentToken() == "" && tokens.ConfigFileToken() == "" {
		return ""
	}
	return acl.AnonymousSecret
}

// effectiveToken returns the token to use for a stored one. An anonymous registration has the permissions that its
// client would have now, which are those of acl.tokens.default if that is set.
func (t registrationTokens) effectiveToken(stored string) string {
	switch stored {
	case "":
		return t.acls.tokens.AgentToken()
	case acl.AnonymousSecret:
		return cmp.Or(t.acls.tokens.DefaultToken(), stored)
	default:
		return stored
	}
}

// Resolve implements authz.Resolver for stored tokens.
func (t registrationTokens) Resolve(ctx context.Context, stored string) (authz.Authorizer, error) {
	return t.acls.Resolve(ctx, t.effectiveToken(stored))
}

// apiWithRegistrationToken is like apiWithAgentToken, but for requests with a registration's stored token.
func (a *Agent) apiWithRegistrationToken() client.Transport {
	return inprocess.Transport(func(ctx context.Context, r *httpapi.WireRequest) *httpapi.WireResponse {
		r.Token = registrationTokens{a.acls}.effectiveToken(r.Token)
		return a.ref.serveOwnRequest(ctx, r)
	})
}
