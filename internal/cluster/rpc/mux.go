package rpc

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"runtime"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/ctl-sh/ctl/internal/pki/tlsconf"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/connlimit"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// The first byte of a connection determines its protocol. The HTTP/2 preface begins with 'P', a TLS
// handshake with 0x16.
const (
	firstByteRaft = 0x01
	firstByteGRPC = 'P'
	firstByteTLS  = 0x16
)

// Security provides the TLS settings of the shared port. A tlsconf.Store implements it.
type Security interface {
	// IncomingConfig returns the configuration for a TLS connection; nil refuses it.
	IncomingConfig() *tls.Config
	// RequiresTLS reports whether connections without TLS are refused.
	RequiresTLS() bool
	// Peer returns the identity and role of the other side. The state is nil for a connection
	// without TLS.
	Peer(*tls.ConnectionState) tlsconf.Peer
	// FailureLog returns the journal for refused connections.
	FailureLog() *tlsconf.FailureLog
}

// noTLS is the Security of a port without TLS: every caller has all permissions.
type noTLS struct{ journal *tlsconf.FailureLog }

func (noTLS) IncomingConfig() *tls.Config            { return nil }
func (noTLS) RequiresTLS() bool                      { return false }
func (noTLS) Peer(*tls.ConnectionState) tlsconf.Peer { return tlsconf.Peer{Server: true} }
func (p noTLS) FailureLog() *tlsconf.FailureLog      { return p.journal }

// MuxMetrics holds the counters of a mux. Nil counters are ignored.
type MuxMetrics struct {
	Accepted Counter // connections accepted
	Raft     Counter // connections handed to Raft
	Rejected Counter // connections over a limit
	Unknown  Counter // connections with an unknown first byte, without any byte, or refused by TLS
}

// MuxConfig configures a [Mux].
type MuxConfig struct {
	// Listener is the shared port. The mux closes it.
	Listener net.Listener
	Logger   *slog.Logger
	Metrics  MuxMetrics
	// Advertise is the address at which other servers reach this one; nil means the address
	// of Listener.
	Advertise net.Addr
	// Dial opens connections for Raft to other servers; nil means TCP without TLS.
	Dial Dialer
	// Security provides the TLS settings of the port; nil means no TLS.
	Security Security
	// Identity decides which agents may connect; nil accepts all.
	Identity Identity
	// Datacenter is the datacenter of this server. Agents of other datacenters may connect if
	// they name it.
	Datacenter string
	// HandshakeTimeout bounds the time until the first byte, and the duration of a TLS
	// handshake; zero means 5 s.
	HandshakeTimeout time.Duration
	// MaxConnsPerClient bounds the connections per IP address; zero means no limit.
	MaxConnsPerClient int
	// MaxSilent bounds the connections that have not sent anything yet; zero means 512.
	// Further ones are closed at once, unless they come from one of Servers.
	MaxSilent int
	// HandshakeRate bounds the handshakes per second; zero means handshakesPerCPU for each CPU. A busy process starts
	// fewer. Further connections wait for up to half of HandshakeTimeout, and count against MaxSilent meanwhile.
	HandshakeRate rate.Limit
	// Servers returns the addresses (host:port) of the servers of this datacenter. Their hosts have a further MaxSilent
	// connections and are exempt from HandshakeRate, so that Raft can connect while thousands of agents do. It must not
	// block; nil means none.
	Servers func() []string
}

const (
	// handshakesPerCPU lets TLS handshakes use about a quarter of each CPU. With more, agents that reconnect together
	// delay Raft's heartbeats; with fewer, they take longer to recover.
	handshakesPerCPU = 250
	handshakeBurst   = 64
)

