package snapshot_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
	"github.com/ctl-sh/ctl/internal/cli/cmd/snapshot"
	"github.com/ctl-sh/ctl/internal/test/testenv"
)

// TestIntegrationSaveOnAFullDisk saves to a full disk. An existing file must stay unchanged.
func TestIntegrationSaveOnAFullDisk(t *testing.T) {
	testenv.RequireRoot(t)
	dir := t.TempDir()
	if err := unix.Mount("none", dir, "tmpfs", 0, "size=4k"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	file := filepath.Join(dir, "backup.snap")
	if err := os.WriteFile(file, []byte("old"), 0o600); err != nil {
		t.Fatal(err)
	}
	agent := clitest.NewAgent(t, map[string]clitest.Response{"GET /v1/snapshot": {Body: string(buildArchive(t))}})
	got := clitest.Do(t, snapshot.NewCommand, clitest.Run{Args: []string{"snapshot", "save", file}, Agent: agent})
	if got.Code != 1 || !strings.Contains(got.Err, "Error writing the file: ") || !strings.Contains(got.Err, "no space left on device") {
		t.Errorf("%+v", got)
	}
	if b, err := os.ReadFile(file); err != nil || string(b) != "old" {
		t.Errorf("the file has %d bytes, %v", len(b), err)
	}
	if left, _ := os.ReadDir(dir); len(left) != 1 {
		t.Errorf("left: %v", left)
	}
}
