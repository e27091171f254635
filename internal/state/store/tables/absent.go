package tables

import (
	"hash/crc32"
	"sync"
)

// numBuckets is the number of channels that an index's absent keys share. With fewer, a new key wakes more readers that
// wait for another one; with more, readers of many different keys use more memory, now at most 1 MiB for each index.
const numBuckets = 8192

// bucket identifies the absent keys that share a channel.
type bucket struct {
	tree int
	hash uint32
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func bucketOf(x *index, key []byte) bucket {
	return bucket{x.tree, crc32.Checksum(key, castagnoli) % numBuckets}
}

// absentKeyWatches has the channels of readers that wait for a key that a unique index does not contain. The tree could
// only give them the channel of a node above the key, which every change to a similar key closes: thousands of agents
// that wait for a service would all read again whenever any service changes.
type absentKeyWatches struct {
	mu       sync.Mutex
	channels map[bucket]chan struct{}
}

// watchKeyInsertion returns a channel that is closed when key is inserted into an index, even if that has already
// happened.
func (db *DB) watchKeyInsertion(x *index, key []byte) <-chan struct{} {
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
		return newClosedChan()
	}
	return watch
}

// notifyInserted closes the channels for new keys.
func (a *absentKeyWatches) notifyInserted(inserted []bucket) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, b := range inserted {
		if watch := a.channels[b]; watch != nil {
			close(watch)
			delete(a.channels, b)
		}
	}
}

// newClosedChan returns a closed channel that differs from all others.
func newClosedChan() <-chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}
