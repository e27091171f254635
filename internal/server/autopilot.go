package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	raftautopilot "github.com/hashicorp/raft-autopilot"

	"github.com/ctl-sh/ctl/internal/cluster/consensus"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/server/endpoint/operatorapi"
	"github.com/ctl-sh/ctl/internal/state/autopilot"
	"github.com/ctl-sh/ctl/internal/state/clusterinfo"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failpoint"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// autopilotDelegate manages the voters while this server is the leader: it promotes new servers once they are stable
// and removes dead ones. The raft-autopilot library makes the decisions; the delegate gives it access to gossip, Raft
// and the configuration.
type autopilotDelegate struct {
	id            string // Raft ID
	dc            string
	initialConfig autopilot.Config
	db            *store.DB
	log           *slog.Logger
	servers       func() []gossip.Server // see [Server.Servers]
	fetchProgress func(ctx context.Context, s gossip.Server) (*logProgress, error)
	apply         func(ctx context.Context, typ uint8, body codec.Message) (any, error)
	// pilot returns the autopilot. The first call creates it, which needs a running Raft.
	pilot func() *raftautopilot.Autopilot
	// peers returns the servers in the Raft configuration.
	peers    func() ([]consensus.Server, error)
	removals sync.WaitGroup // pending RemoveFailedServer calls
}

// promotionPolicy decides which servers are promoted to voters. As in raft-autopilot, these are healthy servers that
// have been stable for some time. If the number of voters is even, a healthy server is promoted immediately: the quorum
// stays the same, and the failure tolerance grows by one. This matters after one of three servers was replaced, because
// losing another one would stop the cluster. Read replicas are never promoted, and are demoted if they are voters.
type promotionPolicy struct {
	raftautopilot.Promoter
	// isResponsive reports whether the server with the given Raft ID responds to requests.
	isResponsive func(id raft.ServerID) bool
}

// FilterFailedServerRemovals implements raftautopilot.Promoter. It keeps servers that respond: gossip may report a
// server as failed, or not know it, for seconds after it restarted. Removing such a voter while another one is dead
// would stop the cluster.
func (v promotionPolicy) FilterFailedServerRemovals(_ *raftautopilot.Config, _ *raftautopilot.State, failed *raftautopilot.FailedServers) *raftautopilot.FailedServers {
	isServerResponsive := func(server *raftautopilot.Server) bool { return v.isResponsive(server.ID) }
	return &raftautopilot.FailedServers{
		StaleNonVoters:  slices.DeleteFunc(slices.Clone(failed.StaleNonVoters), v.isResponsive),
		StaleVoters:     slices.DeleteFunc(slices.Clone(failed.StaleVoters), v.isResponsive),
		FailedNonVoters: slices.DeleteFunc(slices.Clone(failed.FailedNonVoters), isServerResponsive),
		FailedVoters:    slices.DeleteFunc(slices.Clone(failed.FailedVoters), isServerResponsive),
	}
}

// CalculatePromotionsAndDemotions implements raftautopilot.Promoter.
func (v promotionPolicy) CalculatePromotionsAndDemotions(c *raftautopilot.Config, s *raftautopilot.State) raftautopilot.RaftChanges {
	changes := nextDemotionStep(s, c.MinQuorum) // autopilot takes it only in a pass without promotions
	changes.Promotions = slices.DeleteFunc(v.Promoter.CalculatePromotionsAndDemotions(c, s).Promotions,
		func(id raft.ServerID) bool { return isReplicaState(s.Servers[id]) })
	if len(changes.Promotions) > 0 || len(s.Voters)%2 != 0 {
		return changes
	}
	for id, server := range s.Servers {
		if server.State == raftautopilot.RaftNonVoter && server.Health.Healthy && !isReplicaState(server) {
			changes.Promotions = []raft.ServerID{id}
			break
		}
	}
	return changes
}

// Autopilot promotes servers in every pass, but removes failed servers only in one of passesPerRemoval passes, so that
// a restarting server is more likely to keep its vote.
const (
	autopilotPassInterval = 2 * time.Second
	passesPerRemoval      = 5
)

