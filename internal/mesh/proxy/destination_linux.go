package proxy

import (
	"errors"
	"net"
	"net/netip"
	"syscall"
)

// originalDst is the option SO_ORIGINAL_DST, with the same value for IPv4 and IPv6. Source: linux/netfilter_ipv4.h.
const originalDst = 80

// originalDestination returns the destination of a connection that netfilter has redirected.
func originalDestination(c net.Conn) (to netip.AddrPort, err error) {
	t, ok := c.(*net.TCPConn)
	if !ok {
		return to, errors.New("not a TCP connection")
	}
	raw, err := t.SyscallConn()
	if err != nil {
		return to, err
	}
	var option error
	err = raw.Control(func(fd uintptr) {
		// The option contains a sockaddr_in of 16 bytes, which IPv6Mreq can hold: family, port and address.
		var m *syscall.IPv6Mreq
		if m, option = syscall.GetsockoptIPv6Mreq(int(fd), syscall.IPPROTO_IP, originalDst); option == nil {
			b := m.Multiaddr
			to = netip.AddrPortFrom(netip.AddrFrom4([4]byte(b[4:8])), uint16(b[2])<<8|uint16(b[3]))
		}
	})
	if err == nil {
		err = option
	}
	return to, err
}
