package raftlog

import (
	"os"
	"sync"
	"sync/atomic"

	"github.com/ctl-sh/ctl/internal/util/disk"
	"github.com/ctl-sh/ctl/internal/util/durable"
)

const (
	// smallFileBytes is the part of the reserve for the small files: terms, votes and the list of
	// segments. Each change writes a new file of some kilobytes next to the old one. The file
	// system itself needs the rest.
	smallFileBytes = 1 << 20
	// logBytes is the minimum free space in the newest segment. On a full disk a new segment gets it from the reserve,
	// for writes that were accepted before the server rejects new ones, and for election entries, so that a single
	// server can still lead and serve reads.
	logBytes = 4 << 20
	// electionBytes is the part of logBytes that only small batches may use, such as the entries of
	// elections.
	electionBytes = logBytes / 16
	smallBatch    = 2 << 10
)

// spaceReserve manages the disk space of a server's directory. The reserve is a ballast file that only occupies space.
// On a full disk it is shrunk so that important writes succeed.
type spaceReserve struct {
	durable.FS
	path            string // the ballast file
	minSegmentFree  int64  // minimum free space in the newest segment
	smallBatchBytes int64  // the part of it for small batches

	// low reports that the newest segment has only space from the reserve, or could not be created.
	low atomic.Bool

	mu   sync.Mutex
	size int64 // current size of the reserve
}

func newSpaceReserve(files durable.FS, path string, segmentBytes int) *spaceReserve {
	s := &spaceReserve{FS: files, path: path, minSegmentFree: logBytes, smallBatchBytes: electionBytes}
	if segmentBytes < logBytes {
		s.minSegmentFree, s.smallBatchBytes = int64(segmentBytes), int64(segmentBytes)/4
	}
	if info, err := os.Stat(path); err == nil {
		s.size = info.Size()
	}
	return s
}

// lacksSpaceForTwoSegments reports whether the file system of dir has no space for two segments.
func lacksSpaceForTwoSegments(dir string, segmentBytes int64) bool {
	usage, err := disk.UsageOf(dir)
	return err == nil && int64(usage.Free) < 2*segmentBytes
}

// refill restores the full size of the reserve. It fails if the disk has no space for it.
func (s *spaceReserve) refill() error { return s.growTo(smallFileBytes + s.minSegmentFree) }

func (s *spaceReserve) growTo(size int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.size >= size {
		return nil
	}
	f, err := s.OpenFile(s.path, os.O_RDWR|os.O_CREATE)
	if err != nil {
		return err
	}
	defer f.Close() // the file has no content
	if err := f.Allocate(s.size, size-s.size); err != nil {
		return err
	}
	s.size = size
	return f.Truncate(size) // on systems where Allocate does nothing, this records the size
}

// shrinkTo reduces the reserve to size bytes and reports whether this freed any space.
func (s *spaceReserve) shrinkTo(size int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.size <= size {
		return false
	}
	if size == 0 {
		if err := s.Remove(s.path); err != nil {
			return false
		}
		s.size = 0
		return true
	}
	f, err := s.OpenFile(s.path, os.O_RDWR)
	if err != nil {
		return false
	}
	defer f.Close() // the file has no content
	if err := f.Truncate(size); err != nil {
		return false
	}
	s.size = size
	return true
}

// writeFreeingReserveIfFull calls write, which writes a small file. If the disk is full, it frees the reserve and calls
// write again.
func (s *spaceReserve) writeFreeingReserveIfFull(write func() error) error {
	err := write()
	if disk.IsFull(err) && s.shrinkTo(0) {
		err = write()
	}
	return err
}