// spacedRemovals is a Promoter that allows removals in one of passesPerRemoval passes.
type spacedRemovals struct {
	raftautopilot.Promoter
	passes atomic.Uint64
}

// FilterFailedServerRemovals implements raftautopilot.Promoter.
func (p *spacedRemovals) FilterFailedServerRemovals(
	c *raftautopilot.Config, s *raftautopilot.State, failed *raftautopilot.FailedServers,
) *raftautopilot.FailedServers {
	if p.passes.Add(1)%passesPerRemoval != 0 {
		return &raftautopilot.FailedServers{}
	}
	return p.Promoter.FilterFailedServerRemovals(c, s, failed)
}

// guardedRaft is a Raft that checks voter changes before it makes them. It promotes only a server that is in the
// configuration, responds and is not a read replica:
//
//   - Autopilot may decide on stale state. A server that was removed since must not be added again, so
//     the change is rejected if the configuration changed during the checks.
//   - A leader that is the only voter, or has one follower, would lose its quorum by promoting a server
//     that has just died.
type guardedRaft struct {
	*raft.Raft
	probe          func(id raft.ServerID) (responds, readReplica bool) // see [Server.probeServer]
	isActiveMember func(id raft.ServerID) bool                         // see [Server.respondsAndHasNotLeft]
	minQuorum      func() uint
}

// AddVoter implements raftautopilot.Raft.
func (p guardedRaft) AddVoter(id raft.ServerID, address raft.ServerAddress, _ uint64, timeout time.Duration) raft.IndexFuture {
	config := p.GetConfiguration()
	if err := config.Error(); err != nil {
		return rejectedFuture{err}
	}
	for _, s := range config.Configuration().Servers {
		if s.ID != id {
			continue
		}
		if s.Suffrage != raft.Voter { // for a voter, only the address changes
			switch responds, readReplica := p.probe(id); {
			case readReplica:
				return rejectedFuture{fmt.Errorf("cannot promote server %s to voter: it is a read replica", id)}
			case !responds && !failpoint.On(failpoint.BlindChange):
				return rejectedFuture{fmt.Errorf("cannot promote server %s to voter yet: it is not responding", id)}
			}
		}
		return p.ifUnchanged(config, func() raft.IndexFuture { return p.Raft.AddVoter(id, address, 0, timeout) })
	}
	return rejectedFuture{fmt.Errorf("cannot promote server %s to voter: it has been removed", id)}
}

// RemoveServer implements raftautopilot.Raft. It rejects the removal of a voter if too few of the remaining voters
// respond: the change could not be committed, and this server would not become the leader again. This happens if one of
// three servers is dead while gossip still reports another one, which has restarted, as failed or left.
//
// It also rejects the removal of a server that responds and has not left. Every automatic removal goes through here; an
// operator's removals do not.
func (p guardedRaft) RemoveServer(id raft.ServerID, _ uint64, timeout time.Duration) raft.IndexFuture {
	if p.isActiveMember(id) && !failpoint.On(failpoint.BlindChange) {
		return rejectedFuture{fmt.Errorf("cannot remove server %s: it is still responding and has not left", id)}
	}
	config := p.GetConfiguration()
	if err := p.checkQuorumWithout(config, id); err != nil {
		return rejectedFuture{fmt.Errorf("cannot remove voter %s yet: %w", id, err)}
	}
	return p.ifUnchanged(config, func() raft.IndexFuture { return p.Raft.RemoveServer(id, 0, timeout) })
}

