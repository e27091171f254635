package transport

import (
	"net"
	"net/netip"
	"sync"
	"time"
)

const (
	// maxHeard limits the number of hosts, because packets can have any source address.
	maxHeard = 16384
	// heardKept is the age at which an entry may be deleted to make room.
	heardKept = 10 * time.Minute
)

// lastHeard records when the last packet of each host arrived, whatever its content. This shows
// that one direction of the network works: a ping without an answer may have been lost in either.
type lastHeard struct {
	mu   sync.Mutex
	last map[netip.Addr]time.Time
}

// record stores the arrival of a packet. New hosts are ignored while there is no room.
func (h *lastHeard) record(from net.Addr, at time.Time) {
	udp, ok := from.(*net.UDPAddr)
	if !ok {
		return
	}
	host := udp.AddrPort().Addr().Unmap().WithZone("")
	h.mu.Lock()
	defer h.mu.Unlock()
	if _, known := h.last[host]; !known && len(h.last) >= maxHeard {
		for other, last := range h.last {
			if at.Sub(last) > heardKept {
				delete(h.last, other)
			}
		}
		if len(h.last) >= maxHeard {
			return
		}
	}
	if h.last == nil {
		h.last = make(map[netip.Addr]time.Time)
	}
	h.last[host] = at
}

// from returns when the last packet of host arrived, and false if there was none.
func (h *lastHeard) from(host netip.Addr) (time.Time, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	at, ok := h.last[host.Unmap().WithZone("")]
	return at, ok
}
