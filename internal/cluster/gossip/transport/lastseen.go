package transport

import (
	"net"
	"net/netip"
	"sync"
	"time"
)

const (
	// maxTrackedHosts limits the number of hosts, because packets can have any source address.
	maxTrackedHosts = 16384
	// lastSeenTTL is the age at which an entry can be evicted.
	lastSeenTTL = 10 * time.Minute
)

// lastSeenTracker records when the last packet from each host arrived, whatever its content. This shows that one
// direction of the network works: a ping without a response may have been lost in either.
type lastSeenTracker struct {
	mu   sync.Mutex
	last map[netip.Addr]time.Time
}

// recordPacket stores a packet's arrival time. New hosts are ignored while the table is full.
func (h *lastSeenTracker) recordPacket(from net.Addr, at time.Time) {
	udp, ok := from.(*net.UDPAddr)
	if !ok {
		return
	}
	host := udp.AddrPort().Addr().Unmap().WithZone("")
	h.mu.Lock()
	defer h.mu.Unlock()
	if _, known := h.last[host]; !known && len(h.last) >= maxTrackedHosts {
		for other, last := range h.last {
			if at.Sub(last) > lastSeenTTL {
				delete(h.last, other)
			}
		}
		if len(h.last) >= maxTrackedHosts {
			return
		}
	}
	if h.last == nil {
		h.last = make(map[netip.Addr]time.Time)
	}
	h.last[host] = at
}

// lastPacketFrom returns when the last packet of host arrived, and false if there was none.
func (h *lastSeenTracker) lastPacketFrom(host netip.Addr) (time.Time, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	at, ok := h.last[host.Unmap().WithZone("")]
	return at, ok
}
