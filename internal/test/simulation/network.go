package simulation

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/ctl-sh/ctl/internal/test/schedule"
)

const (
	defaultDelay  = 200 * time.Microsecond
	defaultJitter = 300 * time.Microsecond
	// retransmission is the time after which a stream resends a lost packet.
	retransmission = 200 * time.Millisecond
	// streamBuffer is the number of unread bytes after which writing to a stream blocks.
	streamBuffer = 4 << 20
	backlog      = 128
)

// defaultCondition is the condition of a link without a fault.
var defaultCondition = schedule.Condition{Delay: defaultDelay, Jitter: defaultJitter}

// Network is an in-memory network for a testing/synctest bubble: it uses no sockets, and all waiting is in fake time.
// Use NewNetwork to create one.
type Network struct {
	mu        sync.Mutex
	rand      *rand.Rand
	listeners map[netip.AddrPort]*listener
	gossip    map[netip.AddrPort]*transport
	links     map[[2]netip.Addr]*link
}

// NewNetwork returns a network without hosts. Its delays and losses depend on
// seed and on the order in which hosts send.
func NewNetwork(seed uint64) *Network {
	return &Network{
		rand:      rand.New(rand.NewPCG(seed, 1)),
		listeners: map[netip.AddrPort]*listener{},
		gossip:    map[netip.AddrPort]*transport{},
		links:     map[[2]netip.Addr]*link{},
	}
}

// link is the network path from one host to another.
type link struct {
	net *Network

	mu         sync.Mutex
	cond       schedule.Condition
	reopenedAt time.Time     // end of the last cut
	changed    chan struct{} // closed and replaced when cond changes
}

func (n *Network) getOrCreateLink(from, to netip.Addr) *link {
	n.mu.Lock()
	defer n.mu.Unlock()
	key := [2]netip.Addr{from, to}
	l := n.links[key]
	if l == nil {
		l = &link{net: n, cond: defaultCondition, changed: make(chan struct{})}
		if from == to {
			l.cond = schedule.Condition{}
		}
		n.links[key] = l
	}
	return l
}

// UpdateLink changes the condition of the link between two addresses.
func (n *Network) UpdateLink(from, to netip.Addr, change func(*schedule.Condition)) {
	l := n.getOrCreateLink(from, to)
	l.mu.Lock()
	defer l.mu.Unlock()
	was := l.cond
	change(&l.cond)
	if (was.Cut || was.Held) && !l.cond.Cut && !l.cond.Held {
		l.reopenedAt = time.Now()
	}
	close(l.changed)
	l.changed = make(chan struct{})
}

// DegradeLinks implements schedule.Network.
func (n *Network) DegradeLinks(links []schedule.Link, change func(*schedule.Condition)) error {
	for _, w := range links {
		n.UpdateLink(w.From, w.To, change)
	}
	return nil
}

// RestoreLinks implements schedule.Network.
func (n *Network) RestoreLinks(links []schedule.Link) error {
	return n.DegradeLinks(links, func(c *schedule.Condition) { *c = defaultCondition })
}

// Heal restores the default condition of all links.
func (n *Network) Heal() error {
	n.mu.Lock()
	var links []schedule.Link
	for key := range n.links {
		if key[0] != key[1] {
			links = append(links, schedule.Link{From: key[0], To: key[1]})
		}
	}
	n.mu.Unlock()
	return n.RestoreLinks(links)
}

// Dial implements schedule.Network.
func (n *Network) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return n.NewHost(netip.AddrFrom4([4]byte{10, 0, 9, 9})).Dial(ctx, addr)
}

// currentCondition returns the current condition, the end of the last cut, and a channel that is
// closed when the condition changes.
func (l *link) currentCondition() (cond schedule.Condition, reopenedAt time.Time, changed <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.cond, l.reopenedAt, l.changed
}

// sampleDelayAndLoss returns a random delay of a packet under the condition, and whether it is lost.
func (l *link) sampleDelayAndLoss(c schedule.Condition) (delay time.Duration, lost bool) {
	delay = c.Delay
	if c.Jitter == 0 && c.Loss == 0 {
		return delay, false
	}
	l.net.mu.Lock()
	defer l.net.mu.Unlock()
	if c.Jitter > 0 {
		delay += time.Duration(l.net.rand.Int64N(int64(c.Jitter)))
	}
	return delay, c.Loss > 0 && l.net.rand.Float64() < c.Loss
}

// Host is a process on the network. It implements agent.Network.
type Host struct {
	net  *Network
	addr netip.Addr

	mu      sync.Mutex
	dead    bool
	port    uint16
	conns   map[*conn]struct{}
	closers []func() // close the listeners
}

// NewHost returns a new process at addr. Any previous one with the same address must have been killed.
func (n *Network) NewHost(addr netip.Addr) *Host {
	return &Host{net: n, addr: addr, port: 32768, conns: map[*conn]struct{}{}}
}