func (c MuxConfig) withDefaults() MuxConfig {
	if c.HandshakeRate == 0 {
		c.HandshakeRate = rate.Limit(handshakesPerCPU * runtime.GOMAXPROCS(0))
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Advertise == nil {
		c.Advertise = c.Listener.Addr()
	}
	if c.HandshakeTimeout == 0 {
		c.HandshakeTimeout = 5 * time.Second
	}
	if c.MaxSilent == 0 {
		c.MaxSilent = 512
	}
	if c.Security == nil {
		c.Security = noTLS{tlsconf.NewFailureLog(c.Logger)}
	}
	c.Dial = PoolConfig{Dial: c.Dial}.withDefaults().Dial
	c.Metrics.Accepted = counterOrNop(c.Metrics.Accepted)
	c.Metrics.Raft = counterOrNop(c.Metrics.Raft)
	c.Metrics.Rejected = counterOrNop(c.Metrics.Rejected)
	c.Metrics.Unknown = counterOrNop(c.Metrics.Unknown)
	return c
}

// Mux shares one listener between Raft and gRPC. It distinguishes them by the first byte of a
// connection, and with TLS also by the protocol that the client announces (ALPN). Raft and gRPC
// close the connections that they accept.
type Mux struct {
	cfg         MuxConfig
	log         *slog.Logger
	limiter     *connlimit.Limiter
	handshakes  *Admission
	silentSlots chan struct{} // has an element for each connection whose protocol is not known yet
	serverSlots chan struct{} // the same for connections from servers that do not fit into silentSlots
	raft        *connQueue
	grpc        *connQueue
	sign        *connQueue
	reverse     *connQueue

	mu      sync.Mutex
	pending map[net.Conn]struct{} // connections whose protocol is not known yet; closed on shutdown
}

// NewMux returns a mux for cfg.Listener. The mux accepts connections in Run.
func NewMux(cfg MuxConfig) (*Mux, error) {
	if cfg.Listener == nil {
		return nil, errors.New("rpc mux: no listener")
	}
	cfg = cfg.withDefaults()
	return &Mux{
		cfg:         cfg,
		log:         cfg.Logger,
		limiter:     connlimit.New(cfg.MaxConnsPerClient),
		handshakes:  NewAdmission(cfg.HandshakeRate, handshakeBurst),
		silentSlots: make(chan struct{}, cfg.MaxSilent),
		serverSlots: make(chan struct{}, cfg.MaxSilent),
		raft:        newConnQueue(cfg.Advertise),
		grpc:        newConnQueue(cfg.Listener.Addr()),
		sign:        newConnQueue(cfg.Listener.Addr()),
		reverse:     newConnQueue(cfg.Listener.Addr()),
		pending:     make(map[net.Conn]struct{}),
	}, nil
}

// GRPCListener returns the listener for gRPC connections.
func (m *Mux) GRPCListener() net.Listener { return m.grpc }

// SignListener returns the listener for connections of agents that have no certificate and are only allowed to request
// one. If Security allows such connections, the caller must accept them.
func (m *Mux) SignListener() net.Listener { return m.sign }

// SetMaxConnsPerClient changes the limit for new connections.
func (m *Mux) SetMaxConnsPerClient(n int) { m.limiter.SetLimit(n) }

// Run accepts connections until ctx is canceled or the listener fails. Before it returns, it closes the listener, those
// for Raft and gRPC, and every connection that neither of them has accepted.
func (m *Mux) Run(ctx context.Context, ready func()) error {
	var classifying sync.WaitGroup
	stop := context.AfterFunc(ctx, func() { m.cfg.Listener.Close() })
	defer stop()
	ready()
	err := m.acceptLoop(ctx, &classifying)
	m.cfg.Listener.Close()
	for _, l := range []net.Listener{m.raft, m.grpc, m.sign, m.reverse} {
		l.Close()
	}
	m.closeUnclassifiedConns()
	classifying.Wait()
	m.raft.closeUnaccepted()
	m.grpc.closeUnaccepted()
	m.sign.closeUnaccepted()
	m.reverse.closeUnaccepted()
	if ctx.Err() != nil {
		return nil
	}
	return fmt.Errorf("rpc mux: %w", err)
}

func (m *Mux) acceptLoop(ctx context.Context, classifying *sync.WaitGroup) error {
	var delay time.Duration
	for {
		c, err := m.cfg.Listener.Accept()
		if err != nil {
			var ne net.Error
			if ctx.Err() != nil || !errors.As(err, &ne) || errors.Is(err, net.ErrClosed) {
				return err
			}
			// The process may have no free file descriptors until other connections are
			// closed.
			delay = min(max(2*delay, 5*time.Millisecond), time.Second)
			m.log.Warn("failed to accept connection, will retry", "error", err, "retry_in", delay)
			backoff.Sleep(ctx, delay)
			continue
		}
		delay = 0
		m.cfg.Metrics.Accepted.Inc()
		m.limitAndDispatchConn(ctx, c, classifying)
	}
}

// limitAndDispatchConn applies the limits and starts protocol detection for c.
func (m *Mux) limitAndDispatchConn(ctx context.Context, c net.Conn, classifying *sync.WaitGroup) {
	release, ok := m.limiter.Acquire(c.RemoteAddr())
	if !ok {
		m.cfg.Metrics.Rejected.Inc()
		m.log.Warn("rejected RPC connection: too many connections from this address", "from", c.RemoteAddr().String(), "limit", m.limiter.Limit())
		c.Close()
		return
	}
	c = connlimit.NewConn(c, release)
	slots := m.silentSlots
	if len(slots) == cap(slots) && m.isFromServerHost(c) {
		slots = m.serverSlots
	}
	select {
	case slots <- struct{}{}:
	default:
		m.cfg.Metrics.Rejected.Inc()
		c.Close()
		return
	}
	m.mu.Lock()
	m.pending[c] = struct{}{}
	m.mu.Unlock()
	classifying.Go(func() {
		defer func() { <-slots }()
		m.dispatchConn(ctx, c)
	})
}

// isFromServerHost reports whether c comes from the host of a server.
func (m *Mux) isFromServerHost(c net.Conn) bool {
	from, _, err := net.SplitHostPort(c.RemoteAddr().String())
	return err == nil && m.cfg.Servers != nil && slices.ContainsFunc(m.cfg.Servers(), func(addr string) bool {
		host, _, _ := net.SplitHostPort(addr) // an invalid address matches no host
		return host == from
	})
}

func (m *Mux) closeUnclassifiedConns() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for c := range m.pending {
		c.Close()
	}
}

