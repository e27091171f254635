package agent

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/autoencrypt"
	"github.com/ctl-sh/ctl/internal/agent/delegation"
	"github.com/ctl-sh/ctl/internal/agent/remoteops"
	"github.com/ctl-sh/ctl/internal/api/mirror"
	"github.com/ctl-sh/ctl/internal/cluster/consensus"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/forward"
	"github.com/ctl-sh/ctl/internal/pki/tlsconf"
	"github.com/ctl-sh/ctl/internal/server"
	"github.com/ctl-sh/ctl/internal/server/backup"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/lineageapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint/streamapi"
	"github.com/ctl-sh/ctl/internal/server/history"
	"github.com/ctl-sh/ctl/internal/server/replication"
	"github.com/ctl-sh/ctl/internal/server/stream"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/lifecycle"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// serverRole is the backend of a server agent.
type serverRole struct {
	*forward.Forwarder
	*server.Server
	log      *slog.Logger
	nouns    nouns
	port     *rpc.Mux
	hub      *stream.Hub
	history  *history.Recorder
	stream   *streamapi.API
	acts     *remoteops.API
	issuer   *delegation.Issuer
	copies   *replication.Replication
	access   lifecycle.Component
	measured *serverGauges
	// snapshots saves the state on a schedule while this server leads.
	snapshots *backup.Scheduler
	// mirrors copies keys of other datacenters while this server leads.
	mirrors *mirror.Mirrors
}

// compareEvery is the interval at which servers compare their states. Shorter costs more reads of
// all rows; longer leaves a server with wrong data in service for longer.
const compareEvery = 10 * time.Minute

// newServer creates the server role with the cluster port ln.
func (a *Agent) newServer(rt *config.Runtime, ln net.Listener) (backend, error) {
	log := a.log.With(logging.KeyComponent, "agent.server")
	r := &serverRole{log: a.log, measured: newServerGauges(a.metrics, rt.Datacenter), snapshots: a.leading.snapshots, mirrors: a.leading.mirrors}
	port, err := rpc.NewMux(rpc.MuxConfig{
		Listener: ln, Logger: log, Advertise: net.TCPAddrFromAddrPort(rt.RPC.Advertise),
		Dial: a.tls.Dialer(tlsconf.ProtocolRaft, a.dialer(rt)), Security: a.tls, Identity: a.identity,
		HandshakeTimeout: rt.Limits.RPCHandshakeTimeout, MaxConnsPerClient: rt.Limits.RPCMaxConnsPerClient,
		Datacenter: rt.Datacenter, Servers: r.serverAddresses,
		Metrics: rpc.MuxMetrics{Accepted: a.metrics.Counter("rpc.accept_conn"), Raft: a.metrics.Counter("rpc.raft_handoff")},
	})
	if err != nil {
		return nil, fmt.Errorf("prepare the cluster port: %w", err)
	}
	calls := rpc.DefaultServerConfig()
	calls.MaxRequestBytes, calls.Logger = maxRequestBytes(rt), log
	calls.Metrics = rpc.ServerMetrics{Requests: a.metrics.Counter("rpc.request"), Errors: a.metrics.Counter("rpc.request_error")}
	r.port = port
	acts := a.remoteActs(rt)
	acts.Port, acts.Rights = port, a.access.Rights
	r.acts = remoteops.New(acts)
	if r.issuer, err = a.newIssuer(rt); err != nil {
		return nil, fmt.Errorf("create the key for credentials: %w", err)
	}
	serve := func(ctx context.Context, req *httpapi.WireRequest) *httpapi.WireResponse {
		return a.mux.ServeWire(ctx, req)
	}
	var unknown []rpc.Registration
	if rt.AutoEncrypt.AllowTLS {
		unknown = append(unknown, autoencrypt.Handle(serve))
	}
	raft := raftSettings(rt)
	if a.identity.Get().Peers {
		raft.OnDamage = consensus.Resync // it was started alone, but the cluster has other servers now
	}
	r.Server, err = server.New(server.Config{
		Modules: a.nouns(rt, nil).modules(), Identity: a.identity, NodeName: rt.NodeName, Datacenter: rt.Datacenter, Advertise: rt.RPC.Advertise.String(),
		BootstrapExpect: rt.Expect, Joins: func() []string { return slices.Concat(rt.RetryJoin, a.cfg.Join, a.lan.Previous()) },
		JoinSources: a.sources, LAN: a.lan, WAN: a.wan, Mux: port, RPC: calls, Pool: a.pool,
		Raft: raft, CompareEvery: compareEvery, Autopilot: autopilotSettings(rt),
		DefaultWait: rt.DefaultQueryTime, MaxWait: rt.MaxQueryTime, LeaderHold: rt.Performance.RPCHoldTimeout,
		Calls: []rpc.Registration{
			forward.Handle(serve),
			r.acts.Handle(),
			r.issuer.Handle(),
			history.Handle(func() *history.Recorder { return r.history }),
			rpc.HandleStream(streamapi.Stream, func(ctx context.Context, req *streamapi.Request, send func(*streamapi.Chunk) error) error {
				return r.stream.ServeRPC(ctx, rpc.HostOf(ctx), req, func(lines []byte) error { return send(&streamapi.Chunk{Lines: lines}) })
			}),
		},
		CallsWithoutCertificate: unknown,
		ObserveApply:            applySamples(a.metrics), ObserveBarrier: a.metrics.Sample("rpc.consistentRead").Since,
		ObserveReconcile: a.metrics.Sample("leader.reconcile").Since,
		Logger:           log,
	})
	if err != nil {
		return nil, err
	}
	a.access.ofServer(r.Server, a.lan, a.log)
	r.nouns = a.nouns(rt, r.Server)
	r.copies = replication.New(replication.Config{
		Datacenter: rt.Datacenter, Primary: rt.PrimaryDatacenter, Shared: r.nouns.shared(), DB: r.DB(), Reader: r.Reader(),
		Do:    func(ctx context.Context, req *httpapi.WireRequest) *httpapi.WireResponse { return a.mux.Do(ctx, req) },
		Token: a.access.tokens.ReplicationToken, Abroad: a.access.TokenForRemoteDC, Progress: &a.leading.copies, Logger: log,
		Guard: a.guard,
	})
	r.hub = stream.New(stream.Config{DB: r.DB(), Logger: log})
	r.stream = &streamapi.API{
		NodeName: rt.NodeName, Authz: a.access, Rights: a.access.Rights, Local: streamView{a}, State: r.nouns.topics(),
		Hub: r.hub, Complete: r.Reader().AwaitComplete, Raft: r.Raft(), Reach: reachDatacenter(a.clientAPI()),
		Upstream: func(ctx context.Context, req *streamapi.Request, receive func([]byte) error) error {
			there := *req
			there.Token = a.access.TokenForRemoteDC(req.Token)
			return r.StreamTo(ctx, req.Datacenter, func(ctx context.Context, pool *rpc.Pool, addr string) error {
				return rpc.Open(ctx, pool, addr, streamapi.Stream, &there, func(c *streamapi.Chunk) error { return receive(c.Lines) })
			})
		},
	}
	r.history = history.New(history.Config{
		Name: rt.NodeName, Authz: a.access, Logger: log, State: r.DB(), ReadBarrier: r.ReadBarrier, Raft: r.Raft(),
		Members: func() ([]gossip.Member, <-chan struct{}) { return streamView{a}.Members(false) }, Pool: a.pool,
	})
	r.Forwarder = forward.New(forward.Config{
		Datacenter: rt.Datacenter, Sources: a.pools(r.Roster()), Distance: wide{pool: a.wan}.distance, Pool: a.pool, Server: r.Place(), Abroad: a.access.TokenForRemoteDC, Logger: log,
		ConfirmRemote: true,
	})
	r.access = a.access.phasePart(r.Server, a.lan, a.log)
	return r, nil
}

