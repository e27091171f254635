package intentionapi

import (
	"cmp"
	"context"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/pki/spiffe"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// handleAuthorizeConnection decides whether the service in a client certificate is allowed to connect to a local
// service. The agent responds from its cache, so that connections also work while no server is reachable.
//
// The caller must have verified the certificate: only the service name in its URI is used.
func (a *intentionAPI) handleAuthorizeConnection(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	var b struct{ Target, ClientCertURI, ClientCertSerial string }
	if err := r.DecodeBody(&b, false); err != nil {
		return nil, err
	}
	if b.Target == "" {
		return nil, failure.New(failure.BadRequest, "Target service must be specified")
	}
	id, err := spiffe.Parse(b.ClientCertURI)
	if err != nil {
		return nil, failure.New(failure.BadRequest, "ClientCertURI not a valid Connect identifier")
	}
	if id.Kind != spiffe.Service {
		return nil, failure.New(failure.BadRequest, "ClientCertURI not a valid Service identifier")
	}
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Service, b.Target, authz.Write); err != nil {
		return nil, err
	}
	rules, err := a.Rules(ctx, r.Options.Token, b.Target)
	if err != nil {
		return nil, err
	}
	d := rules.AuthorizeConnection(id.Name)
	return &httpapi.Response{Body: struct {
		Authorized bool
		Reason     string
	}{d.Allow, cmp.Or(d.Problem, rules.Reason(d))}}, nil
}