// Kill closes all listeners and connections of the process and blocks new ones, so that
// goroutines that still run no longer reach the network.
func (h *Host) Kill() {
	h.mu.Lock()
	h.dead = true
	conns, open := h.conns, h.closers
	h.conns, h.closers = map[*conn]struct{}{}, nil
	h.mu.Unlock()
	for _, end := range open {
		end()
	}
	for c := range conns {
		_ = c.Close() // it never fails
	}
}

var errDead = errors.New("the process was killed")

func (h *Host) isAlive() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return !h.dead
}

// onKill registers closer to be called by Kill. It reports false if the process was already killed.
func (h *Host) onKill(closer func()) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.dead {
		h.closers = append(h.closers, closer)
	}
	return !h.dead
}

// trackConn registers a connection that Kill closes. It reports false if the process was
// already killed.
func (h *Host) trackConn(c *conn) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.dead {
		h.conns[c] = struct{}{}
	}
	return !h.dead
}

func (h *Host) untrackConn(c *conn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.conns, c)
}

func (h *Host) nextPort() uint16 {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.port++
	return max(h.port, 1024)
}

// Listen implements agent.Network.
func (h *Host) Listen(network, address string) (net.Listener, error) {
	at, err := netip.ParseAddrPort(address)
	if err != nil || network != "tcp" {
		return nil, fmt.Errorf("listen %s %s: no such network: %w", network, address, err)
	}
	l := &listener{host: h, addr: at, conns: make(chan *conn, backlog), closed: make(chan struct{})}
	h.net.mu.Lock()
	taken := h.net.listeners[at] != nil
	if !taken {
		h.net.listeners[at] = l
	}
	h.net.mu.Unlock()
	if taken {
		return nil, &net.OpError{Op: "listen", Net: network, Addr: net.TCPAddrFromAddrPort(at), Err: syscall.EADDRINUSE}
	}
	if !h.onKill(func() { _ = l.Close() }) {
		return nil, errors.Join(errDead, l.Close())
	}
	return l, nil
}

type listener struct {
	host   *Host
	addr   netip.AddrPort
	conns  chan *conn
	closed chan struct{}
	once   sync.Once
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case <-l.closed:
		return nil, net.ErrClosed
	default:
	}
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *listener) Close() error {
	l.once.Do(func() {
		l.host.net.mu.Lock()
		delete(l.host.net.listeners, l.addr)
		l.host.net.mu.Unlock()
		close(l.closed)
		for {
			select {
			case c := <-l.conns:
				_ = c.Close() // it was not accepted in time
			default:
				return
			}
		}
	})
	return nil
}

// Addr implements net.Listener.
func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.addr) }

// Dial implements agent.Network. An address without a listener refuses the connection. While the link is cut, Dial
// waits until ctx is done.
func (h *Host) Dial(ctx context.Context, address string) (net.Conn, error) {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}
	fail := func(err error) (net.Conn, error) {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: net.TCPAddrFromAddrPort(to), Err: err}
	}
	if !h.isAlive() {
		return fail(errDead)
	}
	forward, reverse := h.net.getOrCreateLink(h.addr, to.Addr()), h.net.getOrCreateLink(to.Addr(), h.addr)
	for _, l := range []*link{forward, reverse} {
		refused, err := l.awaitHandshakePacket(ctx)
		switch {
		case err != nil:
			return fail(errors.Join(os.ErrDeadlineExceeded, err))
		case refused:
			return fail(os.NewSyscallError("connect", syscall.ECONNREFUSED))
		}
	}
	h.net.mu.Lock()
	l := h.net.listeners[to]
	h.net.mu.Unlock()
	if l == nil {
		return fail(os.NewSyscallError("connect", syscall.ECONNREFUSED))
	}
	local := netip.AddrPortFrom(h.addr, h.nextPort())
	near, far := newConnPair(h, l.host, local, to, forward, reverse)
	if !h.trackConn(near) || !l.host.trackConn(far) {
		_ = near.Close() // one of the two was killed
		return fail(os.NewSyscallError("connect", syscall.ECONNREFUSED))
	}
	select {
	case <-l.closed:
	case l.conns <- far:
		return near, nil
	default: // the backlog is full
	}
	_, _ = near.Close(), far.Close()
	return fail(os.NewSyscallError("connect", syscall.ECONNREFUSED))
}

// awaitHandshakePacket waits for the delay of one packet of a TCP handshake, and reports whether the
// connection is refused.
func (l *link) awaitHandshakePacket(ctx context.Context) (refused bool, err error) {
	for {
		now, _, changed := l.currentCondition()
		if now.Refused {
			return true, nil
		}
		var timer <-chan time.Time
		if !now.Cut && !now.Held {
			delay, lost := l.sampleDelayAndLoss(now)
			if lost {
				delay += time.Second // before the retransmission
			}
			if delay == 0 {
				return false, ctx.Err()
			}
			timer = time.After(delay)
		}
		select {
		case <-timer:
			return false, nil
		case <-changed:
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
}
