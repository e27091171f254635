package checks

import (
	"context"
	"errors"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// connectAndWait opens a connection as a check does: it tries, and waits if necessary.
func connectAndWait(ctx context.Context, k *tcpConnector) error {
	wait, err := k.tryConnect()
	if wait != nil {
		return wait(ctx)
	}
	return err
}

// dialAndClose returns the dialer's result for the same address.
func dialAndClose(ctx context.Context, address string) error {
	conn, err := newDialer(nil).DialContext(ctx, "tcp", address)
	if err == nil {
		conn.Close()
	}
	return err
}

func errorString(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

func listenTCP(t *testing.T, address string) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

func closedPort(t *testing.T, address string) string {
	t.Helper()
	l := listenTCP(t, address)
	l.Close()
	return l.Addr().String()
}

// listenWithFullBacklog listens on a port with a backlog of one connection, and fills it. Further connections block
// until accept is called.
func listenWithFullBacklog(t *testing.T) (address string, accept func()) {
	t.Helper()
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { syscall.Close(fd) })
	if err := syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Listen(fd, 0); err != nil {
		t.Fatal(err)
	}
	own, err := syscall.Getsockname(fd)
	if err != nil {
		t.Fatal(err)
	}
	address = (&net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: own.(*syscall.SockaddrInet4).Port}).String()
	held, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { held.Close() })
	if _, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 30_000); err != nil { // until it is in the queue
		t.Fatal(err)
	}
	return address, func() {
		if accepted, _, err := syscall.Accept(fd); err == nil {
			syscall.Close(accepted)
		}
	}
}

func TestTCPConnectMatchesDialerErrors(t *testing.T) {
	for _, test := range []struct {
		name    string
		address string
		want    string
	}{
		{"somebody listens", listenTCP(t, "127.0.0.1:0").Addr().String(), ""},
		{"no listener", "127.0.0.1:1", "connection refused"},
		{"an address without a host", "255.255.255.255:9", "connect: "},
		{"IPv6", listenTCP(t, "[::1]:0").Addr().String(), ""},
		{"IPv6, no listener", "[::1]:1", "connection refused"},
	} {
		t.Run(test.name, func(t *testing.T) {
			k := newTCPConnector(test.address)
			if k == nil {
				t.Fatal("left to the dialer")
			}
			got, want := errorString(connectAndWait(t.Context(), k)), errorString(dialAndClose(t.Context(), test.address))
			if got != want || !strings.Contains(got, test.want) || test.want == "" && got != "" {
				t.Errorf("got %q, the dialer says %q, want %q in it", got, want, test.want)
			}
		})
	}
}

// TestTCPConnectLoopbackDoesNotBlock connects to the local host. The kernel is occasionally late, so the test tries
// several times.
func TestTCPConnectLoopbackDoesNotBlock(t *testing.T) {
	for _, test := range []struct{ name, address, want string }{
		{"somebody listens", listenTCP(t, "127.0.0.1:0").Addr().String(), ""},
		{"no listener", "127.0.0.1:1", "connection refused"},
	} {
		k, waited := newTCPConnector(test.address), 0
		for range 50 {
			wait, err := k.tryConnect()
			if wait != nil {
				waited++
				err = wait(t.Context())
			}
			if got := errorString(err); !strings.HasSuffix(got, test.want) || test.want == "" && got != "" {
				t.Fatalf("%s: got %q", test.name, got)
			}
		}
		if waited == 50 {
			t.Errorf("%s: never answered at once", test.name)
		}
	}
}

func TestTCPConnectWaits(t *testing.T) {
	t.Run("until the time is over", func(t *testing.T) {
		t.Parallel()
		address, _ := listenWithFullBacklog(t)
		limited := func(f func(context.Context) error) string {
			ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
			defer cancel()
			return errorString(f(ctx))
		}
		got := limited(func(ctx context.Context) error { return connectAndWait(ctx, newTCPConnector(address)) })
		want := limited(func(ctx context.Context) error { return dialAndClose(ctx, address) })
		if got != want || !strings.Contains(got, "i/o timeout") {
			t.Errorf("got %q, the dialer says %q", got, want)
		}
	})
	t.Run("until it is cancelled", func(t *testing.T) {
		t.Parallel()
		address, _ := listenWithFullBacklog(t)
		ctx, cancel := context.WithCancel(t.Context())
		wait, err := newTCPConnector(address).tryConnect()
		if wait == nil {
			t.Fatalf("it did not have to wait: %v", err)
		}
		time.AfterFunc(20*time.Millisecond, cancel)
		got := errorString(wait(ctx))
		if want := errorString(dialAndClose(ctx, address)); got != want || !strings.Contains(got, "operation was canceled") {
			t.Errorf("got %q, the dialer says %q", got, want)
		}
	})
	t.Run("until there is room", func(t *testing.T) {
		t.Parallel()
		address, accept := listenWithFullBacklog(t)
		wait, err := newTCPConnector(address).tryConnect()
		if wait == nil {
			t.Fatalf("it did not have to wait: %v", err)
		}
		accept()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // the client retransmits its SYN after one second
		defer cancel()
		if err := wait(ctx); err != nil {
			t.Error(err)
		}
	})
}

// TestTCPConnectToItself covers a socket that the kernel connected to itself.
func TestTCPConnectToItself(t *testing.T) {
	for _, loopback := range []string{"127.0.0.1:0", "[::1]:0"} {
		k := newTCPConnector(closedPort(t, loopback))
		fd, err := syscall.Socket(k.family, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
		if err != nil {
			t.Fatal(err)
		}
		if err := syscall.Bind(fd, k.sockaddr); err != nil {
			t.Fatal(err)
		}
		if err := k.connectResult(fd, syscall.Connect(fd, k.sockaddr)); !errors.Is(err, errUseDialer) {
			t.Errorf("%s: %v", loopback, err)
		}
		syscall.Close(fd)
	}
}

func TestTCPConnectLeaksNoFDs(t *testing.T) {
	opened, refused := newTCPConnector(listenTCP(t, "127.0.0.1:0").Addr().String()), newTCPConnector("127.0.0.1:1")
	address, _ := listenWithFullBacklog(t)
	hung := newTCPConnector(address)
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	before := countOpenFDs(t)
	for range 20 {
		_, _, _ = connectAndWait(canceled, opened), connectAndWait(canceled, refused), connectAndWait(canceled, hung)
	}
	if after := countOpenFDs(t); after > before+5 {
		t.Errorf("%d descriptors before, %d after", before, after)
	}
}

func countOpenFDs(t *testing.T) int {
	t.Helper()
	list, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Fatal(err)
	}
	return len(list)
}

func TestDialerResolvesNames(t *testing.T) {
	for _, address := range []string{
		"localhost:80", "example.test:80", "127.0.0.1:http", "127.0.0.1:0", "127.0.0.1", "0.0.0.0:80", "[::]:80", ":80",
		"[fe80::1%lo]:80", "[::ffff:127.0.0.1]:80", "127.0.0.1:70000", "",
	} {
		if newTCPConnector(address) != nil {
			t.Errorf("%q is not left to the dialer", address)
		}
	}
}
