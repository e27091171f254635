// Package agentapi serves the routes below /v1/agent/ that concern the agent itself: its configuration, members, host
// and metrics, and the requests to join, leave and reload. Metrics are also available at /metrics, and profiles at
// /debug/pprof/ if the configuration allows them.
//
// The agent that receives a request serves it without a server, because these routes must work while the cluster is
// down. This package parses requests, checks permissions with authz and formats responses; the agent performs the
// operations.
//
// Tokens are in package auth. Services, checks and maintenance are in package serviceapi.
//
// Source: the public documentation of the agent's HTTP API. Profiles are served like those of Go's net/http/pprof,
// which is not used because it registers itself in a global variable.
package agentapi

import (
	"context"
	"net/http"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// Agent contains the operations that the routes need. All methods may be called concurrently.
type Agent interface {
	// Self describes the agent. It must not block.
	Self() Self
	// Members returns the members of the LAN or WAN pool, or none if this agent is not in that
	// pool. The caller owns the slice.
	Members(wan bool) []gossip.Member
	// Join contacts addresses and returns the number of agents that it reached. Reaching none is an
	// error that names the addresses.
	Join(ctx context.Context, addrs []string, wan bool) (int, error)
	// ForceLeave marks a failed member as left, in both pools or only in the WAN pool; with prune
	// it is removed.
	ForceLeave(ctx context.Context, node string, prune, wan bool) error
	// Leave makes the agent leave the cluster and starts to stop it. It does not wait for the stop,
	// because the response must still be sent.
	Leave(ctx context.Context) error
	// Reload reads the configuration again. If it is invalid, Reload fails and changes nothing. It returns the names of
	// the changed settings that take effect only after a restart.
	Reload(ctx context.Context) (needRestart []string, err error)
}

// Gossip is the part of the LAN pool that ctl/diagnose describes; [gossip.Pool] implements it.
type Gossip interface {
	Encrypted() bool
	// Probe probes the members with these names or, without names, a sample. It fails as Unavailable if the pool is not
	// running.
	Probe(ctx context.Context, names ...string) ([]gossip.ProbeResult, error)
	Rejections() []gossip.Rejection
	NameConflicts() []gossip.NameConflict
}

// Logs provides the log stream of the agent.
type Logs interface {
	// Subscribe starts a stream of the lines at level or above.
	Subscribe(level string, json bool) (*logging.Subscription, error)
}

// API contains the dependencies of the routes. All fields but DataDir, Joins and EnableDebug are
// required.
type API struct {
	Agent   Agent
	Gossip  Gossip
	Logs    Logs
	Metrics Metrics
	Authz   authz.Resolver
	// NodeName is the resource name in ACL checks for this agent.
	NodeName string
	// DataDir is the directory whose file system agent/host and ctl/diagnose describe. If it is empty, agent/host
	// describes the temporary directory's.
	DataDir string
	// Joins returns the progress of retry_join and retry_join_wan; nil means that neither is
	// configured.
	Joins func() []gossip.JoinProgress
	// EnableDebug reports whether the routes below /debug/pprof/ are enabled. It is called for
	// every request, because a reload may change it; nil means no.
	EnableDebug func() bool

	diagnoseLock contextMutex
}

// Routes returns the routes.
func (a *API) Routes() []httpapi.Route {
	routes := []httpapi.Route{
		{Method: http.MethodGet, Pattern: "/v1/agent/self", Handle: a.handleGetSelf},
		{Method: http.MethodGet, Pattern: "/v1/agent/version", Handle: a.handleGetVersion, Public: true},
		{Method: http.MethodGet, Pattern: "/v1/agent/host", Handle: a.handleGetHost},
		{Method: http.MethodGet, Pattern: "/v1/ctl/diagnose", Handle: a.handleRunDiagnostics},
		{Method: http.MethodGet, Pattern: "/v1/agent/members", Handle: a.handleListMembers, Unscoped: true},
		{Method: http.MethodPut, Pattern: "/v1/agent/join/{address}", Handle: a.handleJoinCluster},
		{Method: http.MethodPut, Pattern: "/v1/agent/force-leave/{node}", Handle: a.handleForceLeave},
		{Method: http.MethodPut, Pattern: "/v1/agent/leave", Handle: a.handleLeaveCluster},
		{Method: http.MethodPut, Pattern: "/v1/agent/reload", Handle: a.handleReloadConfig},
		{Method: http.MethodGet, Pattern: "/v1/agent/monitor", Handle: a.handleStreamLogs},
		{Method: http.MethodGet, Pattern: "/v1/agent/metrics", Handle: a.handleGetMetrics, Snapshot: true},
		{Method: http.MethodGet, Pattern: "/metrics", Handle: a.handleGetPrometheusMetrics, Snapshot: true},
	}
	routes = append(routes, a.profileRoutes()...)
	for i := range routes {
		routes[i].Where = httpapi.Local
	}
	return routes
}

// requireAgentAccess fails unless the request's token has the given access to this agent.
func (a *API) requireAgentAccess(ctx context.Context, r *httpapi.Request, access authz.Access) error {
	return authz.Require(ctx, a.Authz, r.Options.Token, authz.Agent, a.NodeName, access)
}

// defaultKindToInvalid gives err the kind Invalid, which means that the agent's state rules out the request, unless it
// already has a kind.
func defaultKindToInvalid(err error) error {
	if err != nil && failure.KindOf(err) == failure.Internal {
		return failure.Wrap(failure.Invalid, err)
	}
	return err
}
