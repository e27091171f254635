// Package operatorapi is the edge for operators of the cluster: the Raft configuration, the leader,
// the settings of autopilot, the health of the servers, the gossip keys and usage statistics, under
// /v1/operator/.
//
// It parses requests, formats responses and checks permissions. Consensus changes the servers,
// package autopilot stores the settings, and package server judges the health. Raft does not know
// the names of servers: they come from gossip, which may not know a server.
//
// Key changes apply to all members of the LAN and the WAN pool. A key that a member still needs is
// not removed, and one that a member lacks is not used: the error lists these members.
//
// Source: the public documentation of the operator HTTP API.
package operatorapi

import (
	"context"
	"net/http"
	"sync"

	"github.com/ctl-sh/ctl/internal/cluster/consensus"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// Raft is the part of consensus that the edge needs.
type Raft interface {
	// Configuration returns the servers and the index of the configuration.
	Configuration() ([]consensus.Server, uint64, error)
	// Leadership returns the current leader.
	Leadership() *watchable.Value[consensus.Leadership]
	// TransferLeadership transfers leadership to a voter, or to any if the id is "", and returns
	// when this server is no longer the leader.
	TransferLeadership(ctx context.Context, id string) error
	// RemoveServer removes a server and returns after the change is committed.
	RemoveServer(ctx context.Context, id string) error
}

// Config contains what the edge needs to know about its server. It is empty on a client agent.
type Config struct {
	Raft Raft
	// Servers returns the servers of this datacenter that gossip knows.
	Servers func() []gossip.Server
	// LastIndexes returns the last log index of each server that reports it, by id.
	LastIndexes func(ctx context.Context) map[string]uint64
	// Health returns the leader's last view of the servers. It fails on other servers.
	Health func(ctx context.Context) (Health, error)
	// LANKeys and WANKeys are the pools whose keys are managed; WANKeys is nil if that pool is
	// disabled.
	LANKeys, WANKeys KeyPool
}

type api struct {
	endpoint.Deps
	Config
	keys sync.Mutex // serialises changes of keys
}

// New returns the edge.
func New(d endpoint.Deps, c Config) endpoint.Edge {
	a := &api{Deps: d, Config: c}
	return endpoint.Edge{Routes: a.routes()}
}

func (a *api) routes() []httpapi.Route {
	const configuration = "/v1/operator/autopilot/configuration"
	return append(a.keyringRoutes(), []httpapi.Route{
		{Method: http.MethodGet, Pattern: "/v1/operator/raft/configuration", Where: httpapi.Server, Handle: a.configuration},
		{Method: http.MethodPost, Pattern: "/v1/operator/raft/transfer-leader", Where: httpapi.Leader, Handle: a.transferLeader},
		{Method: http.MethodDelete, Pattern: "/v1/operator/raft/peer", Where: httpapi.Leader, Handle: a.removePeer},
		{Method: http.MethodGet, Pattern: configuration, Where: httpapi.Server, Handle: a.settings},
		{Method: http.MethodPut, Pattern: configuration, Where: httpapi.Leader, Handle: a.changeSettings},
		{Method: http.MethodGet, Pattern: "/v1/operator/autopilot/health", Where: httpapi.Leader, Handle: a.health},
		{Method: http.MethodGet, Pattern: "/v1/operator/autopilot/state", Where: httpapi.Leader, Handle: a.state},
		{Method: http.MethodGet, Pattern: "/v1/operator/usage", Where: httpapi.Server, Consistency: true, Handle: a.usage},
	}...)
}

// require fails unless the request's token has operator permission.
func (a *api) require(ctx context.Context, r *httpapi.Request, access authz.Access) error {
	return authz.Require(ctx, a.Authz, r.Options.Token, authz.Operator, "", access)
}

// known returns the servers in gossip by their Raft id.
func (a *api) known() map[string]gossip.Server {
	known := make(map[string]gossip.Server)
	for _, s := range a.Servers() {
		known[s.RaftID] = s
	}
	return known
}
