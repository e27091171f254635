package server

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	raftautopilot "github.com/hashicorp/raft-autopilot"

	"github.com/ctl-sh/ctl/internal/cluster/consensus"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/util/failpoint"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// A read replica is a server that autopilot keeps as a non-voter. Raft knows only voters and non-voters: a voter that
// restarts as a read replica votes, and may lead, until a leader has demoted it. See
// docs/decisions/0079-read-replicas.md.

// Autopilot's node types besides raftautopilot.NodeVoter.
const (
	// nodeReadReplica is a read replica without a vote. It does not count toward min_quorum.
	nodeReadReplica raftautopilot.NodeType = "read-replica"
	// nodeVotingReplica is a read replica that is still a voter. Until its demotion it is protected like any voter, so
	// that a forged tag cannot get a failed voter removed.
	nodeVotingReplica raftautopilot.NodeType = "voting-read-replica"
)

// autopilotNodeType returns the type of a server, given the Raft configuration.
func autopilotNodeType(server gossip.Server, peers []consensus.Server) raftautopilot.NodeType {
	switch {
	case !server.NonVoter || failpoint.On(failpoint.PromotedReplica):
		return raftautopilot.NodeVoter
	case isVoter(peers, server.RaftID):
		return nodeVotingReplica
	default:
		return nodeReadReplica
	}
}

func isVoter(peers []consensus.Server, id string) bool {
	return slices.ContainsFunc(peers, func(p consensus.Server) bool { return p.ID == id && p.Voter })
}

func isReplicaState(s *raftautopilot.ServerState) bool {
	return s.Server.NodeType == nodeReadReplica || s.Server.NodeType == nodeVotingReplica
}

// GetNodeTypes implements raftautopilot.Promoter. It keeps the types that KnownServers has assigned.
func (promotionPolicy) GetNodeTypes(*raftautopilot.Config, *raftautopilot.State) map[raft.ServerID]raftautopilot.NodeType {
	return nil
}

// IsPotentialVoter implements raftautopilot.Promoter.
func (promotionPolicy) IsPotentialVoter(t raftautopilot.NodeType) bool { return t != nodeReadReplica }

// nextDemotionStep returns the next change toward a configuration in which no read replica votes: the demotion of one
// healthy replica, if at least minQuorum voters remain and a majority of them is healthy.
//
// A replica that leads demotes nobody, and transfers leadership to a regular voter instead. So if all voters are
// replicas, they all keep their votes.
func nextDemotionStep(s *raftautopilot.State, minQuorum uint) raftautopilot.RaftChanges {
	var replicas, regular []raft.ServerID // healthy voters
	for _, id := range s.Voters {
		switch server := s.Servers[id]; {
		case !server.Health.Healthy:
		case isReplicaState(server):
			replicas = append(replicas, id)
		default:
			regular = append(regular, id)
		}
	}
	switch {
	case len(replicas) == 0 || len(regular) == 0:
		return raftautopilot.RaftChanges{}
	case isReplicaState(s.Servers[s.Leader]):
		return raftautopilot.RaftChanges{Leader: regular[0]}
	case uint(len(s.Voters)) > minQuorum && len(replicas)+len(regular)-1 > (len(s.Voters)-1)/2:
		return raftautopilot.RaftChanges{Demotions: replicas[:1]}
	default:
		return raftautopilot.RaftChanges{}
	}
}

// isListedAsReplica reports whether the roster has the server with the given Raft ID as a read replica.
func isListedAsReplica(servers []gossip.Server, id string) bool {
	return slices.ContainsFunc(servers, func(s gossip.Server) bool { return s.RaftID == id && s.NonVoter })
}

// probeServer reports whether the server with the given Raft ID responds to an RPC within a second, and whether it
// responds as a read replica.
func (s *Server) probeServer(id raft.ServerID) (responds, readReplica bool) {
	if string(id) == s.id {
		return true, s.cfg.ReadReplica
	}
	servers, err := s.raftAndPendingServers()
	if err != nil {
		return false, false
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	for _, p := range servers {
		if p.ID == string(id) {
			addr := cmp.Or(s.roster.ConfirmedAddress(p.ID), p.Address)
			reply, err := peerClient{s.cfg.Pool}.Term(ctx, addr, consensus.TermRequest{})
			responds = err == nil && reply.ID == p.ID // another server may have the address
			return responds, responds && reply.ReadReplica && !failpoint.On(failpoint.PromotedReplica)
		}
	}
	return false, false
}

// handleTerm serves methodTerm. A leader that predates read replicas promotes every healthy non-voter that returns its
// term, so a replica without a vote does not return it to such a server.
func (s *Server) handleTerm(ctx context.Context, req *consensus.TermRequest) (*consensus.TermReply, error) {
	if s.cfg.ReadReplica && !req.KnowsReplicas {
		if peers, _, err := s.node.Configuration(); err != nil || !isVoter(peers, s.id) {
			return nil, failure.New(failure.Conflict, "this server is a read replica and does not vote")
		}
	}
	reply, err := s.node.HandleTerm(ctx, *req)
	reply.ReadReplica = s.cfg.ReadReplica
	return &reply, err
}
