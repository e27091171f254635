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

// supervisor manages the votes while this server is the leader: it gives votes to new servers once they
// are stable and removes dead ones. The library raft-autopilot makes the decisions; supervisor gives it
// access to gossip, Raft and the settings.
type supervisor struct {
	id       string // in Raft
	dc       string
	initial  autopilot.Config
	db       *store.DB
	log      *slog.Logger
	servers  func() []gossip.Server // see [Server.Servers]
	progress func(ctx context.Context, s gossip.Server) (*progress, error)
	apply    func(ctx context.Context, typ uint8, body codec.Message) (any, error)
	// pilot returns the autopilot. The first call creates it, which needs a running Raft.
	pilot func() *raftautopilot.Autopilot
	// peers returns the servers in the Raft configuration.
	peers    func() ([]consensus.Server, error)
	removals sync.WaitGroup // of RemoveFailedServer
}

// votePolicy decides which servers get a vote. As in raft-autopilot, these are healthy servers that have
// been stable for some time. If the number of voters is even, a healthy server gets a vote immediately:
// the quorum stays the same, and one more voter may fail. This matters after one of three servers was
// replaced, because losing another one would stop the cluster.
type votePolicy struct {
	raftautopilot.Promoter
	// answers reports whether the server with a Raft id answers requests.
	answers func(id raft.ServerID) bool
}

// FilterFailedServerRemovals implements raftautopilot.Promoter. It keeps servers that answer: gossip may
// report a server as failed, or not know it, for seconds after it restarted. Removing such a voter while
// another one is dead would stop the cluster.
func (v votePolicy) FilterFailedServerRemovals(_ *raftautopilot.Config, _ *raftautopilot.State, failed *raftautopilot.FailedServers) *raftautopilot.FailedServers {
	back := func(server *raftautopilot.Server) bool { return v.answers(server.ID) }
	return &raftautopilot.FailedServers{
		StaleNonVoters:  slices.DeleteFunc(slices.Clone(failed.StaleNonVoters), v.answers),
		StaleVoters:     slices.DeleteFunc(slices.Clone(failed.StaleVoters), v.answers),
		FailedNonVoters: slices.DeleteFunc(slices.Clone(failed.FailedNonVoters), back),
		FailedVoters:    slices.DeleteFunc(slices.Clone(failed.FailedVoters), back),
	}
}

// CalculatePromotionsAndDemotions implements raftautopilot.Promoter.
func (v votePolicy) CalculatePromotionsAndDemotions(c *raftautopilot.Config, s *raftautopilot.State) raftautopilot.RaftChanges {
	changes := v.Promoter.CalculatePromotionsAndDemotions(c, s)
	if len(changes.Promotions) > 0 || len(s.Voters)%2 != 0 {
		return changes
	}
	for id, server := range s.Servers {
		if server.State == raftautopilot.RaftNonVoter && server.Health.Healthy {
			changes.Promotions = []raft.ServerID{id}
			break
		}
	}
	return changes
}

// checkedRaft is a Raft that checks changes of votes before it makes them. It gives a vote only to a
// server that is in the configuration and answers:
//
//   - Autopilot may decide on an old state. A server that was removed since must not be added again, so
//     the change is bound to the index of the checked configuration.
//   - A leader that is the only voter, or has one follower, would lose its majority by giving a vote
//     to a server that has just died.
type checkedRaft struct {
	*raft.Raft
	answers func(id raft.ServerID) bool
	stays   func(id raft.ServerID) bool // see [Server.stays]
}

// AddVoter implements raftautopilot.Raft.
func (p checkedRaft) AddVoter(id raft.ServerID, address raft.ServerAddress, _ uint64, timeout time.Duration) raft.IndexFuture {
	now := p.GetConfiguration()
	if err := now.Error(); err != nil {
		return refusedChange{err}
	}
	for _, s := range now.Configuration().Servers {
		if s.ID == id {
			if s.Suffrage != raft.Voter && !p.answers(id) && !failpoint.On(failpoint.BlindChange) { // for a voter, only the address changes
				return refusedChange{fmt.Errorf("server %s does not answer and does not become a voter yet", id)}
			}
			return p.Raft.AddVoter(id, address, now.Index(), timeout)
		}
	}
	return refusedChange{fmt.Errorf("server %s was removed in the meantime and does not become a voter", id)}
}

