//go:build unix

package subprocess

import (
	"os"
	"os/exec"
	"syscall"
)

// SetProcessGroup gives cmd its own process group, which is killed when cmd's context is done. It must be called before
// cmd starts.
func SetProcessGroup(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
}

// HasTerminal reports whether this process has a controlling terminal. A process in another process group cannot read
// from the terminal.
func HasTerminal() bool {
	tty, err := os.Open("/dev/tty")
	if err != nil {
		return false
	}
	_ = tty.Close()
	return true
}

// ShellArgs returns the argv that executes a command line in a shell. shell is the value of SHELL; if it is empty,
// /bin/sh is used.
func ShellArgs(shell, line string) []string {
	if shell == "" {
		shell = "/bin/sh"
	}
	return []string{shell, "-c", line}
}
