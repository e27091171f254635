package demo

import (
	"os/exec"
	"syscall"
)

// killOnParentExit makes the kernel kill the child if this process exits without doing so, for example because it was
// killed itself.
func killOnParentExit(cmd *exec.Cmd) { cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL }
