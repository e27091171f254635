package dnsserver

import (
	"net"
	"net/netip"

	"github.com/miekg/dns"
	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
)

// socket reads queries and writes responses. It may be used concurrently.
type socket interface {
	read(b []byte) (int, clientAddr, error)
	write(b []byte, to clientAddr) error
}

// clientAddr is the destination of a response. The socket sets one of its fields.
type clientAddr struct {
	addrPort netip.AddrPort
	session  *dns.SessionUDP
	addr     net.Addr
}

func (s clientAddr) ip() netip.Addr {
	switch {
	case s.addrPort.IsValid():
		return s.addrPort.Addr().Unmap()
	case s.session != nil:
		s.addr = s.session.RemoteAddr()
	}
	if udp, ok := s.addr.(*net.UDPAddr); ok {
		return udp.AddrPort().Addr().Unmap()
	}
	ap, _ := netip.ParseAddrPort(s.addr.String())
	return ap.Addr().Unmap()
}

// newSocket selects the implementation for pc. A UDP socket that listens on all addresses must
// respond from the address that the query was sent to, which costs some allocations.
func newSocket(pc net.PacketConn) socket {
	udp, ok := pc.(*net.UDPConn)
	if !ok {
		return packetSocket{pc}
	}
	if at, ok := udp.LocalAddr().(*net.UDPAddr); !ok || !at.IP.IsUnspecified() {
		return addressSocket{udp}
	}
	// One of the two calls does not match the address family of the socket.
	err6 := ipv6.NewPacketConn(udp).SetControlMessage(ipv6.FlagDst|ipv6.FlagInterface, true)
	err4 := ipv4.NewPacketConn(udp).SetControlMessage(ipv4.FlagDst|ipv4.FlagInterface, true)
	if err4 != nil && err6 != nil { // not supported by this OS
		return addressSocket{udp} // the OS selects the source address
	}
	return wildcardSocket{udp}
}

// addressSocket is a UDP socket with one address.
type addressSocket struct{ *net.UDPConn }

func (s addressSocket) read(b []byte) (int, clientAddr, error) {
	n, at, err := s.ReadFromUDPAddrPort(b)
	return n, clientAddr{addrPort: at}, err
}

func (s addressSocket) write(b []byte, to clientAddr) error {
	_, err := s.WriteToUDPAddrPort(b, to.addrPort)
	return err
}

// wildcardSocket is a UDP socket that listens on all addresses.
type wildcardSocket struct{ *net.UDPConn }

func (s wildcardSocket) read(b []byte) (int, clientAddr, error) {
	n, session, err := dns.ReadFromSessionUDP(s.UDPConn, b)
	return n, clientAddr{session: session}, err
}

func (s wildcardSocket) write(b []byte, to clientAddr) error {
	_, err := dns.WriteToSessionUDP(s.UDPConn, b, to.session)
	return err
}

// packetSocket is any other packet connection.
type packetSocket struct{ net.PacketConn }

func (s packetSocket) read(b []byte) (int, clientAddr, error) {
	n, from, err := s.ReadFrom(b)
	return n, clientAddr{addr: from}, err
}

func (s packetSocket) write(b []byte, to clientAddr) error {
	_, err := s.WriteTo(b, to.addr)
	return err
}
