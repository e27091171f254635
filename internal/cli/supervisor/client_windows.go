package supervisor

import (
	"context"
	"os"
	"os/exec"
	"os/signal"
	"sync/atomic"
	"syscall"

	"github.com/ctl-sh/ctl/internal/util/subprocess"
)

// Main fails, because there is no supervisor process on Windows.
func Main([]string) int { return 1 }

// NotifySignals relays Ctrl-C and the closing of the console to c.
func NotifySignals(c chan<- os.Signal) { signal.Notify(c, os.Interrupt, syscall.SIGTERM) }

// Supervisor controls a running child process. Its methods are not safe for concurrent use.
type Supervisor struct {
	// Done receives the result when the child has exited.
	Done <-chan Result

	instructions chan instruction
	stopped      chan struct{}
}

// Start starts the child. It is killed with its process tree at d.Kill.
func Start(p Command, d Deadline) (*Supervisor, error) {
	cmd := exec.CommandContext(context.Background(), p.Args[0], p.Args[1:]...)
	cmd.Env, cmd.Stdin, cmd.Stdout, cmd.Stderr = p.Env, p.Stdin, p.Stdout, p.Stderr
	subprocess.SetProcessGroup(cmd) // for cmd.Cancel
	cmd.SysProcAttr = nil           // a new process group would not receive Ctrl-C
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	done := make(chan Result, 1)
	s := &Supervisor{Done: done, instructions: make(chan instruction), stopped: make(chan struct{})}
	go func() {
		defer close(s.stopped)
		done <- enforceDeadline(&osProcessTree{cmd: cmd}, d, p.KeepDaemons, s.instructions)
	}()
	return s, nil
}

// SetDeadline replaces the deadline. Once its Term has passed, it can only make Kill earlier.
func (s *Supervisor) SetDeadline(d Deadline) {
	select {
	case s.instructions <- instruction{deadline: d}:
	case <-s.stopped:
	}
}

// Signal does nothing: the console sends its events to the child too.
func (s *Supervisor) Signal(os.Signal) {}

// osProcessTree implements processTree. Windows can only kill.
type osProcessTree struct {
	cmd    *exec.Cmd
	reaped atomic.Bool // the child has exited, so its PID may have been reused
}

func (t *osProcessTree) forwardSignal(syscall.Signal) {}

func (t *osProcessTree) signalAll(s syscall.Signal) {
	if s == syscall.SIGKILL && !t.reaped.Load() {
		_ = t.cmd.Cancel() // repeated until the child has exited
	}
}

func (t *osProcessTree) waitAll(exited chan<- error) {
	err := t.cmd.Wait()
	t.reaped.Store(true)
	exited <- err
}
