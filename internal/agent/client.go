package agent

import (
	"slices"
	"strconv"

	"golang.org/x/time/rate"

	"github.com/ctl-sh/ctl/internal/agent/delegation"
	"github.com/ctl-sh/ctl/internal/agent/remoteops"
	"github.com/ctl-sh/ctl/internal/agent/usage"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/httpapi/forward"
	"github.com/ctl-sh/ctl/internal/server/endpoint/streamapi"
	"github.com/ctl-sh/ctl/internal/server/history"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/lifecycle"
)

// newClientRole builds the role of a client agent.
func (a *Agent) newClientRole(rt *config.Runtime) *role {
	limiter := rate.NewLimiter(clientRPCRateLimit(rt)) // for requests to servers
	forwarder := a.newClientForwarder(rt, limiter)
	endpoints := a.newEndpoints(rt, forwarder)
	stream := a.newClientStreamAPI(rt, forwarder, endpoints.streamTopics())
	opsConfig := a.remoteOpsConfig(rt)
	opsConfig.ToServer = forwarder.StreamToServer
	remoteOps := remoteops.New(opsConfig)
	return &role{
		forwarder: forwarder,
		subscribe: streamapi.NewRemoteSubscriber(forwarder),
		routes: slices.Concat(
			stream.Routes(),
			remoteOps.Routes(),
			history.Routes(nil),
			(*usage.Server)(nil).Routes(),
			endpoints.routes(),
			(*delegation.Issuer)(nil).Routes(),
		),
		afterGossip: []lifecycle.Component{
			{Name: "server roster", Run: a.roster.Run},
			{Name: "request forwarder", Run: forwarder.Run},
			{Name: "remote operations", Run: remoteOps.Run},
			{Name: "usage", Run: a.newUsageReporter().Run},
			a.acls.phaseWatcherComponent(a.roster, a.log),
		},
		leaveCluster: a.lan.Leave,
		selfStats: func() map[string]map[string]string {
			return map[string]map[string]string{"consul": {
				"server":        "false",
				"known_servers": strconv.Itoa(len(forwarder.Servers())),
			}}
		},
		reloadConfig: func(rt *config.Runtime) error {
			limit, burst := clientRPCRateLimit(rt)
			limiter.SetLimit(limit)
			limiter.SetBurst(burst)
			return nil
		},
	}
}

// newClientForwarder returns the forwarder of a client agent, which sends requests at the rate of limiter.
func (a *Agent) newClientForwarder(rt *config.Runtime, limiter *rate.Limiter) *forward.Forwarder {
	exceeded := a.metrics.Counter("client.rpc.exceeded")
	return forward.New(forward.Config{
		Datacenter: rt.Datacenter,
		Sources:    a.routingSources(),
		Pool:       a.pool,
		Logger:     a.componentLogger("agent.client"),
		Allow: func() error {
			if limiter.Allow() {
				return nil
			}
			exceeded.Inc()
			return errRPCRateExceeded
		},
	})
}

// clientRPCRateLimit returns the allowed requests to servers per second, and the burst.
func clientRPCRateLimit(rt *config.Runtime) (rate.Limit, int) {
	if rt.Limits.RPCRate < 0 {
		return rate.Inf, 0
	}
	return rate.Limit(rt.Limits.RPCRate), rt.Limits.RPCMaxBurst
}

var errRPCRateExceeded = failure.New(failure.RateLimited,
	"this agent exceeded its RPC rate limit (limits.rpc_rate); try again later")
