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

// namespaces gives each server a network namespace, and connects them by a bridge in a
// further namespace. The network of the machine stays unchanged. Clients connect from
// inside the server's namespace, over its loopback interface, so that an isolated server
// still answers them.
type namespaces struct {
	prefix  string
	n       int
	network netip.Prefix // of the first addresses

	mu       sync.Mutex
	assigned map[int]netip.Addr // by Assign; invalid for a server without an address
}

// NewFabric returns a fabric for n servers with network namespaces or, if the machine or
// the user lacks something for them, with loopback addresses.
func NewFabric(n int) (Fabric, error) {
	if os.Geteuid() != 0 {
		return NewLoopback(n)
	}
	if _, err := exec.LookPath("ip"); err != nil {
		return NewLoopback(n)
	}
	removeStale()
	return newNamespaces(n, netip.MustParsePrefix("10.77.0.0/24"))
}

// newNamespaces returns a fabric whose servers have the first addresses of a network with 24 bits.
func newNamespaces(n int, network netip.Prefix) (*namespaces, error) {
	f := &namespaces{
		prefix: fmt.Sprintf("ctlchaos%d-%08x-", os.Getpid(), rand.Uint32()), // one process may have several fabrics
		n:      n, network: network, assigned: map[int]netip.Addr{},
	}
	if err := f.create(); err != nil {
		_ = f.Close() // err is the cause
		return nil, err
	}
	return f, nil
}

func (f *namespaces) create() error {
	hub := f.hub()
	steps := [][]string{
		{"netns", "add", hub},
		{"-n", hub, "link", "add", "br0", "type", "bridge"},
		{"-n", hub, "link", "set", "br0", "up"},
		{"-n", hub, "link", "set", sink, "up"},
	}
	for i := range f.n {
		ns, port := f.name(i), f.port(i)
		steps = append(steps,
			[]string{"netns", "add", ns},
			[]string{"-n", hub, "link", "add", port, "type", "veth", "peer", "name", "eth0", "netns", ns},
			[]string{"-n", hub, "link", "set", port, "master", "br0", "up"},
			[]string{"-n", ns, "link", "set", "lo", "up"},
			[]string{"-n", ns, "addr", "add", f.Bind(i) + "/16", "dev", "eth0"},
			[]string{"-n", ns, "link", "set", "eth0", "up"},
		)
	}
	for _, args := range steps {
		if err := command("ip", args...); err != nil {
			return fmt.Errorf("network namespaces: %w", err)
		}
	}
	return nil
}

func (f *namespaces) hub() string         { return f.prefix + "hub" }
func (f *namespaces) name(i int) string   { return f.prefix + strconv.Itoa(i) }
func (f *namespaces) port(i int) string   { return "port" + strconv.Itoa(i) }
func (f *namespaces) Client(int) string   { return "127.0.0.1" }
func (f *namespaces) CanIsolate() bool    { return true }
func (f *namespaces) Isolate(i int) error { return f.portState(i, "disabled") }
func (f *namespaces) Heal(i int) error    { return f.portState(i, "forwarding") }

// Bind returns the address that was assigned last, or the first one.
func (f *namespaces) Bind(i int) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if addr, ok := f.assigned[i]; ok {
		return addr.String()
	}
	b := f.network.Addr().As4()
	b[3] = byte(i + 1)
	return netip.AddrFrom4(b).String()
}

// Assign also derives the hardware address from addr, so that the neighbour tables of
// other servers stay valid when the address moves.
func (f *namespaces) Assign(i int, addr netip.Addr) error {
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
	if err := f.inside(i, func() error { return os.WriteFile(notify, []byte("1"), 0) }); err != nil {
		return err
	}
	b := addr.As4()
	if err := f.setAddresses(i, fmt.Sprintf("02:00:%02x:%02x:%02x:%02x", b[0], b[1], b[2], b[3]), addr.String()+"/16"); err != nil {
		return err
	}
	f.assigned[i] = addr
	return nil
}

// setAddresses sets the hardware address of a server and its network address; "" removes
// the latter.
func (f *namespaces) setAddresses(i int, hardware, addr string) error {
	steps := [][]string{{"addr", "flush", "dev", "eth0"}}
	if addr != "" {
		steps = append(steps, []string{"addr", "add", addr, "dev", "eth0"})
	}
	for _, args := range append(steps, []string{"link", "set", "eth0", "address", hardware}) {
		if err := command("ip", append([]string{"-n", f.name(i)}, args...)...); err != nil {
			return err
		}
	}
	return nil
}

