package delegation

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/auth"
	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/acl/rules"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

const (
	// redeemTimeout is the timeout for the issuer of a credential, which has responded to the operator a moment ago.
	redeemTimeout = 5 * time.Second
	// recheckInterval is how often the token behind a stream is checked. Longer lets a deleted token read for longer;
	// shorter costs more RPCs.
	recheckInterval = 2 * time.Second
)

// Agent requests and accepts credentials on an agent of any role. All fields are required. It may be used
// concurrently.
type Agent struct {
	Node string
	// ACLsEnabled reports whether this agent checks tokens.
	ACLsEnabled func() bool
	// API is the HTTP API of this agent.
	API client.Transport
	// Pool holds the connections to servers.
	Pool *rpc.Pool
	// ServiceName returns the name of the local service with an ID, or "".
	ServiceName func(id string) string
}

// Exchange returns what to send with req in place of token: a credential, or "" if no token is needed. It returns a
// credential unchanged. It fails as Unsupported if the server's version does not support credentials.
func (a *Agent) Exchange(ctx context.Context, token string, req Request) (string, error) {
	switch {
	case IsCredential(token):
		return token, nil
	case token == "" || !a.ACLsEnabled():
		return "", nil
	}
	issuer := client.New(a.API)
	credential, err := issuer.IssueCredential(ctx, req.Node, req.Method, req.URI, client.Options{Token: token})
	if client.StatusCode(err) == http.StatusNotFound {
		return "", failure.New(failure.Unsupported, "the server cannot issue credentials for requests to other nodes")
	}
	return credential, client.StripStatus(err)
}

// Serve calls handle for a request to this agent. If token is a credential, handle's context makes the agent's resolver
// return the permissions that the issuer grants, or the reason why there are none. For a stream, that context is
// canceled when the permissions are revoked.
func (a *Agent) Serve(ctx context.Context, token, method, uri string, handle func(context.Context)) {
	a.redeemAndServe(ctx, token, Request{a.Node, method, uri}, func(ctx context.Context, _ string) { handle(ctx) })
}

// Handler returns a handler that accepts credentials in the header X-Consul-Token, and then calls next.
func (a *Agent) Handler(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		tokens := r.Header[api.TokenHeader]
		if len(tokens) == 0 || !IsCredential(tokens[0]) {
			next.ServeHTTP(w, r)
			return
		}
		req := Request{a.Node, r.Method, r.URL.RequestURI()}
		a.redeemAndServe(r.Context(), tokens[0], req, func(ctx context.Context, secret string) {
			r := r.WithContext(ctx)
			if secret != "" {
				body, _ := json.Marshal(map[string]string{"Token": secret}) // strings cannot fail
				r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
			}
			next.ServeHTTP(w, r)
		})
	})
}

// redeemAndServe is Serve, and also passes Grant.Secret to handle.
func (a *Agent) redeemAndServe(ctx context.Context, token string, req Request, handle func(context.Context, string)) {
	if !IsCredential(token) || !a.ACLsEnabled() {
		handle(ctx, "")
		return
	}
	p, ok := parseDelegableRequest(req)
	if !ok {
		handle(auth.WithGrant(ctx, token, auth.Grant{Err: errInvalid}), "")
		return
	}
	r := Redemption{Credential: token, Request: req}
	if p.op == setServiceMaintenance {
		r.Service = a.ServiceName(p.serviceID)
	}
	g, err := a.redeemAtIssuer(ctx, &r)
	if err != nil {
		handle(auth.WithGrant(ctx, token, auth.Grant{Err: err}), "")
		return
	}
	if p.op == streamLog {
		var watching sync.WaitGroup
		defer watching.Wait()
		stream, cancel := context.WithTimeout(ctx, MaxStreamTime)
		defer cancel()
		watching.Go(func() {
			a.awaitRevocation(stream, r)
			cancel()
		})
		ctx = stream
	}
	granted := auth.Grant{Accessor: g.Accessor, Description: g.Description, Rules: permissionsToRules(g.Permissions)}
	handle(auth.WithGrant(ctx, token, granted), g.Secret)
}

// redeemAtIssuer sends r to the issuer of its credential.
func (a *Agent) redeemAtIssuer(ctx context.Context, r *Redemption) (*Grant, error) {
	issuer, _, ok := splitCredential(r.Credential)
	if !ok {
		return nil, errInvalid
	}
	ctx, cancel := context.WithTimeout(ctx, redeemTimeout)
	defer cancel()
	// Anyone can write an address into a credential, and the host at that address decides what the request may do.
	var servers []string
	if _, err := client.New(a.API).Get(ctx, "/v1/status/peers", client.Options{Stale: true}, &servers); err != nil {
		return nil, failure.Newf(failure.Unavailable, "list servers to verify the credential: %w", client.StripStatus(err))
	}
	if !slices.Contains(servers, issuer) {
		return nil, errInvalid
	}
	g, err := rpc.Call(ctx, a.Pool, issuer, redeemMethod, r)
	if err != nil && !failure.Is(err, failure.PermissionDenied) && !failure.Is(err, failure.RateLimited) {
		return nil, failure.Newf(failure.Unavailable, "verify credential with server %s: %w", issuer, err)
	}
	return g, err
}

// awaitRevocation returns when ctx is canceled or the issuer no longer permits a stream. The stream is also closed if
// the issuer is down, because no other server can check it; the reader then gets a new credential.
func (a *Agent) awaitRevocation(ctx context.Context, r Redemption) {
	r.Streaming = true
	for backoff.Sleep(ctx, recheckInterval) {
		if g, err := a.redeemAtIssuer(ctx, &r); err != nil || len(g.Permissions) == 0 {
			return
		}
	}
}

func permissionsToRules(permissions []Permission) []rules.Rule {
	list := make([]rules.Rule, len(permissions))
	for i, p := range permissions {
		list[i] = rules.Rule{Resource: authz.Resource(p.Resource), Name: p.Name, Prefix: p.Prefix, Level: rules.Read}
		if p.Write {
			list[i].Level = rules.Write
		}
	}
	return list
}
