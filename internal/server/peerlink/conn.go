// Package peerlink connects the servers of two clusters that trust each other only for exported services.
//
// The connections use TLS on ports.grpc_tls, with their own ALPN protocol, so that other protocols can share the port.
// Both sides present a certificate of their own cluster, and each accepts only the other's roots: at first those in the
// peering token, later the ones that the other cluster has sent over the connection. A connection begins with a Hello
// and a Welcome; each later message is a Message.
//
// The package does not know what is exported; package peeringapi decides that.
package peerlink

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/state/peering"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Protocol is the ALPN protocol name.
const Protocol = "ctl-peering/1"

// Message sizes are limited, so that other clusters cannot exhaust this one's memory. Most are below 256 KiB, but one
// may contain the names of all exported services. A Hello arrives before its sender is authenticated; it contains some
// root certificates.
const (
	maxMessageBytes = 8 << 20
	maxHelloBytes   = 128 << 10
)

// Heartbeats are sent every HeartbeatInterval. A connection without any message for IdleTimeout has failed.
const (
	HeartbeatInterval = 3 * time.Second
	IdleTimeout       = 10 * time.Second
)

// handshakeTimeout limits connecting, the TLS handshake, and the exchange of Hello and Welcome.
const handshakeTimeout = 5 * time.Second

// Conn is a connection to a server of another cluster. One goroutine may receive while others send.
type Conn struct {
	tls    *tls.Conn
	reader *bufio.Reader
	mu     sync.Mutex // guards writes
}

func newConn(c *tls.Conn) *Conn { return &Conn{tls: c, reader: bufio.NewReader(c)} }

// Close closes the connection.
func (c *Conn) Close() error { return c.tls.Close() }

// RemoteAddr returns the address of the other server.
func (c *Conn) RemoteAddr() string { return c.tls.RemoteAddr().String() }

// Send sends a message. It fails if the peer does not read for IdleTimeout; the connection is then unusable.
func (c *Conn) Send(m codec.Message) error {
	b, err := codec.Append(make([]byte, 4, 4+m.Msgsize()), m)
	if err != nil {
		return err
	}
	if len(b)-4 > maxMessageBytes {
		return failure.Newf(failure.TooLarge, "message to the peer cluster is too large (%d bytes, limit %d)", len(b)-4, maxMessageBytes)
	}
	binary.BigEndian.PutUint32(b, uint32(len(b)-4))
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.tls.SetWriteDeadline(time.Now().Add(IdleTimeout)); err != nil {
		return err
	}
	_, err = c.tls.Write(b)
	return err
}

// Receive reads the next message into m. It fails if none arrives within IdleTimeout.
func (c *Conn) Receive(m *Message) error {
	if err := c.tls.SetReadDeadline(time.Now().Add(IdleTimeout)); err != nil {
		return err
	}
	return readMessage(c.reader, m)
}

// receiveGreeting reads a Hello or a Welcome into m.
func (c *Conn) receiveGreeting(m codec.Message) error {
	if err := c.tls.SetReadDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return err
	}
	return readGreeting(c.reader, m)
}

func readMessage(r io.Reader, m *Message) error {
	b, err := readFrame(r, maxMessageBytes)
	if err != nil {
		return err
	}
	if err := checkMsgpackLimits(b, maxElements); err != nil {
		return err
	}
	if err := codec.Decode(b, m); err != nil {
		return err
	}
	return m.checkLimits()
}

func readGreeting(r io.Reader, m codec.Message) error {
	b, err := readFrame(r, maxHelloBytes)
	if err != nil {
		return err
	}
	if err := checkMsgpackLimits(b, maxGreetingElements(len(b))); err != nil {
		return err
	}
	return codec.Decode(b, m)
}

// readFrame reads a length-prefixed message. It allocates memory as the bytes arrive, not when they are announced.
func readFrame(r io.Reader, maxBytes uint32) ([]byte, error) {
	var size [4]byte
	if _, err := io.ReadFull(r, size[:]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(size[:])
	if n > maxBytes {
		return nil, failure.Newf(failure.Invalid, "message from the peer cluster is too large (%d bytes, limit %d)", n, maxBytes)
	}
	b, err := io.ReadAll(io.LimitReader(r, int64(n)))
	if err == nil && len(b) < int(n) {
		err = io.ErrUnexpectedEOF
	}
	return b, err
}

// VerifyPeer fails unless the peer is a server of cluster.
func (c *Conn) VerifyPeer(cluster peering.Cluster) error {
	return verifyServerCertChain(c.tls.ConnectionState().PeerCertificates, cluster, time.Now())
}

// Accept completes the TLS handshake of an incoming connection and reads the Hello. The client certificate is not
// verified yet, because only the Hello contains the peering ID: the caller must call VerifyPeer.
func Accept(ctx context.Context, raw net.Conn, id *Identity) (*Conn, *Hello, error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	conn := tls.Server(raw, &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{Protocol}, ClientAuth: tls.RequireAnyClientCert, SessionTicketsDisabled: true,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return id.getOrIssueCertificate(time.Now()) },
	})
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, nil, err
	}
	if conn.ConnectionState().NegotiatedProtocol != Protocol {
		return nil, nil, failure.New(failure.Invalid, "the client did not negotiate the peering protocol (ALPN)")
	}
	c, h := newConn(conn), &Hello{}
	if err := c.receiveGreeting(h); err != nil {
		return nil, nil, err
	}
	if len(h.From.ServerName) > maxNameBytes || len(h.From.Datacenter) > maxNameBytes {
		return nil, nil, failure.Newf(failure.Invalid, "the peer cluster's name exceeds %d bytes", maxNameBytes)
	}
	return c, h, nil
}