// portState sets the state of a bridge port. A disabled port drops all frames in both
// directions, while the interfaces stay up.
func (f *namespaces) portState(i int, state string) error {
	number := map[string]string{"disabled": "0", "forwarding": "3"}[state] // Source: bridge(8)
	return command("bridge", "-n", f.hub(), "link", "set", "dev", f.port(i), "state", number)
}

// sink is the interface that receives the packets that Cut drops: the hub's loopback, which
// does not have their addresses and forwards nothing. Not every kernel has an action that
// drops packets.
const sink = "lo"

// Cut adds filters to the bridge port of the sending server.
func (f *namespaces) Cut(from, to, port int) error {
	if err := command("tc", "-n", f.hub(), "qdisc", "replace", "dev", f.port(from), "clsact"); err != nil {
		return err
	}
	ends := [][]string{{"match", "ip", "sport", strconv.Itoa(port), "0xffff"}, {"match", "ip", "dport", strconv.Itoa(port), "0xffff"}}
	if port == 0 {
		ends = [][]string{nil}
	}
	for _, end := range ends {
		args := []string{"-n", f.hub(), "filter", "add", "dev", f.port(from), "ingress", "protocol", "ip", "u32", "match", "ip", "dst", f.Bind(to) + "/32"}
		args = append(append(args, end...), "action", "mirred", "egress", "redirect", "dev", sink)
		if err := command("tc", args...); err != nil {
			return err
		}
	}
	return nil
}

// Mend removes all filters of a server.
func (f *namespaces) Mend(from int) error {
	return command("tc", "-n", f.hub(), "qdisc", "del", "dev", f.port(from), "clsact")
}

func (f *namespaces) Spawn(i int, cmd *exec.Cmd) error {
	return f.inside(i, cmd.Start)
}

func (f *namespaces) Dial(i int) func(context.Context, string, string) (net.Conn, error) {
	// With one address and no fallback the dialer opens the socket in the calling
	// goroutine, and so in the namespace of its thread.
	dialer := &net.Dialer{FallbackDelay: -1}
	return func(ctx context.Context, network, address string) (conn net.Conn, err error) {
		insideErr := f.inside(i, func() error {
			conn, err = dialer.DialContext(ctx, network, address)
			return nil
		})
		if insideErr != nil {
			return nil, insideErr
		}
		return conn, err
	}
}

// inside calls do on a thread in the namespace of server i.
func (f *namespaces) inside(i int, do func() error) error { return within(f.name(i), do) }

// within calls do on a thread in a named namespace.
func within(namespace string, do func() error) error {
	target, err := os.Open(filepath.Join(netnsDir, namespace))
	if err != nil {
		return err
	}
	defer target.Close()
	runtime.LockOSThread()
	own, err := os.Open(fmt.Sprintf("/proc/self/task/%d/ns/net", unix.Gettid()))
	if err != nil {
		runtime.UnlockOSThread()
		return err
	}
	defer own.Close()
	if err := unix.Setns(int(target.Fd()), unix.CLONE_NEWNET); err != nil {
		runtime.UnlockOSThread()
		return fmt.Errorf("enter namespace %s: %w", namespace, err)
	}
	doErr := do()
	if err := unix.Setns(int(own.Fd()), unix.CLONE_NEWNET); err != nil {
		// The thread stays locked and ends with this goroutine.
		return errors.Join(doErr, fmt.Errorf("leave namespace %s: %w", namespace, err))
	}
	runtime.UnlockOSThread()
	return doErr
}

func (f *namespaces) Close() error {
	names := []string{f.hub()}
	for i := range f.n {
		names = append(names, f.name(i))
	}
	var errs []error
	for _, name := range names {
		if _, err := os.Stat(filepath.Join(netnsDir, name)); err == nil {
			errs = append(errs, command("ip", "netns", "del", name))
		}
	}
	return errors.Join(errs...)
}

// removeStale removes the namespaces of earlier harnesses that were killed and could not
// clean up, and kills the processes in them.
func removeStale() {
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
					_ = syscall.Kill(p, syscall.SIGKILL) // may have ended
				}
			}
		}
		_ = command("ip", "netns", "del", e.Name()) // another harness may be doing the same
	}
}
