package agent

import (
	"context"
	"net/http"

	"github.com/ctl-sh/ctl/internal/agent/remoteops"
	"github.com/ctl-sh/ctl/internal/cluster/routing"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/forward"
	"github.com/ctl-sh/ctl/internal/server/endpoint/streamapi"
	"github.com/ctl-sh/ctl/internal/util/lifecycle"
)

// role contains what differs between servers and clients.
type role struct {
	forwarder *forward.Forwarder
	// subscribe subscribes to a list of any datacenter.
	subscribe streamapi.SubscribeFunc
	// routes are the routes of all resources. On a client they only determine where a request is forwarded.
	routes []httpapi.Route
	// beforeGossip and afterGossip are the role's components, in start order.
	beforeGossip, afterGossip []lifecycle.Component
	// leaveCluster removes this agent permanently from the cluster.
	leaveCluster func(ctx context.Context) error
	// selfStats returns the role's groups of /v1/agent/self.
	selfStats func() map[string]map[string]string
	// reloadConfig applies the changed settings.
	reloadConfig func(rt *config.Runtime) error

	// The other fields are nil on clients.

	gauges *serverGauges
	// forwardToPrimary sends requests about replicated state to the primary datacenter. It is nil in that datacenter.
	forwardToPrimary func(context.Context, *httpapi.WireRequest) (*httpapi.WireResponse, error)
	// checkLineage checks which cluster another datacenter expects to serve its request.
	checkLineage func(context.Context, string) (http.Header, error)
}

// initRole builds the endpoints, and the components that only a server or only a client has.
func (a *Agent) initRole(rt *config.Runtime) (err error) {
	if rt.Server {
		a.role, err = a.newServerRole(rt)
	} else {
		a.role = a.newClientRole(rt)
	}
	return err
}

// remoteOpsConfig returns the remoteops settings that servers and clients have in common.
func (a *Agent) remoteOpsConfig(rt *config.Runtime) remoteops.Config {
	return remoteops.Config{
		NodeName:    rt.NodeName,
		Datacenter:  rt.Datacenter,
		Allowed:     rt.RemoteOperations,
		Gossip:      a.lan,
		LocalAPI:    a.apiWithCallerToken(),
		Logs:        a.cfg.Logs,
		Authz:       a.acls,
		Logger:      a.componentLogger("agent.remote_operations"),
		Pool:        a.pool,
		Credentials: a.credentials,
	}
}

// routingSources returns this agent's sources of server addresses.
func (a *Agent) routingSources() []routing.Source {
	pools := []routing.Source{a.roster.RoutingSource()}
	if a.wan != nil {
		pools = append(pools, a.wan)
	}
	return pools
}
