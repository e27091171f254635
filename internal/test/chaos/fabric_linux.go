package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// ErrNoIsolation is returned by a fabric that cannot isolate servers.
var ErrNoIsolation = errors.New("this network cannot isolate a server: it takes Linux, root and iproute2")

// netnsDir is where iproute2 keeps named namespaces. Source: ip-netns(8).
const netnsDir = "/run/netns"

// netnsFabric gives each server a network namespace, and connects them by a bridge in another namespace. The host's
// network stays unchanged. Clients connect from inside the server's namespace, over its loopback interface, so that an
// isolated server still responds to them.
type netnsFabric struct {
	prefix  string
	n       int
	network netip.Prefix // contains the initial addresses

	mu       sync.Mutex
	assigned map[int]netip.Addr // set by AssignAddr; invalid for a server without an address
}

// NewFabric returns a fabric for n servers with network namespaces or, if the host or the user's privileges do not
// allow them, with loopback addresses.
func NewFabric(n int) (Fabric, error) {
	if os.Geteuid() != 0 {
		return NewLoopback(n)
	}
	if _, err := exec.LookPath("ip"); err != nil {
		return NewLoopback(n)
	}
	removeStaleNamespaces()
	return newNetnsFabric(n, netip.MustParsePrefix("10.77.0.0/24"))
}

// newNetnsFabric returns a fabric whose servers have the first addresses of a /24 network.
func newNetnsFabric(n int, network netip.Prefix) (*netnsFabric, error) {
	f := &netnsFabric{
		prefix: fmt.Sprintf("ctlchaos%d-%08x-", os.Getpid(), rand.Uint32()), // one process may have several fabrics
		n:      n, network: network, assigned: map[int]netip.Addr{},
	}
	if err := f.create(); err != nil {
		_ = f.Close() // err is the cause
		return nil, err
	}
	return f, nil
}

func (f *netnsFabric) create() error {
	hub := f.hubNamespace()
	steps := [][]string{
		{"netns", "add", hub},
		{"-n", hub, "link", "add", "br0", "type", "bridge"},
		{"-n", hub, "link", "set", "br0", "up"},
		{"-n", hub, "link", "set", sinkInterface, "up"},
	}
	for i := range f.n {
		ns, port := f.serverNamespace(i), f.bridgePort(i)
		steps = append(steps,
			[]string{"netns", "add", ns},
			[]string{"-n", hub, "link", "add", port, "type", "veth", "peer", "name", "eth0", "netns", ns},
			[]string{"-n", hub, "link", "set", port, "master", "br0", "up"},
			[]string{"-n", ns, "link", "set", "lo", "up"},
			[]string{"-n", ns, "addr", "add", f.BindAddr(i) + "/16", "dev", "eth0"},
			[]string{"-n", ns, "link", "set", "eth0", "up"},
		)
	}
	for _, args := range steps {
		if err := runCommand("ip", args...); err != nil {
			return fmt.Errorf("network namespaces: %w", err)
		}
	}
	return nil
}

func (f *netnsFabric) hubNamespace() string         { return f.prefix + "hub" }
func (f *netnsFabric) serverNamespace(i int) string { return f.prefix + strconv.Itoa(i) }
func (f *netnsFabric) bridgePort(i int) string      { return "port" + strconv.Itoa(i) }
func (f *netnsFabric) ClientAddr(int) string        { return "127.0.0.1" }
func (f *netnsFabric) CanIsolate() bool             { return true }
func (f *netnsFabric) Isolate(i int) error          { return f.setPortState(i, "disabled") }
func (f *netnsFabric) Heal(i int) error             { return f.setPortState(i, "forwarding") }

// BindAddr returns the most recently assigned address, or the initial one.
func (f *netnsFabric) BindAddr(i int) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if addr, ok := f.assigned[i]; ok {
		return addr.String()
	}
	b := f.network.Addr().As4()
	b[3] = byte(i + 1)
	return netip.AddrFrom4(b).String()
}

// AssignAddr also derives the MAC address from addr, so that other servers' neighbor tables stay valid when the address
// moves.
func (f *netnsFabric) AssignAddr(i int, addr netip.Addr) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.assigned[i] == addr {
		return nil
	}
	for other, a := range f.assigned {
		if a == addr {
			if err := f.setAddresses(other, fmt.Sprintf("02:01:00:00:00:%02x", other), ""); err != nil {
				return err
			}
			f.assigned[other] = netip.Addr{}
		}
	}
	// The kernel then announces the address, so that the bridge learns its port.
	const notify = "/proc/sys/net/ipv4/conf/eth0/arp_notify"
	if err := f.runInServerNamespace(i, func() error { return os.WriteFile(notify, []byte("1"), 0) }); err != nil {
		return err
	}
	b := addr.As4()
	if err := f.setAddresses(i, fmt.Sprintf("02:00:%02x:%02x:%02x:%02x", b[0], b[1], b[2], b[3]), addr.String()+"/16"); err != nil {
		return err
	}
	f.assigned[i] = addr
	return nil
}

// setAddresses sets a server's MAC and IP addresses; "" removes the IP address.
func (f *netnsFabric) setAddresses(i int, hardware, addr string) error {
	steps := [][]string{{"addr", "flush", "dev", "eth0"}}
	if addr != "" {
		steps = append(steps, []string{"addr", "add", addr, "dev", "eth0"})
	}
	for _, args := range append(steps, []string{"link", "set", "eth0", "address", hardware}) {
		if err := runCommand("ip", append([]string{"-n", f.serverNamespace(i)}, args...)...); err != nil {
			return err
		}
	}
	return nil
}

