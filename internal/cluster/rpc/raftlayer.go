package rpc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"
)

// RaftLayer provides the connections for Raft on the shared port. With A = raft.ServerAddress it is a raft.StreamLayer;
// the type parameter avoids an import of Raft.
type RaftLayer[A ~string] struct {
	*connQueue
	dial     Dialer
	identity Identity
}

// NewRaftLayer returns the layer for Raft's connections of m. Closing it does not stop m. Create
// only one for each mux, because two would share the connections.
func NewRaftLayer[A ~string](m *Mux) *RaftLayer[A] {
	return &RaftLayer[A]{connQueue: m.raft, dial: m.cfg.Dial, identity: m.cfg.Identity}
}

// Accept implements net.Listener. Read on a connection that this side has closed returns io.EOF, as
// if the other side had closed it: Raft logs any other error, which would happen at every normal
// stop.
func (l *RaftLayer[A]) Accept() (net.Conn, error) {
	c, err := l.connQueue.Accept()
	if err != nil {
		return nil, err
	}
	return raftConn{c}, nil
}

type raftConn struct{ net.Conn }

func (c raftConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if errors.Is(err, net.ErrClosed) {
		err = io.EOF
	}
	return n, err
}

// Dial opens a connection for Raft to the server at address, host:port or id@host:port, within timeout; zero means no
// limit. With an ID, any other server at that address rejects the connection, and Dial returns a [RejectedError]. The
// result wraps the dialer's error, so that callers can distinguish a refused connection from a timeout.
func (l *RaftLayer[A]) Dial(address A, timeout time.Duration) (net.Conn, error) {
	ctx := context.Background() // raft passes only a timeout
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	want, addr, named := strings.Cut(string(address), "@")
	if !named {
		want, addr = "", string(address)
	}
	c, err := dialWithHello(ctx, l.dial, l.identity, firstByteRaft, want, addr)
	if err != nil {
		return nil, fmt.Errorf("dial raft at %s: %w", addr, err)
	}
	return c, nil
}
