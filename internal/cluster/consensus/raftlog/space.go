package raftlog

import (
	"os"
	"sync"
	"sync/atomic"

	"github.com/ctl-sh/ctl/internal/util/disk"
	"github.com/ctl-sh/ctl/internal/util/durable"
)

const (
	// smallBytes is the part of the reserve for the small files: terms, votes and the list of
	// segments. Each change writes a new file of some kilobytes next to the old one. The file
	// system itself needs the rest.
	smallBytes = 1 << 20
	// logBytes is the minimum of free space in the newest segment. On a full disk a new segment
	// gets it from the reserve, for writes that were accepted before the server refuses new ones,
	// and for the entries of elections, so that a server without others can still lead and answer
	// reads.
	logBytes = 4 << 20
	// electionBytes is the part of logBytes that only small batches may use, such as the entries of
	// elections.
	electionBytes = logBytes / 16
	smallBatch    = 2 << 10
)

// space manages the disk space of a server's directory. The reserve is a file without content that
// only occupies space. On a full disk it is made smaller, so that important writes succeed.
type space struct {
	durable.Files
	path string // of the reserve
	log  int64  // minimum of free space in the newest segment
	last int64  // the part of it for small batches

	// short reports that the newest segment has only space from the reserve, or could not be
	// created.
	short atomic.Bool

	mu   sync.Mutex
	size int64 // current size of the reserve
}

func newSpace(files durable.Files, path string, segmentBytes int) *space {
	s := &space{Files: files, path: path, log: logBytes, last: electionBytes}
	if segmentBytes < logBytes {
		s.log, s.last = int64(segmentBytes), int64(segmentBytes)/4
	}
	if info, err := os.Stat(path); err == nil {
		s.size = info.Size()
	}
	return s
}

// crowded reports whether the file system of dir has no space for two segments.
func crowded(dir string, segmentBytes int64) bool {
	usage, err := disk.UsageOf(dir)
	return err == nil && int64(usage.Free) < 2*segmentBytes
}

// fill restores the full size of the reserve. It fails if the disk has no space for it.
func (s *space) fill() error { return s.fillTo(smallBytes + s.log) }

func (s *space) fillTo(want int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.size >= want {
		return nil
	}
	f, err := s.OpenFile(s.path, os.O_RDWR|os.O_CREATE)
	if err != nil {
		return err
	}
	defer f.Close() // the file has no content
	if err := f.Allocate(s.size, want-s.size); err != nil {
		return err
	}
	s.size = want
	return f.Truncate(want) // on systems where Allocate does nothing, this records the size
}

// give reduces the reserve to keep bytes and reports whether this freed any space.
func (s *space) give(keep int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.size <= keep {
		return false
	}
	if keep == 0 {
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
	if err := f.Truncate(keep); err != nil {
		return false
	}
	s.size = keep
	return true
}

// write calls do, which writes a small file. If the disk is full, it frees space from the reserve
// and calls do again.
func (s *space) write(do func() error) error {
	err := do()
	if disk.Full(err) && s.give(0) {
		err = do()
	}
	return err
}
