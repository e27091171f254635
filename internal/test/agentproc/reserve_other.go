//go:build !linux

package agentproc

// reserveBlock does nothing: only Linux has loopback addresses to choose from.
func reserveBlock([4]byte) bool { return true }
