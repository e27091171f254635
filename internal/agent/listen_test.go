package agent

import (
	"net"
	"os"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/config"
)

// TestListenOnAUnixSocket listens in a directory that does not exist yet, and on the datagram socket of another
// process, such as a log daemon.
func TestListenOnAUnixSocket(t *testing.T) {
	t.Chdir(t.TempDir()) // socket paths must be short
	other, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: "log", Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	l, err := openListener(config.Listener{Network: "unix", Address: "new/socket"}, "ports.http")
	if err != nil {
		t.Fatal(err)
	}
	_ = l.Close()
	l, err = openListener(config.Listener{Network: "unix", Address: "log"}, "ports.http")
	if err == nil || !strings.Contains(err.Error(), "addresses: socket log may be in use") {
		t.Errorf("listen at the socket of another program = %v, %v, want an error", l, err)
	}
	if _, err := os.Lstat("log"); err != nil {
		t.Errorf("the socket of the other program was removed: %v", err)
	}
}
