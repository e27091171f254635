package raftlog

import (
	"sync"

	"github.com/hashicorp/raft"
)

// Limits for entryCache. Replication usually reads the last one or two batches; for followers that are further behind,
// entries are read from disk.
const (
	recentEntries = 1024
	recentBytes   = 16 << 20
)

// entryCache keeps the newest entries in memory. Unlike raft's LogCache, it also limits their size in
// bytes, and does not change the errors of the log.
type entryCache struct {
	mu        sync.RWMutex
	ring      [recentEntries]raft.Log // by index modulo its length
	low, high uint64                  // the first and last index in the ring; high is 0 if it is empty
	bytes     int
}

func entryBytes(l *raft.Log) int { return len(l.Data) + len(l.Extensions) }

func (r *entryCache) get(index uint64, out *raft.Log) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if r.high == 0 || index < r.low || index > r.high {
		return false
	}
	*out = r.ring[index%recentEntries]
	return true
}

// add adds entries without gaps between them. If there is a gap to the entries in the ring, it
// removes those.
func (r *entryCache) add(logs []*raft.Log) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, l := range logs {
		if r.high == 0 || l.Index != r.high+1 {
			r.clearLocked()
			r.low = l.Index
		}
		if l.Index-r.low >= recentEntries {
			r.evictOldestLocked()
		}
		r.ring[l.Index%recentEntries] = *l
		r.high = l.Index
		r.bytes += entryBytes(l)
		for r.bytes > recentBytes && r.low < r.high {
			r.evictOldestLocked()
		}
	}
}

func (r *entryCache) reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.clearLocked()
}

func (r *entryCache) evictOldestLocked() {
	slot := &r.ring[r.low%recentEntries]
	r.bytes -= entryBytes(slot)
	*slot = raft.Log{}
	r.low++
}

func (r *entryCache) clearLocked() {
	clear(r.ring[:])
	r.low, r.high, r.bytes = 0, 0, 0
}
