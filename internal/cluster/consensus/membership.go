package consensus

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"strconv"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Server is a member of the raft configuration.
type Server struct {
	ID      string
	Address string
	Voter   bool
}

// HasState reports whether this server has entries of a cluster's log, or had some and lost them.
// Such a server must not bootstrap a cluster.
func (n *Node) HasState() bool {
	r := n.run.Load()
	return r != nil && (r.raft.LastIndex() > 0 || r.elections.probation.Load() != nil)
}

// Bootstrap starts a cluster with these servers, which must include this one. It may be called on each of them with the
// same list. The voter with the lowest ID starts an election immediately, so that the servers do not compete. Bootstrap
// fails with Conflict on a server that has state.
func (n *Node) Bootstrap(servers []Server) error {
	r, err := n.currentRunState()
	if err != nil {
		return err
	}
	if r.elections.probation.Load() != nil {
		return failure.Newf(failure.Conflict, "bootstrap: %w", errProbation)
	}
	if err := r.raft.BootstrapCluster(toRaftConfiguration(servers)).Error(); err != nil {
		kind := failure.Invalid
		if errors.Is(err, raft.ErrCantBootstrap) {
			kind = failure.Conflict
		}
		return failure.Newf(kind, "bootstrap: %w", err)
	}
	if n.cfg.ID == lowestVoterID(servers) {
		r.transport.startElection(n.cfg.ID, n.stopped)
	}
	return nil
}

func lowestVoterID(servers []Server) string {
	lowest := ""
	for _, s := range servers {
		if s.Voter && (lowest == "" || s.ID < lowest) {
			lowest = s.ID
		}
	}
	return lowest
}

// Configuration returns the newest configuration that this server knows, in raft's order, and the
// index of the newest configuration that it has applied. During a change the two may differ.
func (n *Node) Configuration() ([]Server, uint64, error) {
	r, err := n.currentRunState()
	if err != nil {
		return nil, 0, err
	}
	f := r.raft.GetConfiguration()
	if err := f.Error(); err != nil {
		return nil, 0, err
	}
	return serversFromRaft(f.Configuration()), r.machine.configurationIndex.Load(), nil
}

// AddVoter adds a server as a voter, makes an existing server a voter, or changes its address. It
// works only on the leader, and returns after the change was committed.
func (n *Node) AddVoter(ctx context.Context, id, address string) error {
	return n.changeMembership(ctx, "add voter "+id, func(r *raft.Raft, limit time.Duration) raft.Future {
		return r.AddVoter(raft.ServerID(id), raft.ServerAddress(address), 0, limit)
	})
}

// AddNonvoter adds a server that receives the log but has no vote, or changes its address. It works
// only on the leader, and returns after the change was committed.
func (n *Node) AddNonvoter(ctx context.Context, id, address string) error {
	return n.changeMembership(ctx, "add non-voter "+id, func(r *raft.Raft, limit time.Duration) raft.Future {
		return r.AddNonvoter(raft.ServerID(id), raft.ServerAddress(address), 0, limit)
	})
}

// DemoteVoter removes the vote of a server. It works only on the leader, and returns after the
// change was committed.
func (n *Node) DemoteVoter(ctx context.Context, id string) error {
	return n.changeMembership(ctx, "demote voter "+id, func(r *raft.Raft, limit time.Duration) raft.Future {
		return r.DemoteVoter(raft.ServerID(id), 0, limit)
	})
}

// RemoveServer removes a server. A leader that removes itself steps down. RemoveServer works only
// on the leader, and returns after the change was committed.
func (n *Node) RemoveServer(ctx context.Context, id string) error {
	return n.changeMembership(ctx, "remove server "+id, func(r *raft.Raft, limit time.Duration) raft.Future {
		return r.RemoveServer(raft.ServerID(id), 0, limit)
	})
}

func (n *Node) changeMembership(ctx context.Context, operation string, do func(*raft.Raft, time.Duration) raft.Future) error {
	r, err := n.currentRunState()
	if err != nil {
		return err
	}
	return classifyMembershipError(operation, awaitFutureThen(ctx, r.raftDone, do(r.raft, capTimeoutToDeadline(ctx, n.cfg.EnqueueTimeout)), func() {}))
}

// Snapshot takes a snapshot now. If nothing has changed since the last one, it does nothing.
func (n *Node) Snapshot(ctx context.Context) error {
	r, err := n.currentRunState()
	if err != nil {
		return err
	}
	err = r.snapshots.takeSnapshot(ctx)
	if err == nil || errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return nil
	}
	return fmt.Errorf("take snapshot: %w", err)
}

// Reload changes the settings that can change at run time. If they contradict each other or the leader lease, which
// only a restart changes, it fails with Invalid and changes nothing.
func (n *Node) Reload(c Reloadable) error {
	r, err := n.currentRunState()
	if err != nil {
		return err
	}
	if n.cfg.Dir == "" {
		c.TrailingLogs = min(c.TrailingLogs, memoryTrailing)
	}
	err = r.raft.ReloadConfig(raft.ReloadableConfig{
		TrailingLogs:      c.TrailingLogs,
		SnapshotInterval:  c.SnapshotInterval,
		SnapshotThreshold: c.SnapshotThreshold,
		HeartbeatTimeout:  c.HeartbeatTimeout,
		ElectionTimeout:   c.ElectionTimeout,
	})
	if err != nil {
		return failure.Newf(failure.Invalid, "reload raft settings: %w", err)
	}
	return nil
}

// LastContact returns the time since the last message from the leader: 0 on the leader, and the
// largest Duration if there was no message.
func (n *Node) LastContact() time.Duration {
	r := n.run.Load()
	if r == nil {
		return math.MaxInt64
	}
	if n.leadership.Get().IsLeader {
		return 0
	}
	last := r.raft.LastContact()
	if last.IsZero() {
		return math.MaxInt64
	}
	return time.Since(last)
}

// Stats returns raft's state as text, with the names that Consul uses. applied_index is the index
// that the state machine has applied, not only received. Stats is empty before Run is ready.
func (n *Node) Stats() map[string]string {
	r := n.run.Load()
	if r == nil {
		return map[string]string{}
	}
	s := maps.Clone(r.raft.Stats())
	s["applied_index"] = strconv.FormatUint(n.cfg.Machine.AppliedIndex(), 10)
	if at := r.recovery.restored; at != nil && s["last_snapshot_index"] == strconv.FormatUint(at.Index, 10) {
		s["last_snapshot_index"] = strconv.FormatUint(r.recovery.snapshot.Index, 10)
		s["last_snapshot_term"] = strconv.FormatUint(r.recovery.snapshot.Term, 10)
	}
	return s
}
