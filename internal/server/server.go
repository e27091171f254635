package server

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	raftautopilot "github.com/hashicorp/raft-autopilot"

	"github.com/ctl-sh/ctl/internal/cluster/consensus"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/identity"
	"github.com/ctl-sh/ctl/internal/cluster/roster"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/forward"
	"github.com/ctl-sh/ctl/internal/server/endpoint/operatorapi"
	"github.com/ctl-sh/ctl/internal/server/fsm"
	"github.com/ctl-sh/ctl/internal/server/leader"
	"github.com/ctl-sh/ctl/internal/state"
	"github.com/ctl-sh/ctl/internal/state/autopilot"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failpoint"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/lifecycle"
	"github.com/ctl-sh/ctl/internal/util/logging"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// Config configures a Server. All fields are required except WAN.
type Config struct {
	NodeName, Datacenter string
	// Identity stores this server's Raft ID and its cluster.
	Identity *identity.Store
	// Advertise is the address, host:port, at which other agents reach the cluster port.
	Advertise string
	// BootstrapExpect is the number of servers that create a cluster together, unless one exists
	// already. With 0 this server creates none.
	BootstrapExpect int
	// ReadReplica keeps this server a non-voter. It requires BootstrapExpect 0, and gossip.Identity.NonVoter in LAN.
	ReadReplica bool
	// JoinAddresses returns the addresses to join. If a cluster responds at one of them, this server does not bootstrap
	// another.
	JoinAddresses func() []string
	// JoinSources find more addresses to join, with the same effect.
	JoinSources []gossip.Source

	LAN *gossip.Pool
	WAN *gossip.Pool // nil if the WAN port is disabled
	// Mux is the cluster port. It must not be running yet.
	Mux *rpc.Mux
	// Pool holds the connections to other servers.
	Pool *rpc.Pool
	// Raft configures consensus: directory, timers, limits. New sets the fields that depend on this
	// server.
	Raft consensus.Config
	// CompareInterval is the time between two comparisons of the servers' states; 0 disables them. Each comparison
	// reads all rows once on every server.
	CompareInterval time.Duration
	// Autopilot is the initial autopilot configuration of a new cluster.
	Autopilot autopilot.Config
	// DefaultWait and MaxWait are the default and the maximum wait time of blocking queries.
	DefaultWait, MaxWait time.Duration
	// LeaderHold is the time without a leader after which blocking queries return; at least a second is used.
	LeaderHold time.Duration
	// ObserveApply, ObserveBarrier and ObserveReconcile are called with the start time after each successful write,
	// read barrier and reconciliation pass.
	ObserveApply     func(typ uint8, start time.Time)
	ObserveBarrier   func(start time.Time)
	ObserveReconcile func(start time.Time)

	Logger *slog.Logger
}

// Server is the server role of an agent. Create it with New, and run its PortComponents and ClusterComponents. All
// methods are safe for concurrent use.
type Server struct {
	cfg             Config
	id              string // Raft ID
	log             *slog.Logger
	db              *store.DB
	fsm             *fsm.Machine
	node            *consensus.Node
	engine          *query.Engine
	nextJoinAddress atomic.Pointer[string] // see NextJoinAddresses
	roster          *roster.Roster
	bootstrap       *bootstrapper
	autopilot       *autopilotDelegate
	reconciler      *reconciler
	format          *logFormatManager
	stateChecker    *divergenceChecker
	leaver          *leaver
}

// New creates a server. It opens and checks the log on disk, but starts nothing.
func New(cfg Config) (*Server, error) {
	db, err := store.Open(state.Modules()...)
	if err != nil {
		return nil, fmt.Errorf("open state: %w", err)
	}
	s := &Server{
		cfg: cfg,
		id:  cfg.Identity.Get().Server,
		log: cfg.Logger.With("component", "server"),
		db:  db,
		fsm: fsm.New(db),
	}
	s.roster = s.newRoster()
	if s.node, err = s.newRaftNode(); err != nil {
		return nil, err
	}
	s.engine = query.New(query.Config{
		DB:          db,
		Freshness:   s,
		DefaultWait: cfg.DefaultWait,
		MaxWait:     cfg.MaxWait,
	})
	s.bootstrap = s.newBootstrapper()
	s.autopilot = s.newAutopilotDelegate()
	s.reconciler = s.newReconciler()
	s.format = &logFormatManager{
		db:            db,
		log:           s.log,
		node:          s.node,
		servers:       s.serversAndChangeChan,
		apply:         s.Apply,
		fetchProgress: s.autopilot.fetchProgress,
	}
	s.stateChecker = &divergenceChecker{
		id:       s.id,
		interval: cfg.CompareInterval,
		log:      s.log,
		db:       db,
		fsm:      s.fsm,
		node:     s.node,
		servers:  s.Servers,
		pool:     cfg.Pool,
	}
	s.leaver = &leaver{
		id:      s.id,
		log:     s.log,
		node:    s.node,
		lan:     cfg.LAN,
		wan:     cfg.WAN,
		servers: s.raftAndPendingServers,
		probe:   s.probeServer,
	}
	return s, nil
}

