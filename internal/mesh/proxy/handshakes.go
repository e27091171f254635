package proxy

import (
	"container/list"
	"log/slog"
	"net"
	"sync"

	"github.com/ctl-sh/ctl/internal/mesh/proxy/relay"
)

// maxHandshakes limits the memory for connections without a complete handshake, to about 100 MiB. It is more than the number
// of connections that a service's clients open at once after a failure.
const maxHandshakes = 4096

// handshakes contains the accepted connections whose TLS handshake is not complete, the oldest first. Any client can open them,
// so their number is limited. Because a handshake takes only milliseconds, the oldest one is reset for a new one: clients that
// send nothing do not keep others out.
type handshakes struct {
	limit int
	log   *slog.Logger

	mu   sync.Mutex
	open list.List // of net.Conn
	// full is whether the limit has been logged.
	full bool
}

// begin adds a connection. The caller must call end with the result.
func (h *handshakes) begin(c net.Conn) *list.Element {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.open.Len() >= h.limit {
		if !h.full {
			h.log.Warn("too many clients do not complete the TLS handshake; closing the oldest connections", "limit", h.limit)
			h.full = true
		}
		relay.Reset(h.open.Remove(h.open.Front()).(net.Conn))
	}
	return h.open.PushBack(c)
}

// end removes a connection, unless begin has removed it for another one.
func (h *handshakes) end(e *list.Element) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.open.Remove(e)
	h.full = h.full && h.open.Len() >= h.limit/2
}

// resetOldest resets the oldest connection. It returns false if there is none.
func (h *handshakes) resetOldest() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	oldest := h.open.Front()
	if oldest != nil {
		relay.Reset(h.open.Remove(oldest).(net.Conn))
	}
	return oldest != nil
}
