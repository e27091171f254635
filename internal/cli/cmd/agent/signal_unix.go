//go:build !windows

package agent

import (
	"os"
	"syscall"
)

// restartSignals stop the agent without leaving the cluster, regardless of the configuration.
var restartSignals = []os.Signal{syscall.SIGUSR2}
