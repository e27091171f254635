package snapshot

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"

	"github.com/ctl-sh/ctl/internal/test/testenv"
	"github.com/ctl-sh/ctl/internal/util/disk"
)

// TestIntegrationFullDisk takes snapshots on a full disk. A failed one must leave no files, and the next one
// must succeed as soon as there is space.
func TestIntegrationFullDisk(t *testing.T) {
	t.Parallel()
	testenv.RequireRoot(t)
	dir := t.TempDir()
	if err := unix.Mount("none", dir, "tmpfs", 0, "size=1m,nr_inodes=100"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	full := 0
	s, err := Open(Config{Dir: dir, Retain: 2, Logger: slog.New(slog.DiscardHandler), OnDiskFull: func() { full++ }})
	if err != nil {
		t.Fatal(err)
	}
	mustSaveSnapshot(t, s, 5, "good")
	ballast := filepath.Join(dir, "ballast")
	free := func() int64 {
		u, err := disk.UsageOf(dir)
		if err != nil {
			t.Fatal(err)
		}
		return int64(u.Free)
	}
	before := free()
	for freeBytes := int64(0); freeBytes < 10*4096; freeBytes += 4096 { // fails in Create, in Write, in Close, or not at all
		if err := os.WriteFile(ballast, make([]byte, before-freeBytes), 0o600); err != nil {
			t.Fatal(err)
		}
		full = 0
		err := writeSnapshot(s, 10, make([]byte, 20000))
		if err == nil && freeBytes < 20000 || err != nil && !disk.IsFull(err) {
			t.Errorf("with room for %d bytes: %v", freeBytes, err)
		}
		if err := os.Remove(ballast); err != nil {
			t.Fatal(err)
		}
		if err == nil {
			break
		}
		if left, _ := os.ReadDir(filepath.Join(dir, snapshotsDir)); len(left) != 1 || free() != before || full == 0 {
			t.Errorf("with room for %d bytes: left %v and %d bytes, and reported a full disk %d times", freeBytes, left, before-free(), full)
		}
	}
	if kept, err := s.List(); err != nil || len(kept) != 2 || kept[0].Index != 10 {
		t.Errorf("kept %v, %v", kept, err)
	}
	for i := 0; err == nil; i++ { // until there is no space for another name
		err = os.WriteFile(filepath.Join(dir, "file"+strconv.Itoa(i)), nil, 0o600)
	}
	if kept, err := openStore(t, dir, nil).List(); err != nil || len(kept) != 2 {
		t.Errorf("opened without room for a name: %v, %v", kept, err)
	}
}

// writeSnapshot stores a snapshot in the same way as raft.
func writeSnapshot(s raft.SnapshotStore, index uint64, state []byte) error {
	sink, err := s.Create(1, index, 2, servers, 1, newTransport())
	if err != nil {
		return err
	}
	for len(state) > 0 {
		n := min(len(state), 1000)
		if _, err := sink.Write(state[:n]); err != nil {
			return errors.Join(err, sink.Cancel())
		}
		state = state[n:]
	}
	return sink.Close()
}