// maxNameBytes is the maximum length of names in DNS.
const maxNameBytes = 255

// Dialer opens a TCP connection to host:port.
type Dialer func(ctx context.Context, address string) (net.Conn, error)

// RejectedError is the error for a connection that the other cluster has rejected.
type RejectedError struct {
	Reason string
	// Denied is true if a new token is necessary, Deleted if the other cluster has deleted the peering.
	Denied, Deleted bool
}

// Error implements error.
func (e *RejectedError) Error() string { return e.Reason }

// Target is a cluster to connect to.
type Target struct {
	peering.Cluster
	// Addresses are its servers. If Explicit is true, an operator has specified them, and the cluster cannot be reached
	// otherwise: they may be load balancers.
	Addresses []string
	Explicit  bool
}

// loadBalancerAttempts is the number of connections to the same address to find the leader behind a load balancer.
const loadBalancerAttempts = 10

// maxRedirects limits how many redirects to the leader Connect follows.
const maxRedirects = 16

// Connect opens a connection to the leader of another cluster and sends h. It tries the addresses in order, and the
// leader as soon as a server has named it. It fails with a RejectedError if the leader rejects the connection.
func Connect(ctx context.Context, dial Dialer, id *Identity, to Target, h Hello) (*Conn, *Welcome, error) {
	queue, tried, tries := slices.Clone(to.Addresses), map[string]int{}, 1
	if to.Explicit {
		tries = loadBalancerAttempts
	}
	var reasons []error
	redirects := 0
	for len(queue) > 0 && ctx.Err() == nil {
		address := queue[0]
		queue = queue[1:]
		if tried[address] == tries {
			continue
		}
		tried[address]++
		c, w, err := dialAndHandshake(ctx, dial, id, to.Cluster, address, h)
		switch {
		case err != nil:
			reasons = append(reasons, fmt.Errorf("%s: %w", address, err))
			continue
		case w.Refused != "":
			err = &RejectedError{Reason: w.Refused, Denied: w.Denied, Deleted: w.Ended}
		case w.Follower:
			if tried[address] == tries {
				reasons = append(reasons, fmt.Errorf("%s: not the leader", address))
			}
			if to.Explicit {
				queue = append(queue, address)
			} else if redirects++; w.Leader != "" && redirects <= maxRedirects {
				queue = append([]string{w.Leader}, queue...)
			}
			_ = c.Close() // the next connection matters
			continue
		default:
			return c, w, nil
		}
		_ = c.Close() // the reason matters
		return nil, nil, err
	}
	if err := ctx.Err(); err != nil {
		reasons = append(reasons, err)
	}
	return nil, nil, failure.Newf(failure.Unavailable, "cannot reach any server in the peer cluster: %w", errors.Join(reasons...))
}

// dialAndHandshake connects to one server and exchanges Hello and Welcome.
func dialAndHandshake(ctx context.Context, dial Dialer, id *Identity, to peering.Cluster, address string, h Hello) (*Conn, *Welcome, error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	raw, err := dial(ctx, address)
	if err != nil {
		return nil, nil, err
	}
	conn := tls.Client(raw, &tls.Config{
		// A server that knows only gRPC selects that, instead of failing the handshake without a reason.
		MinVersion: tls.VersionTLS13, NextProtos: []string{Protocol, "h2"}, ServerName: to.ServerName,
		InsecureSkipVerify: true, // VerifyConnection verifies the certificate, tolerating clock skew
		VerifyConnection: func(s tls.ConnectionState) error {
			return verifyServerCertChain(s.PeerCertificates, to, time.Now())
		},
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return id.getOrIssueCertificate(time.Now())
		},
	})
	c, w := newConn(conn), &Welcome{}
	if err = conn.HandshakeContext(ctx); err == nil {
		if conn.ConnectionState().NegotiatedProtocol != Protocol {
			err = errNotCtl
		} else if err = c.Send(&h); err == nil {
			err = c.receiveGreeting(w)
		}
	}
	if err != nil {
		_ = raw.Close() // the first error matters
		return nil, nil, err
	}
	return c, w, nil
}

var errNotCtl = failure.New(failure.Unsupported, "the server does not support the ctl peering protocol; ctl can peer only "+
	"with other ctl clusters, not with Consul")
