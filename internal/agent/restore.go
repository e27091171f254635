package agent

import (
	"context"

	"github.com/ctl-sh/ctl/internal/gossip"
)

// followRestores resynchronizes this agent after each snapshot restore that a server reports, until ctx ends. Gossip spreads
// the report and the roster confirms it over RPC, so it can be neither forged nor missed.
//
// Blocking queries need no help: the restore ends them. Those that wait to retry an error, such as a token that the cluster
// did not know before the restore, are woken by nextRestore.
func (a *Agent) followRestores(ctx context.Context, ready func()) error {
	ready()
	servers := a.back.Roster()
	for {
		_, changed := servers.Changes().Watch()
		if index := lastRestore(servers.Responding()); index != 0 && index != a.restored.Get() {
			a.log.Debug("resynchronizing with a restored snapshot", "index", index)
			a.access.ExpireCache()
			a.restored.Set(index)
			a.services.sync.Resync()
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}

func lastRestore(servers []gossip.Server) (index uint64) {
	for _, s := range servers {
		index = max(index, s.Restored)
	}
	return index
}

// nextRestore returns a channel that is closed when this agent learns of another restore.
func (a *Agent) nextRestore() <-chan struct{} {
	_, changed := a.restored.Watch()
	return changed
}
