//go:build !linux

package dirlock

// waitIfExiting does nothing: this system does not show whether a process is exiting.
func waitIfExiting(int) {}
