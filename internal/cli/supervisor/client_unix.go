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

// killMargin is how long after Deadline.Kill the caller waits for the supervisor's result before it kills the
// supervisor and the child itself.
const killMargin = 250 * time.Millisecond

// controlMessage is the wire form of an instruction. Its times are CLOCK_MONOTONIC readings, which both processes
// share: a remaining duration would be too long if the sender is stopped before it writes.
type controlMessage struct {
	Signal     syscall.Signal
	Term, Kill time.Duration
}

// statusReport is sent by the supervisor: with PID when the child has started, and with Done when all processes have
// exited.
type statusReport struct {
	PID     int
	Done    bool
	Err     string
	Expired bool
}

// monotonicNow reads CLOCK_MONOTONIC.
func monotonicNow() time.Duration {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &t) // fails only for an unknown clock
	return time.Duration(t.Nano())
}

// NotifySignals relays the signals that should be passed to [Supervisor.Signal] to c. Job control signals keep their
// default action, and SIGHUP stays ignored under nohup.
func NotifySignals(c chan<- os.Signal) {
	signal.Notify(c, unix.SIGINT, unix.SIGQUIT, unix.SIGABRT, unix.SIGALRM, unix.SIGTERM, unix.SIGUSR1, unix.SIGUSR2, unix.SIGWINCH)
	if !signal.Ignored(unix.SIGHUP) {
		signal.Notify(c, unix.SIGHUP)
	}
}

// Supervisor controls a running child process. Its methods are not safe for concurrent use.
type Supervisor struct {
	// Done receives the result when the child and its descendants have exited.
	Done <-chan Result

	socket   *os.File
	terminal bool
	process  *os.Process
	watchdog *time.Timer // kills process, so that waitForResult kills the child
}

// Start starts a supervisor process, which starts the child unless d has passed. A failure to start the child is
// reported in the result. The calling process must start no other process until then.
func Start(p Command, d Deadline) (*Supervisor, error) {
	self, err := selfExecutablePath()
	if err != nil {
		return nil, err
	}
	// This process adopts the orphans if the supervisor is killed. The children it inherited do not belong to the
	// supervised child.
	orphans := &osProcessTree{hasOwnGroup: !p.Terminal, excludedPIDs: slices.Collect(descendantPIDs(nil))}
	if !p.KeepDaemons { // nothing would reap them
		if err := becomeSubreaper(); err != nil {
			return nil, err
		}
	}
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	if err != nil {
		return nil, fmt.Errorf("create a socket for the supervisor: %w", err)
	}
	// The supervisor inherits fds[1] under its number. ExtraFiles would replace a descriptor 3 that is meant for the
	// child.
	defer unix.Close(fds[1])
	unix.CloseOnExec(fds[0])
	socket := os.NewFile(uintptr(fds[0]), "supervisor")
	options := []string{
		strconv.Itoa(fds[1]), strconv.FormatBool(p.Terminal), strconv.FormatBool(p.KeepDaemons), p.MarkerFile,
	}
	cmd := &exec.Cmd{
		Path:        self,
		Args:        slices.Concat([]string{os.Args[0], Arg}, options, p.Args),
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
	go func() { done <- s.waitForResult(cmd, orphans) }()
	return s, nil
}

// waitForResult returns the supervisor's result. If the supervisor dies without one, it kills the orphaned processes.
func (s *Supervisor) waitForResult(cmd *exec.Cmd, orphans *osProcessTree) Result {
	defer s.socket.Close()
	defer s.watchdog.Stop()
	var r statusReport
	for reports := json.NewDecoder(s.socket); !r.Done; {
		if reports.Decode(&r) != nil {
			state, err := cmd.Process.Wait() // cmd.Wait could wait for the orphans to close their output
			expired := !s.watchdog.Stop()
			orphans.pid = r.PID
			orphans.killOrphans()
			if err == nil {
				err = errors.New(state.String())
			}
			return Result{Err: fmt.Errorf("the child process was killed because its supervisor exited: %w", err), Expired: expired}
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
	now := monotonicNow() // read first, so that a delay makes the deadline earlier
	s.sendMessage(controlMessage{Term: now + time.Until(d.Term), Kill: now + time.Until(d.Kill)})
}

// Signal forwards a signal to the child, and to its process group if it has its own. It drops SIGINT in the foreground
// of a terminal, which has already sent Ctrl-C to the child: some applications abort on the second one.
func (s *Supervisor) Signal(sig os.Signal) {
	if number, ok := sig.(syscall.Signal); ok && (number != unix.SIGINT || !s.terminal || !isInForeground()) {
		s.sendMessage(controlMessage{Signal: number})
	}
}

// sendMessage sends m and resumes the supervisor, which can neither execute it nor report the child's exit while it is
// stopped. Both steps fail only if the supervisor has exited, which Done reports.
func (s *Supervisor) sendMessage(m controlMessage) {
	_ = json.NewEncoder(s.socket).Encode(m)
	_ = s.process.Signal(unix.SIGCONT)
}

// isInForeground reports whether this process is in the foreground process group of its terminal.
func isInForeground() bool {
	tty, err := os.Open("/dev/tty")
	if err != nil {
		return false
	}
	defer tty.Close()
	group, err := unix.IoctlGetInt(int(tty.Fd()), unix.TIOCGPGRP)
	return err == nil && group == syscall.Getpgrp()
}
