//go:build !linux

package proxy

import (
	"errors"
	"net"
	"net/netip"
)

// originalDestination is not supported on this platform.
func originalDestination(net.Conn) (netip.AddrPort, error) {
	return netip.AddrPort{}, errors.New("transparent proxy mode requires Linux")
}
