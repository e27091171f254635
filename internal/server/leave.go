package server

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/cluster/consensus"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// leaver removes this server from the cluster without interrupting clients.
type leaver struct {
	id       string // Raft ID
	log      *slog.Logger
	node     *consensus.Node
	lan, wan *gossip.Pool                                     // wan may be nil
	servers  func() ([]consensus.Server, error)               // see [Server.raftAndPendingServers]
	probe    func(raft.ServerID) (responds, readReplica bool) // see [Server.probeServer]
}

// transferTimeout bounds how long a stopping leader tries to transfer leadership.
const transferTimeout = 2 * time.Second

// transferLeadership makes another server the leader before this one leaves, so that writes do not wait
// for an election.
func (d *leaver) transferLeadership() {
	if !d.node.Leadership().Get().IsLeader {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), transferTimeout)
	defer cancel()
	if err := d.node.TransferLeadership(ctx, ""); err != nil {
		d.log.Info("failed to transfer leadership; the remaining servers will elect a leader", "error", err)
	}
}

// removalTimeout bounds how long a leaving server waits for its removal from Raft.
const removalTimeout = 15 * time.Second

// successorTimeout bounds how long the last voter waits for another server to be promoted before it leaves: autopilot's
// stabilization time plus a few of its rounds.
const successorTimeout = time.Minute

// awaitAnotherVoter returns once another server is a voter, or if no other server responds. After successorTimeout, or
// if the others are read replicas, it fails with failure.Conflict: the remaining servers would have the data, but could
// not elect a leader.
func (d *leaver) awaitAnotherVoter(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, successorTimeout)
	defer cancel()
	for {
		servers, err := d.servers()
		if err != nil {
			return err
		}
		if wait, err := needsSuccessor(servers, d.id, d.probe); !wait {
			return err
		}
		if !backoff.Sleep(ctx, 200*time.Millisecond) {
			return failure.Newf(failure.Conflict, "cannot leave: this server is the only voter, and no other server was "+
				"promoted within %v; try again when `ctl operator raft list-peers` shows another voter", successorTimeout)
		}
	}
}

// needsSuccessor reports whether leavingID is the only voter and a responsive non-voter will be promoted. It fails if
// leavingID is the only voter and only read replicas respond.
func needsSuccessor(servers []consensus.Server, leavingID string, probe func(raft.ServerID) (bool, bool)) (bool, error) {
	votes := slices.DeleteFunc(slices.Clone(servers), func(p consensus.Server) bool { return !p.Voter })
	if len(votes) != 1 || votes[0].ID != leavingID {
		return false, nil
	}
	var err error
	for _, p := range servers {
		if p.ID == leavingID {
			continue
		}
		if responds, readReplica := probe(raft.ServerID(p.ID)); readReplica {
			err = failure.New(failure.Conflict, "cannot leave: this server is the only voter, and the other servers are "+
				"read replicas; add a server without read_replica, or stop the read replicas first")
		} else if responds {
			return true, nil
		}
	}
	return false, err
}

// leaveCluster implements [Server.Leave].
func (d *leaver) leaveCluster(ctx context.Context) error {
	if err := d.awaitAnotherVoter(ctx); err != nil {
		return err
	}
	voters, _, _ := d.node.Configuration() // none if Raft is not running
	peers := len(voters)
	if peers > 1 {
		d.transferLeadership()
	}
	// Each pool takes seconds to broadcast the leave.
	var (
		leaving sync.WaitGroup
		wanErr  error
	)
	if d.wan != nil {
		leaving.Go(func() { wanErr = d.wan.Leave(ctx) })
	}
	err := d.lan.Leave(ctx)
	leaving.Wait()
	if peers > 1 {
		d.awaitRaftRemoval(ctx)
	}
	return errors.Join(wanErr, err)
}

// awaitRaftRemoval returns once this server is no longer in the Raft configuration.
func (d *leaver) awaitRaftRemoval(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, removalTimeout)
	defer cancel()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for {
		servers, _, err := d.node.Configuration()
		if err != nil || !slices.ContainsFunc(servers, func(p consensus.Server) bool { return p.ID == d.id }) {
			return
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			d.log.Warn("the leader has not removed this server from the Raft configuration yet", "waited", removalTimeout)
			return
		}
	}
}
