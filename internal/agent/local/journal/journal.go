// Package journal stores values by key in one append-only file, so storing a value costs one write and a share of an
// fsync, however many values there are.
//
// It is for the data of a single process: some thousands of small values, which the process keeps in memory. It
// therefore has no reads after Open, and does not protect the file from a second process (package dirlock does).
//
//	0        20        90            170        210          250
//	| header | frame   | frame       | frame    | frame      |
//	|        | put a=1 | put b=2 c=3 | remove b | put a=4    | <- the next frame
//	|        |         |             |          | synced=210 |
//	|<---------------- on disk ---------------->|<- written->|
//
// The changes of one Append are one frame, which is applied atomically. A frame contains the offset up to which the
// file had been fsynced when it was written. With this, Open distinguishes a torn write, which it truncates, from
// corruption, which it reports. When more than half of the file is outdated, such as the first frame above, it is
// compacted into a new file with the current values.
//
// BenchmarkKeep compares the package with bbolt: an fsynced value takes half the time, and a quarter with 16 concurrent
// clients. This is most of the time of registering a service. See also
// docs/decisions/0040-keep-registrations-in-a-journal.md.
package journal

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
)

// Record is a change of one key.
type Record struct {
	Key string
	// Value is the new value of the key; nil removes the key. An empty value that is not nil is
	// stored.
	Value []byte
}

// Mark identifies the end of an Append. The zero Mark precedes all of them.
type Mark uint64

// file contains the methods of *os.File that a Journal uses.
type file interface {
	ReadAt(b []byte, off int64) (int, error)
	WriteAt(b []byte, off int64) (int, error)
	Sync() error
	Truncate(size int64) error
	Close() error
}

// recordPosition is the position of a key's record in the file.
type recordPosition struct{ offset, size int64 }

// Journal is an open journal file. Create it with Open and release it with Close. It is safe for concurrent use.
type Journal struct {
	path string
	open func(path string) (file, error)

	// syncMu is held while the file is fsynced or replaced, so that callers that arrive meanwhile share the next fsync.
	// It is locked before mu.
	syncMu     sync.Mutex
	syncedMark Mark // all changes up to it are on disk

	mu           sync.Mutex
	f            file
	end          int64 // offset of the next frame
	syncedOffset int64 // the file is fsynced up to this offset
	last         Mark  // mark of the last frame
	positions    map[string]recordPosition
	liveBytes    int64 // total size of the records in positions
	// writeErr is the error after which the content of the file is uncertain. The file is replaced
	// before the next write.
	writeErr error
	closed   bool
	// compactAt is the size at which the file may be worth replacing.
	compactAt int64
}

// ErrClosed is returned by a Journal that was closed.
var ErrClosed = errors.New("the journal is closed because the agent is shutting down")

// minGarbageBytes is the number of outdated bytes that a file of any size can contain before it is compacted.
const minGarbageBytes = 4 << 20

// Append writes changes atomically. They survive a process crash when it returns, and a power failure after Sync has
// returned for the Mark. Removals of keys that do not exist are not written; if there is nothing to write, it returns
// the last Mark. Values may be modified afterwards. If it fails, nothing has changed.
//
// It only waits for the disk if the file must be replaced because an earlier fsync failed.
func (j *Journal) Append(records ...Record) (Mark, error) {
	j.mu.Lock()
	broken := j.writeErr
	j.mu.Unlock()
	if broken != nil {
		if err := j.rewriteIfBroken(); err != nil {
			return 0, err
		}
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	switch {
	case j.closed:
		return 0, ErrClosed
	case j.writeErr != nil:
		return 0, j.writeErr
	}
	if records = j.dropNoOpRemovals(records); len(records) == 0 {
		return j.last, nil
	}
	return j.appendFrame(records)
}

// dropNoOpRemovals omits removals of keys that do not exist. mu is held.
func (j *Journal) dropNoOpRemovals(records []Record) []Record {
	list := make([]Record, 0, len(records))
	for i, r := range records {
		_, exists := j.positions[r.Key]
		earlier := func(e Record) bool { return e.Key == r.Key }
		if r.Value != nil || exists || slices.ContainsFunc(records[:i], earlier) {
			list = append(list, r)
		}
	}
	return list
}

// appendFrame writes a frame. mu is held.
func (j *Journal) appendFrame(records []Record) (Mark, error) {
	b, err := encodeFrame(records, j.end, j.syncedOffset)
	if err != nil {
		return 0, fmt.Errorf("write %s: %w", j.path, err)
	}
	if _, err := j.f.WriteAt(b, j.end); err != nil {
		// The remains of a torn write would be overwritten, or truncated by Open.
		_ = j.f.Truncate(j.end)
		return 0, fmt.Errorf("write %s: %w", j.path, err)
	}
	j.indexRecords(records, j.end+frameHeaderSize)
	j.end += int64(len(b))
	j.last++
	return j.last, nil
}

// indexRecords stores the positions of records that begin at an offset. mu is held.
func (j *Journal) indexRecords(records []Record, off int64) {
	for _, r := range records {
		size := r.encodedSize()
		j.liveBytes -= j.positions[r.Key].size
		delete(j.positions, r.Key)
		if r.Value != nil {
			j.positions[r.Key] = recordPosition{off, size}
			j.liveBytes += size
		}
		off += size
	}
}

// Sync waits until all changes up to the Mark are on disk. Concurrent callers share an fsync. If it fails, the changes
// may or may not be in the file after a restart; the file is replaced before the next write.
func (j *Journal) Sync(m Mark) error {
	j.syncMu.Lock()
	defer j.syncMu.Unlock()
	if m <= j.syncedMark {
		return nil
	}
	if err := j.syncFile(); err != nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if !j.closed && j.end >= j.compactAt {
		j.compactLocked()
	}
	return nil
}

// syncFile fsyncs everything written so far. syncMu is held.
func (j *Journal) syncFile() error {
	j.mu.Lock()
	f, end, last, err := j.f, j.end, j.last, j.writeErr
	if j.closed {
		err = ErrClosed
	}
	j.mu.Unlock()
	if err != nil {
		return err
	}
	err = f.Sync() // others may append meanwhile
	j.mu.Lock()
	defer j.mu.Unlock()
	if err != nil {
		// The OS may have dropped the data that it could not write, so a successful second fsync would prove nothing.
		j.writeErr = fmt.Errorf("fsync %s: %w", j.path, err)
		return j.writeErr
	}
	j.syncedOffset, j.syncedMark = end, last
	return nil
}

// Compact replaces the file if most of it is outdated. Sync does this itself, so only callers that append without
// syncing need it. If it fails, the file keeps growing and Compact retries later.
func (j *Journal) Compact() {
	j.mu.Lock()
	due := !j.closed && j.end >= j.compactAt
	j.mu.Unlock()
	if !due {
		return
	}
	j.syncMu.Lock()
	defer j.syncMu.Unlock()
	j.mu.Lock()
	defer j.mu.Unlock()
	if !j.closed && j.end >= j.compactAt {
		j.compactLocked()
	}
}

// rewriteIfBroken replaces a file whose content is uncertain.
func (j *Journal) rewriteIfBroken() error {
	j.syncMu.Lock()
	defer j.syncMu.Unlock()
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.closed || j.writeErr == nil {
		return nil // another caller has replaced it
	}
	if err := j.rewriteLiveRecords(); err != nil {
		return errors.Join(j.writeErr, err)
	}
	return nil
}

// Size returns the length of the file and the size of its current records, in bytes.
func (j *Journal) Size() (total, live int64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.end, j.liveBytes
}

// Close fsyncs and closes the file. It then appends an empty frame, which records that everything before it was
// fsynced. Further calls do nothing.
func (j *Journal) Close() error {
	j.syncMu.Lock()
	defer j.syncMu.Unlock()
	j.mu.Lock()
	closed := j.closed
	j.mu.Unlock()
	if closed {
		return nil
	}
	err := j.syncFile()
	j.mu.Lock()
	defer j.mu.Unlock()
	j.closed = true
	if err == nil {
		_, err = j.appendFrame(nil)
	}
	if err == nil {
		err = j.f.Sync()
	}
	return errors.Join(err, j.f.Close())
}

func openFile(path string) (file, error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	return f, nil
}
