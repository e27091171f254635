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
	"github.com/ctl-sh/ctl/internal/cluster/identity"
	"github.com/ctl-sh/ctl/internal/cluster/roster"
	"github.com/ctl-sh/ctl/internal/cluster/routing"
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
	nouns  nouns
	lan    *gossip.Pool
	roster *roster.Roster
	stream *streamapi.API
	acts   *remoteops.API
	access lifecycle.Component
	limit  *rate.Limiter // for requests to servers
}

func (a *Agent) newClient(rt *config.Runtime) backend {
	r := &clientRole{nouns: a.nouns(rt, nil), lan: a.lan, limit: rate.NewLimiter(requestRate(rt))}
	r.roster = roster.New(roster.Config{
		Datacenter: rt.Datacenter,
		Gossip:     a.lan,
		Pool:       a.pool,
		Legacy:     requestACLPhase,
		Logger:     a.log.With(logging.KeyComponent, "agent.client"),
	})
	exceeded := a.metrics.Counter("client.rpc.exceeded")
	r.Forwarder = forward.New(forward.Config{
		Datacenter: rt.Datacenter, Sources: a.pools(r.roster), Pool: a.pool, Logger: a.log.With(logging.KeyComponent, "agent.client"),
		Allow: func() error {
			if r.limit.Allow() {
				return nil
			}
			exceeded.Inc()
			return errRate
		},
	})
	r.stream = &streamapi.API{
		NodeName: rt.NodeName, Authz: a.access, Local: streamView{a}, State: r.nouns.topics(), Reach: reachDatacenter(a.clientAPI()),
		Upstream: func(ctx context.Context, req *streamapi.Request, receive func([]byte) error) error {
			return r.Stream(ctx, func(ctx context.Context, addr string) error {
				return rpc.Open(ctx, a.pool, addr, streamapi.Stream, req, func(c *streamapi.Chunk) error { return receive(c.Lines) })
			})
		},
	}
	acts := a.remoteActs(rt)
	acts.ToServer = r.Stream
	r.acts = remoteops.New(acts)
	r.access = a.access.followServers(r.roster, a.log)
	return r
}

// remoteActs returns the settings of remoteacts that servers and clients have in common.
func (a *Agent) remoteActs(rt *config.Runtime) remoteops.Config {
	return remoteops.Config{
		NodeName: rt.NodeName, Datacenter: rt.Datacenter, Allowed: rt.RemoteActs, Gossip: a.lan, Own: a.clientAPI(), Logs: a.cfg.Logs,
		Authz: a.access, Logger: a.log.With(logging.KeyComponent, "agent.remote_acts"), Pool: a.pool,
		Credentials: a.credentials(rt),
	}
}

// pools returns the gossip pools of this agent that know servers.
func (a *Agent) pools(lan *roster.Roster) []routing.Source {
	pools := []routing.Source{lan.Routes()}
	if a.wan != nil {
		pools = append(pools, a.wan)
	}
	return pools
}

// caller returns the identity that this agent sends at the start of connections to servers.
func (a *Agent) caller() rpc.Identity {
	if a.identity != nil {
		return a.identity
	}
	return clientIdentity{a}
}

// clientIdentity is the identity of a client agent: it belongs to the cluster of the servers that
// it knows, so that a server of another cluster at a reused address refuses it.
type clientIdentity struct{ a *Agent }

// Hello implements rpc.Identity.
func (c clientIdentity) Hello() identity.Peer {
	if cluster := c.a.back.Roster().Cluster(); cluster != "" {
		return identity.Peer{Cluster: cluster}
	}
	for _, s := range c.a.lan.Servers() {
		if s.Status == gossip.StatusAlive && s.ClusterID != "" {
			return identity.Peer{Cluster: s.ClusterID}
		}
	}
	return identity.Peer{}
}

// Welcome implements rpc.Identity. It always fails, because no agent connects to a client.
func (clientIdentity) Welcome(identity.Peer, bool) error { return errNoServer }

// WelcomeUnnamed implements rpc.Identity.
func (clientIdentity) WelcomeUnnamed(bool) error { return errNoServer }

var errNoServer = failure.New(failure.Unsupported, "this agent is not a server")

// requestRate returns the allowed requests to servers per second, and the burst.
func requestRate(rt *config.Runtime) (rate.Limit, int) {
	if rt.Limits.RPCRate < 0 {
		return rate.Inf, 0
	}
	return rate.Limit(rt.Limits.RPCRate), rt.Limits.RPCMaxBurst
}

var errRate = failure.New(failure.RateLimited, "this agent's rate of requests to servers (limits.rpc_rate) is exceeded; try again later")

// parts implements backend.
func (r *clientRole) parts() (port, cluster []lifecycle.Component) {
	return nil, []lifecycle.Component{
		{Name: "server roster", Run: r.roster.Run},
		{Name: "routes to servers", Run: r.Run},
		{Name: "remote acts", Run: r.acts.Run},
		r.access,
	}
}

// Roster implements backend.
func (r *clientRole) Roster() *roster.Roster { return r.roster }

// leave implements backend.
func (r *clientRole) leave(ctx context.Context) error { return r.lan.Leave(ctx) }

// stats implements backend.
func (r *clientRole) stats() map[string]map[string]string {
	return map[string]map[string]string{"consul": {
		"server": "false", "known_servers": strconv.Itoa(len(r.Servers())),
	}}
}

// next implements backend: a client has no log.
func (r *clientRole) next() []string { return nil }

// reload implements backend.
func (r *clientRole) reload(rt *config.Runtime) error {
	limit, burst := requestRate(rt)
	r.limit.SetLimit(limit)
	r.limit.SetBurst(burst)
	return nil
}

// gauges implements backend: a client has no gauges of its own.
func (r *clientRole) gauges() {}

// lineage implements backend.
func (r *clientRole) lineage() func(context.Context, string) (http.Header, error) { return nil }

// primary implements backend.
func (r *clientRole) primary() func(context.Context, *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	return nil
}

// routes implements backend.
func (r *clientRole) routes() []httpapi.Route {
	return slices.Concat(r.stream.Routes(), r.acts.Routes(), history.Routes(nil), r.nouns.routes(), (*delegation.Issuer)(nil).Routes())
}