// DemoteVoter implements raftautopilot.Raft. It demotes only a server that confirms right now that it is a read
// replica, and only if min_quorum voters remain and enough of them respond.
func (p guardedRaft) DemoteVoter(id raft.ServerID, _ uint64, timeout time.Duration) raft.IndexFuture {
	if _, readReplica := p.probe(id); !readReplica {
		return rejectedFuture{fmt.Errorf("cannot demote voter %s: it has not confirmed that it is a read replica", id)}
	}
	config := p.GetConfiguration()
	if err := p.checkQuorumWithout(config, id); err != nil {
		return rejectedFuture{fmt.Errorf("cannot demote voter %s yet: %w", id, err)}
	}
	var remain uint
	for _, s := range config.Configuration().Servers {
		if s.Suffrage == raft.Voter && s.ID != id {
			remain++
		}
	}
	if minQuorum := p.minQuorum(); remain < minQuorum { // autopilot's state may predate the last change
		return rejectedFuture{fmt.Errorf("cannot demote voter %s: min_quorum is %d", id, minQuorum)}
	}
	return p.ifUnchanged(config, func() raft.IndexFuture { return p.Raft.DemoteVoter(id, 0, timeout) })
}

// ifUnchanged makes a change unless the configuration differs from the checked one; probes can take seconds. Raft's
// prevIndex would make this atomic, but GetConfiguration always reports index 0, which disables that comparison.
func (p guardedRaft) ifUnchanged(checked raft.ConfigurationFuture, change func() raft.IndexFuture) raft.IndexFuture {
	if !slices.Equal(p.GetConfiguration().Configuration().Servers, checked.Configuration().Servers) {
		return rejectedFuture{errors.New("the Raft configuration changed while the servers were probed")}
	}
	return change()
}

// checkQuorumWithout fails if id is a voter and no majority of the other voters responds.
func (p guardedRaft) checkQuorumWithout(config raft.ConfigurationFuture, id raft.ServerID) error {
	if err := config.Error(); err != nil {
		return err
	}
	votes, remain := false, []raft.ServerID{}
	for _, s := range config.Configuration().Servers {
		switch {
		case s.Suffrage != raft.Voter:
		case s.ID == id:
			votes = true
		default:
			remain = append(remain, s.ID)
		}
	}
	if !votes || failpoint.On(failpoint.BlindChange) {
		return nil
	}
	if responsive := p.countResponsive(remain); responsive < len(remain)/2+1 {
		return fmt.Errorf("only %d of the %d remaining voters are responding", responsive, len(remain))
	}
	return nil
}

// countResponsive probes the servers concurrently and returns how many respond.
func (p guardedRaft) countResponsive(ids []raft.ServerID) int {
	var (
		wg    sync.WaitGroup
		count atomic.Int64
	)
	for _, id := range ids {
		wg.Go(func() {
			if responds, _ := p.probe(id); responds {
				count.Add(1)
			}
		})
	}
	wg.Wait()
	return int(count.Load())
}

// rejectedFuture is the result of a configuration change that was rejected.
type rejectedFuture struct{ err error }

// Error implements raft.Future.
func (r rejectedFuture) Error() error { return r.err }

// Index implements raft.IndexFuture.
func (rejectedFuture) Index() uint64 { return 0 }

// run runs autopilot until ctx is canceled.
func (s *autopilotDelegate) run(ctx context.Context) error {
	if _, err := s.apply(ctx, autopilot.TypeChange, &autopilot.Change{Config: s.initialConfig, IfAbsent: true}); err != nil {
		return err
	}
	s.pilot().Start(ctx)
	<-ctx.Done()
	<-s.pilot().Stop()
	s.removals.Wait()
	return nil
}

func (s *autopilotDelegate) currentConfig() autopilot.Config {
	tx, _ := s.db.Read()
	c, _, err := autopilot.Get(nil, tx)
	if err != nil {
		s.log.Error("failed to read the autopilot configuration, using defaults", "error", err)
		return autopilot.DefaultConfig()
	}
	return c
}

// AutopilotConfig implements raftautopilot.ApplicationIntegration.
func (s *autopilotDelegate) AutopilotConfig() *raftautopilot.Config {
	c := s.currentConfig()
	return &raftautopilot.Config{
		CleanupDeadServers:      c.CleanupDeadServers,
		LastContactThreshold:    c.LastContactThreshold,
		MaxTrailingLogs:         c.MaxTrailingLogs,
		MinQuorum:               c.MinQuorum,
		ServerStabilizationTime: c.ServerStabilizationTime,
	}
}

