//go:build unix

package subprocess

import (
	"os"
	"os/exec"
	"syscall"
)

// OwnGroup gives the program its own process group, which is killed when the program's context
// ends. It must be called before the program starts.
func OwnGroup(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
}

// HasTerminal reports whether this process belongs to a terminal. A program in another process group cannot read
// from the terminal.
func HasTerminal() bool {
	tty, err := os.Open("/dev/tty")
	if err != nil {
		return false
	}
	_ = tty.Close()
	return true
}

// Shell returns the program and arguments that execute a command line in a shell. shell is the
// value of SHELL; if it is empty, /bin/sh is used.
func Shell(shell, line string) []string {
	if shell == "" {
		shell = "/bin/sh"
	}
	return []string{shell, "-c", line}
}
