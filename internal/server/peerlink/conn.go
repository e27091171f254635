// Package peerlink connects the servers of two clusters that trust each other only for exported services.
//
// The connections use TLS on the port ports.grpc_tls, with a protocol name of their own (ALPN), so that other protocols can
// share the port. Both sides show a certificate of their own cluster, and each accepts only roots of the other one: those
// of the peering token at first, later the ones that the other cluster has sent over the connection. A connection begins
// with a Hello and a Welcome; each later message is a Message.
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

// Protocol is the name of the protocol in TLS handshakes (ALPN).
const Protocol = "ctl-peering/1"

// The size of messages is limited, so that other clusters cannot exhaust the memory of this one. Most have less than
// 256 KiB, but one may contain the names of all exported services. A Hello arrives before its sender has proved anything; it
// contains some root certificates.
const (
	maxMessageBytes = 8 << 20
	maxHelloBytes   = 128 << 10
)

// Life signs are sent at an interval of Heartbeat. A connection without any message for the time Silence has failed.
const (
	Heartbeat = 3 * time.Second
	Silence   = 10 * time.Second
)

// handshakeTime limits connecting, the TLS handshake, and the exchange of Hello and Welcome.
const handshakeTime = 5 * time.Second

// Conn is a connection to a server of another cluster. One goroutine may receive while others send.
type Conn struct {
	tls    *tls.Conn
	reader *bufio.Reader
	mu     sync.Mutex // guards writes
}

func newConn(c *tls.Conn) *Conn { return &Conn{tls: c, reader: bufio.NewReader(c)} }

// Close ends the connection.
func (c *Conn) Close() error { return c.tls.Close() }

// RemoteAddr returns the address of the other server.
func (c *Conn) RemoteAddr() string { return c.tls.RemoteAddr().String() }

// Send sends a message. It fails if the other side does not read for the time Silence; the connection is unusable then.
func (c *Conn) Send(m codec.Message) error {
	b, err := codec.Append(make([]byte, 4, 4+m.Msgsize()), m)
	if err != nil {
		return err
	}
	if len(b)-4 > maxMessageBytes {
		return failure.Newf(failure.TooLarge, "a message of %d bytes to another cluster; the limit is %d", len(b)-4, maxMessageBytes)
	}
	binary.BigEndian.PutUint32(b, uint32(len(b)-4)) //nolint:gosec // checked above
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.tls.SetWriteDeadline(time.Now().Add(Silence)); err != nil {
		return err
	}
	_, err = c.tls.Write(b)
	return err
}

// Receive reads the next message into m. It fails if none arrives for the time Silence.
func (c *Conn) Receive(m *Message) error {
	if err := c.tls.SetReadDeadline(time.Now().Add(Silence)); err != nil {
		return err
	}
	return readMessage(c.reader, m)
}

// receiveGreeting reads a Hello or a Welcome into m.
func (c *Conn) receiveGreeting(m codec.Message) error {
	if err := c.tls.SetReadDeadline(time.Now().Add(handshakeTime)); err != nil {
		return err
	}
	return readGreeting(c.reader, m)
}

func readMessage(r io.Reader, m *Message) error {
	b, err := readFrame(r, maxMessageBytes)
	if err != nil {
		return err
	}
	if err := checkStructure(b, maxElements); err != nil {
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
	if err := checkStructure(b, greetingElements(len(b))); err != nil {
		return err
	}
	return codec.Decode(b, m)
}

// readFrame reads a message with its size. It allocates memory as the bytes arrive, not when they are announced.
func readFrame(r io.Reader, maxBytes uint32) ([]byte, error) {
	var size [4]byte
	if _, err := io.ReadFull(r, size[:]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(size[:])
	if n > maxBytes {
		return nil, failure.Newf(failure.Invalid, "the other cluster sent a message of %d bytes; the limit is %d", n, maxBytes)
	}
	b, err := io.ReadAll(io.LimitReader(r, int64(n)))
	if err == nil && len(b) < int(n) {
		err = io.ErrUnexpectedEOF
	}
	return b, err
}

// Verify fails unless the other side is a server of the cluster.
func (c *Conn) Verify(of peering.Cluster) error {
	return verify(c.tls.ConnectionState().PeerCertificates, of, time.Now())
}

// Accept completes the TLS handshake of an incoming connection and reads the Hello. The certificate of the caller is not
// verified yet, because only the Hello contains the ID of the peering: the caller of Accept must call Verify.
func Accept(ctx context.Context, raw net.Conn, id *Identity) (*Conn, *Hello, error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTime)
	defer cancel()
	conn := tls.Server(raw, &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{Protocol}, ClientAuth: tls.RequireAnyClientCert, SessionTicketsDisabled: true,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return id.certificate(time.Now()) },
	})
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, nil, err
	}
	if conn.ConnectionState().NegotiatedProtocol != Protocol {
		return nil, nil, failure.New(failure.Invalid, "it uses TLS, but not the protocol of peerings (ALPN)")
	}
	c, h := newConn(conn), &Hello{}
	if err := c.receiveGreeting(h); err != nil {
		return nil, nil, err
	}
	if len(h.From.ServerName) > maxNameBytes || len(h.From.Datacenter) > maxNameBytes {
		return nil, nil, failure.Newf(failure.Invalid, "the other cluster has a name of more than %d bytes", maxNameBytes)
	}
	return c, h, nil
}

