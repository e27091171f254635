package simulation

import (
	"context"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
)

// packetBuffer is the number of unread packets after which a receiver loses further ones.
const packetBuffer = 1024

// transport carries gossip between hosts. It implements memberlist's
// NodeAwareTransport.
type transport struct {
	host    *Host
	addr    netip.AddrPort
	ln      net.Listener
	packets chan *memberlist.Packet
	streams chan net.Conn
	done    chan struct{}
	once    sync.Once
}

// Gossip implements agent.Network.
func (h *Host) Gossip(c *gossip.Config) error {
	at, err := netip.ParseAddrPort(net.JoinHostPort(c.BindAddr, strconv.Itoa(c.BindPort)))
	if err != nil {
		return err
	}
	ln, err := h.Listen("tcp", at.String())
	if err != nil {
		return err
	}
	t := &transport{
		host:    h,
		addr:    at,
		ln:      ln,
		packets: make(chan *memberlist.Packet, packetBuffer),
		streams: make(chan net.Conn),
		done:    make(chan struct{}),
	}
	h.net.mu.Lock()
	h.net.gossip[at] = t
	h.net.mu.Unlock()
	if !h.onKill(func() { _ = t.Shutdown() }) {
		return errDead
	}
	go t.acceptLoop()
	c.Transport = t
	return nil
}

func (t *transport) acceptLoop() {
	for {
		c, err := t.ln.Accept()
		if err != nil {
			return
		}
		select {
		case t.streams <- c:
		case <-t.done:
			_ = c.Close() // memberlist has stopped accepting
		}
	}
}

// FinalAdvertiseAddr implements memberlist.Transport.
func (t *transport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return t.addr.Addr().AsSlice(), int(t.addr.Port()), nil
}

// WriteTo implements memberlist.Transport.
func (t *transport) WriteTo(b []byte, addr string) (time.Time, error) {
	now := time.Now()
	to, err := netip.ParseAddrPort(addr)
	if err != nil || !t.host.isAlive() {
		return now, err
	}
	l := t.host.net.getOrCreateLink(t.addr.Addr(), to.Addr())
	c, _, changed := l.currentCondition()
	delay, lost := l.sampleDelayAndLoss(c)
	if c.Cut || lost {
		return now, nil
	}
	p := &memberlist.Packet{Buf: append([]byte(nil), b...), From: net.UDPAddrFromAddrPort(t.addr)}
	if c.Held {
		go func() {
			<-changed // Heal changes it at the latest
			t.deliverPacket(to, p)
		}()
		return now, nil
	}
	time.AfterFunc(delay, func() { t.deliverPacket(to, p) })
	return now, nil
}

func (t *transport) deliverPacket(to netip.AddrPort, p *memberlist.Packet) {
	t.host.net.mu.Lock()
	peer := t.host.net.gossip[to]
	t.host.net.mu.Unlock()
	if peer == nil {
		return
	}
	p.Timestamp = time.Now()
	select {
	case peer.packets <- p:
	default: // the buffer is full: the packet is lost, as on a real network
	}
}

// WriteToAddress implements memberlist.NodeAwareTransport.
func (t *transport) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	return t.WriteTo(b, a.Addr)
}

// PacketCh implements memberlist.Transport.
func (t *transport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// StreamCh implements memberlist.Transport.
func (t *transport) StreamCh() <-chan net.Conn { return t.streams }

// DialContext opens a stream to an address, host:port.
func (t *transport) DialContext(ctx context.Context, addr string) (net.Conn, error) {
	return t.host.Dial(ctx, addr)
}

// DialTimeout implements memberlist.Transport.
func (t *transport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return t.host.Dial(ctx, addr)
}

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (t *transport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return t.DialTimeout(a.Addr, timeout)
}

// Shutdown implements memberlist.Transport.
func (t *transport) Shutdown() error {
	t.once.Do(func() {
		t.host.net.mu.Lock()
		if t.host.net.gossip[t.addr] == t {
			delete(t.host.net.gossip, t.addr)
		}
		t.host.net.mu.Unlock()
		close(t.done)
	})
	return t.ln.Close()
}

// clientDialer returns the dialer of a host that only opens connections, like an application that uses a server.
func (n *Network) clientDialer(addr netip.Addr) func(ctx context.Context, network, address string) (net.Conn, error) {
	h := n.NewHost(addr)
	return func(ctx context.Context, _, address string) (net.Conn, error) { return h.Dial(ctx, address) }
}