func (s *Server) newRaftNode() (*consensus.Node, error) {
	c := s.cfg.Raft
	c.ID = s.id
	c.PreserveFiles = s.cfg.Identity.CopyToDir
	c.FirstCommand = s.firstCommandOfTerm
	c.Machine = s.fsm
	c.Stream = rpc.NewRaftLayer[raft.ServerAddress](s.cfg.Mux)
	c.Peers = peerClient{s.cfg.Pool}
	c.Address = s.roster.ConfirmedAddress
	c.Logger = s.cfg.Logger
	return consensus.New(c)
}

func (s *Server) newReconciler() *reconciler {
	return &reconciler{
		id:                 identity.NodeIDFromRaftID(s.id),
		dc:                 s.cfg.Datacenter,
		db:                 s.db,
		log:                s.log,
		members:            s.membersAndChangeChan,
		observeDuration:    s.cfg.ObserveReconcile,
		apply:              s.Apply,
		addPeer:            s.autopilot.addOrUpdateRaftPeer,
		removePeer:         s.autopilot.removeRaftPeer,
		removeReplacedPeer: s.autopilot.removeReplacedPeer,
		forceLeave:         s.forceLeave,
		rosterComplete:     s.roster.AllPeersProbed,
		raftPeers:          s.autopilot.peers,
		responds:           s.cfg.LAN.IsAgentListening,
	}
}

// newRoster returns the roster of servers. It and the Raft node need each other, so it reads s.node only when it runs.
func (s *Server) newRoster() *roster.Roster {
	return roster.New(roster.Config{
		Datacenter: s.cfg.Datacenter,
		Gossip:     s.cfg.LAN,
		Pool:       s.cfg.Pool,
		Identity:   s.cfg.Identity,
		Peers: func() (peers []roster.Peer) {
			servers, _, _ := s.node.Configuration() // none while Raft does not run
			for _, p := range servers {
				peers = append(peers, roster.Peer{ID: p.ID, Addr: p.Address})
			}
			return peers
		},
		Legacy: func(ctx context.Context, pool *rpc.Pool, addr string) (roster.LegacyProof, error) {
			p, err := rpc.Call(ctx, pool, addr, methodProgress, &emptyRequest{})
			if err != nil {
				return roster.LegacyProof{}, err
			}
			return roster.LegacyProof{RaftID: p.ID}, nil
		},
		Logger: s.log,
	})
}

func (s *Server) newBootstrapper() *bootstrapper {
	return &bootstrapper{
		id:                s.id,
		dc:                s.cfg.Datacenter,
		expect:            s.cfg.BootstrapExpect,
		readReplica:       s.cfg.ReadReplica,
		format:            s.db.NewestFormat(),
		log:               s.log,
		identity:          s.cfg.Identity,
		raftRunning:       func() bool { return s.node.Raft() != nil },
		hasState:          s.node.HasState,
		bootstrap:         s.node.Bootstrap,
		checkClusterEmpty: s.checkClusterEmpty,
		unreachableAddresses: func(ctx context.Context) []string {
			return s.cfg.LAN.JoinMissing(ctx, s.cfg.JoinAddresses(), s.cfg.JoinSources)
		},
		servers: func() ([]gossip.Server, <-chan struct{}) {
			_, changed := s.roster.Changes().Watch()
			return appendUnconfirmedServers(s.roster.ServersAndUnconfirmed()), changed
		},
		sendRequest: func(ctx context.Context, addr string, req *bootstrapRequest) (*bootstrapResponse, error) {
			return rpc.Call(ctx, s.cfg.Pool, addr, methodBootstrap, req)
		},
	}
}