// maxNameBytes is the maximum length of names in DNS.
const maxNameBytes = 255

// Dialer opens a TCP connection to host:port.
type Dialer func(ctx context.Context, address string) (net.Conn, error)

// RefusedError is the error for a connection that the other cluster has refused.
type RefusedError struct {
	Reason string
	// Denied is true if a new token is necessary, Ended if the other cluster has deleted the peering.
	Denied, Ended bool
}

// Error implements error.
func (e *RefusedError) Error() string { return e.Reason }

// Target is a cluster to connect to.
type Target struct {
	peering.Cluster
	// Addresses are its servers. If Given is true, an operator has specified them, and there are no other ways to the cluster:
	// they may be those of load balancers.
	Addresses []string
	Given     bool
}

// balancedTries is the number of connections through the same address to find the leader behind a load balancer.
const balancedTries = 10

// maxRedirects limits how often Connect follows a server that names another one as the leader.
const maxRedirects = 16

// Connect opens a connection to the leader of another cluster and sends h. It tries the addresses in order, and the leader
// as soon as a server has named it. It fails with a RefusedError if the leader refuses the connection.
func Connect(ctx context.Context, dial Dialer, id *Identity, to Target, h Hello) (*Conn, *Welcome, error) {
	waiting, tried, tries := slices.Clone(to.Addresses), map[string]int{}, 1
	if to.Given {
		tries = balancedTries
	}
	var reasons []error
	redirects := 0
	for len(waiting) > 0 && ctx.Err() == nil {
		address := waiting[0]
		waiting = waiting[1:]
		if tried[address] == tries {
			continue
		}
		tried[address]++
		c, w, err := greet(ctx, dial, id, to.Cluster, address, h)
		switch {
		case err != nil:
			reasons = append(reasons, fmt.Errorf("%s: %w", address, err))
			continue
		case w.Refused != "":
			err = &RefusedError{Reason: w.Refused, Denied: w.Denied, Ended: w.Ended}
		case w.Follower:
			if tried[address] == tries {
				reasons = append(reasons, fmt.Errorf("%s: it does not lead its cluster", address))
			}
			if to.Given {
				waiting = append(waiting, address)
			} else if redirects++; w.Leader != "" && redirects <= maxRedirects {
				waiting = append([]string{w.Leader}, waiting...)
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
	return nil, nil, failure.Newf(failure.Unavailable, "no server of the other cluster can be reached: %w", errors.Join(reasons...))
}

// greet connects to one server.
func greet(ctx context.Context, dial Dialer, id *Identity, to peering.Cluster, address string, h Hello) (*Conn, *Welcome, error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTime)
	defer cancel()
	raw, err := dial(ctx, address)
	if err != nil {
		return nil, nil, err
	}
	conn := tls.Client(raw, &tls.Config{
		// A server that knows only gRPC selects that, instead of failing the handshake without a reason.
		MinVersion: tls.VersionTLS13, NextProtos: []string{Protocol, "h2"}, ServerName: to.ServerName,
		InsecureSkipVerify: true, //nolint:gosec // VerifyConnection verifies the certificate, tolerating other clocks
		VerifyConnection: func(s tls.ConnectionState) error {
			return verify(s.PeerCertificates, to, time.Now())
		},
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return id.certificate(time.Now()) },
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

var errNotCtl = failure.New(failure.Unsupported, "the server does not know the protocol of ctl's peerings: ctl can be peered only with ctl, not with Consul")
