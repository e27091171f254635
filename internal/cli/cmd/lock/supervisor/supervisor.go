// Package supervisor runs a program that must not outlive a deadline, nor the process that started it.
//
// On Unix, the binary starts itself a second time, as the supervisor: the program's parent, in a session of its own. It
// receives signals and deadlines over a socket, so it enforces the last deadline while the caller is stopped, and kills
// the program when the socket closes, however the caller has ended. The caller resumes a stopped supervisor with each
// order, and kills one that misses the deadline.
//
// Which descendants of the program are ended depends on the platform:
//
//   - Linux: all, because the supervisor is a subreaper. If the supervisor is killed, the caller ends them.
//   - Other Unix systems: the program's process group or, with a terminal, only the program.
//   - Windows: the process tree while the program runs. There is no supervisor process and no SIGTERM, so nothing is
//     ended if the caller is killed or suspended.
//
// A descendant that cannot be killed, such as one of another user, delays the result until it exits.
package supervisor

import (
	"io"
	"syscall"
	"time"
)

const (
	// Arg is the first command-line argument of a supervisor process. The binary must pass the others to [Main].
	Arg = "__supervise"
	// Grace is the time between SIGTERM and SIGKILL for the descendants that remain when the program exits.
	Grace = 5 * time.Second
	// killInterval is the longest time between two rounds of SIGKILL.
	killInterval = 50 * time.Millisecond
)

// killDelay returns the time to wait after a round of SIGKILL, counted from 0. A round misses processes that are forked
// during it, so the first rounds follow each other closely. The delay grows, because some processes cannot be killed.
func killDelay(round int) time.Duration {
	return min(time.Duration(round)*10*time.Microsecond, killInterval)
}

// Program describes the program to run.
type Program struct {
	// Args contains the program's name, which is looked up in PATH, and its arguments.
	Args []string
	Env  []string
	// Stdin may be nil.
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	// Terminal keeps the program in the caller's process group, so that it can read from the terminal and Ctrl-Z stops
	// both. Otherwise the program gets its own group.
	Terminal bool
}

// Deadline contains the times at which the program and its descendants get SIGTERM and SIGKILL. Both must have a
// monotonic clock reading.
type Deadline struct{ Term, Kill time.Time }

// Result describes how a program has ended.
type Result struct {
	// Err is nil if the program exited with 0.
	Err error
	// Expired is set if the deadline passed before the program exited.
	Expired bool
}

// order is a signal to forward or, if signal is 0, a new deadline.
type order struct {
	signal   syscall.Signal
	deadline Deadline
}

// processes are a running program and its descendants.
type processes interface {
	// forward sends a signal to the program, and to its process group if it has its own.
	forward(syscall.Signal)
	// signalAll sends a signal to the program and its descendants.
	signalAll(syscall.Signal)
	// wait sends the program's result to exited, and returns when its descendants have exited too.
	wait(exited chan<- error)
}

// enforce executes orders until all processes have exited. If orders is closed, it kills them at once.
func enforce(p processes, d Deadline, orders <-chan order) Result {
	exited, gone := make(chan error), make(chan struct{})
	go func() {
		defer close(gone)
		p.wait(exited)
	}()
	var result Result
	ending := false // a signal was sent, so the deadline can no longer be extended
	rounds := 0     // of SIGKILL
	shorten := func(grace time.Duration) {
		d.Term = time.Now()
		d.Kill = earlier(d.Kill, d.Term.Add(grace))
	}
	for {
		next := d.Kill
		switch now := time.Now(); {
		case !now.Before(d.Kill):
			p.signalAll(syscall.SIGKILL)
			ending, next = true, now.Add(killDelay(rounds))
			rounds++
		case ending:
		case !now.Before(d.Term):
			p.signalAll(syscall.SIGTERM)
			ending = true
		default:
			next = earlier(d.Term, d.Kill)
		}
		select {
		case <-time.After(time.Until(next)):
		case o, ok := <-orders:
			switch {
			case !ok:
				orders = nil
				shorten(0)
			case o.signal != 0:
				p.forward(o.signal)
			case ending:
				d.Kill = earlier(d.Kill, o.deadline.Kill)
			default:
				d = o.deadline
			}
		case result.Err = <-exited:
			result.Expired = ending
			shorten(Grace)
		case <-gone:
			return result
		}
	}
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}