func (s *Server) newAutopilotDelegate() *autopilotDelegate {
	v := &autopilotDelegate{
		id:            s.id,
		dc:            s.cfg.Datacenter,
		initialConfig: s.cfg.Autopilot,
		db:            s.db,
		log:           s.log,
		apply:         s.Apply,
		servers:       s.Servers,
		peers: func() ([]consensus.Server, error) {
			servers, _, err := s.node.Configuration()
			return servers, err
		},
		fetchProgress: func(ctx context.Context, server gossip.Server) (*logProgress, error) {
			if server.RaftID == s.id {
				return s.localLogProgress(), nil
			}
			p, err := rpc.Call(ctx, s.cfg.Pool, server.Addr, methodProgress, &emptyRequest{})
			return p.checkSender(server, err)
		},
	}
	v.pilot = sync.OnceValue(func() *raftautopilot.Autopilot {
		minQuorum := func() uint { return v.currentConfig().MinQuorum }
		return raftautopilot.New(guardedRaft{s.node.Raft(), s.probeServer, s.respondsAndHasNotLeft, minQuorum}, v,
			raftautopilot.WithLogger(logging.NewHCLogger(s.log)),
			raftautopilot.WithReconcileInterval(autopilotPassInterval),
			raftautopilot.WithPromoter(&spacedRemovals{
				Promoter: promotionPolicy{raftautopilot.DefaultPromoter(), s.isResponsive},
			}))
	})
	return v
}

// forceLeave changes the status of a failed member to left, in both pools. It takes seconds.
func (s *Server) forceLeave(name string) {
	err := s.cfg.LAN.ForceLeave(context.Background(), name, false)
	if s.cfg.WAN != nil {
		// The WAN pool may not report the server as failed yet, or may have forgotten it;
		// it removes failed servers itself after some time.
		wanName := gossip.WANName(name, s.cfg.Datacenter)
		if err := s.cfg.WAN.ForceLeave(context.Background(), wanName, false); err != nil {
			s.log.Debug("failed to remove dead server from the WAN pool", "node", name, "error", err)
		}
	}
	if err != nil {
		s.log.Warn("failed to remove dead server", "node", name, "error", err)
	}
}

// isResponsive reports whether the server with the given Raft ID responds to an RPC within a second.
func (s *Server) isResponsive(id raft.ServerID) bool {
	responds, _ := s.probeServer(id)
	return responds
}

// respondsAndHasNotLeft reports whether the server with the given Raft ID responds and has not reported that it has
// left.
func (s *Server) respondsAndHasNotLeft(id raft.ServerID) bool {
	for _, server := range s.roster.RespondingServers() {
		if server.RaftID == string(id) {
			return server.Status != gossip.StatusLeft
		}
	}
	return s.isResponsive(id) // the last probe may have failed a while ago
}

// raftAndPendingServers returns the servers in the Raft configuration, and the alive servers that will be added to it.
// The latter are non-voters.
func (s *Server) raftAndPendingServers() ([]consensus.Server, error) {
	servers, _, err := s.node.Configuration()
	if err != nil {
		return nil, err
	}
	return withPendingServers(servers, s.Servers()), nil
}

func withPendingServers(raftServers []consensus.Server, members []gossip.Server) []consensus.Server {
	all := slices.Clone(raftServers)
	for _, m := range members {
		inRaft := slices.ContainsFunc(raftServers, func(p consensus.Server) bool { return p.ID == m.RaftID })
		if m.Status == gossip.StatusAlive && !inRaft {
			all = append(all, consensus.Server{ID: m.RaftID, Address: m.Addr})
		}
	}
	return all
}

func (s *Server) rpcHandlers() []rpc.Registration {
	return []rpc.Registration{
		rpc.Handle(methodReadIndex,
			func(ctx context.Context, req *consensus.ReadIndexRequest) (*consensus.ReadIndexResponse, error) {
				resp, err := s.node.HandleReadIndex(ctx, *req)
				return &resp, err
			}),
		rpc.Handle(methodTerm, s.handleTerm),
		rpc.Handle(methodReplace,
			func(ctx context.Context, req *consensus.ReplaceRequest) (*consensus.ReplaceReply, error) {
				resp, err := s.node.HandleReplace(ctx, *req)
				return &resp, err
			}),
		rpc.Handle(methodBootstrap, func(_ context.Context, req *bootstrapRequest) (*bootstrapResponse, error) {
			return s.bootstrap.handleProposal(req), nil
		}),
		s.roster.DescribeHandler(),
		rpc.Handle(methodHash, s.stateChecker.handleHashRequest),
		rpc.Handle(methodProgress, func(context.Context, *emptyRequest) (*logProgress, error) {
			return s.localLogProgress(), nil
		}),
	}
}