// dispatchConn determines the protocol of c and passes c to the listener for that protocol.
func (m *Mux) dispatchConn(ctx context.Context, c net.Conn) {
	to, conn, err := m.handshakeAndRoute(ctx, c)
	m.mu.Lock()
	delete(m.pending, c)
	m.mu.Unlock()
	if err != nil {
		if ctx.Err() == nil {
			m.cfg.Metrics.Unknown.Inc()
			m.logRejectedConn(c, err)
		}
		c.Close()
		return
	}
	if to == m.raft {
		m.cfg.Metrics.Raft.Inc()
	}
	if !to.push(conn) {
		c.Close()
	}
}

// rejection is a reason to reject a connection that operators should know of, such as a wrong or missing certificate.
type rejection struct{ err error }

func (r *rejection) Error() string { return r.err.Error() }
func (r *rejection) Unwrap() error { return r.err }

func (m *Mux) logRejectedConn(c net.Conn, err error) {
	if r, ok := errors.AsType[*rejection](err); ok {
		m.cfg.Security.FailureLog().LogAddr("rejected RPC connection", c.RemoteAddr(), r.err)
		return
	}
	m.log.Debug("connection closed before its protocol was detected", "from", c.RemoteAddr().String(), "error", err)
}

// handshakeAndRoute determines the protocol of c by its first byte, with TLS by the first byte inside it. It
// returns the queue of that protocol, and the connection without Raft's first byte but with gRPC's.
func (m *Mux) handshakeAndRoute(ctx context.Context, c net.Conn) (*connQueue, net.Conn, error) {
	if err := c.SetDeadline(time.Now().Add(m.cfg.HandshakeTimeout)); err != nil {
		return nil, nil, err
	}
	first, err := readFirstByte(c)
	if err != nil {
		return nil, nil, err
	}
	if err := m.admitHandshake(ctx, c); err != nil {
		return nil, nil, err
	}
	if first == firstByteTLS {
		to, conn, err := m.handshakeTLSAndRoute(ctx, &unreadConn{Conn: c, first: first, unread: true})
		if err != nil {
			return nil, nil, err
		}
		return to, conn, c.SetDeadline(time.Time{})
	}
	if protocolNames[first] != "" && m.cfg.Security.RequiresTLS() {
		return nil, nil, &rejection{fmt.Errorf("peer sent %s traffic without TLS, but tls.internal_rpc.verify_incoming "+
			"requires TLS; set verify_outgoing on the peer", protocolNames[first])}
	}
	to, conn, err := m.admitPeerAndRoute(c, first, m.cfg.Security.Peer(nil), "")
	if err != nil {
		return nil, nil, err
	}
	return to, conn, c.SetDeadline(time.Time{})
}

