// Package supervisor runs a child process that must outlive neither a deadline nor the process that started it.
//
// On Unix, the binary re-executes itself as the supervisor: the child's parent, in its own session. It receives signals
// and deadlines over a socket, so it enforces the last deadline while the caller is stopped, and kills the child when
// the socket closes, however the caller exited. The caller resumes a stopped supervisor with each instruction, and
// kills one that misses the deadline.
//
// Which of the child's descendants are terminated depends on the platform:
//
//   - Linux: all, because the supervisor is a subreaper. If the supervisor is killed, the caller kills them.
//   - Other Unix systems: the child's process group or, with a terminal, only the child.
//   - Windows: the process tree while the child runs. There is no supervisor process and no SIGTERM, so nothing is
//     terminated if the caller is killed or suspended.
//
// A descendant that cannot be killed, such as one owned by another user, delays the result until it exits.
package supervisor

import (
	"io"
	"syscall"
	"time"
)

const (
	// Arg is the first command-line argument of a supervisor process. The binary must pass the others to [Main].
	Arg = "__supervise"
	// GracePeriod is the time between SIGTERM and SIGKILL for the descendants that remain when the child exits.
	GracePeriod = 5 * time.Second
	// killInterval is the longest time between two rounds of SIGKILL.
	killInterval = 50 * time.Millisecond
)

// killDelay returns the time to wait after a round of SIGKILL, counted from 0. A round misses processes that are forked
// during it, so the first rounds follow each other closely. The delay grows, because some processes cannot be killed.
func killDelay(round int) time.Duration {
	return min(time.Duration(round)*10*time.Microsecond, killInterval)
}

// Command describes the child process to run.
type Command struct {
	// Args contains the executable's name, which is looked up in PATH, and its arguments.
	Args []string
	Env  []string
	// Stdin may be nil.
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	// Terminal keeps the child in the caller's process group, so that it can read from the terminal and Ctrl-Z stops
	// both. Otherwise the child gets its own group.
	Terminal bool
	// KeepDaemons leaves the descendants running if the child exits before it is terminated. Stdin, Stdout and Stderr
	// should then be files, because the result waits until all processes have closed a pipe.
	KeepDaemons bool
	// MarkerFile, if set, is removed by the supervisor process when it has a result, even if the caller was killed. If
	// the file remains, descendants of the child may still be running.
	MarkerFile string
}

// Deadline contains the times at which the child and its descendants get SIGTERM and SIGKILL. Both must have a
// monotonic clock reading.
type Deadline struct{ Term, Kill time.Time }

// Result describes how the child exited.
type Result struct {
	// Err is nil if the child exited with 0.
	Err error
	// Expired is set if the deadline passed before the child exited.
	Expired bool
}

// instruction is a signal to forward or, if signal is 0, a new deadline.
type instruction struct {
	signal   syscall.Signal
	deadline Deadline
}

// processTree is a running child and its descendants.
type processTree interface {
	// forwardSignal sends a signal to the child, and to its process group if it has its own.
	forwardSignal(syscall.Signal)
	// signalAll sends a signal to the child and its descendants.
	signalAll(syscall.Signal)
	// waitAll sends the child's result to exited, and returns when its descendants have exited too.
	waitAll(exited chan<- error)
}

// enforceDeadline executes instructions until all processes have exited. If the channel is closed, it kills them at
// once. For keepDaemons, see [Command].
func enforceDeadline(p processTree, d Deadline, keepDaemons bool, instructions <-chan instruction) Result {
	exited, allExited := make(chan error), make(chan struct{})
	go func() {
		defer close(allExited)
		p.waitAll(exited)
	}()
	var result Result
	terminating := false // a signal was sent, so the deadline can no longer be extended
	rounds := 0          // of SIGKILL
	shorten := func(grace time.Duration) {
		d.Term = time.Now()
		d.Kill = minTime(d.Kill, d.Term.Add(grace))
	}
	for {
		next := d.Kill
		switch now := time.Now(); {
		case !now.Before(d.Kill):
			p.signalAll(syscall.SIGKILL)
			terminating, next = true, now.Add(killDelay(rounds))
			rounds++
		case terminating:
		case !now.Before(d.Term):
			p.signalAll(syscall.SIGTERM)
			terminating = true
		default:
			next = minTime(d.Term, d.Kill)
		}
		select {
		case <-time.After(time.Until(next)):
		case o, ok := <-instructions:
			switch {
			case !ok:
				instructions = nil
				shorten(0)
			case o.signal != 0:
				p.forwardSignal(o.signal)
			case terminating:
				d.Kill = minTime(d.Kill, o.deadline.Kill)
			default:
				d = o.deadline
			}
		case result.Err = <-exited:
			if keepDaemons && !terminating {
				return result
			}
			result.Expired = terminating
			shorten(GracePeriod)
		case <-allExited:
			return result
		}
	}
}

func minTime(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}
