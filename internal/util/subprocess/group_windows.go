package subprocess

import (
	"os/exec"
	"strconv"
	"syscall"
)

// OwnGroup makes the end of the program's context end its child processes, too. It must be called
// before the program starts.
func OwnGroup(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{CreationFlags: syscall.CREATE_NEW_PROCESS_GROUP}
	cmd.Cancel = func() error {
		if exec.Command("taskkill", "/T", "/F", "/PID", strconv.Itoa(cmd.Process.Pid)).Run() == nil { //nolint:gosec // a number
			return nil
		}
		return cmd.Process.Kill()
	}
}

// HasTerminal reports whether this process belongs to a terminal. A console is one.
func HasTerminal() bool { return true }

// Shell returns the program and arguments that execute a command line in a shell. shell is ignored.
func Shell(_, line string) []string { return []string{"cmd", "/C", line} }
