package raftlog

import (
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync"

	"github.com/hashicorp/raft-wal/types"

	"github.com/ctl-sh/ctl/internal/util/disk"
	"github.com/ctl-sh/ctl/internal/util/durable"
)

// segmentFS is the file system for raft-wal's segments. It differs from raft-wal's own in three ways:
//
//   - A new segment preallocates as much disk space as possible, at least that of the reserve, because
//     raft-wal cannot continue if it fails to create a segment.
//   - The remains of a torn write are never read as part of the log.
//   - Reading all entries is fast. raft-wal reads 64 KiB for every entry, whatever its size, and each frame
//     separately when it recovers; with 100,000 entries this copies for over a second. segmentFS serves these
//     reads from a window of the file that it keeps in memory.
type segmentFS struct {
	space *spaceReserve

	mu   sync.Mutex
	open map[*segmentFile]struct{} // to close files that raft-wal leaves open after a failure
	tail *segmentFile              // the newest segment that accepts entries
	full error                     // why there is no space for another segment
}

func newSegmentFS(s *spaceReserve) *segmentFS {
	return &segmentFS{space: s, open: map[*segmentFile]struct{}{}}
}

const (
	// guessSize is how many bytes raft-wal 0.4.1 reads while it does not know the size of the
	// entry. It accepts fewer bytes with io.EOF, and reads again if the entry is longer.
	guessSize  = 64 << 10
	windowSize = 128 << 10
	// offsetSize is the size of an element of the index at the end of a full segment. raft-wal reads one before each
	// entry.
	offsetSize      = 4
	indexWindowSize = 4 << 10

	// frameHeader is the size of a frame's header: a type, three zeros, and the length of the
	// payload.
	frameHeader = 8
	frameEntry  = 1
	frameIndex  = 2
	frameCommit = 3
)

// ListDir implements types.VFS.
func (f *segmentFS) ListDir(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, e := range entries {
		if !e.IsDir() {
			names = append(names, e.Name())
		}
	}
	return names, nil
}

// Create implements types.VFS. On a full disk the segment gets space from the reserve, and grows
// with the writes.
func (f *segmentFS) Create(dir, name string, size uint64) (types.WritableFile, error) {
	path := filepath.Join(dir, name)
	var h durable.File
	err := f.space.writeFreeingReserveIfFull(func() (err error) {
		h, err = f.space.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL)
		return err
	})
	if err != nil {
		if disk.IsFull(err) {
			f.space.low.Store(true)
			f.mu.Lock()
			f.full = err
			f.mu.Unlock()
		}
		return nil, err
	}
	s := &segmentFile{File: h, files: f, dir: dir, size: int64(size)}
	if lacksSpaceForTwoSegments(dir, s.size) {
		s.size /= 2 // the file can grow; a snapshot needs space before old segments can be deleted
	}
	if s.preallocate() != nil {
		f.space.low.Store(true)
		if f.space.shrinkTo(smallFileBytes) && h.Allocate(0, f.space.minSegmentFree) == nil {
			s.allocated = f.space.minSegmentFree
		}
	}
	if err := h.Truncate(max(int64(size), s.allocated)); err != nil {
		return nil, errors.Join(err, h.Close(), f.space.Remove(path))
	}
	return f.trackFile(s, true), nil
}

// OpenWriter implements types.VFS.
func (f *segmentFS) OpenWriter(dir, name string) (types.WritableFile, error) {
	path := filepath.Join(dir, name)
	h, err := f.space.OpenFile(path, os.O_RDWR)
	if err != nil {
		return nil, err
	}
	info, err := os.Stat(path)
	if err != nil {
		return nil, errors.Join(err, h.Close())
	}
	allocated, err := h.Allocated()
	if err != nil {
		return nil, errors.Join(err, h.Close())
	}
	// A crash may have left an incomplete batch.
	return f.trackFile(&segmentFile{File: h, files: f, dir: dir, size: info.Size(), allocated: allocated, torn: true}, true), nil
}

