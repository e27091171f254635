package consensus

import (
	"time"

	"github.com/hashicorp/raft"
)

// gossipWarmup is how long after startup gossip may not know all servers yet.
const gossipWarmup = 15 * time.Second

// addressResolver resolves the current addresses of servers, because those in the Raft configuration may be stale. It
// is safe for concurrent use.
type addressResolver struct {
	lookup  func(id string) string // see Config.Address; may be nil
	servers func() []raft.Server   // the Raft configuration
	started time.Time
}

func newAddressResolver(lookup func(id string) string, servers func() []raft.Server) *addressResolver {
	return &addressResolver{lookup: lookup, servers: servers, started: time.Now()}
}

// gossipAddressOr returns a server's address from gossip, or the configured one if gossip does not know it.
func (a *addressResolver) gossipAddressOr(id raft.ServerID, fallback raft.ServerAddress) raft.ServerAddress {
	if a.lookup != nil {
		if lookup := a.lookup(string(id)); lookup != "" {
			return raft.ServerAddress(lookup)
		}
	}
	return fallback
}

// idQualifiedAddress returns a server's address in the stream layer's format, id@host:port.
func (a *addressResolver) idQualifiedAddress(id raft.ServerID, configured raft.ServerAddress) raft.ServerAddress {
	return raft.ServerAddress(id) + "@" + a.gossipAddressOr(id, configured)
}

// expectedSenderAddress returns a server's address from gossip, or "" if it is unknown. During gossipWarmup it falls
// back to the Raft configuration. Later it does not, because a server unknown to gossip may have a new address.
func (a *addressResolver) expectedSenderAddress(id string) string {
	if lookup := a.lookup(id); lookup != "" || time.Since(a.started) > gossipWarmup {
		return lookup
	}
	for _, s := range a.servers() {
		if s.ID == raft.ServerID(id) {
			return string(s.Address)
		}
	}
	return ""
}
