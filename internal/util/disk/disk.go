// Package disk measures the free space and fsync latency of the file system that holds a directory, and recognizes
// disk-full errors.
//
// The figures are for reports, not for decisions: another process may use the free space before the caller does. Code
// that writes a file checks the write error with IsFull.
package disk

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"time"
)

// Usage is the space of a file system. Sizes are in bytes.
type Usage struct {
	Total uint64
	// Free is the space available to users other than root; Used is the space
	// used by all users.
	Free, Used uint64
	// InodesTotal and InodesFree are 0 on file systems without inodes.
	InodesTotal, InodesFree uint64
}

// IsFull reports whether a write failed with err because the file system is full: it
// has no free block or inode, or the user's quota is used up.
func IsFull(err error) bool {
	return slices.ContainsFunc(fullErrors, func(full error) bool { return errors.Is(err, full) })
}

// fsyncBytes is about the size of one log entry; fsyncRounds is odd, so that one of
// the measurements is the median.
const (
	fsyncBytes  = 4096
	fsyncRounds = 3
)

// MeasureFsync measures how long the disk takes to persist a 4 KiB block. It writes and fsyncs a temporary file in dir
// three times and returns the median, because a single write may wait for those of other processes. It fails if no file
// can be written in dir.
func MeasureFsync(dir string) (time.Duration, error) {
	f, err := os.CreateTemp(dir, ".diagnose-*")
	if err != nil {
		return 0, fmt.Errorf("measure fsync: %w", err)
	}
	defer os.Remove(f.Name())
	defer f.Close()
	var took [fsyncRounds]time.Duration
	for i := range took {
		begun := time.Now()
		if _, err := f.Write(make([]byte, fsyncBytes)); err != nil {
			return 0, fmt.Errorf("measure fsync: %w", err)
		}
		if err := f.Sync(); err != nil {
			return 0, fmt.Errorf("measure fsync: %w", err)
		}
		took[i] = time.Since(begun)
	}
	slices.Sort(took[:])
	return took[fsyncRounds/2], nil
}
