package server

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/identity"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/state"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failpoint"
)

// A server creates a cluster of its own if it finds no other one in time. If it finds another cluster
// later, while its own has no other server and no data, it abandons its own cluster and joins the
// other one as a new server.

// otherClusterRetryInterval is the time between two attempts to reach the servers of another cluster.
const otherClusterRetryInterval = 5 * time.Second

// switchToDiscoveredClusters waits until gossip finds another cluster and switches to it if possible, until ctx is
// canceled.
func (s *Server) switchToDiscoveredClusters(ctx context.Context, ready func()) error {
	ready()
	for logged := ""; ctx.Err() == nil; {
		others, changed := s.cfg.LAN.ForeignServers().Watch()
		retry, err := s.abandonForOtherCluster(ctx, others)
		if err != nil && err.Error() != logged {
			logged = err.Error()
			s.log.Warn("discovered another cluster, not merging with it", "server", others[0].Name, "address", others[0].Addr,
				"cluster", identity.ShortClusterID(others[0].ClusterID), "error", err)
		}
		if retry {
			backoff.SleepUntilSignal(ctx, changed, otherClusterRetryInterval)
			continue
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return nil
}

// abandonForOtherCluster abandons this server's cluster and joins that of foreignServers. It does nothing if there is
// no other cluster, or if the other server abandons its own instead. It fails if this server's cluster must be kept or
// the other servers do not respond; retry is true in the second case.
func (s *Server) abandonForOtherCluster(ctx context.Context, foreignServers []gossip.Server) (retry bool, err error) {
	localCluster := s.cfg.Identity.Get().Cluster
	if localCluster == "" || len(foreignServers) == 0 || foreignServers[0].ClusterID == localCluster {
		return false, nil
	}
	if err := s.checkClusterEmpty(); err != nil {
		return false, err
	}
	for _, other := range foreignServers {
		if other.ClusterID == localCluster {
			continue
		}
		callCtx, cancel := context.WithTimeout(ctx, rpcTimeout)
		response, callErr := s.fetchForeignBootstrapStatus(callCtx, other)
		cancel()
		if callErr == nil && response.Starting {
			callErr = fmt.Errorf("server %s is still starting", other.Name)
		}
		if callErr != nil {
			err = callErr
			continue
		}
		if !response.HasState || !response.Keep && localCluster > other.ClusterID {
			return false, nil // the other server abandons its cluster
		}
		s.log.Warn("joining another cluster because this server's cluster has no data and no other servers",
			"cluster", identity.ShortClusterID(localCluster), "other_cluster", identity.ShortClusterID(other.ClusterID), "address", other.Addr)
		s.nextJoinAddress.Store(&other.GossipAddr)
		return false, s.node.Abandon(ctx, "abandoned", s.checkClusterEmpty)
	}
	return true, err
}

// fetchForeignBootstrapStatus requests the state of a server that gossip reports in another cluster. The connection
// names that cluster, so a server rejects it if the report is false.
func (s *Server) fetchForeignBootstrapStatus(ctx context.Context, other gossip.Server) (*bootstrapResponse, error) {
	pool := s.cfg.Pool.WithIdentity(identity.Peer{Server: s.id, Cluster: other.ClusterID, Strict: true})
	defer func() { _ = pool.Close() }() // there are no pending calls
	return rpc.Call(ctx, pool, other.Addr, methodBootstrap, &bootstrapRequest{Proposer: s.id})
}

// NextJoinAddresses returns the gossip address to join after this server has abandoned its cluster, and nil if it has
// not.
func (s *Server) NextJoinAddresses() []string {
	if next := s.nextJoinAddress.Load(); next != nil {
		return []string{*next}
	}
	return nil
}

// checkClusterEmpty fails if this server's cluster has other servers or data, and must therefore be kept.
func (s *Server) checkClusterEmpty() error {
	peers, _, err := s.node.Configuration()
	if err != nil {
		return err
	}
	if len(peers) != 1 || peers[0].ID != s.id {
		return fmt.Errorf("this server's cluster has %d servers", len(peers))
	}
	if failpoint.On(failpoint.LooseAbandon) {
		return nil
	}
	tx, _ := s.db.Read()
	for _, m := range state.Modules() {
		for _, t := range m.Tables {
			table := t.Schema.Name
			if initialModules[m.Name] || derivedTables[table] {
				continue
			}
			rows, err := tx.Get(table, store.IndexID)
			if err != nil {
				return err
			}
			for row := rows.Next(); row != nil; row = rows.Next() {
				if acl.IsBuiltIn(row) {
					continue
				}
				if n, ok := row.(*catalog.Node); !ok || !strings.EqualFold(n.Node, s.cfg.NodeName) {
					return fmt.Errorf("this server's cluster has data (table %s)", table)
				}
			}
		}
	}
	return nil
}

// initialModules are the modules whose tables every new cluster fills itself. Rows of other modules are
// data, except those of derivedTables, which are derived from other rows.
var (
	initialModules = map[string]bool{"autopilot": true, "ca": true, "cluster": true, "coordinate": true, "lineage": true}
	derivedTables  = map[string]bool{
		catalog.TableServices: true, catalog.TableChecks: true, catalog.TableHeads: true, catalog.TableRemoved: true,
		kv.TableTombstones: true, kv.TableRetention: true,
	}
)