// RemoveServer implements raftautopilot.Raft. It refuses to remove a voter if too few of the remaining
// voters answer: the change could not be committed, and this server would not become the leader again.
// This happens if one of three servers is dead while gossip still reports another one, which has
// restarted, as failed or left.
//
// It also rejects the removal of a server that responds and has not left. Every automatic removal passes
// here; those of an operator do not.
func (p checkedRaft) RemoveServer(id raft.ServerID, _ uint64, timeout time.Duration) raft.IndexFuture {
	if p.stays(id) && !failpoint.On(failpoint.BlindChange) {
		return refusedChange{fmt.Errorf("server %s is not removed: it responds and has not left", id)}
	}
	now := p.GetConfiguration()
	if err := now.Error(); err != nil {
		return refusedChange{err}
	}
	voted, remain := false, []raft.ServerID{}
	for _, s := range now.Configuration().Servers {
		switch {
		case s.Suffrage != raft.Voter:
		case s.ID == id:
			voted = true
		default:
			remain = append(remain, s.ID)
		}
	}
	if answering := p.answering(remain); voted && answering < len(remain)/2+1 && !failpoint.On(failpoint.BlindChange) {
		return refusedChange{fmt.Errorf("server %s stays a voter for now: without it, %d of %d voters answer", id, answering, len(remain))}
	}
	return p.Raft.RemoveServer(id, now.Index(), timeout)
}

// answering returns how many of the servers answer. It asks all at the same time.
func (p checkedRaft) answering(ids []raft.ServerID) int {
	var (
		asking sync.WaitGroup
		count  atomic.Int64
	)
	for _, id := range ids {
		asking.Go(func() {
			if p.answers(id) {
				count.Add(1)
			}
		})
	}
	asking.Wait()
	return int(count.Load())
}

// refusedChange is the result of a change that was not made.
type refusedChange struct{ err error }

// Error implements raft.Future.
func (r refusedChange) Error() error { return r.err }

// Index implements raft.IndexFuture.
func (refusedChange) Index() uint64 { return 0 }

// run runs autopilot until ctx ends.
func (s *supervisor) run(ctx context.Context) error {
	if _, err := s.apply(ctx, autopilot.TypeChange, &autopilot.Change{Config: s.initial, IfAbsent: true}); err != nil {
		return err
	}
	s.pilot().Start(ctx)
	<-ctx.Done()
	<-s.pilot().Stop()
	s.removals.Wait()
	return nil
}

// settings returns the current settings.
func (s *supervisor) settings() autopilot.Config {
	tx, _ := s.db.Read()
	c, _, err := autopilot.Get(nil, tx)
	if err != nil {
		s.log.Error("could not read the autopilot settings; using the defaults", "error", err)
		return autopilot.Default()
	}
	return c
}

// AutopilotConfig implements raftautopilot.ApplicationIntegration.
func (s *supervisor) AutopilotConfig() *raftautopilot.Config {
	c := s.settings()
	return &raftautopilot.Config{
		CleanupDeadServers:      c.CleanupDeadServers,
		LastContactThreshold:    c.LastContactThreshold,
		MaxTrailingLogs:         c.MaxTrailingLogs,
		MinQuorum:               c.MinQuorum,
		ServerStabilizationTime: c.ServerStabilizationTime,
	}
}

// NotifyState implements raftautopilot.ApplicationIntegration.
func (s *supervisor) NotifyState(*raftautopilot.State) {}

