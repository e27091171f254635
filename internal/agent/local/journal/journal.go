// Package journal stores values by key in one file. Changes are only appended, so storing a value
// costs one write and a share of a flush, however many values there are.
//
// It is for the data of a single process: some thousands of small values, which the process keeps in
// memory. It therefore has no reads after Open, and does not protect the file from a second process
// (package dirlock does).
//
//	0       20          90            170         210         250
//	| head  | frame     | frame       | frame     | frame     |
//	|       | put a=1   | put b=2 c=3 | remove b  | put a=4   | <- the next frame
//	|       |           |             |           | flushed=210
//	|<------------- on disk -------------------->|<- written->|
//
// The changes of one Append are one frame, which is applied completely or not at all. A frame contains
// the offset up to which the file had been flushed when it was written. With this, Open distinguishes
// an incomplete write, which it cuts off, from damage, which it reports. When more than half of the
// file is outdated, such as the first frame above, a new file with the current values replaces it.
//
// BenchmarkKeep compares the package with bbolt: a flushed value takes half the time, and a quarter
// with 16 clients at the same time. This is most of the time of registering a service. See also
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
	ReadAt(b []byte, at int64) (int, error)
	WriteAt(b []byte, at int64) (int, error)
	Sync() error
	Truncate(size int64) error
	Close() error
}

// place is the position of a key's record in the file.
type place struct{ at, size int64 }

// Journal is an open file. Create it with Open and end it with Close. Its methods may be called
// concurrently.
type Journal struct {
	path string
	open func(path string) (file, error)

	// flushing is held while the file is flushed or replaced, so that callers that arrive meanwhile
	// share the next flush. It is locked before mu.
	flushing sync.Mutex
	flushed  Mark // all changes up to it are on disk

	mu     sync.Mutex
	f      file
	end    int64 // offset of the next frame
	synced int64 // the file is flushed up to this offset
	last   Mark  // mark of the last frame
	places map[string]place
	live   int64 // total size of the records in places
	// broken is the error after which the content of the file is uncertain. The file is replaced
	// before the next write.
	broken error
	closed bool
	// compactAt is the size at which the file may be worth replacing.
	compactAt int64
}

// ErrClosed is returned by a Journal that was closed.
var ErrClosed = errors.New("the journal is closed: the agent is stopping")

// slack is the number of outdated bytes that a file of any size may contain.
const slack = 4 << 20

// Append writes changes, all or none. They survive the end of the process when it returns, and a
// power cut after Flush has returned for the Mark. Removals of keys that do not exist are not
// written; if there is nothing to write, it returns the last Mark. Values may be modified
// afterwards. If it fails, nothing has changed.
//
// It only waits for the disk if the file must be replaced because a flush failed before.
func (j *Journal) Append(records ...Record) (Mark, error) {
	j.mu.Lock()
	broken := j.broken
	j.mu.Unlock()
	if broken != nil {
		if err := j.rewrite(); err != nil {
			return 0, err
		}
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	switch {
	case j.closed:
		return 0, ErrClosed
	case j.broken != nil:
		return 0, j.broken
	}
	if records = j.effective(records); len(records) == 0 {
		return j.last, nil
	}
	return j.append(records)
}

// effective omits removals of keys that do not exist. mu is held.
func (j *Journal) effective(records []Record) []Record {
	list := make([]Record, 0, len(records))
	for i, r := range records {
		_, there := j.places[r.Key]
		earlier := func(e Record) bool { return e.Key == r.Key }
		if r.Value != nil || there || slices.ContainsFunc(records[:i], earlier) {
			list = append(list, r)
		}
	}
	return list
}

// append writes a frame. mu is held.
func (j *Journal) append(records []Record) (Mark, error) {
	b, err := frameOf(records, j.end, j.synced)
	if err != nil {
		return 0, fmt.Errorf("write %s: %w", j.path, err)
	}
	if _, err := j.f.WriteAt(b, j.end); err != nil {
		// The remains of an incomplete write would be overwritten, or cut off by Open.
		_ = j.f.Truncate(j.end)
		return 0, fmt.Errorf("write %s: %w", j.path, err)
	}
	j.index(records, j.end+headerSize)
	j.end += int64(len(b))
	j.last++
	return j.last, nil
}

// index stores the positions of records that begin at an offset. mu is held.
func (j *Journal) index(records []Record, at int64) {
	for _, r := range records {
		size := r.size()
		j.live -= j.places[r.Key].size
		delete(j.places, r.Key)
		if r.Value != nil {
			j.places[r.Key] = place{at, size}
			j.live += size
		}
		at += size
	}
}

// Flush waits until all changes up to the Mark are on disk. Concurrent callers share a flush. If it
// fails, the changes may or may not be in the file after a restart; the file is replaced before the
// next write.
func (j *Journal) Flush(m Mark) error {
	j.flushing.Lock()
	defer j.flushing.Unlock()
	if m <= j.flushed {
		return nil
	}
	if err := j.flush(); err != nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if !j.closed && j.end >= j.compactAt {
		j.compact()
	}
	return nil
}

// flush flushes everything written so far. flushing is held.
func (j *Journal) flush() error {
	j.mu.Lock()
	f, end, last, err := j.f, j.end, j.last, j.broken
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
		// The system may have dropped the data that it could not write, so a successful second
		// flush would prove nothing.
		j.broken = fmt.Errorf("flush %s: %w", j.path, err)
		return j.broken
	}
	j.synced, j.flushed = end, last
	return nil
}

// Compact replaces the file if most of it is outdated. Flush does this itself, so only callers that
// append without flushing need it. If it fails, the file keeps growing and Compact retries later.
func (j *Journal) Compact() {
	j.mu.Lock()
	due := !j.closed && j.end >= j.compactAt
	j.mu.Unlock()
	if !due {
		return
	}
	j.flushing.Lock()
	defer j.flushing.Unlock()
	j.mu.Lock()
	defer j.mu.Unlock()
	if !j.closed && j.end >= j.compactAt {
		j.compact()
	}
}

// rewrite replaces a file whose content is uncertain.
func (j *Journal) rewrite() error {
	j.flushing.Lock()
	defer j.flushing.Unlock()
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.closed || j.broken == nil {
		return nil // another caller has replaced it
	}
	if err := j.replace(); err != nil {
		return errors.Join(j.broken, err)
	}
	return nil
}

// Size returns the length of the file and the size of its current records, in bytes.
func (j *Journal) Size() (whole, live int64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.end, j.live
}

// Close flushes and closes the file. It then appends an empty frame, which records that everything
// before it was flushed. Further calls do nothing.
func (j *Journal) Close() error {
	j.flushing.Lock()
	defer j.flushing.Unlock()
	j.mu.Lock()
	closed := j.closed
	j.mu.Unlock()
	if closed {
		return nil
	}
	err := j.flush()
	j.mu.Lock()
	defer j.mu.Unlock()
	j.closed = true
	if err == nil {
		_, err = j.append(nil)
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
