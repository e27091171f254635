package operatorapi

import (
	"context"
	"net/http"

	"github.com/ctl-sh/ctl/internal/httpapi"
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

// statusRoutes returns the routes below /v1/status. They return what this server knows, without contacting others,
// because operators use them when everything else fails. They need no token and have no index.
func (a *operatorAPI) statusRoutes() []httpapi.Route {
	get := func(pattern string, handle httpapi.Handler) httpapi.Route {
		return httpapi.Route{
			Method:   http.MethodGet,
			Pattern:  pattern,
			Where:    httpapi.Server,
			Handle:   handle,
			Public:   true,
			Unscoped: true,
		}
	}
	return []httpapi.Route{get("/v1/status/leader", a.handleGetLeaderAddress), get("/v1/status/peers", a.handleListRaftPeerAddresses)}
}

func (a *operatorAPI) handleGetLeaderAddress(context.Context, *httpapi.Request) (*httpapi.Response, error) {
	return &httpapi.Response{Body: a.Cluster.Leader()}, nil
}

func (a *operatorAPI) handleListRaftPeerAddresses(context.Context, *httpapi.Request) (*httpapi.Response, error) {
	peers := a.Cluster.Peers()
	if peers == nil {
		return nil, failure.New(failure.Unavailable, failure.TextNoLeader)
	}
	return &httpapi.Response{Body: peers}, nil
}
