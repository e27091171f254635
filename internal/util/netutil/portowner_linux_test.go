package netutil

import (
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
)

func TestPortOwner(t *testing.T) {
	t.Parallel()
	own := fmt.Sprintf(", pid %d)", os.Getpid())
	for _, address := range []string{"127.0.0.1:0", "127.0.0.9:0", "0.0.0.0:0", "[::1]:0"} {
		tcp, err := net.Listen("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer tcp.Close()
		if got := DescribePortOwner("tcp", tcp.Addr().String()); !strings.HasSuffix(got, own) {
			t.Errorf("process that listens on %s = %q, want ...%s", tcp.Addr(), got, own)
		}
		udp, err := net.ListenPacket("udp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer udp.Close()
		if got := DescribePortOwner("udp", udp.LocalAddr().String()); !strings.HasSuffix(got, own) {
			t.Errorf("process bound to %s over UDP = %q, want ...%s", udp.LocalAddr(), got, own)
		}
	}
	other, err := net.Listen("tcp", "127.0.0.7:0")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	port := other.Addr().(*net.TCPAddr).Port
	for address, want := range map[string]string{
		fmt.Sprintf("127.0.0.8:%d", port): "", // another address
		fmt.Sprintf("0.0.0.0:%d", port):   own,
		fmt.Sprintf(":%d", port):          own,
		"nonsense":                        "",
	} {
		if got := DescribePortOwner("tcp", address); (got == "") != (want == "") || !strings.HasSuffix(got, want) {
			t.Errorf("process that keeps others from listening on %s = %q, want %q", address, got, want)
		}
	}
}
