package auth

import (
	"context"

	"github.com/ctl-sh/ctl/internal/state/acl/rules"
)

// Grant contains the permissions of a credential for one request, which stands for a token; see package delegation.
type Grant struct {
	// Accessor and Description identify the token.
	Accessor, Description string
	// Rules are all that is allowed. The default policy does not apply.
	Rules []rules.Rule
	// Err, if set, is the reason why the credential was not accepted.
	Err error
}

type grantKey struct{}

// resolvedGrant is the result of looking up a credential.
type resolvedGrant struct {
	credential string
	subject    *subject
	err        error
}

// WithGrant returns a context in which credential resolves to g. With any other context, and on any other agent, it
// is an unknown token.
func WithGrant(ctx context.Context, credential string, g Grant) context.Context {
	result := &resolvedGrant{credential: credential, err: g.Err}
	if g.Err == nil {
		set := rules.NewSet([]rules.Policy{{Name: "credential", Rules: g.Rules}}, false)
		result.subject = &subject{Set: set, accessor: g.Accessor, description: g.Description}
	}
	return context.WithValue(ctx, grantKey{}, result)
}

// grantFromContext returns what WithGrant has stored for a token, or nil.
func grantFromContext(ctx context.Context, token string) *resolvedGrant {
	if g, ok := ctx.Value(grantKey{}).(*resolvedGrant); ok && g.credential == token {
		return g
	}
	return nil
}
