package subprocess

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"
)

// RunAsInit runs a binary as the only child of this process, and does the work of a container's process 1: it forwards
// signals to the child and reaps orphaned processes. It returns the child's exit code, or 128 plus the number of the
// signal that killed it. The error is non-nil if the child could not be started or waited for.
//
// The child is a separate process because waiting for orphans would take the exit status of the processes that it
// starts itself. The caller must start no other processes, and must exit afterwards.
func RunAsInit(binary string, argv []string) (int, error) {
	signals := make(chan os.Signal, 64)
	signal.Notify(signals)
	defer signal.Stop(signals)
	// The child gets its own process group and the terminal, so that Ctrl-C does not reach it twice.
	_, noTerminal := unix.IoctlGetInt(syscall.Stdin, unix.TIOCGPGRP)
	child, err := os.StartProcess(binary, argv, &os.ProcAttr{
		Files: []*os.File{os.Stdin, os.Stdout, os.Stderr},
		Sys:   &syscall.SysProcAttr{Setpgid: true, Foreground: noTerminal == nil},
	})
	if err != nil {
		return 0, err
	}
	go func() {
		for s := range signals {
			if s != syscall.SIGCHLD && s != syscall.SIGURG { // the Go runtime sends SIGURG to itself
				_ = child.Signal(s) // fails only if the child has exited
			}
		}
	}()
	return reapUntilExit(child)
}

// reapUntilExit reaps all child processes until child has exited, and returns its exit code.
func reapUntilExit(child *os.Process) (int, error) {
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, syscall.WUNTRACED, nil)
		switch {
		case errors.Is(err, syscall.EINTR):
		case err != nil:
			return 0, fmt.Errorf("wait for child processes: %w", err)
		case pid != child.Pid:
		case status.Exited():
			return status.ExitStatus(), nil
		case status.Signaled():
			return 128 + int(status.Signal()), nil
		case status.StopSignal() == syscall.SIGTSTP:
			_ = child.Signal(syscall.SIGCONT) // Ctrl-Z: there is no shell that could continue it
		}
	}
}
