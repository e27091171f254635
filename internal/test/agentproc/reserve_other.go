//go:build !linux

package agentproc

// reserve does nothing: only Linux has loopback addresses to choose from.
func reserve([4]byte) bool { return true }
