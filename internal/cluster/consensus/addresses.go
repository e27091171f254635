package consensus

import (
	"time"

	"github.com/hashicorp/raft"
)

// gossipTime is how long after the start gossip may not know all servers.
const gossipTime = 15 * time.Second

// addresses returns the current addresses of servers, because those in the Raft configuration may
// be outdated. Safe for any number of goroutines.
type addresses struct {
	now     func(id string) string // see Config.Address; may be nil
	servers func() []raft.Server   // the Raft configuration
	began   time.Time
}

func newAddresses(now func(id string) string, servers func() []raft.Server) *addresses {
	return &addresses{now: now, servers: servers, began: time.Now()}
}

// of returns the current address of a server. If gossip does not know it, that is the configured
// one.
func (a *addresses) of(id raft.ServerID, configured raft.ServerAddress) raft.ServerAddress {
	if a.now != nil {
		if now := a.now(string(id)); now != "" {
			return raft.ServerAddress(now)
		}
	}
	return configured
}

// dial returns the address of a server in the form for the stream layer, id@host:port.
func (a *addresses) dial(id raft.ServerID, configured raft.ServerAddress) raft.ServerAddress {
	return raft.ServerAddress(id) + "@" + a.of(id, configured)
}

// known returns the address of a server from gossip, "" if it is unknown. Shortly after the start
// it uses the Raft configuration if gossip does not know the server. Later it does not, because a
// server that gossip does not know may have a new address.
func (a *addresses) known(id string) string {
	if now := a.now(id); now != "" || time.Since(a.began) > gossipTime {
		return now
	}
	for _, s := range a.servers() {
		if s.ID == raft.ServerID(id) {
			return string(s.Address)
		}
	}
	return ""
}
