package disk

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

func TestUsage(t *testing.T) {
	t.Parallel()
	u, err := UsageOf(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	if u.Total == 0 || u.Free > u.Total || u.Used > u.Total || u.InodesFree > u.InodesTotal {
		t.Errorf("got %+v", u)
	}
	if _, err := UsageOf(filepath.Join(t.TempDir(), "gone")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("usage of a missing directory: %v", err)
	}
}

func TestFsyncLeavesNothing(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	took, err := MeasureFsync(dir)
	if err != nil || took <= 0 || took > time.Minute {
		t.Errorf("Fsync = %v, %v; want a positive duration", took, err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("the directory contains %v after Fsync, error %v; want no files", left, err)
	}
	if _, err := MeasureFsync(filepath.Join(dir, "gone")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Fsync in a missing directory = %v", err)
	}
}

func TestIsFull(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		err  error
		want bool
	}{
		{nil, false},
		{io.ErrShortWrite, false},
		{syscall.EIO, false},
		{fullErrors[0], true},
		{&fs.PathError{Op: "write", Path: "wal/meta", Err: fullErrors[1]}, true},
		{errors.Join(io.ErrShortWrite, fmt.Errorf("write: %w", fullErrors[0])), true},
	} {
		if got := IsFull(c.err); got != c.want {
			t.Errorf("Full(%v) = %v, want %v", c.err, got, c.want)
		}
	}
}
