package agent

import (
	"fmt"
	"log/slog"
	"net"
	"slices"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/autoencrypt"
	"github.com/ctl-sh/ctl/internal/agent/remoteops"
	"github.com/ctl-sh/ctl/internal/cluster/consensus"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/httpapi/forward"
	"github.com/ctl-sh/ctl/internal/pki/tlsconf"
	"github.com/ctl-sh/ctl/internal/server"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/catalogapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint/lineageapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint/streamapi"
	"github.com/ctl-sh/ctl/internal/server/history"
	"github.com/ctl-sh/ctl/internal/server/replication"
	"github.com/ctl-sh/ctl/internal/server/stream"
	"github.com/ctl-sh/ctl/internal/util/lifecycle"
)

// stateCompareInterval is the interval at which servers compare their states. Shorter costs more reads of
// all rows; longer leaves a server with wrong data in service for longer.
const stateCompareInterval = 10 * time.Minute

// initServer builds the cluster port and the server, which has the state and the Raft log. It does nothing on a client.
func (a *Agent) initServer(rt *config.Runtime) (err error) {
	if !rt.Server {
		return nil
	}
	log := a.componentLogger("agent.server")
	a.clusterPort, err = rpc.NewMux(rpc.MuxConfig{
		Listener:          a.ports.cluster[0],
		Logger:            log,
		Advertise:         net.TCPAddrFromAddrPort(rt.RPC.Advertise),
		Dial:              a.tls.Dialer(tlsconf.ProtocolRaft, a.rpcDialer(rt)),
		Security:          a.tls,
		Identity:          serverIdentity{a.identity, a.lan.Servers},
		HandshakeTimeout:  rt.Limits.RPCHandshakeTimeout,
		MaxConnsPerClient: rt.Limits.RPCMaxConnsPerClient,
		Datacenter:        rt.Datacenter,
		Servers:           a.ref.serverAddresses,
		Metrics: rpc.MuxMetrics{
			Accepted: a.metrics.Counter("rpc.accept_conn"),
			Raft:     a.metrics.Counter("rpc.raft_handoff"),
		},
	})
	if err != nil {
		return fmt.Errorf("set up the server RPC port: %w", err)
	}
	raft := raftSettings(rt)
	if a.identity.Get().Peers {
		raft.OnCorruption = consensus.Resync // it was started alone, but the cluster has other servers now
	}
	a.server, err = server.New(server.Config{
		Identity:         a.identity,
		NodeName:         rt.NodeName,
		Datacenter:       rt.Datacenter,
		Advertise:        rt.RPC.Advertise.String(),
		BootstrapExpect:  rt.Expect,
		ReadReplica:      rt.ReadReplica,
		JoinAddresses:    func() []string { return slices.Concat(rt.RetryJoin, a.cfg.Join, a.lan.PreviousMembers()) },
		JoinSources:      a.joinSources,
		LAN:              a.lan,
		WAN:              a.wan,
		Mux:              a.clusterPort,
		Pool:             a.pool,
		Raft:             raft,
		CompareInterval:  stateCompareInterval,
		Autopilot:        initialAutopilotSettings(rt),
		DefaultWait:      rt.DefaultQueryTime,
		MaxWait:          rt.MaxQueryTime,
		LeaderHold:       rt.Performance.RPCHoldTimeout,
		ObserveApply:     newApplyObserver(a.metrics),
		ObserveBarrier:   a.metrics.Sample("rpc.consistentRead").Since,
		ObserveReconcile: a.metrics.Sample("leader.reconcile").Since,
		Logger:           log,
	})
	return err
}

// initLineageGuard builds the guard for requests to the datacenters that this one replicates from. Only servers send
// them.
func (a *Agent) initLineageGuard(rt *config.Runtime) error {
	c := lineageapi.GuardConfig{Datacenter: rt.Datacenter, Logger: a.componentLogger("agent.replication")}
	if rt.Server {
		c.DB, c.Applier = a.server.DB(), a.server
	}
	a.guard = lineageapi.NewGuard(c)
	return nil
}

