// Package mirrorapi is the endpoint for package mirror: the leader task that runs the configured KV mirrors, and the
// route that reports their status. Consul has no such route.
package mirrorapi

import (
	"context"
	"net/http"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/mirror"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/leader"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
)

// Path is the route that lists the mirrors' status.
const Path = "/v1/ctl/kv-mirrors"

type mirrorAPI struct {
	endpoint.Deps
	mirrors *mirror.Manager
}

// New returns the KV mirror endpoint.
func New(d endpoint.Deps, mirrors *mirror.Manager) endpoint.Endpoint {
	a := &mirrorAPI{d, mirrors}
	return endpoint.Endpoint{
		Routes: []httpapi.Route{{Method: http.MethodGet, Pattern: Path, Where: httpapi.Leader, Handle: a.handleListMirrors}},
		Tasks:  []leader.Task{{Name: "kv mirrors", Run: mirrors.Run}},
	}
}

func (a *mirrorAPI) handleListMirrors(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Operator, "", authz.Read); err != nil {
		return nil, err
	}
	list := []api.MirrorStatus{}
	now := time.Now()
	for _, s := range a.mirrors.States() {
		status := api.MirrorStatus{
			Datacenter: s.Datacenter, Prefix: s.Prefix, TargetPrefix: s.Target,
			Keys: s.Keys, Lag: s.Lag(now).Seconds(), Written: s.Written, Deleted: s.Deleted,
		}
		if s.Err != nil {
			status.Error = s.Err.Error()
		}
		list = append(list, status)
	}
	return &httpapi.Response{Body: list}, nil
}
