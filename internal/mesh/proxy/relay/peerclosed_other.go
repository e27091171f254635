//go:build !linux

package relay

import "net"

// PeerClosed is only supported on Linux. Elsewhere it returns false.
func PeerClosed(net.Conn) bool { return false }
