// Package transport carries the messages of a gossip pool: packets over UDP and streams over
// TCP, between the transport of memberlist and memberlist itself.
//
// It protects an agent from hosts that send too much or do not belong to the pool:
//
//   - [Transport] limits the number of inbound streams, in total and for each host;
//   - [Filter] drops the messages from and to addresses that the pool has blocked;
//   - [Transport] drops the messages that would crash memberlist or Serf, or that unpack to too much;
//   - both keep a bounded amount of state, because any host can send packets.
//
// It checks only the form of messages: whether an agent belongs to the pool is the pool's decision.
package transport

import (
	"context"
	"errors"
	"log"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/hashicorp/go-metrics"
	"github.com/hashicorp/memberlist"

	"github.com/ctl-sh/ctl/internal/util/logging"
)

// Carrier sends packets and opens streams to other agents.
type Carrier interface {
	memberlist.NodeAwareTransport
	// DialContext opens a stream to addr (host:port). It returns when ctx is done at the latest.
	DialContext(ctx context.Context, addr string) (net.Conn, error)
}

// Config describes a transport.
type Config struct {
	// BindAddr and BindPort are the IP address and port to listen on; port 0 picks a free one.
	BindAddr string
	BindPort int
	// PortKey is the configuration key of the port, for errors.
	PortKey string
	// Carrier carries the messages instead of sockets; the transport shuts it down.
	Carrier Carrier
	// Filter selects the addresses to exchange messages with. Required.
	Filter *Filter
	// Keyring and VerifyIncoming must be those of memberlist. Keyring is nil without encryption.
	Keyring        *memberlist.Keyring
	VerifyIncoming bool
	// MetricLabels are the labels of the metrics that the sockets record.
	MetricLabels []metrics.Label
	// Logger receives the log of this package, LibraryLog that of memberlist.
	Logger     *slog.Logger
	LibraryLog *log.Logger
}

// Transport is the transport that memberlist uses. A stream over a limit is closed immediately, and the other agent
// retries. It is safe for concurrent use.
type Transport struct {
	Carrier
	cfg      Config
	lastSeen lastSeenTracker
	limit    streamLimit
	inspect  inspector
	large    chan struct{} // has an element for each large inbound stream
	packets  chan *memberlist.Packet
	streams  chan net.Conn
	stop     chan struct{}
	once     sync.Once
	work     sync.WaitGroup
}

// Open listens on cfg's address and returns a transport that runs until Shutdown. It fails with Invalid if the address
// is in use or does not belong to this host.
func Open(cfg Config) (*Transport, error) {
	carrier := cfg.Carrier
	if carrier == nil {
		var err error
		if carrier, err = listenSockets(cfg); err != nil {
			return nil, err
		}
	}
	t := &Transport{
		Carrier: carrier,
		cfg:     cfg,
		limit:   streamLimit{log: cfg.Logger, byHost: make(map[string]int)},
		inspect: inspector{keyring: cfg.Keyring, verifyIncoming: cfg.VerifyIncoming},
		large:   make(chan struct{}, maxLargeStreams),
		packets: make(chan *memberlist.Packet),
		streams: make(chan net.Conn),
		stop:    make(chan struct{}),
	}
	t.work.Go(t.receiveStreams)
	t.work.Go(t.receivePackets)
	return t, nil
}

// Port returns the port on which the transport listens.
func (t *Transport) Port() int {
	if s, ok := t.Carrier.(socketCarrier); ok {
		return s.GetAutoBindPort()
	}
	return t.cfg.BindPort
}

// Addresses returns the local addresses at which the transport can be reached. It returns nil if the configuration has
// a [Carrier].
func (t *Transport) Addresses() []netip.AddrPort {
	s, ok := t.Carrier.(socketCarrier)
	if !ok {
		return nil
	}
	return s.localAddresses(t.cfg.BindAddr)
}

// LastPacketTime returns when the last packet from a host arrived, and false if there was none.
func (t *Transport) LastPacketTime(host netip.Addr) (time.Time, bool) {
	return t.lastSeen.lastPacketFrom(host)
}

// PacketCh implements memberlist.Transport.
func (t *Transport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// StreamCh implements memberlist.Transport.
func (t *Transport) StreamCh() <-chan net.Conn { return t.streams }

// Shutdown implements memberlist.Transport.
func (t *Transport) Shutdown() error {
	// The carrier may be blocked while it delivers a message. So the transport receives until
	// the carrier has stopped.
	err := t.Carrier.Shutdown()
	t.once.Do(func() { close(t.stop) })
	t.work.Wait()
	return err
}

func (t *Transport) receiveStreams() {
	for {
		select {
		case conn := <-t.Carrier.StreamCh():
			t.acceptStream(conn)
		case <-t.stop:
			return
		}
	}
}

func (t *Transport) receivePackets() {
	for {
		select {
		case p := <-t.Carrier.PacketCh():
			t.lastSeen.recordPacket(p.From, p.Timestamp)
			if !t.cfg.Filter.Allows(p.From.String()) {
				continue
			}
			if err := t.inspect.checkPacket(p.Buf); err != nil {
				t.cfg.Logger.Debug("dropped gossip packet", logging.KeyRemote, p.From.String(), logging.KeyError, err)
				continue
			}
			select {
			case t.packets <- p:
			case <-t.stop: // memberlist no longer reads
			}
		case <-t.stop:
			return
		}
	}
}

func (t *Transport) acceptStream(conn net.Conn) {
	host := remoteHost(conn)
	if t.cfg.Filter.IsIsolated() || !t.limit.acquire(host) {
		_ = conn.Close() // refused: no data was read or written
		return
	}
	counted := &countedConn{Conn: t.inspect.newInspectedConn(conn, t.large), closed: sync.OnceFunc(func() { t.limit.release(host) })}
	select {
	case t.streams <- counted:
	case <-t.stop:
		_ = counted.Close() // memberlist no longer reads
	}
}

func remoteHost(conn net.Conn) string {
	host, _, err := net.SplitHostPort(conn.RemoteAddr().String())
	if err != nil {
		return conn.RemoteAddr().String()
	}
	return host
}

var errBlocked = errors.New("connection not attempted: the remote agent is in a different cluster, or this agent has a node name conflict")

// WriteToAddress implements memberlist.NodeAwareTransport.
func (t *Transport) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	if !t.cfg.Filter.Allows(a.Addr) {
		return time.Now(), nil // dropped, as a network does with a packet that it loses
	}
	sent, err := t.Carrier.WriteToAddress(b, a)
	if errors.Is(err, net.ErrClosed) { // memberlist shuts its transport down before it stops sending, and would log an error
		return time.Now(), nil
	}
	return sent, err
}

// DialAddressTimeout implements memberlist.NodeAwareTransport. It does not filter addresses
// without the name of a member: only joins dial them, and an agent may join any address.
func (t *Transport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	if a.Name != "" && !t.cfg.Filter.Allows(a.Addr) {
		return nil, errBlocked
	}
	conn, err := t.Carrier.DialAddressTimeout(a, timeout)
	if err != nil {
		return nil, err
	}
	return t.inspect.newInspectedConn(conn, nil), nil
}
