//go:build !windows

package agentproc

import "syscall"

func (p *Process) terminate() error {
	select {
	case <-p.exited:
		return nil
	default:
		return p.cmd.Process.Signal(syscall.SIGTERM)
	}
}

// Pause suspends the process (SIGSTOP) until Resume.
func (p *Process) Pause() error { return p.cmd.Process.Signal(syscall.SIGSTOP) }

// Resume continues a suspended process (SIGCONT).
func (p *Process) Resume() error { return p.cmd.Process.Signal(syscall.SIGCONT) }
