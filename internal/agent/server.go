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
	log         *slog.Logger
	endpoints   endpointList
	port        *rpc.Mux
	hub         *stream.Hub
	history     *history.Recorder
	stream      *streamapi.API
	remoteOps   *remoteops.API
	issuer      *delegation.Issuer
	replication *replication.Replicator
	aclPhase    lifecycle.Component
	stateGauges *serverGauges
	// snapshots saves the state on a schedule while this server is the leader.
	snapshots *backup.Scheduler
	// mirrors replicates KV keys from other datacenters while this server is the leader.
	mirrors *mirror.Manager
}

// stateCompareInterval is the interval at which servers compare their states. Shorter costs more reads of
// all rows; longer leaves a server with wrong data in service for longer.
const stateCompareInterval = 10 * time.Minute

// newServer creates the server role with the cluster port ln.
func (a *Agent) newServer(rt *config.Runtime, ln net.Listener) (backend, error) {
	log := a.log.With(logging.KeyComponent, "agent.server")
	r := &serverRole{log: a.log, stateGauges: newServerGauges(a.metrics, rt.Datacenter), snapshots: a.leaderConfig.snapshots, mirrors: a.leaderConfig.mirrors}
	port, err := rpc.NewMux(rpc.MuxConfig{
		Listener: ln, Logger: log, Advertise: net.TCPAddrFromAddrPort(rt.RPC.Advertise),
		Dial: a.tls.Dialer(tlsconf.ProtocolRaft, a.rpcDialer(rt)), Security: a.tls, Identity: a.identity,
		HandshakeTimeout: rt.Limits.RPCHandshakeTimeout, MaxConnsPerClient: rt.Limits.RPCMaxConnsPerClient,
		Datacenter: rt.Datacenter, Servers: r.serverAddresses,
		Metrics: rpc.MuxMetrics{Accepted: a.metrics.Counter("rpc.accept_conn"), Raft: a.metrics.Counter("rpc.raft_handoff")},
	})
	if err != nil {
		return nil, fmt.Errorf("prepare the cluster port: %w", err)
	}
	rpcConfig := rpc.DefaultServerConfig()
	rpcConfig.MaxRequestBytes, rpcConfig.Logger = maxRequestBytes(rt), log
	rpcConfig.Metrics = rpc.ServerMetrics{Requests: a.metrics.Counter("rpc.request"), Errors: a.metrics.Counter("rpc.request_error")}
	r.port = port
	opsConfig := a.remoteOpsConfig(rt)
	opsConfig.Port, opsConfig.PermissionsVersion = port, a.acls.PermissionsVersion
	r.remoteOps = remoteops.New(opsConfig)
	if r.issuer, err = a.newCredentialIssuer(rt); err != nil {
		return nil, fmt.Errorf("create the key for credentials: %w", err)
	}
	serve := func(ctx context.Context, req *httpapi.WireRequest) *httpapi.WireResponse {
		return a.mux.ServeWire(ctx, req)
	}
	var unauthenticatedRPCs []rpc.Registration
	if rt.AutoEncrypt.AllowTLS {
		unauthenticatedRPCs = append(unauthenticatedRPCs, autoencrypt.RegisterRPC(serve))
	}
	raft := raftSettings(rt)
	if a.identity.Get().Peers {
		raft.OnCorruption = consensus.Resync // it was started alone, but the cluster has other servers now
	}
	r.Server, err = server.New(server.Config{
		Identity: a.identity, NodeName: rt.NodeName, Datacenter: rt.Datacenter, Advertise: rt.RPC.Advertise.String(),
		BootstrapExpect: rt.Expect, JoinAddresses: func() []string { return slices.Concat(rt.RetryJoin, a.cfg.Join, a.lan.PreviousMembers()) },
		JoinSources: a.joinSources, LAN: a.lan, WAN: a.wan, Mux: port, RPC: rpcConfig, Pool: a.pool,
		Raft: raft, CompareInterval: stateCompareInterval, Autopilot: autopilotSettings(rt),
		DefaultWait: rt.DefaultQueryTime, MaxWait: rt.MaxQueryTime, LeaderHold: rt.Performance.RPCHoldTimeout,
		RPCHandlers: []rpc.Registration{
			forward.NewRPCHandler(serve),
			r.remoteOps.RPCHandler(),
			r.issuer.RegisterRPC(),
			history.TransferHandler(func() *history.Recorder { return r.history }),
			rpc.HandleStream(streamapi.Stream, func(ctx context.Context, req *streamapi.Request, send func(*streamapi.Chunk) error) error {
				return r.stream.ServeRPC(ctx, rpc.HostOf(ctx), req, func(lines []byte) error { return send(&streamapi.Chunk{Lines: lines}) })
			}),
		},
		RPCHandlersWithoutCert: unauthenticatedRPCs,
		ObserveApply:           newApplyObserver(a.metrics), ObserveBarrier: a.metrics.Sample("rpc.consistentRead").Since,
		ObserveReconcile: a.metrics.Sample("leader.reconcile").Since,
		Logger:           log,
	})
	if err != nil {
		return nil, err
	}
	a.acls.useServerState(r.Server, a.lan, a.log)
	r.endpoints = a.newEndpoints(rt, r.Server)
	r.replication = replication.New(replication.Config{
		Datacenter: rt.Datacenter, Primary: rt.PrimaryDatacenter, Shared: r.endpoints.replicatedState(), DB: r.DB(), Reader: r.Reader(),
		Do:    func(ctx context.Context, req *httpapi.WireRequest) *httpapi.WireResponse { return a.mux.Do(ctx, req) },
		Token: a.acls.tokens.ReplicationToken, TokenForRemoteDC: a.acls.TokenForRemoteDC, Progress: &a.leaderConfig.replication, Logger: log,
		Guard: a.guard,
	})
	r.hub = stream.New(stream.Config{DB: r.DB(), Logger: log})
	r.stream = &streamapi.API{
		NodeName: rt.NodeName, Authz: a.acls, Permissions: a.acls.PermissionsVersion, Local: streamAdapter{a}, StateTopics: r.endpoints.streamTopics(),
		Hub: r.hub, WaitForState: r.Reader().AwaitComplete, Raft: r.Raft(), CheckReachable: newDatacenterProbe(a.clientAPI()),
		Upstream: func(ctx context.Context, req *streamapi.Request, receive func([]byte) error) error {
			remoteReq := *req
			remoteReq.Token = a.acls.TokenForRemoteDC(req.Token)
			return r.StreamToDatacenter(ctx, req.Datacenter, func(ctx context.Context, pool *rpc.Pool, addr string) error {
				return rpc.OpenStream(ctx, pool, addr, streamapi.Stream, &remoteReq, func(c *streamapi.Chunk) error { return receive(c.Lines) })
			})
		},
	}
	r.history = history.New(history.Config{
		Name: rt.NodeName, Authz: a.acls, Logger: log, State: r.DB(), ReadBarrier: r.ReadBarrier, Raft: r.Raft(),
		Members: func() ([]gossip.Member, <-chan struct{}) { return streamAdapter{a}.Members(false) }, Pool: a.pool,
	})
	r.Forwarder = forward.New(forward.Config{
		Datacenter: rt.Datacenter, Sources: a.routingSources(r.Roster()), Distance: wanCoordinates{pool: a.wan}.estimateRTT, Pool: a.pool, Server: r.ForwardingInfo(), TokenForRemoteDC: a.acls.TokenForRemoteDC, Logger: log,
		ConfirmRemote: true,
	})
	r.aclPhase = a.acls.phasePublisherComponent(r.Server, a.lan, a.log)
	return r, nil
}

