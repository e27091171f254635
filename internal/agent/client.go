package agent

import (
	"context"
	"net/http"
	"slices"
	"strconv"

	"golang.org/x/time/rate"

	"github.com/ctl-sh/ctl/internal/agent/delegation"
	"github.com/ctl-sh/ctl/internal/agent/remoteops"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/roster"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/forward"
	"github.com/ctl-sh/ctl/internal/server/endpoint/streamapi"
	"github.com/ctl-sh/ctl/internal/server/history"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/lifecycle"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// clientRole is the backend of a client agent.
type clientRole struct {
	*forward.Forwarder
	endpoints endpointList
	lan       *gossip.Pool
	roster    *roster.Roster
	stream    *streamapi.API
	remoteOps *remoteops.API
	aclPhase  lifecycle.Component
	limiter   *rate.Limiter // for requests to servers
}

func (a *Agent) newClient(rt *config.Runtime) backend {
	r := &clientRole{endpoints: a.newEndpoints(rt, nil), lan: a.lan, limiter: rate.NewLimiter(requestRate(rt))}
	r.roster = roster.New(roster.Config{
		Datacenter: rt.Datacenter,
		Gossip:     a.lan,
		Pool:       a.pool,
		Legacy:     requestACLPhase,
		Logger:     a.log.With(logging.KeyComponent, "agent.client"),
	})
	exceeded := a.metrics.Counter("client.rpc.exceeded")
	r.Forwarder = forward.New(forward.Config{
		Datacenter: rt.Datacenter, Sources: a.routingSources(r.roster), Pool: a.pool, Logger: a.log.With(logging.KeyComponent, "agent.client"),
		Allow: func() error {
			if r.limiter.Allow() {
				return nil
			}
			exceeded.Inc()
			return errRPCRateExceeded
		},
	})
	r.stream = &streamapi.API{
		NodeName: rt.NodeName, Authz: a.acls, Local: streamAdapter{a}, StateTopics: r.endpoints.streamTopics(), CheckReachable: newDatacenterProbe(a.clientAPI()),
		Upstream: func(ctx context.Context, req *streamapi.Request, receive func([]byte) error) error {
			return r.StreamToServer(ctx, func(ctx context.Context, addr string) error {
				return rpc.OpenStream(ctx, a.pool, addr, streamapi.Stream, req, func(c *streamapi.Chunk) error { return receive(c.Lines) })
			})
		},
	}
	opsConfig := a.remoteOpsConfig(rt)
	opsConfig.ToServer = r.StreamToServer
	r.remoteOps = remoteops.New(opsConfig)
	r.aclPhase = a.acls.phaseWatcherComponent(r.roster, a.log)
	return r
}

// requestRate returns the allowed requests to servers per second, and the burst.
func requestRate(rt *config.Runtime) (rate.Limit, int) {
	if rt.Limits.RPCRate < 0 {
		return rate.Inf, 0
	}
	return rate.Limit(rt.Limits.RPCRate), rt.Limits.RPCMaxBurst
}

var errRPCRateExceeded = failure.New(failure.RateLimited, "this agent's rate of requests to servers (limits.rpc_rate) is exceeded; try again later")

// components implements backend.
func (r *clientRole) components() (beforeGossip, afterGossip []lifecycle.Component) {
	return nil, []lifecycle.Component{
		{Name: "server roster", Run: r.roster.Run},
		{Name: "routes to servers", Run: r.Run},
		{Name: "remote acts", Run: r.remoteOps.Run},
		r.aclPhase,
	}
}

// Roster implements backend.
func (r *clientRole) Roster() *roster.Roster { return r.roster }

// leaveCluster implements backend.
func (r *clientRole) leaveCluster(ctx context.Context) error { return r.lan.Leave(ctx) }

// selfStats implements backend.
func (r *clientRole) selfStats() map[string]map[string]string {
	return map[string]map[string]string{"consul": {
		"server": "false", "known_servers": strconv.Itoa(len(r.Servers())),
	}}
}

// rejoinAddresses implements backend: a client has no Raft log.
func (r *clientRole) rejoinAddresses() []string { return nil }

// reloadConfig implements backend.
func (r *clientRole) reloadConfig(rt *config.Runtime) error {
	limit, burst := requestRate(rt)
	r.limiter.SetLimit(limit)
	r.limiter.SetBurst(burst)
	return nil
}

// updateGauges implements backend: a client has no gauges of its own.
func (r *clientRole) updateGauges() {}

// lineageChecker implements backend.
func (r *clientRole) lineageChecker() func(context.Context, string) (http.Header, error) { return nil }

// primaryForwarder implements backend.
func (r *clientRole) primaryForwarder() func(context.Context, *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	return nil
}

// httpRoutes implements backend.
func (r *clientRole) httpRoutes() []httpapi.Route {
	return slices.Concat(r.stream.Routes(), r.remoteOps.Routes(), history.Routes(nil), r.endpoints.routes(), (*delegation.Issuer)(nil).Routes())
}