// PortComponents returns, in start order, the components that serve the cluster port. They start before gossip. They
// serve handlers in addition to the server's own RPCs, and withoutCert also to agents that have no certificate.
// PortComponents sets the listener of c, and must be called only once.
func (s *Server) PortComponents(
	c rpc.ServerConfig, handlers, withoutCert []rpc.Registration,
) ([]lifecycle.Component, error) {
	c.Listener = s.cfg.Mux.GRPCListener()
	calls, err := rpc.NewServer(c, append(s.rpcHandlers(), handlers...)...)
	if err != nil {
		return nil, fmt.Errorf("create RPC server: %w", err)
	}
	components := []lifecycle.Component{
		{Name: "RPC listener", Run: s.cfg.Mux.Run},
		{Name: "RPC server", Run: calls.Run},
	}
	if len(withoutCert) == 0 {
		return components, nil
	}
	c.Listener = s.cfg.Mux.SignListener()
	// Anyone on the network can connect here. An agent sends one small request at a time.
	c.MaxRequestBytes, c.MaxConcurrentStreams = 32<<10, 4
	signing, err := rpc.NewServer(c, withoutCert...)
	if err != nil {
		return nil, fmt.Errorf("create certificate signing server: %w", err)
	}
	return append(components, lifecycle.Component{Name: "certificate signing", Run: signing.Run}), nil
}

// ClusterComponents returns, in start order, the components that start after gossip. tasks are the resources' leader
// tasks.
func (s *Server) ClusterComponents(tasks []leader.Task) []lifecycle.Component {
	cluster := []lifecycle.Component{
		{Name: "server roster", Run: s.roster.Run},
		{Name: "raft", Run: s.node.Run},
		{Name: "bootstrap", Run: s.runBootstrap},
		{Name: "leader tasks", Run: func(ctx context.Context, ready func()) error {
			ready()
			s.runLeaderTasks(ctx, tasks)
			return nil
		}},
		{Name: "leader monitor", Run: s.abortQueriesWhileLeaderless},
		{Name: "identity", Run: s.propagateClusterInfo},
		{Name: "cluster discovery", Run: s.switchToDiscoveredClusters},
		{Name: "peers.json recovery monitor", Run: s.resetWhenSuperseded},
		{Name: "state verification", Run: s.stateChecker.run},
	}
	if s.cfg.WAN != nil {
		cluster = append(cluster, lifecycle.Component{
			Name: "WAN join",
			Run: func(ctx context.Context, ready func()) error {
				ready()
				return keepLANServersInWAN(ctx, s.id, s.roster, s.cfg.WAN, s.log)
			},
		})
	}
	return cluster
}

// abortQueriesWhileLeaderless aborts blocking queries while this server has no leader.
func (s *Server) abortQueriesWhileLeaderless(ctx context.Context, ready func()) error {
	ready()
	s.engine.WatchLeader(ctx, max(s.cfg.LeaderHold, time.Second), func() (bool, <-chan struct{}) {
		l, changed := s.node.Leadership().Watch()
		return l.IsLeader || l.LeaderAddr != "", changed
	})
	return nil
}

func (s *Server) runBootstrap(ctx context.Context, ready func()) error {
	ready()
	if s.node.HasState() {
		return s.cfg.Identity.ConfirmCluster()
	}
	if err := s.cfg.Identity.CancelCluster(); err != nil {
		return err
	}
	if s.cfg.BootstrapExpect == 0 {
		return nil // the leader of an existing cluster adds this server
	}
	return s.bootstrap.run(ctx)
}

// runLeaderTasks runs the leader tasks whenever this server is the leader, until ctx is canceled. A restore restarts
// them like a new term, because it invalidates all that they have derived from the state.
func (s *Server) runLeaderTasks(ctx context.Context, resourceTasks []leader.Task) {
	tasks := []leader.Task{
		{Name: "log format upgrade", Run: s.format.runFormatUpgrades},
		{Name: "voter count", Run: s.trackMaxVoterCount},
		{Name: "state verification", Run: s.stateChecker.writeHashMarksPeriodically},
		{Name: "autopilot", Run: s.autopilot.run},
		{Name: "members", Run: s.reconciler.run},
	}
	tasks = append(tasks, resourceTasks...)
	leadership := leader.StateWatcher(s.node.Leadership(), func(l consensus.Leadership) leader.State {
		return leader.State{IsLeader: l.IsLeader && l.Ready, Term: l.Term}
	})
	restored := func() <-chan struct{} {
		_, abandoned := s.db.Read()
		return abandoned
	}
	leader.Run(ctx, leadership, restored, s.log, tasks...)
}

