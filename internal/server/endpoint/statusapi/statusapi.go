// Package statusapi serves /v1/status/leader and /v1/status/peers.
//
// Both routes return what this server knows, without contacting others, because operators use them when everything else
// fails. They need no token and have no index.
//
// Source: the public documentation of the status HTTP API.
package statusapi

import (
	"context"
	"net/http"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Cluster is a server's view of its cluster. Both methods must not block.
type Cluster interface {
	// Leader returns the leader's address, host:port, or "" if it is unknown.
	Leader() string
	// Peers returns the addresses, host:port, of the servers in the Raft configuration; nil while
	// the server is starting and does not know it.
	Peers() []string
}

type statusAPI struct{ cluster Cluster }

// New returns the status endpoint. On a client agent c is nil.
func New(c Cluster) endpoint.Endpoint {
	a := &statusAPI{c}
	return endpoint.Endpoint{Routes: a.routes()}
}

func (a *statusAPI) routes() []httpapi.Route {
	return []httpapi.Route{
		{Method: http.MethodGet, Pattern: "/v1/status/leader", Where: httpapi.Server, Handle: a.handleGetLeader, Public: true, Unscoped: true},
		{Method: http.MethodGet, Pattern: "/v1/status/peers", Where: httpapi.Server, Handle: a.handleListPeers, Public: true, Unscoped: true},
	}
}

func (a *statusAPI) handleGetLeader(context.Context, *httpapi.Request) (*httpapi.Response, error) {
	return &httpapi.Response{Body: a.cluster.Leader()}, nil
}

func (a *statusAPI) handleListPeers(context.Context, *httpapi.Request) (*httpapi.Response, error) {
	peers := a.cluster.Peers()
	if peers == nil {
		return nil, failure.New(failure.Unavailable, failure.TextNoLeader)
	}
	return &httpapi.Response{Body: peers}, nil
}