// newServerRole builds the role of a server.
func (a *Agent) newServerRole(rt *config.Runtime) (*role, error) {
	s, log := a.server, a.componentLogger("agent.server")
	forwarder := a.newServerForwarder(rt, log)
	endpoints := a.newEndpoints(rt, forwarder)
	replicator := a.newDatacenterReplicator(rt, endpoints.stateReplicatedFromPrimary(), log)
	hub := stream.New(stream.Config{DB: s.DB(), Logger: log, AffectedItems: catalogapi.AffectedItems})
	subscribe := a.newServerSubscriber(rt, forwarder, endpoints.streamTopics(), hub)
	streamAPI := a.newServerStreamAPI(rt, forwarder, endpoints.streamTopics(), hub)
	recorder, usage := a.newHistoryRecorder(rt, log), a.newUsageServer(rt)
	opsConfig := a.remoteOpsConfig(rt)
	opsConfig.Port, opsConfig.PermissionsVersion = a.clusterPort, a.acls.PermissionsVersion
	remoteOps := remoteops.New(opsConfig)
	issuer, err := a.newCredentialIssuer(rt)
	if err != nil {
		return nil, fmt.Errorf("create credential encryption key: %w", err)
	}
	portComponents, err := a.clusterPortComponents(rt, log, []rpc.Registration{
		forward.NewRPCHandler(a.ref.serveForwardedRequest),
		forwarder.AwaitHandler(),
		remoteOps.RPCHandler(),
		issuer.RegisterRPC(),
		recorder.TransferHandler(),
		streamRPCHandler(streamAPI),
		rpc.HandleStream(streamapi.Subscribe, subscribe),
	})
	if err != nil {
		return nil, err
	}
	return &role{
		forwarder: forwarder,
		subscribe: subscribe,
		routes: slices.Concat(
			streamAPI.Routes(),
			remoteOps.Routes(),
			history.Routes(recorder),
			usage.Routes(),
			endpoints.routes(),
			replicator.Routes(),
			issuer.Routes(),
		),
		beforeGossip: portComponents,
		afterGossip: slices.Concat(
			s.ClusterComponents(append(endpoints.leaderTasks(), replicator.LeaderTasks()...)),
			endpoints.components(),
			[]lifecycle.Component{
				{Name: "request forwarder", Run: forwarder.Run},
				{Name: "remote operations", Run: remoteOps.Run},
				{Name: "change stream", Run: hub.Run},
				{Name: "history", Run: recorder.Run},
				{Name: "usage", Run: usage.Run},
				{Name: "token use recorder", Run: a.acls.uses.Run},
				a.acls.phasePublisherComponent(s, a.lan, a.log),
			},
		),
		leaveCluster:     s.Leave,
		selfStats:        s.Stats,
		reloadConfig:     a.reloadServer,
		gauges:           a.newServerGauges(rt.Datacenter),
		forwardToPrimary: replicator.PrimaryForwarder(),
		checkLineage:     lineageapi.Precondition(s.DB(), s.ReadBarrier),
	}, nil
}

func (a *Agent) newServerForwarder(rt *config.Runtime, log *slog.Logger) *forward.Forwarder {
	return forward.New(forward.Config{
		Datacenter:       rt.Datacenter,
		Sources:          a.routingSources(),
		Distance:         wanCoordinates{pool: a.wan}.estimateRTT,
		Pool:             a.pool,
		Server:           a.server.ForwardingInfo(),
		TokenForRemoteDC: a.acls.TokenForRemoteDC,
		Logger:           log,
		ConfirmRemote:    true,
	})
}

func (a *Agent) newDatacenterReplicator(rt *config.Runtime, shared []endpoint.Shared, log *slog.Logger) *replication.Replicator {
	return replication.New(replication.Config{
		Datacenter:       rt.Datacenter,
		Primary:          rt.PrimaryDatacenter,
		Shared:           shared,
		DB:               a.server.DB(),
		Reader:           a.server.Reader(),
		Do:               a.ref.serveOwnRequest,
		Token:            a.tokens.ReplicationToken,
		TokenForRemoteDC: a.acls.TokenForRemoteDC,
		Progress:         &a.leaderConfig.replication,
		Logger:           log,
		Guard:            a.guard,
	})
}

func (a *Agent) newHistoryRecorder(rt *config.Runtime, log *slog.Logger) *history.Recorder {
	return history.New(history.Config{
		Name:        rt.NodeName,
		Authz:       a.acls,
		Logger:      log,
		State:       a.server.DB(),
		ReadBarrier: a.server.ReadBarrier,
		Raft:        a.server.Raft(),
		Members:     func() ([]gossip.Member, <-chan struct{}) { return streamAdapter{a}.Members(false) },
		Pool:        a.pool,
	})
}

// clusterPortComponents returns the components that serve handlers on the cluster port.
func (a *Agent) clusterPortComponents(
	rt *config.Runtime, log *slog.Logger, handlers []rpc.Registration,
) ([]lifecycle.Component, error) {
	c := rpc.DefaultServerConfig()
	c.MaxRequestBytes = maxRPCRequestBytes(rt)
	c.Logger = log
	c.Metrics = rpc.ServerMetrics{
		Requests: a.metrics.Counter("rpc.request"),
		Errors:   a.metrics.Counter("rpc.request_error"),
	}
	var withoutCert []rpc.Registration
	if rt.AutoEncrypt.AllowTLS {
		withoutCert = append(withoutCert, autoencrypt.RegisterRPC(a.ref.serveForwardedRequest))
	}
	return a.server.PortComponents(c, handlers, withoutCert)
}

// reloadServer applies the changed settings that only a server has.
func (a *Agent) reloadServer(rt *config.Runtime) error {
	if err := a.server.Raft().Reload(reloadableRaftSettings(rt)); err != nil {
		return err
	}
	a.clusterPort.SetMaxConnsPerClient(rt.Limits.RPCMaxConnsPerClient)
	return nil
}
