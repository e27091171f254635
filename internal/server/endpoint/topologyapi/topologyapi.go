// Package topologyapi serves a mesh service's upstreams and downstreams, and explains why connections fail.
//
// It joins the catalog with the configuration entries: the upstreams of registered proxies declare connections,
// intentions allow or deny them, and discovery chains route them. Clients would need a request per service to find this
// out.
//
// It knows nothing about the internals of proxies, such as their certificates or open connections, and does not open
// connections itself.
package topologyapi

import (
	"context"
	"net/http"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/intention"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Config configures the endpoint.
type Config struct {
	// Disabled makes the route fail, because there is no CA.
	Disabled bool
	// DefaultAllow is the result for connections without an intention.
	DefaultAllow bool
}

type topologyAPI struct {
	endpoint.Deps
	Config
}

// New returns the topology endpoint.
func New(d endpoint.Deps, c Config) endpoint.Endpoint {
	a := &topologyAPI{d, c}
	return endpoint.Endpoint{Routes: []httpapi.Route{
		{Method: http.MethodGet, Pattern: "/v1/ctl/topology", Where: httpapi.Server, Consistency: true, Handle: a.handleGetTopology},
	}}
}

// handleGetTopology returns the Topology of ?service. With ?to=NAME it includes the connections to that service even if
// there is neither an upstream nor an intention for them.
func (a *topologyAPI) handleGetTopology(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if a.Disabled {
		return nil, failure.New(failure.Invalid, "Connect must be enabled in order to use this endpoint")
	}
	service := r.Query.Get("service") // not in the path, from which browsers remove names such as ".."
	if service == "" {
		return nil, failure.New(failure.BadRequest, "Missing service parameter")
	}
	wanted := []string{service}
	to := r.Query.Get("to")
	if to != "" {
		wanted = append(wanted, to)
	}
	for _, name := range wanted {
		if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Service, name, authz.Read); err != nil {
			return nil, err
		}
	}
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	var found *Topology
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
		x := &topologyReader{
			ws: ws, tx: tx, service: service, datacenter: a.Datacenter, defaultAllow: a.DefaultAllow,
			canRead: func(resource authz.Resource, name string) bool {
				return r.Visible(auth.Allow(resource, name, authz.Read))
			},
			canReadIntention: func(i *intention.Intention) bool {
				return authz.CanReadIntention(auth, i.SourceName, i.DestinationName)
			},
		}
		found, err = x.readAndDiagnoseTopology(to)
		return query.Result{Index: x.index, Found: true}, err
	})
	return &httpapi.Response{Meta: &meta, Body: found}, err
}