// maxCommandBytes bounds a command to less than half of what the log can store. A restore writes each row as a whole,
// and a row can combine the data of two commands, such as a check with the tags of its service. The limit leaves 1 MiB
// above the largest value of limits.kv_max_value_size.
const maxCommandBytes = 31 << 20

// Apply implements endpoint.Applier: it proposes a command to the log and returns its result once this server has
// applied it.
func (s *Server) Apply(ctx context.Context, typ uint8, body codec.Message) (any, error) {
	if err := s.format.checkCommandSupported(ctx, typ, body); err != nil {
		return nil, err
	}
	entry, err := codec.EncodeEntry(typ, body)
	if err != nil {
		return nil, err
	}
	if len(entry) > maxCommandBytes && typ != store.TypeStage {
		return nil, failure.Newf(failure.TooLarge, "write of %d bytes exceeds the limit of %d; split it into smaller writes",
			len(entry), maxCommandBytes)
	}
	start := time.Now()
	v, _, err := s.node.Apply(ctx, entry)
	if err == nil {
		s.cfg.ObserveApply(typ, start)
	}
	return v, err
}

// ReadBarrier implements query.Freshness.
func (s *Server) ReadBarrier(ctx context.Context) error {
	if failpoint.On(failpoint.StaleReplicaRead) && s.cfg.ReadReplica {
		return nil
	}
	start := time.Now()
	_, err := s.node.ReadBarrier(ctx)
	if err == nil {
		s.cfg.ObserveBarrier(start)
	}
	return err
}

// Contact implements query.Freshness.
func (s *Server) Contact() (known bool, last time.Duration) {
	l := s.node.Leadership().Get()
	if l.IsLeader {
		return true, 0
	}
	return l.LeaderAddr != "", s.node.LastContact()
}

// Complete implements query.Freshness.
func (s *Server) Complete() bool { return s.node.HasCompleteState() }

// DB returns the state store.
func (s *Server) DB() *store.DB { return s.db }

// Reader returns the engine that runs queries.
func (s *Server) Reader() *query.Engine { return s.engine }

// ForwardingInfo returns this server's identity and view of the leader, which determine where requests run.
func (s *Server) ForwardingInfo() *forward.Server {
	return &forward.Server{
		ID:        s.id,
		NodeID:    identity.NodeIDFromRaftID(s.id),
		IsLagging: s.node.IsLaggingOnFullDisk,
		Await:     s.awaitNeed,
		Leader: func() (id, addr string, ready bool) {
			l := s.node.Leadership().Get()
			return l.LeaderID, l.LeaderAddr, !l.IsLeader || l.Ready
		},
	}
}

// awaitNeed implements forward.Server.Await. The forwarder shares one call among all requests that need the same.
func (s *Server) awaitNeed(ctx context.Context, need httpapi.Need) {
	for need != httpapi.NeedState || !s.Complete() {
		if err := s.node.ConfirmLeader(ctx); err == nil && need != httpapi.NeedState {
			return
		}
		// The state is catching up, Raft is not running, or there is still no leader.
		if !backoff.Sleep(ctx, 10*time.Millisecond) {
			return
		}
	}
}

// Raft returns the consensus node.
func (s *Server) Raft() *consensus.Node { return s.node }

// AppliedIndex returns the index of the newest applied entry.
func (s *Server) AppliedIndex() uint64 { return s.fsm.AppliedIndex() }

// LastIndex returns the index of this server's newest log entry.
func (s *Server) LastIndex() uint64 { return s.localLogProgress().LastIndex }

// Leadership returns the current leader, as far as this server knows it.
func (s *Server) Leadership() *watchable.Value[consensus.Leadership] { return s.node.Leadership() }

// Leader returns the leader's address, host:port, or "".
func (s *Server) Leader() string { return s.node.Leadership().Get().LeaderAddr }

