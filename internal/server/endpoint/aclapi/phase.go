package aclapi

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// phaseJSON is the request and response body of the phase routes.
type phaseJSON struct {
	// Phase is "off", "permissive" or "enforcing".
	Phase acl.Phase
	// Configured is true if the servers set acl.enabled in their configuration, in which case there are no phases.
	Configured bool
}

// phaseRoutes returns the routes that roll out ACLs in a running cluster. They also work while ACLs are off: anyone can
// then turn them on, since all requests are allowed anyway.
func (a *aclAPI) phaseRoutes() []httpapi.Route {
	const pattern = "/v1/ctl/acl/phase"
	return []httpapi.Route{
		{Method: http.MethodGet, Pattern: pattern, Where: httpapi.Server, Handle: a.handleGetRolloutPhase, Public: true},
		{Method: http.MethodPut, Pattern: pattern, Where: httpapi.Leader, Handle: a.withACLAccess(authz.Write, a.handleSetRolloutPhase)},
	}
}

func (a *aclAPI) handleGetRolloutPhase(context.Context, *httpapi.Request) (*httpapi.Response, error) {
	tx, _ := a.DB.Read()
	p, _, err := acl.CurrentPhase(nil, tx)
	if a.Enabled {
		p = acl.Enforcing
	}
	return &httpapi.Response{Body: phaseJSON{p, a.Enabled}}, err
}

func (a *aclAPI) handleSetRolloutPhase(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if a.Enabled {
		return nil, failure.New(failure.Invalid, "rollout phases are not available because ACLs are enabled by acl.enabled in "+
			"the server configuration")
	}
	var b phaseJSON
	if err := r.DecodeBody(&b, true); err != nil {
		return nil, err
	}
	if b.Phase == acl.Off {
		return nil, failure.New(failure.Invalid, "ACLs cannot be turned off once enabled; use the permissive phase instead. "+
			"In that phase, only tokens and snapshots are protected")
	}
	tx, _ := a.DB.Read()
	if last, err := acl.LastBootstrapIndex(tx); err != nil || last == 0 && b.Phase == acl.Enforcing {
		return nil, cmp.Or(err, failure.New(failure.Invalid, "no management token exists yet; run `ctl acl init` or `ctl acl bootstrap` first"))
	}
	return successResponse, a.applyCommand(ctx, acl.TypePhase, &acl.PhaseChange{Phase: b.Phase, Start: acl.Start{Time: time.Now().UnixNano()}})
}

// requireACLsEnabled wraps handle to fail while the ACL phase is off.
func (a *aclAPI) requireACLsEnabled(handle httpapi.Handler) httpapi.Handler {
	return func(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
		for _, mode := range []query.Mode{query.Stale, query.Default} { // this server may not have the latest phase yet
			var p acl.Phase
			_, err := a.Reader.Read(ctx, query.Options{Mode: mode}, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
				p, res, err = acl.CurrentPhase(ws, tx)
				return res, err
			})
			if err == nil && p != acl.Off {
				return handle(ctx, r)
			}
		}
		return nil, errDisabled
	}
}