// serverAddresses returns the addresses of the servers of this datacenter, without going through all members.
func (r *serverRole) serverAddresses() (addrs []string) {
	for _, s := range r.Forwarder.Servers() {
		addrs = append(addrs, s.Addr)
	}
	return addrs
}

// parts implements backend.
func (r *serverRole) parts() (port, cluster []lifecycle.Component) {
	port, cluster = r.Parts(append(r.nouns.duties(), r.copies.Duties()...)...)
	return port, append(append(cluster, r.nouns.parts()...),
		lifecycle.Component{Name: "routes to servers", Run: r.Forwarder.Run},
		lifecycle.Component{Name: "remote acts", Run: r.acts.Run},
		lifecycle.Component{Name: "change stream", Run: r.hub.Run},
		lifecycle.Component{Name: "history", Run: r.history.Run}, r.access)
}

// leave implements backend.
func (r *serverRole) leave(ctx context.Context) error { return r.Leave(ctx) }

// stats implements backend.
func (r *serverRole) stats() map[string]map[string]string { return r.Stats() }

// next implements backend.
func (r *serverRole) next() []string { return r.Next() }

// reload implements backend.
func (r *serverRole) reload(rt *config.Runtime) error {
	if err := r.Raft().Reload(raftReloadable(rt)); err != nil {
		return err
	}
	r.port.SetMaxConnsPerClient(rt.Limits.RPCMaxConnsPerClient)
	return nil
}

// routes implements backend.
func (r *serverRole) routes() []httpapi.Route {
	return slices.Concat(r.stream.Routes(), r.acts.Routes(), history.Routes(r.history), r.nouns.routes(), r.copies.Routes(), r.issuer.Routes())
}

// primary implements backend.
func (r *serverRole) primary() func(context.Context, *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	return r.copies.Primary()
}

// lineage implements backend.
func (r *serverRole) lineage() func(context.Context, string) (http.Header, error) {
	return lineageapi.Precondition(r.DB(), r.ReadBarrier)
}

// newGuard returns the guard of requests to the datacenters that this one replicates from. Only servers send them.
func (a *Agent) newGuard(rt *config.Runtime) *lineageapi.Guard {
	return lineageapi.NewGuard(lineageapi.GuardConfig{
		Datacenter: rt.Datacenter,
		State: func() (*store.DB, endpoint.Applier) {
			s := a.back.(*serverRole).Server
			return s.DB(), s
		},
		Logger: a.log.With(logging.KeyComponent, "agent.replication"),
	})
}
