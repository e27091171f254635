package subprocess

import (
	"os/exec"
	"strconv"
	"syscall"
)

// SetProcessGroup makes cmd's child processes get killed too when its context is done. It must be called before cmd
// starts.
func SetProcessGroup(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{CreationFlags: syscall.CREATE_NEW_PROCESS_GROUP}
	cmd.Cancel = func() error {
		if exec.Command("taskkill", "/T", "/F", "/PID", strconv.Itoa(cmd.Process.Pid)).Run() == nil {
			return nil
		}
		return cmd.Process.Kill()
	}
}

// HasTerminal reports whether this process has a terminal. A console counts as one.
func HasTerminal() bool { return true }

// ShellArgs returns the argv that executes a command line in a shell. shell is ignored.
func ShellArgs(_, line string) []string { return []string{"cmd", "/C", line} }