// OpenReader implements types.VFS.
func (f *segmentFS) OpenReader(dir, name string) (types.ReadableFile, error) {
	h, err := f.space.OpenFile(filepath.Join(dir, name), os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	return f.trackFile(&segmentFile{File: h, files: f, dir: dir}, false), nil
}

// Delete implements types.VFS.
func (f *segmentFS) Delete(dir, name string) error {
	if err := f.space.Remove(filepath.Join(dir, name)); err != nil {
		return err
	}
	return f.space.SyncDir(dir)
}

func (f *segmentFS) trackFile(s *segmentFile, isTail bool) *segmentFile {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.open[s] = struct{}{}
	if isTail {
		f.tail = s
	}
	return s
}

// preallocateTailSegment allocates disk space for the newest segment.
func (f *segmentFS) preallocateTailSegment() error {
	f.mu.Lock()
	tail := f.tail
	f.mu.Unlock()
	return tail.preallocate()
}

// closeAll closes the files that raft-wal left open.
func (f *segmentFS) closeAll() {
	f.mu.Lock()
	left := f.open
	f.open = map[*segmentFile]struct{}{}
	f.mu.Unlock()
	for s := range left {
		_ = s.File.Close() // nothing was written
	}
}

// segmentFile is an open segment. It supports one writer and concurrent readers.
type segmentFile struct {
	durable.File
	files *segmentFS
	dir   string

	// For the writer:
	size      int64 // approximate final size
	allocated int64 // the file has disk space up to this offset
	end       int64 // the end of the newest batch
	need      int64 // size of the next batch, if there was no space for it
	dirSynced bool  // the directory entry was fsynced
	torn      bool  // the rest of an incomplete batch may follow the newest one

	mu sync.Mutex
	// Reads of entries and of the index alternate, so each has a window of its own.
	entries, index readWindow
}

// readWindow is a part of a file in memory. The zero value is empty.
type readWindow struct {
	bytes []byte
	start int64 // offset of bytes in the file
}

// read returns n bytes from off, or as many as the file has. If they are outside the window, it first reads size bytes
// from off. The result is valid until the next call.
func (w *readWindow) read(file io.ReaderAt, off int64, n, size int) ([]byte, error) {
	if off < w.start || off+int64(n) > w.start+int64(len(w.bytes)) {
		if w.bytes == nil {
			w.bytes = make([]byte, size)
		}
		got, err := file.ReadAt(w.bytes[:size], off)
		if err != nil && !errors.Is(err, io.EOF) {
			w.bytes = w.bytes[:0]
			return nil, err
		}
		w.bytes, w.start = w.bytes[:got], off
	}
	rest := w.bytes[off-w.start:]
	return rest[:min(n, len(rest))], nil
}

// preallocate allocates disk space for the whole segment, or as much as is free. It fails if that is
// less than the minimum of the log.
func (s *segmentFile) preallocate() error {
	minSize := s.end + max(s.files.space.minSegmentFree, s.need+s.files.space.smallBatchBytes) - s.allocated
	for size := max(s.size-s.allocated, minSize); size > 0; size = max(size/2, minSize) {
		err := s.Allocate(s.allocated, size)
		if err == nil {
			s.allocated += size
			return nil
		}
		if size <= minSize {
			return err
		}
	}
	return nil
}

// allocateForBatch allocates disk space for a batch that ends at end, beyond the space of the file. A large
// batch must leave the space for entries of elections and for the small files.
func (s *segmentFile) allocateForBatch(endOffset int64, keepElectionSpace bool) error {
	if keepElectionSpace {
		endOffset += s.files.space.smallBatchBytes
	}
	if endOffset <= s.allocated {
		return nil
	}
	if keepElectionSpace {
		if err := s.files.space.growTo(smallFileBytes); err != nil {
			return err
		}
	}
	if err := s.Allocate(s.allocated, endOffset-s.allocated); err != nil {
		return err
	}
	s.allocated = endOffset
	return nil
}

// ReadAt implements io.ReaderAt, except that a read of guessSize bytes at the start of an entry
// returns only that entry.
func (s *segmentFile) ReadAt(p []byte, off int64) (int, error) {
	if len(p) > guessSize {
		return s.File.ReadAt(p, off)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	from, want, size := &s.entries, len(p), windowSize
	switch want {
	case offsetSize:
		from, size = &s.index, indexWindowSize
	case guessSize:
		var err error
		if want, err = s.entrySizeAt(off); err != nil {
			return 0, err
		}
	}
	b, err := from.read(s.File, off, want, size)
	if err != nil {
		return 0, err
	}
	n := copy(p, b)
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

// entrySizeAt returns the size of the entry's frame at off, or guessSize if there is no frame or a
// longer one. For an entry of exactly guessSize, raft-wal reads a second time, after the frame
// header. These bytes begin with the index of the entry. They would look like a frame only if the
// index was 1, and no entry of that size has it.
func (s *segmentFile) entrySizeAt(off int64) (int, error) {
	h, err := s.entries.read(s.File, off, frameHeader, windowSize)
	if err != nil {
		return 0, err
	}
	if len(h) < frameHeader || h[0] != frameEntry {
		return guessSize, nil
	}
	return int(min(frameHeader+uint64(binary.LittleEndian.Uint32(h[4:])), guessSize)), nil
}

// WriteAt implements io.WriterAt. Each write of raft-wal is one batch.
func (s *segmentFile) WriteAt(p []byte, off int64) (int, error) {
	defer s.dropReadWindows()
	s.end, s.need = off, int64(len(p)+frameHeader)
	if err := s.allocateForBatch(s.end+s.need, len(p) > smallBatch); err != nil {
		return 0, err
	}
	if s.torn {
		// The next start reads frames after this batch until one begins with zeros. The rest of
		// another batch could look like the end of the segment.
		if _, err := s.File.WriteAt(make([]byte, frameHeader), off+int64(len(p))); err != nil {
			return 0, err
		}
	}
	n, err := s.File.WriteAt(p, off)
	if err != nil {
		s.torn = true
		return n, err
	}
	s.end, s.need = off+int64(n), 0
	return n, nil
}

// dropReadWindows discards the windows after a write and frees their memory; entryCache has the newest entries.
func (s *segmentFile) dropReadWindows() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.entries, s.index = readWindow{}, readWindow{}
}

// Sync implements types.WritableFile. The first call also fsyncs the directory.
func (s *segmentFile) Sync() error {
	err := s.File.Sync()
	if err == nil && !s.dirSynced {
		err = s.files.space.SyncDir(s.dir)
		s.dirSynced = err == nil
	}
	s.torn = s.torn || err != nil // raft-wal writes the next batch at the same offset
	return err
}

// Close implements io.Closer.
func (s *segmentFile) Close() error {
	s.files.mu.Lock()
	delete(s.files.open, s)
	s.files.mu.Unlock()
	return s.File.Close()
}
