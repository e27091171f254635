package tables

import (
	"hash/crc32"
	"math/bits"
	"sync"
)

// buckets is the number of channels that all absent keys share. With fewer, a new key wakes more readers who wait for another one.
const buckets = 1024

// absences has the channels of readers who wait for a key that a unique index does not contain. The tree could only give them the
// channel of a node above the key, which every change of a similar key closes: thousands of agents that wait for a service would
// all read again at each change of any service.
type absences struct {
	mu       sync.Mutex
	channels [buckets]chan struct{} // nil until a reader asks
	// filled has a bit for each bucket into which the transaction that writes has inserted a new key. It belongs to that transaction.
	filled [buckets / 64]uint64
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func bucketOf(x *index, key []byte) uint32 {
	return crc32.Update(uint32(x.tree), castagnoli, key) % buckets //nolint:gosec // a few hundred trees
}

// watchAbsent returns a channel that is closed when key is inserted into an index, also if that has already happened.
func (db *DB) watchAbsent(x *index, key []byte) <-chan struct{} {
	a, bucket := &db.absent, bucketOf(x, key)
	a.mu.Lock()
	if a.channels[bucket] == nil {
		a.channels[bucket] = make(chan struct{})
	}
	watch := a.channels[bucket]
	a.mu.Unlock()
	// A commit stores its trees before it closes channels. So it either closes watch, or its key is found here.
	if _, inserted := (*db.trees.Load())[x.tree].Get(key); inserted {
		return newClosed()
	}
	return watch
}

// insert records a new key of the transaction that writes.
func (a *absences) insert(x *index, key []byte) {
	bucket := bucketOf(x, key)
	a.filled[bucket/64] |= 1 << (bucket % 64)
}

// notify closes the channels for the new keys of the transaction that writes.
func (a *absences) notify() {
	a.mu.Lock()
	defer a.mu.Unlock()
	for word, set := range a.filled {
		for ; set != 0; set &= set - 1 {
			if watch := &a.channels[word*64+bits.TrailingZeros64(set)]; *watch != nil {
				close(*watch)
				*watch = nil
			}
		}
	}
}

// newClosed returns a closed channel that differs from all others.
func newClosed() <-chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}