// NotifyState implements raftautopilot.ApplicationIntegration.
func (s *autopilotDelegate) NotifyState(*raftautopilot.State) {}

// FetchServerStats implements raftautopilot.ApplicationIntegration.
func (s *autopilotDelegate) FetchServerStats(ctx context.Context, servers map[raft.ServerID]*raftautopilot.Server) map[raft.ServerID]*raftautopilot.ServerStats {
	var (
		mu    sync.Mutex
		wg    sync.WaitGroup
		stats = map[raft.ServerID]*raftautopilot.ServerStats{}
	)
	for _, server := range s.servers() {
		id := raft.ServerID(server.RaftID)
		if servers[id] == nil {
			continue
		}
		wg.Go(func() {
			p, err := s.fetchProgress(ctx, server)
			if err != nil {
				s.log.Debug("failed to get the server's log index", "server", server.Name, "error", err)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			stats[id] = &raftautopilot.ServerStats{LastContact: p.LastContact, LastTerm: p.LastTerm, LastIndex: p.LastIndex}
		})
	}
	wg.Wait()
	return stats
}

// KnownServers implements raftautopilot.ApplicationIntegration.
func (s *autopilotDelegate) KnownServers() map[raft.ServerID]*raftautopilot.Server {
	known := map[raft.ServerID]*raftautopilot.Server{}
	peers, _ := s.peers() // none after Raft has stopped, when autopilot can change nothing
	for _, server := range s.servers() {
		if p := s.toAutopilotServer(server); p != nil {
			p.NodeType = autopilotNodeType(server, peers)
			known[p.ID] = p
		}
	}
	return known
}

// toAutopilotServer converts server to autopilot's type. It returns nil for a server of another datacenter.
func (s *autopilotDelegate) toAutopilotServer(server gossip.Server) *raftautopilot.Server {
	if server.Datacenter != s.dc {
		return nil
	}
	version, _, _ := strings.Cut(server.Build, ":")
	p := &raftautopilot.Server{
		ID: raft.ServerID(server.RaftID), Name: server.Name, Address: raft.ServerAddress(server.Addr),
		NodeStatus: toAutopilotStatus(server.Status), Version: version, RaftVersion: server.RaftVersion,
		IsLeader: server.RaftID == s.id,
		Meta:     map[string]string{segmentKey: "", "consul-version": version},
	}
	return p
}

func toAutopilotStatus(s gossip.Status) raftautopilot.NodeStatus {
	switch s {
	case gossip.StatusAlive, gossip.StatusLeaving:
		return raftautopilot.NodeAlive
	case gossip.StatusLeft:
		return raftautopilot.NodeLeft
	case gossip.StatusFailed:
		return raftautopilot.NodeFailed
	default:
		return raftautopilot.NodeUnknown
	}
}

// RemoveFailedServer implements raftautopilot.ApplicationIntegration. It does not block; autopilot calls it again if
// the removal fails. It changes only the Raft configuration. Forcing the member to leave would deregister its node, and
// invalidate sessions that were created without checks in order to survive an outage.
func (s *autopilotDelegate) RemoveFailedServer(server *raftautopilot.Server) {
	s.removals.Go(func() {
		if err := s.pilot().RemoveServer(server.ID); err != nil {
			s.log.Warn("failed to remove dead server from the Raft configuration", logging.KeyServer, server.Name, logging.KeyError, err)
		}
	})
}

// addOrUpdateRaftPeer adds a server to Raft, initially as a non-voter, or updates its address. If another server had
// the address, autopilot removes that one first, because addresses in Raft are unique. This cannot cost the quorum: a
// dead voter counts toward the required majority, but never votes.
func (s *autopilotDelegate) addOrUpdateRaftPeer(ctx context.Context, server gossip.Server) error {
	p := s.toAutopilotServer(server)
	if p == nil {
		return nil
	}
	peers, err := s.peers()
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(peers, func(p consensus.Server) bool { return p.ID == server.RaftID && p.Address == server.Addr }) {
		if err := s.verifyNewPeer(ctx, server); err != nil {
			return err
		}
	}
	for _, old := range peers {
		if old.Address == server.Addr && old.ID != server.RaftID {
			s.log.Info("replacing a Raft peer with the new server at the same address",
				logging.KeyServer, server.Name, logging.KeyAddress, server.Addr, "id", server.RaftID, "old_id", old.ID)
		}
	}
	return wrapLeadershipError(s.pilot().AddServer(p))
}

// verifyNewPeer fails unless a new or moved server responds at its address with its ID, and supports all commands
// that the log may contain.
func (s *autopilotDelegate) verifyNewPeer(ctx context.Context, server gossip.Server) error {
	tx, _ := s.db.Read()
	info, err := clusterinfo.Get(nil, tx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	p, err := s.fetchProgress(ctx, server)
	if err != nil {
		// Not wrapped: the kind of err would mean that the whole cluster accepts no writes.
		return failure.New(failure.Conflict, "cannot verify the server's ID on its RPC port: "+err.Error())
	}
	if p.Format < info.Format {
		return failure.New(failure.Conflict, "the server runs an older version that does not support this cluster's log format; upgrade it")
	}
	return nil
}

func (s *autopilotDelegate) removeRaftPeer(_ context.Context, server gossip.Server) error {
	return wrapLeadershipError(s.pilot().RemoveServer(raft.ServerID(server.RaftID)))
}

// removeReplacedPeer removes the server with the given node ID or address from Raft, unless the roster still has it.
func (s *autopilotDelegate) removeReplacedPeer(_ context.Context, nodeID, address string) error {
	known := map[string]bool{}
	for _, server := range s.servers() {
		known[server.RaftID] = true
	}
	peers, err := s.peers()
	if err != nil {
		return err
	}
	for _, p := range peers {
		if known[p.ID] || p.ID != nodeID && p.Address != address {
			continue
		}
		s.log.Info("removing a replaced server from the Raft configuration", logging.KeyAddress, p.Address, "id", p.ID)
		if err := wrapLeadershipError(s.pilot().RemoveServer(raft.ServerID(p.ID))); err != nil {
			return err
		}
	}
	return nil
}

// wrapLeadershipError adds the kind NoLeader to errors that mean that this server is no longer the leader.
func wrapLeadershipError(err error) error {
	for _, lost := range []error{raft.ErrNotLeader, raft.ErrLeadershipLost, raft.ErrLeadershipTransferInProgress, raft.ErrRaftShutdown} {
		if errors.Is(err, lost) {
			return failure.Wrap(failure.NoLeader, err)
		}
	}
	return err
}

// clusterHealth returns the result of autopilot's last round.
func (s *autopilotDelegate) clusterHealth() operatorapi.Health {
	state := s.pilot().GetState()
	if state == nil {
		return operatorapi.Health{}
	}
	h := operatorapi.Health{Healthy: state.Healthy, FailureTolerance: state.FailureTolerance, Leader: string(state.Leader)}
	for _, v := range state.Voters {
		h.Voters = append(h.Voters, string(v))
	}
	ids := make([]raft.ServerID, 0, len(state.Servers))
	for id := range maps.Keys(state.Servers) {
		ids = append(ids, id)
	}
	raftautopilot.SortServers(ids, state)
	for _, id := range ids {
		x := state.Servers[id]
		h.Servers = append(h.Servers, operatorapi.ServerHealth{
			ID: string(id), Name: x.Server.Name, Address: string(x.Server.Address), Version: x.Server.Version,
			NodeStatus: string(x.Server.NodeStatus), Status: string(x.State),
			LastContact: x.Stats.LastContact, LastTerm: x.Stats.LastTerm, LastIndex: x.Stats.LastIndex,
			Healthy: x.Health.Healthy, StableSince: x.Health.StableSince, Meta: x.Server.Meta,
			Voter: x.HasVotingRights(), Leader: x.State == raftautopilot.RaftLeader,
		})
	}
	return h
}
