package connect

import (
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
	"github.com/ctl-sh/ctl/internal/test/testenv"
)

// TestIntegrationRedirectTraffic re-executes itself in a network namespace, which has the address 10.9.0.1 and is
// connected to a second one with 10.9.0.2. It checks which listener each connection reaches.
func TestIntegrationRedirectTraffic(t *testing.T) {
	const inside = "CTL_TEST_IN_NAMESPACE"
	if os.Getenv(inside) == "" {
		testenv.RequireNamespaces(t)
		testenv.RequireProgram(t, "iptables")
		cmd := exec.Command("unshare", "--net", "--mount", os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v")
		cmd.Env = append(os.Environ(), inside+"=1", "PATH="+os.Getenv("PATH")+":/usr/sbin:/sbin")
		if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()) {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	const setup = `mount -t tmpfs tmpfs /run; ip netns add far; ip link set lo up
		ip link add near type veth peer name far netns far
		ip address add 10.9.0.1/24 dev near; ip link set near up; ip route add default via 10.9.0.2
		ip -n far address add 10.9.0.2/24 dev far; ip -n far link set far up`
	if out, err := exec.Command("sh", "-ec", setup).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for name, port := range map[string]string{"inbound": "20000", "outbound": "15001", "app": "8080", "ssh": "22"} {
		l, err := net.Listen("tcp4", ":"+port)
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		go func() { // exits when l is closed
			for c, err := l.Accept(); err == nil; c, err = l.Accept() {
				_, _ = io.WriteString(c, name) // the client checks it
				_ = c.Close()
			}
		}()
	}
	args := strings.Fields("connect redirect-traffic -proxy-uid 1234 -proxy-inbound-port 20000 -exclude-uid 1235 " +
		"-exclude-inbound-port 22 -exclude-outbound-port 22 -exclude-outbound-cidr 127.1.0.0/16")
	if r := clitest.Do(t, NewCommand, clitest.Run{Args: args}); r.Code != 0 {
		t.Fatalf("%v: exit code %d: %s", args, r.Code, r.Err)
	}
	for _, c := range []struct{ client, address, want string }{
		{"env", "240.0.0.7/3306", "outbound"},
		{"env", "10.9.0.1/8080", "outbound"},
		{"env", "127.0.0.1/8080", "app"},
		{"env", "127.1.0.1/8080", "app"},
		{"env", "10.9.0.1/22", "ssh"},
		{"setpriv --reuid 1234", "10.9.0.1/8080", "app"},
		{"setpriv --reuid 1235", "10.9.0.1/8080", "app"},
		{"nsenter --net=/run/netns/far", "10.9.0.1/8080", "inbound"},
		{"nsenter --net=/run/netns/far", "10.9.0.1/22", "ssh"},
	} {
		got, err := exec.Command("sh", "-c", c.client+" bash --norc -c 'cat </dev/tcp/"+c.address+"'").CombinedOutput()
		if err != nil || string(got) != c.want {
			t.Errorf("%s to %s: reached %q (%v), want %q", c.client, c.address, got, err, c.want)
		}
	}
	if r := clitest.Do(t, NewCommand, clitest.Run{Args: args}); r.Code != 1 {
		t.Errorf("second run: exit code %d, want 1 because the rules exist", r.Code)
	}
	if r := clitest.Do(t, NewCommand, clitest.Run{Args: append(args, "-netns", "/run/netns/far")}); r.Code != 0 {
		t.Errorf("another namespace: exit code %d: %s", r.Code, r.Err)
	}
}
