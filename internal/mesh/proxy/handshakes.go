package proxy

import (
	"container/list"
	"log/slog"
	"net"
	"sync"

	"github.com/ctl-sh/ctl/internal/mesh/proxy/relay"
)

// maxHandshakes limits the memory used by incomplete handshakes to about 100 MiB. It exceeds the number of connections
// that a service's clients open at once after a failure.
const maxHandshakes = 4096

// pendingHandshakes lists the accepted connections whose TLS handshake is incomplete, oldest first. Anyone can open
// them, so their number is limited. A handshake takes only milliseconds, so the oldest is reset to make room: silent
// clients cannot lock others out.
type pendingHandshakes struct {
	limit int
	log   *slog.Logger

	mu          sync.Mutex
	open        list.List // of net.Conn
	limitLogged bool
}

// addEvictingOldest adds a connection. The caller must pass the result to remove.
func (h *pendingHandshakes) addEvictingOldest(c net.Conn) *list.Element {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.open.Len() >= h.limit {
		if !h.limitLogged {
			h.log.Warn("too many pending TLS handshakes, closing the oldest connections", "limit", h.limit)
			h.limitLogged = true
		}
		relay.Reset(h.open.Remove(h.open.Front()).(net.Conn))
	}
	return h.open.PushBack(c)
}

// remove removes a connection, unless add has already evicted it.
func (h *pendingHandshakes) remove(e *list.Element) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.open.Remove(e)
	h.limitLogged = h.limitLogged && h.open.Len() >= h.limit/2
}

// closeOldestConn resets the oldest connection. It returns false if there is none.
func (h *pendingHandshakes) closeOldestConn() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	oldest := h.open.Front()
	if oldest != nil {
		relay.Reset(h.open.Remove(oldest).(net.Conn))
	}
	return oldest != nil
}
