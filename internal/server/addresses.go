package server

import (
	"sync"

	"github.com/ctl-sh/ctl/internal/gossip"
)

// addresses caches the addresses of the alive servers by Raft id. Raft looks one up for each message, and
// a pool can have thousands of members.
type addresses struct {
	mu    sync.Mutex
	event uint64 // change of the pool at which byID was built
	byID  map[string]string
}

// of returns a function that looks up a server in the pool: it returns host:port of the alive server with a
// Raft id, or "".
func (a *addresses) of(pool *gossip.Pool) func(id string) string {
	return func(id string) string {
		event := pool.Changes().Get()
		a.mu.Lock()
		defer a.mu.Unlock()
		if a.byID == nil || event != a.event {
			a.byID, a.event = map[string]string{}, event
			for _, s := range pool.Servers() {
				if s.Status == gossip.StatusAlive {
					a.byID[s.RaftID] = s.Addr
				}
			}
		}
		return a.byID[id]
	}
}
