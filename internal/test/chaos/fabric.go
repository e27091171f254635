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
	// Bind returns the address of server i for the other servers.
	Bind(i int) string
	// Client returns the address of its HTTP API, for connections of Dial(i).
	Client(i int) string
	// Spawn starts a program of server i.
	Spawn(i int, cmd *exec.Cmd) error
	// Dial returns a function that connects a client to server i, even while the server
	// is isolated.
	Dial(i int) func(ctx context.Context, network, address string) (net.Conn, error)
	// CanIsolate reports whether Isolate, Assign and Cut work.
	CanIsolate() bool
	// Isolate drops all packets between server i and the other servers until Heal.
	Isolate(i int) error
	Heal(i int) error
	// Assign moves an address to server i, from any server that has it. No programs of
	// either server may run.
	Assign(i int, addr netip.Addr) error
	// Cut drops the packets from one server to another whose source or destination port
	// is port, or all if port is 0, until Mend(from). The other direction stays open.
	Cut(from, to, port int) error
	Mend(from int) error
	// Close deletes the network. The programs must have ended.
	Close() error
}

// loopback gives each server an address in 127.0.0.0/8. It needs no privileges and
// cannot isolate servers.
type loopback struct{ addresses []string }

// NewLoopback returns a fabric for n servers on loopback addresses.
func NewLoopback(n int) (Fabric, error) {
	var a agentproc.Allocator
	f := loopback{addresses: a.Loopback(n)}
	if err := agentproc.CanListen(f.addresses[n-1]); err != nil {
		return nil, fmt.Errorf("loopback fabric: %w", err)
	}
	return f, nil
}

func (f loopback) Bind(i int) string                { return f.addresses[i] }
func (f loopback) Client(i int) string              { return f.addresses[i] }
func (f loopback) Spawn(_ int, cmd *exec.Cmd) error { return cmd.Start() }
func (f loopback) CanIsolate() bool                 { return false }
func (f loopback) Isolate(int) error                { return ErrNoIsolation }
func (f loopback) Heal(int) error                   { return ErrNoIsolation }
func (f loopback) Assign(int, netip.Addr) error     { return ErrNoIsolation }
func (f loopback) Cut(int, int, int) error          { return ErrNoIsolation }
func (f loopback) Mend(int) error                   { return ErrNoIsolation }
func (f loopback) Close() error                     { return nil }

func (f loopback) Dial(int) func(context.Context, string, string) (net.Conn, error) {
	return (&net.Dialer{}).DialContext
}

func command(name string, args ...string) error {
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return nil
}
