package agent

import (
	"cmp"
	"context"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
)

// resyncAfterRestores resynchronizes this agent after each snapshot restore that a server reports, until ctx is
// canceled. Gossip spreads the report and the roster confirms it over RPC, so it can be neither forged nor missed. A
// client agent does the same when it moves to a rebuilt cluster.
//
// Blocking queries need no help: the restore wakes them. Those that wait to retry after an error, such as a token that
// the cluster did not know before the restore, are woken by nextRestoreSignal.
func (a *Agent) resyncAfterRestores(ctx context.Context, ready func()) error {
	ready()
	servers := a.roster
	for cluster := ""; ; {
		_, changed := servers.Changes().Watch()
		current, index := cmp.Or(servers.ClusterID(), cluster), lastRestoreIndex(servers.RespondingServers())
		if rebuilt := cluster != "" && current != cluster; rebuilt || index != 0 && index != a.restored.Get() {
			a.log.Debug("resyncing after a snapshot restore or cluster rebuild",
				"cluster", current, "index", index)
			a.acls.ExpireCache()
			a.restored.Set(index)
			a.services.sync.Resync()
		}
		cluster = current
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}

// clusterID returns the ID of the cluster to which this agent belongs, or "" while it knows none.
func (a *Agent) clusterID() string { return a.rpcIdentity().LocalPeer().Cluster }

func lastRestoreIndex(servers []gossip.Server) (index uint64) {
	for _, s := range servers {
		index = max(index, s.Restored)
	}
	return index
}

// nextRestoreSignal returns a channel that is closed when this agent learns of another restore.
func (a *Agent) nextRestoreSignal() <-chan struct{} {
	_, changed := a.restored.Watch()
	return changed
}
