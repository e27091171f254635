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

// stream is the stream layer for raft's transport. It reports the end of connections from other
// servers, which is the first sign that their process has ended. It can also close all connections
// at once, because raft's transport does not close those that it has accepted.
type stream struct {
	raft.StreamLayer
	ended chan struct{} // size one: a connection from another server has ended

	mu     sync.Mutex
	conns  map[*conn]struct{}
	closed bool
}

func newStream(inner raft.StreamLayer) *stream {
	return &stream{StreamLayer: inner, ended: make(chan struct{}, 1), conns: map[*conn]struct{}{}}
}

// Accept implements net.Listener.
func (s *stream) Accept() (net.Conn, error) {
	c, err := s.StreamLayer.Accept()
	if err != nil {
		return nil, err
	}
	return s.track(c, true)
}

// Dial implements raft.StreamLayer.
func (s *stream) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	if timeout <= 0 || timeout > dialTimeout {
		timeout = dialTimeout
	}
	c, err := s.StreamLayer.Dial(to, timeout)
	if err != nil {
		return nil, err
	}
	return s.track(c, false)
}

// idTransport passes addresses of the form id@host:port to the stream layer, so that any other
// server at that address refuses the connection. It uses the newest known address of the server.
type idTransport struct {
	*raft.NetworkTransport
	at func(raft.ServerID, raft.ServerAddress) raft.ServerAddress
}

// AppendEntries implements raft.Transport.
func (t idTransport) AppendEntries(id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	return t.NetworkTransport.AppendEntries(id, t.at(id, to), req, resp)
}

// AppendEntriesPipeline implements raft.Transport.
func (t idTransport) AppendEntriesPipeline(id raft.ServerID, to raft.ServerAddress) (raft.AppendPipeline, error) {
	return t.NetworkTransport.AppendEntriesPipeline(id, t.at(id, to))
}

// RequestVote implements raft.Transport.
func (t idTransport) RequestVote(id raft.ServerID, to raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	return t.NetworkTransport.RequestVote(id, t.at(id, to), req, resp)
}

// RequestPreVote implements raft.WithPreVote.
func (t idTransport) RequestPreVote(id raft.ServerID, to raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return t.NetworkTransport.RequestPreVote(id, t.at(id, to), req, resp)
}

// InstallSnapshot implements raft.Transport.
func (t idTransport) InstallSnapshot(id raft.ServerID, to raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	return t.NetworkTransport.InstallSnapshot(id, t.at(id, to), req, resp, data)
}

// TimeoutNow implements raft.Transport.
func (t idTransport) TimeoutNow(id raft.ServerID, to raft.ServerAddress, req *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return t.NetworkTransport.TimeoutNow(id, t.at(id, to), req, resp)
}

func (s *stream) track(c net.Conn, inbound bool) (net.Conn, error) {
	t := &conn{Conn: c, stream: s, inbound: inbound}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, errors.Join(net.ErrClosed, c.Close())
	}
	s.conns[t] = struct{}{}
	return t, nil
}

// closeAll closes all connections and refuses new ones.
func (s *stream) closeAll() {
	s.mu.Lock()
	open := s.conns
	s.conns, s.closed = map[*conn]struct{}{}, true
	s.mu.Unlock()
	for c := range open {
		_ = c.Conn.Close() // no longer needed
	}
}

type conn struct {
	net.Conn
	stream  *stream
	inbound bool
}

// Read implements net.Conn.
func (c *conn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if err != nil && c.inbound && !errors.Is(err, os.ErrDeadlineExceeded) {
		wake(c.stream.ended)
	}
	return n, err
}

// Close implements net.Conn.
func (c *conn) Close() error {
	c.stream.mu.Lock()
	delete(c.stream.conns, c)
	c.stream.mu.Unlock()
	return c.Conn.Close()
}