// admitHandshake waits for c's turn, unless it comes from a server. It gives up while the dialer still has time for the
// handshake, which would otherwise be wasted.
func (m *Mux) admitHandshake(ctx context.Context, c net.Conn) error {
	if m.isFromServerHost(c) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, m.cfg.HandshakeTimeout/2)
	defer cancel()
	if err := m.handshakes.Wait(ctx); err != nil {
		return fmt.Errorf("too many handshakes: %w", err)
	}
	return nil
}

var protocolNames = map[byte]string{firstByteRaft: "Raft", firstByteGRPC: "RPC", firstByteHello: "agent-to-agent"}

// admitPeerAndRoute determines the identity of the other side of c, whose first byte was read, and the
// protocol. announced is the protocol of the TLS handshake (ALPN), or "" without TLS.
func (m *Mux) admitPeerAndRoute(c net.Conn, firstByte byte, peer tlsconf.Peer, alpnProtocol string) (*connQueue, net.Conn, error) {
	if firstByte == firstByteHello {
		id := m.cfg.Identity
		undecided := id != nil && id.LocalPeer().Cluster == ""
		h, err := m.handleHello(c, peer, alpnProtocol)
		if err != nil {
			return nil, nil, err
		}
		to := m.queueForFirstByte(h.Speaks)
		if h.Speaks == firstByteReverse {
			to = m.reverse
		}
		if to == nil {
			return nil, nil, fmt.Errorf("hello message specifies unknown protocol 0x%02x", h.Speaks)
		}
		if h.Datacenter != "" && peer.Server {
			peer.Server, peer.RemoteServer = false, true
		}
		if undecided && to == m.grpc && h.Cluster != "" && h.Datacenter == "" {
			c = &provisionalConn{c, func() error { return id.AdmitPeer(h.Peer, false) }}
		}
		return to, &peerConn{c, peer, h.Node}, nil
	}
	to := m.queueForFirstByte(firstByte)
	if to == nil {
		return nil, nil, fmt.Errorf("unknown first byte 0x%02x", firstByte)
	}
	if err := checkProtocolAllowed(firstByte, alpnProtocol, peer); err != nil {
		return nil, nil, &rejection{err}
	}
	if m.cfg.Identity != nil {
		if err := m.cfg.Identity.AdmitLegacyPeer(to == m.raft); err != nil {
			if to == m.raft {
				return nil, nil, &rejection{err}
			}
			peer.Server = false // an older client agent: it may call only the methods for clients
		}
	}
	if to == m.grpc {
		c = &unreadConn{Conn: c, first: firstByte, unread: true}
	}
	return to, &peerConn{c, peer, Node{}}, nil
}

// checkProtocolAllowed returns the reason why peer must not use a protocol, or nil. It has to run before the Identity
// is consulted, because a server without a cluster joins that of the first Raft connection that it accepts.
func checkProtocolAllowed(protocol byte, alpnProtocol string, peer tlsconf.Peer) error {
	raft := protocol == firstByteRaft
	switch {
	case alpnProtocol != "" && raft != (alpnProtocol == tlsconf.ProtocolRaft):
		return failure.Newf(failure.Conflict, "peer negotiated %s but used a different protocol", alpnProtocol)
	case raft && !peer.Server:
		return failure.New(failure.Conflict, "peer did not present a server certificate, which Raft connections require")
	}
	return nil
}

