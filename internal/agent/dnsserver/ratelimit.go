package dnsserver

import (
	"hash/maphash"
	"net/netip"
	"sync"
	"time"
)

// rateLimiter limits the queries per second of each client address. Addresses share a fixed number of
// buckets, so that spoofed addresses use no memory; two addresses in the same bucket share its
// rate.
type rateLimiter struct {
	perSecond int
	once      sync.Once
	seed      maphash.Seed
	buckets   [1024]tokenBucket
}

type tokenBucket struct {
	mu        sync.Mutex
	tokens    float64
	updatedAt time.Time
}

// allow reports whether the address may send another query.
func (r *rateLimiter) allow(ip netip.Addr, now time.Time) bool {
	r.once.Do(func() { r.seed = maphash.MakeSeed() })
	b := &r.buckets[maphash.Comparable(r.seed, ip)%uint64(len(r.buckets))]
	b.mu.Lock()
	defer b.mu.Unlock()
	maxCount := float64(r.perSecond)
	if b.updatedAt.IsZero() {
		b.tokens = maxCount
	} else {
		b.tokens = min(maxCount, b.tokens+maxCount*now.Sub(b.updatedAt).Seconds())
	}
	b.updatedAt = now
	if b.tokens < 1 {
		return false
	}
	b.tokens--
	return true
}
