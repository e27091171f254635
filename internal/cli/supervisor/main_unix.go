//go:build unix

package supervisor

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// Main runs the supervisor process that [Start] has started, and returns its exit code. args are the arguments after
// [Arg].
func Main(args []string) int {
	if len(args) < 5 {
		return 1
	}
	fd, err := strconv.Atoi(args[0])
	if err != nil {
		return 1
	}
	unix.CloseOnExec(fd)
	socket := os.NewFile(uintptr(fd), "caller")
	reports := json.NewEncoder(socket)
	// A service manager signals every process of a unit, but this one must outlive the child. The child would inherit
	// signal.Ignore.
	NotifySignals(make(chan os.Signal, 1))
	result := superviseChild(Command{
		Args:        args[4:],
		Terminal:    args[1] == "true",
		KeepDaemons: args[2] == "true",
	}, readInstructions(socket), func(pid int) {
		_ = reports.Encode(statusReport{PID: pid}) // fails if the caller has exited, which closes the instruction channel
	})
	if marker := args[3]; marker != "" {
		_ = os.Remove(marker) // a file that remains only delays its reader
	}
	r := statusReport{Done: true, Expired: result.Expired}
	if result.Err != nil {
		r.Err = result.Err.Error()
	}
	if reports.Encode(r) != nil {
		return 1
	}
	return 0
}

// readInstructions decodes instructions from socket. The channel is closed when the caller exits.
func readInstructions(socket io.Reader) <-chan instruction {
	instructions := make(chan instruction)
	go func() {
		defer close(instructions)
		for messages := json.NewDecoder(socket); ; {
			var m controlMessage
			if messages.Decode(&m) != nil {
				return
			}
			now := time.Now() // read first, so that a delay makes the deadline earlier
			zero := now.Add(-monotonicNow())
			instructions <- instruction{m.Signal, Deadline{Term: zero.Add(m.Term), Kill: zero.Add(m.Kill)}}
		}
	}()
	return instructions
}

// superviseChild starts the child and executes the instructions, the first of which is the initial deadline.
func superviseChild(p Command, instructions <-chan instruction, started func(pid int)) Result {
	if err := becomeSubreaper(); err != nil {
		return Result{Err: err}
	}
	cmd := exec.Command(p.Args[0], p.Args[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.SysProcAttr = childSysProcAttr()
	cmd.SysProcAttr.Setpgid = !p.Terminal
	runtime.LockOSThread() // the parent-death signal is sent when the thread exits
	first := <-instructions
	if !time.Now().Before(first.deadline.Term) {
		return Result{Err: errors.New("the child process was not started"), Expired: true}
	}
	if err := cmd.Start(); err != nil {
		return Result{Err: err}
	}
	if p.Terminal {
		// The child has inherited the caller's process group. Leave it, so that signals to the group miss this process.
		_, _ = unix.Setsid() // fails only for the leader of a group
	}
	started(cmd.Process.Pid)
	tree := &osProcessTree{pid: cmd.Process.Pid, hasOwnGroup: !p.Terminal}
	return enforceDeadline(tree, first.deadline, p.KeepDaemons, instructions)
}

// exitError returns the error for a wait status, with the text of exec.ExitError, or nil.
func exitError(status unix.WaitStatus) error {
	switch {
	case status.Signaled():
		return fmt.Errorf("signal: %v", status.Signal())
	case status.ExitStatus() != 0:
		return fmt.Errorf("exit status %d", status.ExitStatus())
	}
	return nil
}
