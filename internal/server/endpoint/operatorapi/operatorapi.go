// Package operatorapi serves /v1/status/ and /v1/operator/: the leader, the Raft configuration, leadership transfer,
// autopilot settings, server health, gossip encryption keys and usage statistics.
//
// It parses requests, formats responses and checks permissions. Package consensus changes the Raft membership, package
// autopilot stores the settings, and package server evaluates health. Raft does not know server names: they come from
// gossip, which may not know a server.
//
// Key changes apply to all members of the LAN and WAN pools. A key that a member still needs is not removed, and one
// that a member lacks is not used: the error lists these members.
//
// Source: the public documentation of the operator and status HTTP APIs.
package operatorapi

import (
	"context"
	"net/http"
	"slices"
	"sync"

	"github.com/ctl-sh/ctl/internal/cluster/consensus"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// Raft is the subset of consensus that the endpoint needs.
type Raft interface {
	// Configuration returns the servers and the index of the configuration.
	Configuration() ([]consensus.Server, uint64, error)
	// Leadership returns the current leader.
	Leadership() *watchable.Value[consensus.Leadership]
	// TransferLeadership transfers leadership to a voter, or to any voter if id is "", and returns when this server is
	// no longer the leader.
	TransferLeadership(ctx context.Context, id string) error
	// RemoveServer removes a server and returns after the change is committed.
	RemoveServer(ctx context.Context, id string) error
}

// Config contains what the endpoint needs to know about its server. It is empty on a client agent.
type Config struct {
	Raft    Raft
	Cluster Cluster
	// Servers returns the servers of this datacenter that gossip knows.
	Servers func() []gossip.Server
	// LastIndexes returns the last log index of each server that reports it, by ID.
	LastIndexes func(ctx context.Context) map[string]uint64
	// Health returns the leader's last view of the servers. It fails on other servers.
	Health func(ctx context.Context) (Health, error)
	// LANKeys and WANKeys are the pools whose keys are managed; WANKeys is nil if that pool is
	// disabled.
	LANKeys, WANKeys KeyPool
}

type operatorAPI struct {
	endpoint.Deps
	Config
	keyringMu sync.Mutex // serializes key changes
}

// New returns the operator endpoint.
func New(d endpoint.Deps, c Config) endpoint.Endpoint {
	a := &operatorAPI{Deps: d, Config: c}
	return endpoint.Endpoint{Routes: a.routes()}
}

func (a *operatorAPI) routes() []httpapi.Route {
	const configuration = "/v1/operator/autopilot/configuration"
	return slices.Concat(a.statusRoutes(), a.keyringRoutes(), []httpapi.Route{
		{Method: http.MethodGet, Pattern: "/v1/operator/raft/configuration", Where: httpapi.Server, Handle: a.handleGetRaftConfig},
		{Method: http.MethodPost, Pattern: "/v1/operator/raft/transfer-leader", Where: httpapi.Leader, Handle: a.handleTransferLeader},
		{Method: http.MethodDelete, Pattern: "/v1/operator/raft/peer", Where: httpapi.Leader, Handle: a.handleRemoveRaftPeer},
		{Method: http.MethodGet, Pattern: configuration, Where: httpapi.Server, Handle: a.handleGetAutopilotConfig},
		{Method: http.MethodPut, Pattern: configuration, Where: httpapi.Leader, Handle: a.handleSetAutopilotConfig},
		{Method: http.MethodGet, Pattern: "/v1/operator/autopilot/health", Where: httpapi.Leader, Handle: a.handleGetAutopilotHealth},
		{Method: http.MethodGet, Pattern: "/v1/operator/autopilot/state", Where: httpapi.Leader, Handle: a.handleGetAutopilotState},
		{Method: http.MethodGet, Pattern: "/v1/operator/usage", Where: httpapi.Server, Consistency: true, Handle: a.handleGetCatalogCounts},
	})
}

// requireOperatorAccess fails unless the request's token has operator permission.
func (a *operatorAPI) requireOperatorAccess(ctx context.Context, r *httpapi.Request, access authz.Access) error {
	return authz.Require(ctx, a.Authz, r.Options.Token, authz.Operator, "", access)
}

func (a *operatorAPI) gossipServersByRaftID() map[string]gossip.Server {
	known := make(map[string]gossip.Server)
	for _, s := range a.Servers() {
		known[s.RaftID] = s
	}
	return known
}
