//go:build unix

package supervisor

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// killMargin is how long after Deadline.Kill the caller waits for the supervisor's result before it kills the supervisor
// and the program itself.
const killMargin = 250 * time.Millisecond

// message is an order on the socket. Its times are readings of CLOCK_MONOTONIC, which both processes share: a
// remaining duration would be too long if the sender is stopped before it writes.
type message struct {
	Signal     syscall.Signal
	Term, Kill time.Duration
}

// report is sent by the supervisor: with PID when the program has started, and with Done when all processes have exited.
type report struct {
	PID     int
	Done    bool
	Err     string
	Expired bool
}

// clock returns the reading of CLOCK_MONOTONIC.
func clock() time.Duration {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &t) // fails only for an unknown clock
	return time.Duration(t.Nano())
}

// Notify relays the signals that should be passed to [Supervisor.Signal] to c. Job control signals keep their default
// action, and SIGHUP stays ignored under nohup.
func Notify(c chan<- os.Signal) {
	signal.Notify(c, unix.SIGINT, unix.SIGQUIT, unix.SIGABRT, unix.SIGALRM, unix.SIGTERM, unix.SIGUSR1, unix.SIGUSR2, unix.SIGWINCH)
	if !signal.Ignored(unix.SIGHUP) {
		signal.Notify(c, unix.SIGHUP)
	}
}

// Supervisor controls a running program. Its methods are not safe for concurrent use.
type Supervisor struct {
	// Done receives the result when the program and its descendants have exited.
	Done <-chan Result

	socket   *os.File
	terminal bool
	process  *os.Process
	watchdog *time.Timer // kills process, so that wait kills the program
}

// Start starts a supervisor process, which starts the program unless d has passed. An error of the program's start is
// part of the result. The calling process must start no other process until then.
func Start(p Program, d Deadline) (*Supervisor, error) {
	self, err := executable()
	if err != nil {
		return nil, err
	}
	// Orphans are adopted by this process if the supervisor is killed. The children that it inherited are not the program's.
	orphans := &tree{grouped: !p.Terminal, except: slices.Collect(descendants(nil))}
	if err := becomeSubreaper(); err != nil {
		return nil, err
	}
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	if err != nil {
		return nil, fmt.Errorf("create a socket for the supervisor: %w", err)
	}
	// The supervisor inherits fds[1] under its number. ExtraFiles would replace a descriptor 3 that is meant for the program.
	defer unix.Close(fds[1])
	unix.CloseOnExec(fds[0])
	socket := os.NewFile(uintptr(fds[0]), "supervisor")
	cmd := &exec.Cmd{
		Path:        self,
		Args:        append([]string{os.Args[0], Arg, strconv.Itoa(fds[1]), strconv.FormatBool(p.Terminal)}, p.Args...),
		Env:         p.Env,
		Stdin:       p.Stdin,
		Stdout:      p.Stdout,
		Stderr:      p.Stderr,
		SysProcAttr: &syscall.SysProcAttr{Setsid: !p.Terminal},
	}
	if err := cmd.Start(); err != nil {
		_ = socket.Close() // err is the cause
		return nil, fmt.Errorf("start the supervisor: %w", err)
	}
	done := make(chan Result, 1)
	s := &Supervisor{
		Done:     done,
		socket:   socket,
		terminal: p.Terminal,
		process:  cmd.Process,
		watchdog: time.AfterFunc(time.Until(d.Kill)+killMargin, func() { _ = cmd.Process.Kill() }),
	}
	s.SetDeadline(d)
	go func() { done <- s.wait(cmd, orphans) }()
	return s, nil
}

// wait returns the supervisor's result. If the supervisor dies without one, wait kills the processes that it has left.
func (s *Supervisor) wait(cmd *exec.Cmd, orphans *tree) Result {
	defer s.socket.Close()
	defer s.watchdog.Stop()
	var r report
	for reports := json.NewDecoder(s.socket); !r.Done; {
		if reports.Decode(&r) != nil {
			state, err := cmd.Process.Wait() // cmd.Wait could wait for the orphans to close their output
			expired := !s.watchdog.Stop()
			orphans.pid = r.PID
			orphans.killOrphans()
			if err == nil {
				err = errors.New(state.String())
			}
			return Result{Err: fmt.Errorf("the program was killed because its supervisor has ended: %w", err), Expired: expired}
		}
	}
	_ = cmd.Wait() // the report has the result
	result := Result{Expired: r.Expired}
	if r.Err != "" {
		result.Err = errors.New(r.Err)
	}
	return result
}

// SetDeadline replaces the deadline. Once SIGTERM has been sent, it can only make SIGKILL earlier.
func (s *Supervisor) SetDeadline(d Deadline) {
	s.watchdog.Reset(time.Until(d.Kill) + killMargin)
	now := clock() // read first, so that a delay makes the deadline earlier
	s.send(message{Term: now + time.Until(d.Term), Kill: now + time.Until(d.Kill)})
}

// Signal forwards a signal to the program, and to its process group if it has its own. It drops SIGINT in the foreground
// of a terminal, which has sent Ctrl-C to the program already: some programs abort at the second one.
func (s *Supervisor) Signal(sig os.Signal) {
	if number, ok := sig.(syscall.Signal); ok && (number != unix.SIGINT || !s.terminal || !inForeground()) {
		s.send(message{Signal: number})
	}
}

// send sends an order and resumes the supervisor, which can neither execute it nor report the program's exit while it is
// stopped. Both fail only if the supervisor has ended, which Done reports.
func (s *Supervisor) send(m message) {
	_ = json.NewEncoder(s.socket).Encode(m)
	_ = s.process.Signal(unix.SIGCONT)
}

// inForeground reports whether this process is in the foreground process group of its terminal.
func inForeground() bool {
	tty, err := os.Open("/dev/tty")
	if err != nil {
		return false
	}
	defer tty.Close()
	group, err := unix.IoctlGetInt(int(tty.Fd()), unix.TIOCGPGRP)
	return err == nil && group == syscall.Getpgrp()
}
