//go:build !failpoint

package failpoint

// Enabled reports whether this build can inject faults.
const Enabled = false

// On reports whether the named fault is injected: never, in this build.
func On(string) bool { return false }
