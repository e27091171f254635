package gossip

import (
	"cmp"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/gossip/libtext"
)

// Reasons why this agent could not read the messages of another one.
const (
	RefusedOtherKey   = libtext.OtherKey
	RefusedNoKeyHere  = libtext.NoKeyHere
	RefusedNoKeyThere = libtext.NoKeyThere
	RefusedUnreadable = libtext.Unreadable
)

// Reasons why this agent and the one at an address did not join, although they could read each
// other's messages.
const (
	RefusedOtherCluster = "other-cluster"   // the agent belongs to another cluster
	RefusedCopiedData   = "copied-data-dir" // an alive member with another name has this agent's node id
	RefusedNameKept     = "name-kept"       // the previous agent with this name failed recently and may return
)

// maxRefusals limits the number of entries, because any host can cause one.
const maxRefusals = 256

// Refusal counts the messages of one host that this agent refused since its start, because it
// could not read them. Any host that reaches the port can cause one.
type Refusal struct {
	Host   string // IP address of the sender
	Reason string // RefusedOtherKey or another constant
	Count  uint64 // packets and streams
	Last   time.Time
}

// refusals holds the refusals of this agent. If there are too many, the oldest one is deleted.
type refusals struct {
	mu  sync.Mutex
	all map[refusalKey]*Refusal
}

type refusalKey struct{ host, reason string }

func newRefusals() *refusals { return &refusals{all: make(map[refusalKey]*Refusal)} }

// count records a refused message; from is host:port.
func (r *refusals) count(from, reason string, at time.Time) {
	host, _, err := net.SplitHostPort(from)
	if err != nil {
		host = from
	}
	key := refusalKey{host, reason}
	r.mu.Lock()
	defer r.mu.Unlock()
	one := r.all[key]
	if one == nil {
		r.makeRoomLocked()
		one = &Refusal{Host: host, Reason: reason}
		r.all[key] = one
	}
	one.Count++
	one.Last = at
}

func (r *refusals) makeRoomLocked() {
	if len(r.all) < maxRefusals {
		return
	}
	var oldest refusalKey
	var since time.Time
	for key, one := range r.all {
		if since.IsZero() || one.Last.Before(since) {
			oldest, since = key, one.Last
		}
	}
	delete(r.all, oldest)
}

// list returns the refusals, the latest first.
func (r *refusals) list() []Refusal {
	r.mu.Lock()
	defer r.mu.Unlock()
	list := make([]Refusal, 0, len(r.all))
	for _, one := range r.all {
		list = append(list, *one)
	}
	slices.SortFunc(list, func(a, b Refusal) int {
		return cmp.Or(b.Last.Compare(a.Last), cmp.Compare(a.Host, b.Host), cmp.Compare(a.Reason, b.Reason))
	})
	return list
}
