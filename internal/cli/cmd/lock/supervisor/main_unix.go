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

// Main runs the supervisor process that [Start] has started, and returns its exit code. args are the arguments after [Arg].
func Main(args []string) int {
	if len(args) < 3 {
		return 1
	}
	fd, err := strconv.Atoi(args[0])
	if err != nil {
		return 1
	}
	unix.CloseOnExec(fd)
	socket := os.NewFile(uintptr(fd), "caller")
	reports := json.NewEncoder(socket)
	// A service manager signals every process of a unit, but this one must outlive the program. The program would inherit
	// watchable.Ignore.
	Notify(make(chan os.Signal, 1))
	result := supervise(args[2:], args[1] == "true", readOrders(socket), func(pid int) {
		_ = reports.Encode(report{PID: pid}) // fails if the caller has ended, which closes the orders
	})
	r := report{Done: true, Expired: result.Expired}
	if result.Err != nil {
		r.Err = result.Err.Error()
	}
	if reports.Encode(r) != nil {
		return 1
	}
	return 0
}

// readOrders returns the orders on a socket. The channel is closed when the caller has ended.
func readOrders(socket io.Reader) <-chan order {
	orders := make(chan order)
	go func() {
		defer close(orders)
		for messages := json.NewDecoder(socket); ; {
			var m message
			if messages.Decode(&m) != nil {
				return
			}
			now := time.Now() // read first, so that a delay makes the deadline earlier
			zero := now.Add(-clock())
			orders <- order{m.Signal, Deadline{Term: zero.Add(m.Term), Kill: zero.Add(m.Kill)}}
		}
	}()
	return orders
}

// supervise starts a program and enforces the orders, the first of which is the initial deadline.
func supervise(args []string, terminal bool, orders <-chan order, started func(pid int)) Result {
	if err := becomeSubreaper(); err != nil {
		return Result{Err: err}
	}
	cmd := exec.Command(args[0], args[1:]...) //nolint:gosec,noctx // the operator's program, which only signals end
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.SysProcAttr = programAttributes()
	cmd.SysProcAttr.Setpgid = !terminal
	runtime.LockOSThread() // the parent-death signal is sent when the thread ends
	first := <-orders
	if !time.Now().Before(first.deadline.Term) {
		return Result{Err: errors.New("the program was not started"), Expired: true}
	}
	if err := cmd.Start(); err != nil {
		return Result{Err: err}
	}
	if terminal {
		// The program has inherited the caller's process group. Leave it, so that signals to the group miss this process.
		_, _ = unix.Setsid() // fails only for the leader of a group
	}
	started(cmd.Process.Pid)
	return enforce(&tree{pid: cmd.Process.Pid, grouped: !terminal}, first.deadline, orders)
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
