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

// Notify relays Ctrl-C and the closing of the console to c.
func Notify(c chan<- os.Signal) { signal.Notify(c, os.Interrupt, syscall.SIGTERM) }

// Supervisor controls a running program. Its methods are not safe for concurrent use.
type Supervisor struct {
	// Done receives the result when the program has exited.
	Done <-chan Result

	orders chan order
	ended  chan struct{}
}

// Start starts the program. It is killed with its process tree at d.Kill.
func Start(p Program, d Deadline) (*Supervisor, error) {
	cmd := exec.CommandContext(context.Background(), p.Args[0], p.Args[1:]...) //nolint:gosec // the operator's program
	cmd.Env, cmd.Stdin, cmd.Stdout, cmd.Stderr = p.Env, p.Stdin, p.Stdout, p.Stderr
	subprocess.SetProcessGroup(cmd) // for cmd.Cancel
	cmd.SysProcAttr = nil           // a new process group would not receive Ctrl-C
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	done := make(chan Result, 1)
	s := &Supervisor{Done: done, orders: make(chan order), ended: make(chan struct{})}
	go func() {
		defer close(s.ended)
		done <- enforce(&tree{cmd: cmd}, d, s.orders)
	}()
	return s, nil
}

// SetDeadline replaces the deadline. Once its Term has passed, it can only make Kill earlier.
func (s *Supervisor) SetDeadline(d Deadline) {
	select {
	case s.orders <- order{deadline: d}:
	case <-s.ended:
	}
}

// Signal does nothing: the console sends its events to the program too.
func (s *Supervisor) Signal(os.Signal) {}

// tree implements processes. Windows can only kill.
type tree struct {
	cmd    *exec.Cmd
	reaped atomic.Bool // the program has exited, so its PID may name another process
}

func (t *tree) forward(syscall.Signal) {}

func (t *tree) signalAll(s syscall.Signal) {
	if s == syscall.SIGKILL && !t.reaped.Load() {
		_ = t.cmd.Cancel() // repeated until the program has exited
	}
}

func (t *tree) wait(exited chan<- error) {
	err := t.cmd.Wait()
	t.reaped.Store(true)
	exited <- err
}
