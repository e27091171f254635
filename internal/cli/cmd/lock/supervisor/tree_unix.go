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

// tree implements processes for a program and the other descendants of this process. Errors of kill are ignored: the
// process has exited, or belongs to another user and is waited for.
type tree struct {
	pid     int   // of the program; 0 if it is unknown
	grouped bool  // the program leads its own process group
	except  []int // descendants of this process that do not belong to the program

	reaped atomic.Bool // the program has exited, so pid may name another process
}

func (t *tree) forward(s syscall.Signal) {
	if t.grouped && t.pid > 0 {
		_ = unix.Kill(-t.pid, s)
	} else if t.pid > 0 && !t.reaped.Load() {
		_ = unix.Kill(t.pid, s)
	}
}

func (t *tree) signalAll(s syscall.Signal) {
	if s == unix.SIGKILL {
		t.forward(s)
		for pid := range descendants(t.except) {
			_ = unix.Kill(pid, s)
		}
		return
	}
	// Other signals are not repeated, so list the processes before any exits and its children move to another parent.
	pids := slices.Collect(descendants(t.except))
	t.forward(s)
	for _, pid := range pids {
		group, _ := unix.Getpgid(pid)
		if forwarded := pid == t.pid || t.grouped && group == t.pid; !forwarded {
			_ = unix.Kill(pid, s)
		}
	}
}

func (t *tree) wait(exited chan<- error) {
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
	for t.grouped && unix.Kill(-t.pid, 0) == nil {
		time.Sleep(killInterval)
	}
}

// killOrphans kills the processes of a supervisor that has died, and returns when those that this process has adopted
// have exited.
func (t *tree) killOrphans() {
	t.forward(unix.SIGKILL)
	for round := 0; ; round++ {
		var left []int
		for pid := range descendants(t.except) {
			_ = unix.Kill(pid, unix.SIGKILL)
			left = append(left, pid)
		}
		if len(left) == 0 {
			return
		}
		for _, pid := range left {
			_, _ = unix.Wait4(pid, nil, unix.WNOHANG, nil) // fails until the process has been adopted
		}
		time.Sleep(killDelay(round))
	}
}
