package chaos

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"strings"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
)

// Fabric is the network of the servers, which are numbered from 0.
type Fabric interface {
	// BindAddr returns the address at which other servers reach server i.
	BindAddr(i int) string
	// ClientAddr returns the address of server i's HTTP API, for connections made by Dialer(i).
	ClientAddr(i int) string
	// Spawn starts a process in server i's network.
	Spawn(i int, cmd *exec.Cmd) error
	// Dialer returns a function that connects a client to server i, even while the server
	// is isolated.
	Dialer(i int) func(ctx context.Context, network, address string) (net.Conn, error)
	// CanIsolate reports whether Isolate, AssignAddr and CutLink work.
	CanIsolate() bool
	// Isolate drops all packets between server i and the other servers until Heal.
	Isolate(i int) error
	Heal(i int) error
	// AssignAddr moves an address to server i from any server that has it. Neither server may have running processes.
	AssignAddr(i int, addr netip.Addr) error
	// CutLink drops the packets from one server to another whose source or destination port is port, or all if port is
	// 0, until RestoreLinks(from). The other direction stays open.
	CutLink(from, to, port int) error
	RestoreLinks(from int) error
	// Close deletes the network. The processes must have exited.
	Close() error
}

// loopbackNet gives each server an address in 127.0.0.0/8. It needs no privileges and
// cannot isolate servers.
type loopbackNet struct{ addresses []string }

// NewLoopback returns a fabric for n servers on loopback addresses.
func NewLoopback(n int) (Fabric, error) {
	var a agentproc.Allocator
	f := loopbackNet{addresses: a.Loopback(n)}
	if err := agentproc.CanListen(f.addresses[n-1]); err != nil {
		return nil, fmt.Errorf("loopback fabric: %w", err)
	}
	return f, nil
}

func (f loopbackNet) BindAddr(i int) string            { return f.addresses[i] }
func (f loopbackNet) ClientAddr(i int) string          { return f.addresses[i] }
func (f loopbackNet) Spawn(_ int, cmd *exec.Cmd) error { return cmd.Start() }
func (f loopbackNet) CanIsolate() bool                 { return false }
func (f loopbackNet) Isolate(int) error                { return ErrNoIsolation }
func (f loopbackNet) Heal(int) error                   { return ErrNoIsolation }
func (f loopbackNet) AssignAddr(int, netip.Addr) error { return ErrNoIsolation }
func (f loopbackNet) CutLink(int, int, int) error      { return ErrNoIsolation }
func (f loopbackNet) RestoreLinks(int) error           { return ErrNoIsolation }
func (f loopbackNet) Close() error                     { return nil }

func (f loopbackNet) Dialer(int) func(context.Context, string, string) (net.Conn, error) {
	return (&net.Dialer{}).DialContext
}

func runCommand(name string, args ...string) error {
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return nil
}
