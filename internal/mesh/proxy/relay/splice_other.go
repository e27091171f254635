//go:build !linux

package relay

import "net"

// spliceArrived is only supported on Linux. Elsewhere it passes nothing.
func spliceArrived(_, _ net.Conn) error { return nil }
