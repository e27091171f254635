//go:build unix && !linux

package supervisor

import (
	"iter"
	"os"
	"syscall"
)

func selfExecutablePath() (string, error) { return os.Executable() }

// becomeSubreaper does nothing: only the child's process group is tracked.
func becomeSubreaper() error { return nil }

func childSysProcAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{} }

// descendantPIDs yields none, because there is no portable way to list processes.
func descendantPIDs([]int) iter.Seq[int] { return func(func(int) bool) {} }
