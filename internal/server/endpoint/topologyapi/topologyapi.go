// Package topologyapi is the edge that shows who calls a service in the mesh, whom it calls, and why calls fail.
//
// It joins the catalog with the configuration entries: the upstreams of registered proxies are the wanted calls, intentions
// decide which calls are allowed, and discovery chains determine where they go. Clients would need a request for each service
// to find this out.
//
// It knows nothing about the inside of proxies, such as their certificates or connections, and does not open connections
// itself.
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

// Config contains the settings of the edge.
type Config struct {
	// Disabled makes the route fail, because there is no certificate authority.
	Disabled bool
	// Allow is the result for calls without an intention.
	Allow bool
}

type api struct {
	endpoint.Deps
	Config
}

// New returns the edge.
func New(d endpoint.Deps, c Config) endpoint.Endpoint {
	a := &api{d, c}
	return endpoint.Endpoint{Routes: []httpapi.Route{
		{Method: http.MethodGet, Pattern: "/v1/ctl/topology", Where: httpapi.Server, Consistency: true, Handle: a.topology},
	}}
}

// topology returns the Topology of the ?service. With ?to=NAME it contains the calls to that service even if there is neither
// an upstream nor an intention for them.
func (a *api) topology(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if a.Disabled {
		return nil, failure.New(failure.Invalid, "Connect must be enabled in order to use this endpoint")
	}
	service := r.Query.Get("service") // not in the path, from which browsers remove names such as ".."
	if service == "" {
		return nil, failure.New(failure.BadRequest, "The parameter service is missing")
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
		x := &reader{
			ws: ws, tx: tx, service: service, datacenter: a.Datacenter, allow: a.Allow,
			mayRead: func(of authz.Resource, name string) bool { return r.Visible(auth.Allow(of, name, authz.Read)) },
			mayReadRule: func(i *intention.Intention) bool {
				return authz.CanReadIntention(auth, i.SourceName, i.DestinationName)
			},
		}
		found, err = x.read(to)
		return query.Result{Index: x.index, Found: true}, err
	})
	return &httpapi.Response{Meta: &meta, Body: found}, err
}
