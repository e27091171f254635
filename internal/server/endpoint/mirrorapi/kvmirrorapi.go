// Package mirrorapi is the edge of package kvmirror: the leader's duty to run the mirrors of the configuration, and the
// route that reports their states. Consul has no such route.
package mirrorapi

import (
	"context"
	"net/http"
	"time"

	"github.com/ctl-sh/ctl/internal/api/mirror"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/leader"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
)

// Path is the route of the states.
const Path = "/v1/ctl/kv-mirrors"

// state is the state of a mirror in the response.
type state struct {
	// Datacenter is the source, Prefix the beginning of its keys, and TargetPrefix that of the copies.
	Datacenter, Prefix, TargetPrefix string
	Keys                             int
	// Lag is the time in seconds since which the copies may differ from the source, as measured by the leader; 0 if
	// they are equal.
	Lag float64
	// Written and Deleted count the changed copies since the leader began.
	Written, Deleted int
	// Error is the reason why the last attempt failed; empty if it succeeded.
	Error string
}

type api struct {
	endpoint.Deps
	mirrors *mirror.Mirrors
}

// New returns the edge.
func New(d endpoint.Deps, mirrors *mirror.Mirrors) endpoint.Edge {
	a := &api{d, mirrors}
	return endpoint.Edge{
		Routes: []httpapi.Route{{Method: http.MethodGet, Pattern: Path, Where: httpapi.Leader, Handle: a.states}},
		Duties: []leader.Duty{{Name: "kv mirrors", Run: mirrors.Run}},
	}
}

func (a *api) states(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Operator, "", authz.Read); err != nil {
		return nil, err
	}
	list := []state{}
	now := time.Now()
	for _, s := range a.mirrors.States() {
		one := state{
			Datacenter: s.Datacenter, Prefix: s.Prefix, TargetPrefix: s.Target,
			Keys: s.Keys, Lag: s.Lag(now).Seconds(), Written: s.Written, Deleted: s.Deleted,
		}
		if s.Err != nil {
			one.Error = s.Err.Error()
		}
		list = append(list, one)
	}
	return &httpapi.Response{Body: list}, nil
}
