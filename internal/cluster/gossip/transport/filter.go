package transport

import (
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/util/watchable"
)

const (
	// blockTime is how long an address stays blocked after its last Block.
	blockTime = 2 * time.Minute
	// maxBlocked limits the number of blocked addresses, because any host can cause one.
	maxBlocked = 16384
)

// Filter selects the addresses with which an agent exchanges messages. The zero Filter allows all. It is safe for
// concurrent use.
type Filter struct {
	isolated watchable.Value[time.Time] // since when; zero if the agent is not isolated

	mu      sync.Mutex
	blocked map[string]time.Time // gossip address (host:port) to the expiry of its block
}

// Block drops the messages from and to a gossip address (host:port) for two minutes.
func (f *Filter) Block(addr string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := time.Now()
	if len(f.blocked) >= maxBlocked {
		for other, end := range f.blocked {
			if now.After(end) {
				delete(f.blocked, other)
			}
		}
		if len(f.blocked) >= maxBlocked {
			return
		}
	}
	if f.blocked == nil {
		f.blocked = make(map[string]time.Time)
	}
	f.blocked[addr] = now.Add(blockTime)
}

// Unblock removes the block on an address.
func (f *Filter) Unblock(addr string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.blocked, addr)
}

// Allows reports whether messages may be sent to an address and received from it.
func (f *Filter) Allows(addr string) bool {
	if f.IsIsolated() {
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.blocked) == 0 {
		return true
	}
	end, blocked := f.blocked[addr]
	return !blocked || time.Now().After(end)
}

// Isolate drops all messages in both directions, except those of this agent's own joins.
func (f *Filter) Isolate() {
	f.isolated.Update(func(since time.Time) time.Time {
		if since.IsZero() {
			return time.Now()
		}
		return since
	})
}

// EndIsolation reverts Isolate.
func (f *Filter) EndIsolation() {
	if f.IsIsolated() {
		f.isolated.Set(time.Time{})
	}
}

// IsIsolated reports whether this agent is isolated.
func (f *Filter) IsIsolated() bool { return !f.isolated.Get().IsZero() }

// IsolatedSince holds the time at which the isolation began; it is zero if there is none.
func (f *Filter) IsolatedSince() *watchable.Value[time.Time] { return &f.isolated }