// FetchServerStats implements raftautopilot.ApplicationIntegration.
func (s *supervisor) FetchServerStats(ctx context.Context, servers map[raft.ServerID]*raftautopilot.Server) map[raft.ServerID]*raftautopilot.ServerStats {
	var (
		mu     sync.Mutex
		asking sync.WaitGroup
		stats  = map[raft.ServerID]*raftautopilot.ServerStats{}
	)
	for _, server := range s.servers() {
		id := raft.ServerID(server.RaftID)
		if servers[id] == nil {
			continue
		}
		asking.Go(func() {
			p, err := s.progress(ctx, server)
			if err != nil {
				s.log.Debug("a server does not report its log index", "server", server.Name, "error", err)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			stats[id] = &raftautopilot.ServerStats{LastContact: p.LastContact, LastTerm: p.LastTerm, LastIndex: p.LastIndex}
		})
	}
	asking.Wait()
	return stats
}

// KnownServers implements raftautopilot.ApplicationIntegration.
func (s *supervisor) KnownServers() map[raft.ServerID]*raftautopilot.Server {
	known := map[raft.ServerID]*raftautopilot.Server{}
	for _, server := range s.servers() {
		if p := s.peer(server); p != nil {
			known[p.ID] = p
		}
	}
	return known
}

// peer returns the server in the format of autopilot, or nil for a server of another datacenter.
func (s *supervisor) peer(server gossip.Server) *raftautopilot.Server {
	if server.Datacenter != s.dc {
		return nil
	}
	version, _, _ := strings.Cut(server.Build, ":")
	p := &raftautopilot.Server{
		ID: raft.ServerID(server.RaftID), Name: server.Name, Address: raft.ServerAddress(server.Addr),
		NodeStatus: nodeStatus(server.Status), Version: version, RaftVersion: server.RaftVersion,
		NodeType: raftautopilot.NodeVoter, IsLeader: server.RaftID == s.id,
		Meta: map[string]string{"consul-version": version},
	}
	return p
}

func nodeStatus(s gossip.Status) raftautopilot.NodeStatus {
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

// RemoveFailedServer implements raftautopilot.ApplicationIntegration. It does not block; autopilot calls it again
// if the removal fails. It changes only the Raft configuration. Forcing the member to leave would deregister its node, and
// end sessions that were created without checks in order to survive an outage.
func (s *supervisor) RemoveFailedServer(server *raftautopilot.Server) {
	s.removals.Go(func() {
		if err := s.pilot().RemoveServer(server.ID); err != nil {
			s.log.Warn("could not remove a failed server from the Raft configuration", logging.KeyServer, server.Name, logging.KeyError, err)
		}
	})
}

// addPeer adds a server to Raft, without a vote at first, or updates its address. If another server had
// the address, autopilot removes that one first, because addresses in Raft are unique. This cannot cost
// the quorum: a dead voter counts towards the required majority, but never votes.
func (s *supervisor) addPeer(ctx context.Context, server gossip.Server) error {
	p := s.peer(server)
	if p == nil {
		return nil
	}
	peers, err := s.peers()
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(peers, func(p consensus.Server) bool { return p.ID == server.RaftID && p.Address == server.Addr }) {
		if err := s.checkServer(ctx, server); err != nil {
			return err
		}
	}
	for _, old := range peers {
		if old.Address == server.Addr && old.ID != server.RaftID {
			s.log.Info("a server was replaced: adding the new one and removing the old peer from the Raft configuration",
				logging.KeyServer, server.Name, logging.KeyAddress, server.Addr, "id", server.RaftID, "old_id", old.ID)
		}
	}
	return raftError(s.pilot().AddServer(p))
}

// checkServer fails unless a new or moved server responds at its address with its ID, and supports all commands
// that the log may contain.
func (s *supervisor) checkServer(ctx context.Context, server gossip.Server) error {
	tx, _ := s.db.Read()
	now, err := clusterinfo.Get(nil, tx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	p, err := s.progress(ctx, server)
	if err != nil {
		// Not wrapped: the kind of err would mean that the whole cluster accepts no writes.
		return failure.New(failure.Conflict, "it does not confirm its ID on its RPC port: "+err.Error())
	}
	if p.Format < now.Format {
		return failure.New(failure.Conflict, "it runs an older version, which does not support the log of this cluster: upgrade it")
	}
	return nil
}

func (s *supervisor) removePeer(_ context.Context, server gossip.Server) error {
	return raftError(s.pilot().RemoveServer(raft.ServerID(server.RaftID)))
}

// replacePeer removes the server with a node id or an address from Raft, unless the roster still has it.
func (s *supervisor) replacePeer(_ context.Context, nodeID, address string) error {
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
		s.log.Info("a server was replaced: removing its old peer from the Raft configuration", logging.KeyAddress, p.Address, "id", p.ID)
		if err := raftError(s.pilot().RemoveServer(raft.ServerID(p.ID))); err != nil {
			return err
		}
	}
	return nil
}

// raftError adds the kind NoLeader to errors that mean that this server is no longer the leader.
func raftError(err error) error {
	for _, lost := range []error{raft.ErrNotLeader, raft.ErrLeadershipLost, raft.ErrLeadershipTransferInProgress, raft.ErrRaftShutdown} {
		if errors.Is(err, lost) {
			return failure.Wrap(failure.NoLeader, err)
		}
	}
	return err
}

// health returns the result of autopilot's last round.
func (s *supervisor) health() operatorapi.Health {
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
