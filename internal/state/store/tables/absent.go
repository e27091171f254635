package tables

import (
	"hash/crc32"
	"sync"
)

// buckets is the number of channels that the absent keys of an index share. With fewer, a new key wakes more readers who wait for
// another one; with more, readers of many different keys use more memory, now at most 1 MiB for each index.
const buckets = 8192

// bucket identifies the absent keys that share a channel.
type bucket struct {
	tree int
	hash uint32
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func bucketOf(x *index, key []byte) bucket {
	return bucket{x.tree, crc32.Checksum(key, castagnoli) % buckets}
}

// absences has the channels of readers who wait for a key that a unique index does not contain. The tree could only give them the
// channel of a node above the key, which every change of a similar key closes: thousands of agents that wait for a service would
// all read again at each change of any service.
type absences struct {
	mu       sync.Mutex
	channels map[bucket]chan struct{}
}

// watchAbsent returns a channel that is closed when key is inserted into an index, also if that has already happened.
func (db *DB) watchAbsent(x *index, key []byte) <-chan struct{} {
	a, b := &db.absent, bucketOf(x, key)
	a.mu.Lock()
	watch := a.channels[b]
	if watch == nil {
		watch = make(chan struct{})
		a.channels[b] = watch
	}
	a.mu.Unlock()
	// A commit stores its trees before it closes channels. So it either closes watch, or its key is found here.
	if _, inserted := (*db.trees.Load())[x.tree].Get(key); inserted {
		return newClosed()
	}
	return watch
}

// notify closes the channels for new keys.
func (a *absences) notify(inserted []bucket) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, b := range inserted {
		if watch := a.channels[b]; watch != nil {
			close(watch)
			delete(a.channels, b)
		}
	}
}

// newClosed returns a closed channel that differs from all others.
func newClosed() <-chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}
