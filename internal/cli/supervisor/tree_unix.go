//go:build unix

package supervisor

import (
	"errors"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// osProcessTree implements processTree for the child and this process's other descendants. Errors from kill are
// ignored: the process has exited, or belongs to another user and is waited for.
type osProcessTree struct {
	pid          int   // of the child; 0 if unknown
	hasOwnGroup  bool  // the child leads its own process group
	excludedPIDs []int // descendants of this process that do not belong to the child

	reaped atomic.Bool // the child has exited, so pid may have been reused
}

func (t *osProcessTree) forwardSignal(s syscall.Signal) {
	if t.hasOwnGroup && t.pid > 0 {
		_ = unix.Kill(-t.pid, s)
	} else if t.pid > 0 && !t.reaped.Load() {
		_ = unix.Kill(t.pid, s)
	}
}

func (t *osProcessTree) signalAll(s syscall.Signal) {
	if s == unix.SIGKILL {
		t.forwardSignal(s)
		for pid := range descendantPIDs(t.excludedPIDs) {
			_ = unix.Kill(pid, s)
		}
		return
	}
	// Other signals are not repeated, so list the processes before one exits and its children are reparented.
	pids := slices.Collect(descendantPIDs(t.excludedPIDs))
	t.forwardSignal(s)
	for _, pid := range pids {
		group, _ := unix.Getpgid(pid)
		if forwarded := pid == t.pid || t.hasOwnGroup && group == t.pid; !forwarded {
			_ = unix.Kill(pid, s)
		}
	}
}

func (t *osProcessTree) waitAll(exited chan<- error) {
	// A subreaper has children for as long as it has descendants.
	for {
		var status unix.WaitStatus
		pid, err := unix.Wait4(-1, &status, 0, nil)
		if errors.Is(err, unix.ECHILD) {
			break
		}
		if pid == t.pid && !t.reaped.Swap(true) {
			exited <- exitError(status)
		}
	}
	// On other systems, init has adopted the remaining members of the group.
	for t.hasOwnGroup && unix.Kill(-t.pid, 0) == nil {
		time.Sleep(killInterval)
	}
}

// killOrphans kills the processes left by a dead supervisor, and returns when those that this process has adopted have
// exited.
func (t *osProcessTree) killOrphans() {
	t.forwardSignal(unix.SIGKILL)
	for round := 0; ; round++ {
		var remaining []int
		for pid := range descendantPIDs(t.excludedPIDs) {
			_ = unix.Kill(pid, unix.SIGKILL)
			remaining = append(remaining, pid)
		}
		if len(remaining) == 0 {
			return
		}
		for _, pid := range remaining {
			_, _ = unix.Wait4(pid, nil, unix.WNOHANG, nil) // fails until the process has been adopted
		}
		time.Sleep(killDelay(round))
	}
}
