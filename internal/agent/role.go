package agent

import (
	"context"
	"net/http"

	"github.com/ctl-sh/ctl/internal/agent/remoteops"
	"github.com/ctl-sh/ctl/internal/cluster/roster"
	"github.com/ctl-sh/ctl/internal/cluster/routing"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/util/lifecycle"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// backend contains what differs between servers and clients.
type backend interface {
	httpapi.Dispatcher
	// components returns the components that start before gossip, and those that start after it.
	components() (port, cluster []lifecycle.Component)
	// Roster returns the servers of this datacenter as they describe themselves.
	Roster() *roster.Roster
	// leaveCluster removes this agent permanently from the cluster.
	leaveCluster(ctx context.Context) error
	// selfStats returns the role's groups of /v1/agent/self.
	selfStats() map[string]map[string]string
	// rejoinAddresses returns the addresses to join after Run has failed with RestartError.
	rejoinAddresses() []string
	// reloadConfig applies the changed settings.
	reloadConfig(rt *config.Runtime) error
	// updateGauges updates the role's gauges.
	updateGauges()
	// primaryForwarder returns a function that sends requests about replicated state to the primary datacenter. It is
	// nil in that datacenter and on clients.
	primaryForwarder() func(context.Context, *httpapi.WireRequest) (*httpapi.WireResponse, error)
	// lineageChecker returns a function that checks which cluster another datacenter expects to serve its request. It
	// is nil on clients.
	lineageChecker() func(context.Context, string) (http.Header, error)
	// httpRoutes returns the routes of all resources. On a client their handlers never run.
	httpRoutes() []httpapi.Route
}

// remoteOpsConfig returns the remoteops settings that servers and clients have in common.
func (a *Agent) remoteOpsConfig(rt *config.Runtime) remoteops.Config {
	return remoteops.Config{
		NodeName: rt.NodeName, Datacenter: rt.Datacenter, Allowed: rt.RemoteActs, Gossip: a.lan, LocalAPI: a.clientAPI(), Logs: a.cfg.Logs,
		Authz: a.acls, Logger: a.log.With(logging.KeyComponent, "agent.remote_acts"), Pool: a.pool,
		Credentials: a.newDelegationAgent(rt),
	}
}

// routingSources returns this agent's sources of server addresses.
func (a *Agent) routingSources(lan *roster.Roster) []routing.Source {
	pools := []routing.Source{lan.RoutingSource()}
	if a.wan != nil {
		pools = append(pools, a.wan)
	}
	return pools
}
