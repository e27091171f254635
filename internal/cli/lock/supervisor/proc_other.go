//go:build unix && !linux

package supervisor

import (
	"os"
	"syscall"
)

func executable() (string, error) { return os.Executable() }

// becomeSubreaper does nothing: only the program's process group is tracked.
func becomeSubreaper() error { return nil }

func programAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{} }

// descendants returns none, because there is no portable way to list processes.
func descendants(map[int]int) map[int]int { return nil }
