package consensus

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// dialTimeout bounds an attempt to connect. With raft's own limit of ten seconds, servers would
// reconnect too late after a network failure.
const dialTimeout = 3 * time.Second

// trackingStreamLayer is the stream layer for raft's transport. It signals when an inbound connection is closed, which
// is the first sign that the peer's process has exited. It can also close all connections at once, because raft's
// transport does not close those it has accepted.
type trackingStreamLayer struct {
	raft.StreamLayer
	connClosed chan struct{} // buffer of one: an inbound connection was closed

	mu     sync.Mutex
	conns  map[*trackedConn]struct{}
	closed bool
}

func newTrackingStreamLayer(inner raft.StreamLayer) *trackingStreamLayer {
	return &trackingStreamLayer{StreamLayer: inner, connClosed: make(chan struct{}, 1), conns: map[*trackedConn]struct{}{}}
}

// Accept implements net.Listener.
func (s *trackingStreamLayer) Accept() (net.Conn, error) {
	c, err := s.StreamLayer.Accept()
	if err != nil {
		return nil, err
	}
	return s.trackConn(c, true)
}

// Dial implements raft.StreamLayer.
func (s *trackingStreamLayer) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	if timeout <= 0 || timeout > dialTimeout {
		timeout = dialTimeout
	}
	c, err := s.StreamLayer.Dial(to, timeout)
	if err != nil {
		return nil, err
	}
	return s.trackConn(c, false)
}

// idTransport passes addresses of the form id@host:port to the stream layer, so that any other
// server at that address refuses the connection. It uses the newest known address of the server.
type idTransport struct {
	*raft.NetworkTransport
	dialAddress func(raft.ServerID, raft.ServerAddress) raft.ServerAddress
}

// AppendEntries implements raft.Transport.
func (t idTransport) AppendEntries(id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	return t.NetworkTransport.AppendEntries(id, t.dialAddress(id, to), req, resp)
}

// AppendEntriesPipeline implements raft.Transport.
func (t idTransport) AppendEntriesPipeline(id raft.ServerID, to raft.ServerAddress) (raft.AppendPipeline, error) {
	return t.NetworkTransport.AppendEntriesPipeline(id, t.dialAddress(id, to))
}

// RequestVote implements raft.Transport.
func (t idTransport) RequestVote(id raft.ServerID, to raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	return t.NetworkTransport.RequestVote(id, t.dialAddress(id, to), req, resp)
}

// RequestPreVote implements raft.WithPreVote.
func (t idTransport) RequestPreVote(id raft.ServerID, to raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return t.NetworkTransport.RequestPreVote(id, t.dialAddress(id, to), req, resp)
}

// InstallSnapshot implements raft.Transport.
func (t idTransport) InstallSnapshot(id raft.ServerID, to raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	return t.NetworkTransport.InstallSnapshot(id, t.dialAddress(id, to), req, resp, data)
}

// TimeoutNow implements raft.Transport.
func (t idTransport) TimeoutNow(id raft.ServerID, to raft.ServerAddress, req *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return t.NetworkTransport.TimeoutNow(id, t.dialAddress(id, to), req, resp)
}

func (s *trackingStreamLayer) trackConn(c net.Conn, inbound bool) (net.Conn, error) {
	t := &trackedConn{Conn: c, stream: s, inbound: inbound}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, errors.Join(net.ErrClosed, c.Close())
	}
	s.conns[t] = struct{}{}
	return t, nil
}

// closeAll closes all connections and refuses new ones.
func (s *trackingStreamLayer) closeAll() {
	s.mu.Lock()
	open := s.conns
	s.conns, s.closed = map[*trackedConn]struct{}{}, true
	s.mu.Unlock()
	for c := range open {
		_ = c.Conn.Close() // no longer needed
	}
}

type trackedConn struct {
	net.Conn
	stream  *trackingStreamLayer
	inbound bool
}

// Read implements net.Conn.
func (c *trackedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if err != nil && c.inbound && !errors.Is(err, os.ErrDeadlineExceeded) {
		trySignal(c.stream.connClosed)
	}
	return n, err
}

// Close implements net.Conn.
func (c *trackedConn) Close() error {
	c.stream.mu.Lock()
	delete(c.stream.conns, c)
	c.stream.mu.Unlock()
	return c.Conn.Close()
}
