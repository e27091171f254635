package transport

import (
	"log/slog"
	"net"
	"sync"

	"github.com/ctl-sh/ctl/internal/util/logging"
)

const (
	// maxStreams limits the inbound streams that are open at once. For each of them memberlist
	// may unpack tens of megabytes. An exchange takes milliseconds, so a cluster needs few.
	maxStreams = 64
	// maxStreamsPerHost limits the streams of one host, so that it cannot use up maxStreams.
	maxStreamsPerHost = 16
)

// streamLimit counts the open inbound streams.
type streamLimit struct {
	log *slog.Logger

	mu     sync.Mutex
	open   int
	byHost map[string]int
	logged bool // whether a refused connection was logged since the last time no stream was open
}

// acquire counts a stream of host. It returns false if that would exceed a limit.
func (l *streamLimit) acquire(host string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.open >= maxStreams || l.byHost[host] >= maxStreamsPerHost {
		if !l.logged {
			l.logged = true
			l.log.Warn("too many concurrent gossip connections, rejecting new ones", logging.KeyRemote, host,
				"open", l.open, "open_from_host", l.byHost[host])
		}
		return false
	}
	l.open++
	l.byHost[host]++
	return true
}

// release reverts acquire.
func (l *streamLimit) release(host string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.open--
	if l.byHost[host]--; l.byHost[host] == 0 {
		delete(l.byHost, host)
	}
	if l.open == 0 {
		l.logged = false
	}
}

// countedConn calls closed when the connection is closed.
type countedConn struct {
	net.Conn
	closed func() // does nothing after the first call
}

// Close implements net.Conn.
func (c *countedConn) Close() error {
	defer c.closed()
	return c.Conn.Close()
}
