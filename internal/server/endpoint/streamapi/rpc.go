package streamapi

import (
	"context"
	"slices"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// ServeRPC is Serve for a request from another agent, which cannot be trusted to apply the limits, or to close the
// stream when its token is deleted or its permissions change. host identifies the caller for quotas; it is "" for a
// server, which relays the streams of many agents and has no quota.
func (a *API) ServeRPC(ctx context.Context, host string, req *Request, send func(lines []byte) error) error {
	if n := max(len(req.Topics), len(req.Have)); n > MaxTopics {
		return failure.Newf(failure.BadRequest, "%d topics exceed the limit of %d per stream; open another stream", n, MaxTopics)
	}
	slices.Sort(req.Topics)
	req.Topics = slices.Compact(req.Topics)
	if host != "" {
		quotas := a.quotasForToken(ctx, req.Token)
		for i := range quotas {
			quotas[i].callers += ", from " + host
			quotas[i].limit *= 2 // the agent enforces the limit itself, and its streams close here a moment later
		}
		release, err := a.acquireQuotas(quotas)
		if err != nil {
			return err
		}
		defer release()
	}
	if !a.isLocalDatacenter(req.Datacenter) {
		return a.Serve(ctx, req, send) // a server of that datacenter checks the token
	}
	before, err := a.Permissions(ctx, req.Token, false)
	if err != nil {
		return err
	}
	return httpapi.RunUntilPermissionsChange(ctx, a.Permissions, req.Token, before, func(ctx context.Context) error {
		return a.Serve(ctx, req, send)
	})
}
