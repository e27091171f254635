package chaos

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/test/testenv"
)

// fillDisk writes to a file until the disk is full.
func fillDisk(t *testing.T, path string) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close() // an error adds nothing: the disk is full
	for _, size := range []int{1 << 20, 4096, 1} {
		for err == nil {
			_, err = f.Write(make([]byte, size))
		}
		if !errors.Is(err, unix.ENOSPC) {
			t.Fatal(err)
		}
		err = nil
	}
}

// TestIntegrationFullDisk fills the disk of a single server while it starts a new log file. The server must reject
// writes with status 507 and serve reads, also after a restart, and accept writes again without a restart when the disk
// has free space.
func TestIntegrationFullDisk(t *testing.T) {
	testenv.RequireRoot(t)
	dir := t.TempDir()
	binary, err := agentproc.Build(t.Context(), dir, "")
	if err != nil {
		t.Fatal(err)
	}
	c := NewCluster(ClusterConfig{Binary: binary, Dir: dir, Servers: 1}, loopbackFabric(t))
	data := filepath.Join(dir, "server0", "data")
	if err := os.MkdirAll(data, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mount("none", data, "tmpfs", 0, "size=100m"); err != nil {
		t.Fatal(err)
	}
	defer func() {
		c.Close()
		if err := unix.Unmount(data, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	}()
	request := func(method, path, body string) (int, string) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		req, err := http.NewRequestWithContext(ctx, method, c.agentURL(0, path), strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		resp, err := c.clients[0].Do(req)
		if err != nil {
			return 0, err.Error()
		}
		defer resp.Body.Close()
		text, _ := io.ReadAll(resp.Body) // partial text is better than none
		return resp.StatusCode, string(text)
	}
	start := func() {
		t.Helper()
		if err := c.Start(0); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err := c.Process(0).Await(ctx, 10*time.Millisecond, func(context.Context) bool {
			status, _ := request(http.MethodGet, "/v1/kv/none", "")
			return status == http.StatusNotFound // with a leader; without one the status is 500
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	start()
	if status, text := request(http.MethodPut, "/v1/kv/kept", "x"); status != http.StatusOK {
		t.Fatalf("first write: %d %s", status, text)
	}
	fillDisk(t, filepath.Join(data, "ballast"))

	large := strings.Repeat("v", 500_000)
	status, written := http.StatusOK, 0
	for ; status == http.StatusOK && written < 500; written++ {
		status, _ = request(http.MethodPut, fmt.Sprint("/v1/kv/large/", written), large)
	}
	if status, text := request(http.MethodPut, "/v1/kv/refused", ""); status != http.StatusInsufficientStorage || !strings.Contains(text, "full since") {
		t.Errorf("a write to a full disk, after %d large ones: %d %s", written, status, text)
	}
	for range 2 {
		if status, text := request(http.MethodGet, "/v1/kv/kept?raw", ""); status != http.StatusOK || text != "x" {
			t.Errorf("a read on a full disk: %d %s", status, text)
		}
		if err := c.CheckRunning(); err != nil {
			t.Fatal(err)
		}
		c.Kill(0)
		start()
	}

	if err := os.Remove(filepath.Join(data, "ballast")); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	err = c.Process(0).Await(ctx, 10*time.Millisecond, func(ctx context.Context) bool {
		return c.Process(0).Put(ctx, c.clients[0], "after", "")
	})
	if err != nil {
		t.Errorf("no write within 30s after the disk has free space: %v", err)
	}
	if status, text := request(http.MethodGet, "/v1/kv/large/?keys", ""); status != http.StatusOK || strings.Count(text, "large/") < written-1 {
		t.Errorf("the server has %d of %d acknowledged keys", strings.Count(text, "large/"), written-1)
	}
}
