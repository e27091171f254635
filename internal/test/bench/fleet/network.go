package fleet

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
	"golang.org/x/net/ipv4"
)

// network carries the gossip of all agents in this process over one UDP and one TCP port, because a process may not
// have enough file descriptors for one of each per agent. Each agent has its own address. Packets between two agents in
// this process stay in memory.
type network struct {
	udp     *ipv4.PacketConn
	tcp     net.Listener
	port    uint16
	packets traffic // exchanged with servers over UDP
	streams traffic // exchanged with servers over TCP

	mu     sync.RWMutex
	agents map[netip.Addr]*endpoint
}

// traffic counts messages and bytes in both directions.
type traffic struct{ messages, bytes atomic.Int64 }

func (t *traffic) add(bytes int) {
	t.messages.Add(1)
	t.bytes.Add(int64(bytes))
}

// countedConn counts each read and write as a message.
type countedConn struct {
	net.Conn
	counters *traffic
}

func (c countedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.counters.add(n)
	}
	return n, err
}

func (c countedConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	if n > 0 {
		c.counters.add(n)
	}
	return n, err
}

// openNetwork returns a network that stays open until the process exits.
func openNetwork() (*network, error) {
	ln, err := net.Listen("tcp4", "0.0.0.0:0")
	if err != nil {
		return nil, err
	}
	port := ln.Addr().(*net.TCPAddr).Port
	pc, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4zero, Port: port})
	if err != nil {
		return nil, errors.Join(err, ln.Close())
	}
	n := &network{udp: ipv4.NewPacketConn(pc), tcp: ln, port: uint16(port), agents: map[netip.Addr]*endpoint{}}
	if err := errors.Join(n.udp.SetControlMessage(ipv4.FlagDst, true), pc.SetReadBuffer(8<<20)); err != nil {
		return nil, errors.Join(fmt.Errorf("enable destination addresses on received packets: %w", err), pc.Close(), ln.Close())
	}
	go n.receiveLoop()
	go n.acceptLoop()
	return n, nil
}

// endpointAt returns the agent with an address, or nil.
func (n *network) endpointAt(ip netip.Addr) *endpoint {
	n.mu.RLock()
	defer n.mu.RUnlock()
	return n.agents[ip]
}

func (n *network) receiveLoop() {
	buf := make([]byte, 1<<16)
	for {
		size, control, from, err := n.udp.ReadFrom(buf)
		if err != nil {
			return
		}
		ip, _ := netip.AddrFromSlice(control.Dst.To4())
		if to := n.endpointAt(ip); to != nil {
			n.packets.add(size)
			to.deliverPacket(buf[:size], from)
		}
	}
}

func (n *network) acceptLoop() {
	for {
		conn, err := n.tcp.Accept()
		if err != nil {
			return
		}
		local, _ := netip.ParseAddrPort(conn.LocalAddr().String())
		to := n.endpointAt(local.Addr())
		if to == nil {
			_ = conn.Close() // nothing was exchanged
			continue
		}
		select {
		case to.streams <- countedConn{conn, &n.streams}:
		case <-to.closed:
			_ = conn.Close()
		}
	}
}

// endpoint is the memberlist.Transport of one agent.
type endpoint struct {
	net     *network
	ip      netip.Addr
	packets chan *memberlist.Packet
	streams chan net.Conn
	closed  chan struct{}
	once    sync.Once
}

func (n *network) newEndpoint(ip netip.Addr) *endpoint {
	e := &endpoint{net: n, ip: ip, packets: make(chan *memberlist.Packet, 256), streams: make(chan net.Conn), closed: make(chan struct{})}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.agents[ip] = e
	return e
}

// deliverPacket passes a copy of a packet on. It drops packets that the agent does not read in time, as a socket does.
func (e *endpoint) deliverPacket(b []byte, from net.Addr) {
	select {
	case e.packets <- &memberlist.Packet{Buf: append([]byte(nil), b...), From: from, Timestamp: time.Now()}:
	default:
	}
}

// FinalAdvertiseAddr implements memberlist.Transport.
func (e *endpoint) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return e.ip.AsSlice(), int(e.net.port), nil
}

// WriteTo implements memberlist.Transport.
func (e *endpoint) WriteTo(b []byte, addr string) (time.Time, error) {
	to, err := netip.ParseAddrPort(addr)
	if err != nil {
		return time.Time{}, err
	}
	if other := e.net.endpointAt(to.Addr()); other != nil {
		other.deliverPacket(b, net.UDPAddrFromAddrPort(netip.AddrPortFrom(e.ip, e.net.port)))
		return time.Now(), nil
	}
	e.net.packets.add(len(b))
	_, err = e.net.udp.WriteTo(b, &ipv4.ControlMessage{Src: e.ip.AsSlice()}, net.UDPAddrFromAddrPort(to))
	return time.Now(), err
}

// PacketCh implements memberlist.Transport.
func (e *endpoint) PacketCh() <-chan *memberlist.Packet { return e.packets }

// DialTimeout implements memberlist.Transport.
func (e *endpoint) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	to, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, err
	}
	d := net.Dialer{Timeout: timeout, LocalAddr: &net.TCPAddr{IP: e.ip.AsSlice()}}
	conn, err := d.Dial("tcp4", addr)
	if err != nil || e.net.endpointAt(to.Addr()) != nil {
		return conn, err
	}
	return countedConn{conn, &e.net.streams}, nil
}

// StreamCh implements memberlist.Transport.
func (e *endpoint) StreamCh() <-chan net.Conn { return e.streams }

// Shutdown implements memberlist.Transport.
func (e *endpoint) Shutdown() error {
	e.once.Do(func() { close(e.closed) })
	return nil
}
