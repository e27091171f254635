//go:build !linux

package relay

import "net"

// spliceAvailable is only supported on Linux. Elsewhere it does nothing.
func spliceAvailable(_, _ net.Conn) error { return nil }
