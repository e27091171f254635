//go:build unix && !linux

package supervisor

import (
	"iter"
	"os"
	"syscall"
)

func executable() (string, error) { return os.Executable() }

// becomeSubreaper does nothing: only the program's process group is tracked.
func becomeSubreaper() error { return nil }

func programAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{} }

// descendants yields none, because there is no portable way to list processes.
func descendants([]int) iter.Seq[int] { return func(func(int) bool) {} }