// serverAddresses returns the addresses of this datacenter's servers, without iterating over all members.
func (r *serverRole) serverAddresses() (addrs []string) {
	for _, s := range r.Forwarder.Servers() {
		addrs = append(addrs, s.Addr)
	}
	return addrs
}

// components implements backend.
func (r *serverRole) components() (beforeGossip, afterGossip []lifecycle.Component) {
	beforeGossip, afterGossip = r.Components(append(r.endpoints.leaderTasks(), r.replication.LeaderTasks()...)...)
	return beforeGossip, append(append(afterGossip, r.endpoints.components()...),
		lifecycle.Component{Name: "routes to servers", Run: r.Forwarder.Run},
		lifecycle.Component{Name: "remote acts", Run: r.remoteOps.Run},
		lifecycle.Component{Name: "change stream", Run: r.hub.Run},
		lifecycle.Component{Name: "history", Run: r.history.Run}, r.aclPhase)
}

// leaveCluster implements backend.
func (r *serverRole) leaveCluster(ctx context.Context) error { return r.Leave(ctx) }

// selfStats implements backend.
func (r *serverRole) selfStats() map[string]map[string]string { return r.Stats() }

// rejoinAddresses implements backend.
func (r *serverRole) rejoinAddresses() []string { return r.NextJoinAddresses() }

// reloadConfig implements backend.
func (r *serverRole) reloadConfig(rt *config.Runtime) error {
	if err := r.Raft().Reload(raftReloadable(rt)); err != nil {
		return err
	}
	r.port.SetMaxConnsPerClient(rt.Limits.RPCMaxConnsPerClient)
	return nil
}

// httpRoutes implements backend.
func (r *serverRole) httpRoutes() []httpapi.Route {
	return slices.Concat(r.stream.Routes(), r.remoteOps.Routes(), history.Routes(r.history), r.endpoints.routes(), r.replication.Routes(), r.issuer.Routes())
}

// primaryForwarder implements backend.
func (r *serverRole) primaryForwarder() func(context.Context, *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	return r.replication.PrimaryForwarder()
}

// lineageChecker implements backend.
func (r *serverRole) lineageChecker() func(context.Context, string) (http.Header, error) {
	return lineageapi.Precondition(r.DB(), r.ReadBarrier)
}

// newLineageGuard returns the guard for requests to the datacenters that this one replicates from. Only servers send
// them.
func (a *Agent) newLineageGuard(rt *config.Runtime) *lineageapi.Guard {
	return lineageapi.NewGuard(lineageapi.GuardConfig{
		Datacenter: rt.Datacenter,
		State: func() (*store.DB, endpoint.Applier) {
			s := a.backend.(*serverRole).Server
			return s.DB(), s
		},
		Logger: a.log.With(logging.KeyComponent, "agent.replication"),
	})
}
