package proxy_test

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/test/testenv"
)

// rules redirects connections to virtual addresses, and from source ports 50000 and up, to a transparent proxy.
const rules = `table ip test {
	chain output {
		type nat hook output priority -100;
		ip daddr 240.0.0.0/4 tcp dport 1-65535 redirect to :15001
		tcp sport 50000-50009 redirect to :15001
	}
}`

// TestIntegrationTransparent re-executes itself in a network namespace and redirects connections there.
func TestIntegrationTransparent(t *testing.T) {
	t.Parallel()
	const inside = "CTL_TEST_IN_NAMESPACE"
	if os.Getenv(inside) == "" {
		testenv.RequireNamespaces(t)
		testenv.RequireProgram(t, "nft")
		cmd := exec.Command("unshare", "--net", os.Args[0], "-test.run=^TestIntegrationTransparent$", "-test.v")
		cmd.Env = append(os.Environ(), inside+"=1")
		if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "--- PASS: TestIntegrationTransparent") {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	for _, args := range []string{"ip link set lo up", "ip address add 10.9.9.9/32 dev lo", "ip route add default dev lo", "nft -f -"} {
		words := strings.Fields(args)
		cmd := exec.Command(words[0], words[1:]...)
		cmd.Stdin = strings.NewReader(rules)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", args, err, out)
		}
	}
	a := newCA(t)
	db := newApplication(t)
	remote := startSidecar(t, a, "db", db.port())
	virtual := netip.MustParseAddr("240.0.0.7")
	web := startSidecar(t, a, "web", freePort(t), func(s *proxycfg.Snapshot) {
		s.Registration.Proxy.Mode = "transparent"
		s.Virtual = &proxycfg.VirtualAddresses{Services: map[netip.Addr]string{virtual: "db"}}
	})
	web.waitForLog("address=127.0.0.1:15001", 1)
	remote.waitForLog("proxy is listening", 1)

	first := dial(t, "240.0.0.7:3306")
	needed, changed := web.needed.Watch()
	if needed == "" {
		<-changed
		needed = web.needed.Get()
	}
	if needed != "db" {
		t.Errorf("the proxy needs the instances of %q, want db", needed)
	}
	u := upstream(0, []proxycfg.Endpoint{instance(remote.port)})
	u.VirtualAddresses = []string{virtual.String()}
	web.updateSnapshot(withUpstreams(u))
	sendText(t, first, db.next(), "the first connection to a service")
	sendText(t, dial(t, "240.0.0.7:3306"), db.next(), "the second one")

	// The kernel's rules also apply to the connection that the proxy dials to a non-service address.
	expectReset(t, &net.Dialer{Timeout: testTimeout}, "240.0.0.8:3306")
	web.waitForLog("the proxy's own connection was redirected back", 1)

	from := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 50001}, Timeout: testTimeout}
	other, err := net.Listen("tcp", "10.9.9.9:0")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	c, err := from.Dial("tcp", other.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	accepted, err := other.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer accepted.Close()
	sendText(t, c, accepted, "to an address outside the mesh")

	web.updateSnapshot(func(s *proxycfg.Snapshot) {
		s.Mesh = &entry.Mesh{TransparentProxy: entry.MeshTransparentProxy{MeshDestinationsOnly: true}}
	})
	from.LocalAddr.(*net.TCPAddr).Port++
	expectReset(t, &from, other.Addr().String())

	direct := connect(t, 15001)
	expectClosed(t, direct, true) // without a destination
}

// expectReset connects to an address and expects a reset, possibly before the dial returns.
func expectReset(t *testing.T, d *net.Dialer, address string) {
	t.Helper()
	c, err := d.Dial("tcp", address)
	if errors.Is(err, syscall.ECONNRESET) {
		return
	}
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(testTimeout)) // the connection is open
	expectClosed(t, c, true)
}

func dial(t *testing.T, address string) net.Conn {
	t.Helper()
	c, err := net.DialTimeout("tcp", address, testTimeout)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}