// setPortState sets the state of a bridge port. A disabled port drops all frames in both
// directions, while the interfaces stay up.
func (f *netnsFabric) setPortState(i int, state string) error {
	number := map[string]string{"disabled": "0", "forwarding": "3"}[state] // Source: bridge(8)
	return runCommand("bridge", "-n", f.hubNamespace(), "link", "set", "dev", f.bridgePort(i), "state", number)
}

// sinkInterface receives the packets that CutLink drops. It is the hub's loopback, which does not have their addresses
// and forwards nothing. Not every kernel has a tc action that drops packets.
const sinkInterface = "lo"

// CutLink adds filters to the bridge port of the sending server.
func (f *netnsFabric) CutLink(from, to, port int) error {
	if err := runCommand("tc", "-n", f.hubNamespace(), "qdisc", "replace", "dev", f.bridgePort(from), "clsact"); err != nil {
		return err
	}
	portMatches := [][]string{{"match", "ip", "sport", strconv.Itoa(port), "0xffff"}, {"match", "ip", "dport", strconv.Itoa(port), "0xffff"}}
	if port == 0 {
		portMatches = [][]string{nil}
	}
	for _, match := range portMatches {
		args := []string{"-n", f.hubNamespace(), "filter", "add", "dev", f.bridgePort(from), "ingress", "protocol", "ip", "u32", "match", "ip", "dst", f.BindAddr(to) + "/32"}
		args = append(append(args, match...), "action", "mirred", "egress", "redirect", "dev", sinkInterface)
		if err := runCommand("tc", args...); err != nil {
			return err
		}
	}
	return nil
}

// RestoreLinks removes all filters of a server.
func (f *netnsFabric) RestoreLinks(from int) error {
	return runCommand("tc", "-n", f.hubNamespace(), "qdisc", "del", "dev", f.bridgePort(from), "clsact")
}

func (f *netnsFabric) Spawn(i int, cmd *exec.Cmd) error {
	return f.runInServerNamespace(i, cmd.Start)
}

func (f *netnsFabric) Dialer(i int) func(context.Context, string, string) (net.Conn, error) {
	// With one address and no fallback the dialer opens the socket in the calling
	// goroutine, and so in the namespace of its thread.
	dialer := &net.Dialer{FallbackDelay: -1}
	return func(ctx context.Context, network, address string) (conn net.Conn, err error) {
		insideErr := f.runInServerNamespace(i, func() error {
			conn, err = dialer.DialContext(ctx, network, address)
			return nil
		})
		if insideErr != nil {
			return nil, insideErr
		}
		return conn, err
	}
}

// runInServerNamespace calls do on a thread in the namespace of server i.
func (f *netnsFabric) runInServerNamespace(i int, do func() error) error {
	return runInNamespace(f.serverNamespace(i), do)
}

// runInNamespace calls do on a thread in a named namespace.
func runInNamespace(namespace string, do func() error) error {
	target, err := os.Open(filepath.Join(netnsDir, namespace))
	if err != nil {
		return err
	}
	defer target.Close()
	runtime.LockOSThread()
	original, err := os.Open(fmt.Sprintf("/proc/self/task/%d/ns/net", unix.Gettid()))
	if err != nil {
		runtime.UnlockOSThread()
		return err
	}
	defer original.Close()
	if err := unix.Setns(int(target.Fd()), unix.CLONE_NEWNET); err != nil {
		runtime.UnlockOSThread()
		return fmt.Errorf("enter namespace %s: %w", namespace, err)
	}
	doErr := do()
	if err := unix.Setns(int(original.Fd()), unix.CLONE_NEWNET); err != nil {
		// The thread stays locked and exits with this goroutine.
		return errors.Join(doErr, fmt.Errorf("leave namespace %s: %w", namespace, err))
	}
	runtime.UnlockOSThread()
	return doErr
}

func (f *netnsFabric) Close() error {
	names := []string{f.hubNamespace()}
	for i := range f.n {
		names = append(names, f.serverNamespace(i))
	}
	var errs []error
	for _, name := range names {
		if _, err := os.Stat(filepath.Join(netnsDir, name)); err == nil {
			errs = append(errs, runCommand("ip", "netns", "del", name))
		}
	}
	return errors.Join(errs...)
}

// removeStaleNamespaces removes the namespaces of harnesses that were killed before they could clean up, and kills the
// processes in them.
func removeStaleNamespaces() {
	entries, err := os.ReadDir(netnsDir)
	if err != nil {
		return
	}
	for _, e := range entries {
		var pid int
		if _, err := fmt.Sscanf(e.Name(), "ctlchaos%d-", &pid); err != nil {
			continue
		}
		if err := syscall.Kill(pid, 0); !errors.Is(err, syscall.ESRCH) {
			continue
		}
		if out, err := exec.Command("ip", "netns", "pids", e.Name()).Output(); err == nil {
			for field := range strings.FieldsSeq(string(out)) {
				if p, err := strconv.Atoi(field); err == nil {
					_ = syscall.Kill(p, syscall.SIGKILL) // may have exited
				}
			}
		}
		_ = runCommand("ip", "netns", "del", e.Name()) // another harness may be doing the same
	}
}
