//go:build !linux

package dirlock

// awaitEnd does nothing: this system does not show whether a process is ending.
func awaitEnd(int) {}
