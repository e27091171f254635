package netutil

import (
	"io"
	"net"
	"os"
	"strings"
	"testing"
)

// TestListenUnix listens on paths that already exist. Only the socket of a process that has exited is replaced.
func TestListenUnix(t *testing.T) {
	t.Chdir(t.TempDir()) // socket paths must be short
	if err := os.WriteFile("file", []byte("kept"), 0o600); err != nil {
		t.Fatal(err)
	}
	open := func(c io.Closer, err error) io.Closer {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	open(net.Listen("unix", "busy"))
	open(net.ListenUnixgram("unixgram", &net.UnixAddr{Name: "datagrams", Net: "unixgram"}))
	old := open(net.Listen("unix", "old")).(*net.UnixListener)
	old.SetUnlinkOnClose(false)
	_ = old.Close()
	for path, want := range map[string]string{
		"new":       "",
		"old":       "",
		"busy":      "socket busy is in use by another process",
		"datagrams": "socket datagrams may be in use by another process",
		"file":      "file exists and is not a socket",
		"file/new":  "not a directory",
	} {
		l, err := ListenUnix(path)
		if (err == nil) != (want == "") || err != nil && !(strings.Contains(err.Error(), want) && strings.Contains(err.Error(), path)) {
			t.Errorf("listen on %s = %v, want an error with %q", path, err, want)
		}
		if err == nil {
			_ = l.Close()
		}
	}
	for _, path := range []string{"busy", "datagrams", "file"} {
		if _, err := os.Lstat(path); err != nil {
			t.Errorf("%s was removed: %v", path, err)
		}
	}
}
