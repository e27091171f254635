//go:build !linux

package proxy

import (
	"errors"
	"net"
	"net/netip"
)

// originalDestination fails on this system, which has no option for it.
func originalDestination(net.Conn) (netip.AddrPort, error) {
	return netip.AddrPort{}, errors.New("transparent proxies need Linux")
}
