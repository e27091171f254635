//go:build !windows

package earlysignal

import (
	"os"
	"syscall"
)

// Restart lists the signals that stop the agent without leaving the cluster, regardless of the configuration.
var Restart = []os.Signal{syscall.SIGUSR2}
