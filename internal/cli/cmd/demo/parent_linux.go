package demo

import (
	"os/exec"
	"syscall"
)

// endWithParent makes the system kill the process when this one ends without doing it, for example
// because it was killed itself.
func endWithParent(cmd *exec.Cmd) { cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL }
