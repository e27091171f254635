//go:build !linux

package agentproc

import (
	"os/exec"
	"time"
)

// CanShiftClock reports whether StartWithClock supports this platform.
const CanShiftClock = false

// StartWithClock starts a process with a shifted wall clock. It works only on Linux on amd64.
func StartWithClock(*exec.Cmd, time.Duration) error {
	return errNoClock
}
