package backup

import (
	"crypto/rand"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ctl-sh/ctl/internal/test/testenv"
)

// TestIntegrationFullDisk saves a snapshot that does not fit on the disk: the previous one remains, and the next one is
// saved once there is space.
func TestIntegrationFullDisk(t *testing.T) {
	testenv.RequireRoot(t)
	dir := t.TempDir()
	if err := unix.Mount("none", dir, "tmpfs", 0, "size=1m"); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	}()
	state := &fakeSaver{state: "x"}
	r := &snapshotJob{Scheduler: newScheduler(), cluster: clusterA, Settings: Settings{Interval: time.Nanosecond, Retain: 1, Storage: Directory(dir)}, save: state.save}
	if _, err := r.saveAndPruneIfDue(t.Context()); err != nil {
		t.Fatal(err)
	}
	kept := listFileNames(t, dir)
	random := make([]byte, 2<<20)
	_, _ = rand.Read(random) // never fails
	state.state = string(random)
	if _, err := r.saveAndPruneIfDue(t.Context()); err == nil || !strings.Contains(err.Error(), "no space left on device; free up space on this disk") {
		t.Errorf("on a full disk: got %v", err)
	}
	if got := listFileNames(t, dir); !slices.Equal(got, kept) || len(got) != 1 {
		t.Errorf("after the failure there are %q, want %q", got, kept)
	}
	state.state = "y"
	if _, err := r.saveAndPruneIfDue(t.Context()); err != nil {
		t.Error(err)
	}
	if got := listFileNames(t, dir); len(got) != 1 || !strings.HasSuffix(got[0], "-3-aaaaaaaa.snap") {
		t.Errorf("with space again there are %q, want only the third one", got)
	}
}
