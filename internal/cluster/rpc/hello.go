package rpc

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/identity"
	"github.com/ctl-sh/ctl/internal/pki/tlsconf"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// A connection between agents begins with a hello: the identity of the dialing agent, its cluster, and the server that
// it wants to reach. The other side responds with its own identity, or with the reason why it rejects the connection.
// Versions without hellos close such a connection immediately.
//
//
//	dialer:   0x02, length (2 bytes, big endian), hello as JSON
//	listener: length, response as JSON
//	dialer:   Raft's messages, or the HTTP/2 preface, which the listener sends on a reverse connection

// firstByteHello begins a hello.
const firstByteHello = 0x02

// maxHelloBytes is the maximum size of a hello and of its response.
const maxHelloBytes = 4096

// Identity provides this agent's identity and checks those of others. Servers use an identity.Store.
type Identity interface {
	// LocalPeer returns the identity of this agent.
	LocalPeer() identity.Peer
	// AdmitPeer returns the reason to refuse a connection from p, or nil. raft is true if the
	// connection is for Raft's messages.
	AdmitPeer(p identity.Peer, raft bool) error
	// AdmitLegacyPeer returns the reason to refuse a connection without a hello, or nil.
	AdmitLegacyPeer(raft bool) error
}

type hello struct {
	identity.Peer
	Speaks byte `json:"speaks"` // firstByteRaft, firstByteGRPC or firstByteReverse
	Node        // the dialer of a reverse connection
}

type helloResponse struct {
	identity.Peer
	Rejected string `json:"refused,omitempty"`
}

// RejectedError is the error for a connection that the other side rejected because of this agent's identity. Its kind
// is failure.Conflict.
type RejectedError struct {
	Addr   string
	Peer   identity.Peer // the other side
	Reason string
	// OtherCluster is whether the two sides belong to different clusters of one datacenter.
	OtherCluster bool
}

// Error implements error.
func (e *RejectedError) Error() string { return e.Addr + " rejected the connection: " + e.Reason }

// noHelloError is the error for a connection that was closed before the response to its hello.
type noHelloError struct{ err error }

func (e *noHelloError) Error() string {
	return fmt.Sprintf("connection closed before the peer identified itself: %v", e.err)
}
func (e *noHelloError) Unwrap() error { return e.err }

// dialWithHello opens a connection to addr and sends a hello. protocol is the protocol's first byte. wantServer is the
// server to reach; empty means any. If the server's version does not know hellos, it connects again without one, unless
// all servers of this agent's cluster know them.
func dialWithHello(ctx context.Context, dial Dialer, id Identity, protocol byte, wantServer, addr string) (net.Conn, error) {
	if id == nil {
		return dialWithoutHello(ctx, dial, protocol, addr)
	}
	c, err := dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	local := id.LocalPeer()
	local.Want = wantServer
	err = exchangeHello(ctx, c, hello{Peer: local, Speaks: protocol}, addr)
	if err == nil {
		return c, nil
	}
	_ = c.Close() // the error that matters is err
	if noHello := new(noHelloError); !errors.As(err, &noHello) || local.Strict || ctx.Err() != nil {
		return nil, err
	}
	return dialWithoutHello(ctx, dial, protocol, addr)
}

// dialWithoutHello opens a connection without a hello, for older versions: a connection for Raft begins
// with Raft's byte, one for gRPC with the HTTP/2 preface.
func dialWithoutHello(ctx context.Context, dial Dialer, protocol byte, addr string) (net.Conn, error) {
	c, err := dial(ctx, addr)
	if err != nil || protocol != firstByteRaft {
		return c, err
	}
	stop := context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	if _, err := c.Write([]byte{firstByteRaft}); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func exchangeHello(ctx context.Context, c net.Conn, h hello, addr string) error {
	// The exchange is aborted when ctx is canceled, even if ctx has no deadline.
	stop := context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	if err := writeLengthPrefixedJSON(c, []byte{firstByteHello}, h); err != nil {
		return &noHelloError{err}
	}
	var a helloResponse
	if err := readLengthPrefixedJSON(c, &a); err != nil {
		return &noHelloError{err}
	}
	if a.Rejected != "" {
		other := h.Datacenter == "" && h.Cluster != "" && a.Cluster != "" && a.Cluster != h.Cluster
		return failure.Wrap(failure.Conflict, &RejectedError{Addr: addr, Peer: a.Peer, Reason: a.Rejected, OtherCluster: other})
	}
	if !stop() {
		return ctx.Err() // the deadline may have been set to the past
	}
	return nil
}

// handleHello reads a hello after its first byte, and responds to it. cert is the peer's certificate, and announced its
// ALPN protocol.
func (m *Mux) handleHello(c net.Conn, cert tlsconf.Peer, alpnProtocol string) (h hello, err error) {
	if err := readLengthPrefixedJSON(c, &h); err != nil {
		return h, fmt.Errorf("hello: %w", err)
	}
	a := helloResponse{}
	err = checkProtocolAllowed(h.Speaks, alpnProtocol, cert)
	if err == nil && m.cfg.Identity != nil {
		a.Peer = m.cfg.Identity.LocalPeer()
		raft := h.Speaks == firstByteRaft
		if h.Datacenter != "" {
			err = h.CheckDatacenter(m.cfg.Datacenter, raft)
		} else {
			err = m.cfg.Identity.AdmitPeer(h.Peer, raft)
		}
	}
	if err == nil && h.Speaks == firstByteReverse {
		err = checkReverseHello(h, cert)
	}
	if err != nil {
		a.Rejected = err.Error()
		return h, errors.Join(&rejection{err}, writeLengthPrefixedJSON(c, nil, a))
	}
	return h, writeLengthPrefixedJSON(c, nil, a)
}

func writeLengthPrefixedJSON(w io.Writer, prefix []byte, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	if len(b) > maxHelloBytes {
		return failure.Newf(failure.Internal, "hello message is too large (%d bytes)", len(b))
	}
	_, err = w.Write(append(binary.BigEndian.AppendUint16(prefix, uint16(len(b))), b...))
	return err
}

// readLengthPrefixedJSON reads one message into v, and no byte after it.
func readLengthPrefixedJSON(r io.Reader, v any) error {
	var size [2]byte
	if _, err := io.ReadFull(r, size[:]); err != nil {
		return err
	}
	n := binary.BigEndian.Uint16(size[:])
	if n > maxHelloBytes {
		return fmt.Errorf("message is too large (%d bytes)", n)
	}
	b := make([]byte, n)
	if _, err := io.ReadFull(r, b); err != nil {
		return err
	}
	return json.Unmarshal(b, v)
}
