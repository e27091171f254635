package snapshotapi_test

import (
	"math/rand/v2"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/ctl-sh/ctl/internal/test/testenv"
)

// TestIntegrationRestoreOnAFullDisk restores an archive that does not fit on the leader's disk.
func TestIntegrationRestoreOnAFullDisk(t *testing.T) {
	testenv.RequireRoot(t)
	s := newTestCluster(t)
	random := make([]byte, 400<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(random) // never fails
	for _, key := range []string{"a", "b", "c", "d"} {
		s.putKey(key, string(random))
	}
	saved := s.saveSnapshot()
	s.putKey("late", "x")
	if err := unix.Mount("none", s.dir, "tmpfs", 0, "size=1m"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(s.dir, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	before := s.index
	status, resp, _ := s.do("PUT", "snapshot", saved)
	if status != 507 || !strings.HasPrefix(resp, "failed to store the snapshot on the leader, nothing was restored: ") || !strings.Contains(resp, "no space left") {
		t.Errorf("%d %s", status, resp)
	}
	if s.index != before || s.listKeys() != `["a","b","c","d","late"]` {
		t.Errorf("%d log entries, keys %s", s.index-before, s.listKeys())
	}
}