// Health returns autopilot's view of the cluster. It fails with failure.NoLeader if this server is not the
// leader.
func (s *Server) Health(context.Context) (operatorapi.Health, error) {
	if l := s.node.Leadership().Get(); !l.IsLeader || s.node.Raft() == nil {
		return operatorapi.Health{}, failure.New(failure.NoLeader, failure.TextNoLeader)
	}
	return s.autopilot.clusterHealth(), nil
}

// LastIndexes returns the last log index of each server that reports it within a second, by Raft ID.
func (s *Server) LastIndexes(ctx context.Context) map[string]uint64 {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	var wg sync.WaitGroup
	var mu sync.Mutex
	last := map[string]uint64{}
	for _, server := range s.Servers() {
		if server.Status != gossip.StatusAlive {
			continue
		}
		wg.Go(func() {
			if p, err := s.autopilot.fetchProgress(ctx, server); err == nil {
				mu.Lock()
				defer mu.Unlock()
				last[server.RaftID] = p.LastIndex
			}
		})
	}
	wg.Wait()
	return last
}

// Peers returns the addresses, host:port, of the servers in the Raft
// configuration, sorted; nil while Raft does not run.
func (s *Server) Peers() []string {
	servers, _, err := s.node.Configuration()
	if err != nil {
		return nil
	}
	addrs := make([]string, 0, len(servers))
	for _, p := range servers {
		addrs = append(addrs, p.Address)
	}
	slices.Sort(addrs)
	return addrs
}

// checkSender returns the response if it comes from expected, and an error otherwise: after a server was replaced,
// gossip may briefly report the old one at the address where the new one responds. The old server would then count as
// alive.
func (p *logProgress) checkSender(expected gossip.Server, rpcErr error) (*logProgress, error) {
	if rpcErr != nil {
		return nil, rpcErr
	}
	if p.ID != "" && p.ID != expected.RaftID {
		return nil, fmt.Errorf("server %s responded at %s, expected %s", p.ID, expected.Addr, expected.RaftID)
	}
	return p, nil
}

// localLogProgress returns this server's position in the log.
func (s *Server) localLogProgress() *logProgress {
	stats := s.node.Stats()
	p := &logProgress{ID: s.id, Format: s.db.NewestFormat()}
	p.LastTerm, _ = strconv.ParseUint(stats["last_log_term"], 10, 64)
	p.LastIndex, _ = strconv.ParseUint(stats["last_log_index"], 10, 64)
	if !s.node.Leadership().Get().IsLeader {
		p.LastContact = s.node.LastContact()
	}
	return p
}

// Stats returns the groups "consul" and "raft" of /v1/agent/self.
func (s *Server) Stats() map[string]map[string]string {
	l := s.node.Leadership().Get()
	return map[string]map[string]string{
		"consul": {
			"server":      "true",
			"leader":      strconv.FormatBool(l.IsLeader),
			"leader_addr": l.LeaderAddr,
			"bootstrap":   strconv.FormatBool(s.cfg.BootstrapExpect == 1),
		},
		"raft": maps.Clone(s.node.Stats()),
	}
}

// membersAndChangeChan returns the LAN members, with the servers as the roster has them, and a channel that is closed
// when they change.
func (s *Server) membersAndChangeChan() ([]gossip.Member, <-chan struct{}) {
	_, changed := s.roster.Changes().Watch()
	return s.roster.Members(), changed
}

// serversAndChangeChan returns [Server.Servers] and a channel that is closed when they may have changed.
func (s *Server) serversAndChangeChan() ([]gossip.Server, <-chan struct{}) {
	_, changed := s.roster.Changes().Watch()
	return s.Servers(), changed
}

// Servers returns the servers of this datacenter, without those that only gossip reports.
func (s *Server) Servers() []gossip.Server { return s.roster.Servers() }

// Roster returns the servers of this datacenter as they describe themselves.
func (s *Server) Roster() *roster.Roster { return s.roster }

func serversFromMembers(members []gossip.Member) []gossip.Server {
	var out []gossip.Server
	for _, m := range members {
		if server, ok := gossip.ServerFromMember(m); ok {
			out = append(out, server)
		}
	}
	return out
}

// Leave removes this server from the cluster: a leader transfers leadership, the other members are notified, and the
// new leader removes it from Raft. The agent stops afterwards. The last voter first waits until another server is
// promoted, and cannot leave while only read replicas would remain.
func (s *Server) Leave(ctx context.Context) error { return s.leaver.leaveCluster(ctx) }
