package gossip

import (
	"cmp"
	"net"
	"slices"
	"sync"
	"time"
)

// maxRejections limits the number of entries, because any host can cause one.
const maxRejections = 256

// Rejection counts the messages from one host that this agent has rejected since startup because it could not read
// them. Any host that can reach the port can cause one.
type Rejection struct {
	Host   string // IP address of the sender
	Reason string // api.RejectedOtherKey or another constant
	Count  uint64 // packets and streams
	Last   time.Time
}

// rejectionTracker holds this agent's rejections. If there are too many, the oldest one is evicted.
type rejectionTracker struct {
	mu  sync.Mutex
	all map[rejectionKey]*Rejection
}

type rejectionKey struct{ host, reason string }

func newRejectionTracker() *rejectionTracker {
	return &rejectionTracker{all: make(map[rejectionKey]*Rejection)}
}

// record counts a rejected message; from is host:port.
func (r *rejectionTracker) record(from, reason string, at time.Time) {
	host, _, err := net.SplitHostPort(from)
	if err != nil {
		host = from
	}
	key := rejectionKey{host, reason}
	r.mu.Lock()
	defer r.mu.Unlock()
	one := r.all[key]
	if one == nil {
		r.evictOldestIfFullLocked()
		one = &Rejection{Host: host, Reason: reason}
		r.all[key] = one
	}
	one.Count++
	one.Last = at
}

func (r *rejectionTracker) evictOldestIfFullLocked() {
	if len(r.all) < maxRejections {
		return
	}
	var oldest rejectionKey
	var since time.Time
	for key, one := range r.all {
		if since.IsZero() || one.Last.Before(since) {
			oldest, since = key, one.Last
		}
	}
	delete(r.all, oldest)
}

// list returns the rejections, the latest first.
func (r *rejectionTracker) list() []Rejection {
	r.mu.Lock()
	defer r.mu.Unlock()
	list := make([]Rejection, 0, len(r.all))
	for _, one := range r.all {
		list = append(list, *one)
	}
	slices.SortFunc(list, func(a, b Rejection) int {
		return cmp.Or(b.Last.Compare(a.Last), cmp.Compare(a.Host, b.Host), cmp.Compare(a.Reason, b.Reason))
	})
	return list
}