// queueForFirstByte returns the queue for connections with this first byte, nil for an unknown byte.
func (m *Mux) queueForFirstByte(first byte) *connQueue {
	switch first {
	case firstByteRaft:
		return m.raft
	case firstByteGRPC:
		return m.grpc
	}
	return nil
}

func readFirstByte(c net.Conn) (byte, error) {
	var first [1]byte
	_, err := c.Read(first[:])
	return first[0], err
}

// handshakeTLSAndRoute completes the TLS handshake and determines the protocol. The announced protocol must
// match the first byte inside TLS, because the roles allowed for the certificate depend on the
// announced one.
func (m *Mux) handshakeTLSAndRoute(ctx context.Context, c net.Conn) (*connQueue, net.Conn, error) {
	conf := m.cfg.Security.IncomingConfig()
	if conf == nil {
		return nil, nil, &rejection{errors.New("peer uses TLS, but this server has no certificate; set " +
			"tls.internal_rpc.cert_file and key_file on this server, or disable verify_outgoing on the peer")}
	}
	conn := tls.Server(c, conf)
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, nil, &rejection{err}
	}
	state := conn.ConnectionState()
	switch state.NegotiatedProtocol {
	case tlsconf.ProtocolRaft, tlsconf.ProtocolRPC:
	case tlsconf.ProtocolSign:
		return m.sign, &peerConn{Conn: conn}, nil
	default:
		return nil, nil, &rejection{errors.New("peer uses TLS but did not negotiate a supported ALPN protocol")}
	}
	first, err := readFirstByte(conn)
	if err != nil {
		return nil, nil, err
	}
	return m.admitPeerAndRoute(conn, first, m.cfg.Security.Peer(&state), state.NegotiatedProtocol)
}

// peerConn is a connection with the identity of its other side.
type peerConn struct {
	net.Conn
	peer tlsconf.Peer
	node Node // only of a reverse connection
}

// provisionalConn is a connection that this server accepted before it had a cluster. It fails once the server is in
// another cluster than the caller, whose next hello is then rejected. That is how clients learn that their cluster was
// rebuilt.
type provisionalConn struct {
	net.Conn
	check func() error
}

// Write implements net.Conn.
func (c *provisionalConn) Write(b []byte) (int, error) {
	if err := c.check(); err != nil {
		return 0, errors.Join(err, c.Close())
	}
	return c.Conn.Write(b)
}

// unreadConn is a connection whose first Read returns a byte that was already read. Only one
// goroutine at a time may call Read.
type unreadConn struct {
	net.Conn
	first  byte
	unread bool
}

// Read implements net.Conn.
func (c *unreadConn) Read(b []byte) (int, error) {
	if c.unread && len(b) > 0 {
		c.unread = false
		b[0] = c.first
		return 1, nil
	}
	return c.Conn.Read(b)
}

// connQueue is a net.Listener that returns connections from the mux.
type connQueue struct {
	addr   net.Addr
	conns  chan net.Conn // size 1, so that push need not wait for the next Accept
	closed chan struct{}
	once   sync.Once
}

func newConnQueue(addr net.Addr) *connQueue {
	return &connQueue{addr: addr, conns: make(chan net.Conn, 1), closed: make(chan struct{})}
}

// push passes c to Accept. It blocks while the queue is full, and returns false if the queue is
// closed.
func (q *connQueue) push(c net.Conn) bool {
	select {
	case <-q.closed:
		return false
	default:
	}
	select {
	case q.conns <- c:
		return true
	case <-q.closed:
		return false
	}
}

// Accept implements net.Listener.
func (q *connQueue) Accept() (net.Conn, error) {
	select {
	case <-q.closed:
		return nil, net.ErrClosed
	default:
	}
	select {
	case c := <-q.conns:
		return c, nil
	case <-q.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener. The shared listener stays open.
func (q *connQueue) Close() error {
	q.once.Do(func() { close(q.closed) })
	return nil
}

// Addr implements net.Listener.
func (q *connQueue) Addr() net.Addr { return q.addr }

// closeUnaccepted closes a connection that was pushed but not accepted.
func (q *connQueue) closeUnaccepted() {
	for {
		select {
		case c := <-q.conns:
			c.Close()
		default:
			return
		}
	}
}
