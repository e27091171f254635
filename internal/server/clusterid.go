package server

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/consensus"
	"github.com/ctl-sh/ctl/internal/state/clusterinfo"
	"github.com/ctl-sh/ctl/internal/state/ratelimit"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// peersInterval is how often a server updates whether its cluster has other servers.
const peersInterval = 10 * time.Second

// propagateClusterInfo propagates the cluster ID from the log to this server's identity and to gossip, and publishes
// restores and changes of the rate limits. It retries if the identity file cannot be written, for example because the
// disk is full. It fails if the log belongs to a different cluster than the server.
func (s *Server) propagateClusterInfo(ctx context.Context, ready func()) error {
	ready()
	for ctx.Err() == nil {
		ws := store.WatchSet{}
		tx, abandoned := s.db.Read()
		ws.Add(abandoned)
		info, err := clusterinfo.Get(ws, tx)
		if err != nil {
			return err
		}
		if err := s.persistClusterMembership(info.ID); failure.Is(err, failure.Conflict) {
			return fmt.Errorf("the Raft log and this server belong to different clusters: %w", err)
		} else if err != nil {
			s.log.Warn("failed to write the server identity file, will retry", "error", err)
		}
		id, changed := s.cfg.Identity.Value().Watch()
		if err := s.cfg.LAN.SetClusterID(id.Cluster); err != nil {
			s.log.Debug("failed to publish the cluster ID, will retry", "error", err)
		}
		if err := s.cfg.LAN.SetVoters(info.Voters); err != nil {
			s.log.Debug("failed to publish the voter count, will retry", "error", err)
		}
		if err := s.cfg.LAN.SetRestoredIndex(store.RestoreIndex(tx)); err != nil {
			s.log.Debug("failed to publish the last restore index, will retry", "error", err)
		}
		_, limits, err := ratelimit.List(ws, tx, 0)
		if err != nil {
			return err
		}
		if err := s.cfg.LAN.SetLimitsIndex(limits.Index); err != nil {
			s.log.Debug("failed to publish the index of the rate limits, will retry", "error", err)
		}
		if s.cfg.WAN != nil {
			if err := s.cfg.WAN.SetClusterID(id.Cluster); err != nil {
				s.log.Debug("failed to publish the cluster ID to other datacenters, will retry", "error", err)
			}
		}
		ws.Add(changed)
		wait, cancel := context.WithTimeout(ctx, peersInterval)
		_ = ws.WatchCtx(wait) // the loop checks everything again, whatever changed
		cancel()
	}
	return nil
}

// persistClusterMembership stores the cluster ID, unless it is empty, and whether the cluster has other servers that
// could become the leader and restore this server's log.
func (s *Server) persistClusterMembership(clusterID string) error {
	if clusterID != "" {
		if err := s.cfg.Identity.Join(clusterID, true); err != nil {
			return err
		}
	}
	peers, _, err := s.node.Configuration()
	if err != nil || len(peers) == 0 {
		return nil // Raft is starting
	}
	servers := s.Servers()
	return s.cfg.Identity.SetHasPeers(slices.ContainsFunc(peers, func(p consensus.Server) bool {
		return p.ID != s.id && (p.Voter || !isListedAsReplica(servers, p.ID))
	}))
}

// votersInterval is how often the leader compares the number of voters with the recorded one.
const votersInterval = 2 * time.Second

// trackMaxVoterCount is the leader task that records the largest number of voters, so that a cluster that has grown and
// then lost servers is not mistaken for a complete one.
func (s *Server) trackMaxVoterCount(ctx context.Context) error {
	for {
		tx, _ := s.db.Read()
		info, err := clusterinfo.Get(nil, tx)
		if err != nil {
			return err
		}
		peers, _, err := s.node.Configuration()
		if err != nil {
			return err
		}
		n := uint64(0)
		for _, p := range peers {
			if p.Voter {
				n++
			}
		}
		if n > info.Voters && n > uint64(s.cfg.BootstrapExpect) {
			// Older servers do not support the command; then it is sent after their upgrade.
			if _, err := s.Apply(ctx, clusterinfo.TypeResize, &clusterinfo.Resize{Voters: n}); err != nil && !failure.Is(err, failure.Unsupported) {
				return err
			}
		}
		if !backoff.Sleep(ctx, votersInterval) {
			return nil
		}
	}
}

// resetWhenSuperseded restarts this server as a new one if its cluster was recovered from raft/peers.json without it.
// Its log is kept in another directory, because it may have writes that the cluster has lost.
func (s *Server) resetWhenSuperseded(ctx context.Context, ready func()) error {
	ready()
	select {
	case <-s.cfg.Identity.Superseded():
	case <-ctx.Done():
		return nil
	}
	s.log.Warn("cluster was recovered from a raft/peers.json file that omits this server; rejoining as a new server and replicating all data")
	if err := s.node.Abandon(ctx, "superseded", func() error { return nil }); ctx.Err() == nil {
		return err
	}
	return nil
}
