// Package rulestest lets endpoint tests authorize requests with real ACL rules, without tokens or a state store.
package rulestest

import (
	"context"

	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/acl/rules"
)

// Policy is an authz.Resolver that gives every token the same rules, under default deny. A test may change Rules
// between requests.
type Policy struct{ Rules string }

// Resolve implements authz.Resolver. It fails if the rules cannot be parsed.
func (p *Policy) Resolve(context.Context, string) (authz.Authorizer, error) {
	parsed, err := rules.Parse(p.Rules)
	if err != nil {
		return nil, err
	}
	return rules.NewSet([]rules.Policy{{Rules: parsed}}, false), nil
}
