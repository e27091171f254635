package raftlog

import (
	"sync"

	"github.com/hashicorp/raft"
)

// The limits of recent. Replication usually reads the last one or two batches; for followers that
// are further behind, entries are read from disk.
const (
	recentEntries = 1024
	recentBytes   = 16 << 20
)

// recent keeps the newest entries in memory. Unlike raft's LogCache, it also limits their size in
// bytes, and does not change the errors of the log.
type recent struct {
	mu        sync.RWMutex
	ring      [recentEntries]raft.Log // by index modulo its length
	low, high uint64                  // the first and last index in the ring; high is 0 if it is empty
	bytes     int
}

func entryBytes(l *raft.Log) int { return len(l.Data) + len(l.Extensions) }

func (r *recent) get(index uint64, out *raft.Log) bool {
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
func (r *recent) add(logs []*raft.Log) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, l := range logs {
		if r.high == 0 || l.Index != r.high+1 {
			r.empty()
			r.low = l.Index
		}
		if l.Index-r.low >= recentEntries {
			r.dropLow()
		}
		r.ring[l.Index%recentEntries] = *l
		r.high = l.Index
		r.bytes += entryBytes(l)
		for r.bytes > recentBytes && r.low < r.high {
			r.dropLow()
		}
	}
}

func (r *recent) reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.empty()
}

// dropLow removes the oldest entry. mu is held for dropLow and empty.
func (r *recent) dropLow() {
	slot := &r.ring[r.low%recentEntries]
	r.bytes -= entryBytes(slot)
	*slot = raft.Log{}
	r.low++
}

func (r *recent) empty() {
	clear(r.ring[:])
	r.low, r.high, r.bytes = 0, 0, 0
}
