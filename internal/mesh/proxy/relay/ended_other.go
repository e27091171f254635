//go:build !linux

package relay

import "net"

// PeerEnded is only supported on Linux. Elsewhere it returns false.
func PeerEnded(net.Conn) bool { return false }
