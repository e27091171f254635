package raftlog

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/util/disk"
	"github.com/ctl-sh/ctl/internal/util/durable"
)

// smallDisk is a file system with a limited size. Like a real one, it writes the part of a write
// that fits. File names need space, too, so that a disk can be too full for another file.
type smallDisk struct {
	durable.OS
	exchanges bool // can exchange two files, as Linux can

	mu    sync.Mutex
	left  int64
	taken map[string]*int64 // allocated size of each file
	peak  int64             // bytes in use at once
	used  int64
}

const nameBytes = 100

func newSmallDisk(size int64) *smallDisk { return &smallDisk{left: size, taken: map[string]*int64{}} }

// allocateSpace allocates space for a file up to an offset, or as much as is free if partial is set. It returns the
// offset up to which the file has space.
func (s *smallDisk) allocateSpace(file *int64, to int64, partial bool) (int64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	need := to - *file
	var err error
	if need > s.left {
		need, err = s.left, syscall.ENOSPC
		if !partial {
			return *file, err
		}
	}
	if need > 0 {
		*file += need
		s.left -= need
		s.used += need
		s.peak = max(s.peak, s.used)
	}
	return *file, err
}

func (s *smallDisk) releaseSpace(file *int64, size int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if back := *file - size; back > 0 {
		*file -= back
		s.left += back
		s.used -= back
	}
}

// removeLimit removes the limit of the disk.
func (s *smallDisk) removeLimit() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.left = 1 << 40
}

func (s *smallDisk) OpenFile(path string, flag int) (durable.File, error) {
	s.mu.Lock()
	file := s.taken[path]
	s.mu.Unlock()
	if file == nil && flag&os.O_CREATE != 0 {
		file = new(int64)
		if _, err := s.allocateSpace(file, nameBytes, false); err != nil {
			return nil, &os.PathError{Op: "open", Path: path, Err: err}
		}
		s.mu.Lock()
		s.taken[path] = file
		s.mu.Unlock()
	}
	f, err := s.OS.OpenFile(path, flag)
	if err != nil {
		return nil, err
	}
	if flag&os.O_TRUNC != 0 {
		s.releaseSpace(file, nameBytes)
	}
	return &smallFile{f, s, file}, nil
}

func (s *smallDisk) Replace(from, to string) error {
	if s.exchanges {
		if err := s.OS.Replace(from, to); err != nil {
			return err
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.taken[to], s.taken[from] = s.taken[from], s.taken[to]
		return nil
	}
	if err := os.Rename(from, to); err != nil {
		return err
	}
	s.releaseFile(to)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.taken[to] = s.taken[from]
	delete(s.taken, from)
	return nil
}

func (s *smallDisk) Remove(path string) error {
	if err := s.OS.Remove(path); err != nil {
		return err
	}
	s.releaseFile(path)
	return nil
}

func (s *smallDisk) releaseFile(path string) {
	s.mu.Lock()
	file := s.taken[path]
	delete(s.taken, path)
	s.mu.Unlock()
	if file != nil {
		s.releaseSpace(file, 0)
	}
}

// SyncDir does nothing, like Sync: these tests have no power failures.
func (*smallDisk) SyncDir(string) error { return nil }

type smallFile struct {
	durable.File
	disk  *smallDisk
	taken *int64
}

func (*smallFile) Sync() error { return nil }

func (f *smallFile) WriteAt(b []byte, off int64) (int, error) {
	has, full := f.disk.allocateSpace(f.taken, nameBytes+off+int64(len(b)), true)
	if full == nil {
		return f.File.WriteAt(b, off)
	}
	n, err := f.File.WriteAt(b[:max(0, has-nameBytes-off)], off)
	return n, errors.Join(err, &os.PathError{Op: "write", Err: full})
}

func (f *smallFile) Truncate(size int64) error {
	const block = 512 // a truncated file keeps its last block
	f.disk.releaseSpace(f.taken, nameBytes+(size+block-1)/block*block)
	return f.File.Truncate(size)
}

func (f *smallFile) Allocate(from, size int64) error {
	_, err := f.disk.allocateSpace(f.taken, nameBytes+from+size, false)
	return err
}

func (f *smallFile) Allocated() (int64, error) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	return *f.taken - nameBytes, nil
}

// memoryDir returns a directory in memory, if the system has one, because it is faster.
func memoryDir(t *testing.T) string {
	dir, err := os.MkdirTemp("/dev/shm", "raftlog-") //nolint:usetesting // tmpfs
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// logOnSmallDisk is a log with its expected content.
type logOnSmallDisk struct {
	*Disk
	t       *testing.T
	dir     string
	disk    *smallDisk
	first   uint64
	entries []string // from first on
	tried   []string // entries of the newest append, if it failed: may be in the log after a restart
	term    uint64
	vote    string
}

// restart reopens the log, as after a process crash.
func (l *logOnSmallDisk) restart() error {
	l.t.Helper()
	if l.Disk != nil {
		_ = l.log.Close()
		_ = l.mark.f.Close()
	}
	d, err := Open(Config{Dir: l.dir, SegmentBytes: 4 << 10, Logger: slog.New(slog.DiscardHandler), Files: l.disk})
	if err != nil {
		l.Disk = nil
		return err
	}
	l.Disk = d
	r, err := d.Check(EntryID{Index: l.first - 1, Term: l.term})
	if err != nil {
		l.t.Fatalf("Check after a restart: %v", err)
	}
	if more := int(r.Last) - int(l.lastIndex()); r.Last > 0 && more > 0 && more <= len(l.tried) {
		l.entries = append(l.entries, l.tried[:more]...)
	}
	l.tried = nil
	return nil
}

func (l *logOnSmallDisk) lastIndex() uint64 { return l.first + uint64(len(l.entries)) - 1 }

// verifyContent compares the whole content with the expected one.
func (l *logOnSmallDisk) verifyContent(when string) {
	l.t.Helper()
	first, err := l.FirstIndex()
	if err != nil {
		l.t.Fatalf("%s: %v", when, err)
	}
	last, err := l.LastIndex()
	if err != nil {
		l.t.Fatalf("%s: %v", when, err)
	}
	if len(l.entries) == 0 {
		if last != 0 {
			l.t.Fatalf("%s: log has entries %d to %d, want none", when, first, last)
		}
	} else if first != l.first || last != l.lastIndex() {
		l.t.Fatalf("%s: log has entries %d to %d, want %d to %d", when, first, last, l.first, l.lastIndex())
	}
	l.recent.reset() // so that the entries are read from disk
	for i, want := range l.entries {
		var e raft.Log
		if err := l.GetLog(l.first+uint64(i), &e); err != nil || string(e.Data) != want {
			l.t.Fatalf("%s: entry %d = %.20q, %v, want %.20q", when, l.first+uint64(i), e.Data, err, want)
		}
	}
	if term, err := l.GetUint64([]byte(KeyCurrentTerm)); err != nil || term != l.term {
		l.t.Fatalf("%s: term = %d, %v, want %d", when, term, err, l.term)
	}
	if vote, err := l.Get([]byte(keyLastVoteCand)); err != nil || string(vote) != l.vote {
		l.t.Fatalf("%s: vote = %q, %v, want %q", when, vote, err, l.vote)
	}
}

func (l *logOnSmallDisk) appendBatch(step int) error {
	from := l.lastIndex() + 1
	var batch []*raft.Log
	var content []string
	for i := range step%4 + 1 {
		content = append(content, fmt.Sprintf("%d of step %d %s", i, step, strings.Repeat("x", (step*131+i*37)%700)))
		batch = append(batch, newEntry(from+uint64(i), l.term, content[i]))
	}
	if err := l.StoreLogs(batch); err != nil {
		l.tried = content
		return err
	}
	l.entries, l.tried = append(l.entries, content...), nil
	return nil
}

// runOperation performs one of raft's operations. If it fails, the content must not have changed.
func (l *logOnSmallDisk) runOperation(step int) error {
	n := uint64(len(l.entries))
	switch {
	case step%9 == 4: // a vote
		if err := l.SetUint64([]byte(KeyCurrentTerm), l.term+1); err != nil {
			return err
		}
		l.term++
		if err := l.SetUint64([]byte(keyLastVoteTerm), l.term); err != nil {
			return err
		}
		l.vote = ""
		if err := l.Set([]byte(keyLastVoteCand), []byte(fmt.Sprint("s", step))); err != nil {
			return err
		}
		l.vote = fmt.Sprint("s", step)
		return nil
	case step%11 == 7 && n > 20: // a snapshot
		if err := l.DeleteRange(l.first, l.first+n/2); err != nil {
			return err
		}
		l.entries, l.first = l.entries[n/2+1:], l.first+n/2+1
		return nil
	case step%13 == 10 && n > 5: // a new leader has other entries
		if err := l.DeleteRange(l.lastIndex()-3, l.lastIndex()); err != nil {
			return err
		}
		l.entries = l.entries[:n-4]
	}
	return l.appendBatch(step)
}

// If the file system can exchange files, storing terms and votes needs no free space. Another process may use the space
// that the reserve frees.
func TestTermsWithoutAByteLeft(t *testing.T) {
	t.Parallel()
	l := &logOnSmallDisk{t: t, dir: memoryDir(t), disk: newSmallDisk(1 << 40), first: 1}
	l.disk.exchanges = true
	if err := l.restart(); err != nil {
		t.Fatal(err)
	}
	for step := range 100 {
		if step == 20 {
			l.space.shrinkTo(0)
			l.disk.mu.Lock()
			l.disk.left = 0
			l.disk.mu.Unlock()
		}
		if err := l.runOperation(4 + 9*step); err != nil {
			t.Fatalf("vote %d: %v", step, err)
		}
	}
	l.verifyContent("after 100 votes")
	closeDisk(t, l.Disk)
}

// TestFullAtAnyByte fills the disk at many sizes. No entry, term or vote may be lost or wrong, and
// the log must accept entries again once there is space.
func TestFullAtAnyByte(t *testing.T) {
	t.Parallel()
	const steps = 60
	play := func(t *testing.T, size int64) int64 {
		l := &logOnSmallDisk{t: t, dir: memoryDir(t), disk: newSmallDisk(size), first: 1}
		l.disk.exchanges = size%4 < 2
		if err := l.restart(); err != nil {
			if !disk.IsFull(err) {
				t.Fatalf("Open on a full disk: %v", err)
			}
			l.disk.removeLimit()
			if err := l.restart(); err != nil {
				t.Fatalf("Open after there is room: %v", err)
			}
		}
		failed := 0
		for step := range steps {
			err := l.runOperation(step)
			if err == nil {
				continue
			}
			if !disk.IsFull(err) {
				t.Fatalf("step %d: %v", step, err)
			}
			if errors.Is(err, ErrHalfReplaced) {
				if err := l.restart(); err != nil {
					t.Fatalf("restart on a full disk: %v", err)
				}
			}
			l.verifyContent("on a full disk")
			if failed++; failed < 4 {
				continue // try further operations on the full disk
			}
			if size%2 == 0 {
				if err := l.restart(); err != nil {
					t.Fatalf("restart on a full disk: %v", err)
				}
				l.verifyContent("after a restart on a full disk")
			}
			l.disk.removeLimit()
			if err := l.ReserveSpace(); err != nil || l.IsLowOnSpace() {
				t.Fatalf("MakeRoom after there is room: %v, short: %v", err, l.IsLowOnSpace())
			}
		}
		l.verifyContent("at the end")
		if err := l.restart(); err != nil {
			t.Fatal(err)
		}
		l.verifyContent("after a restart")
		closeDisk(t, l.Disk)
		return l.disk.peak
	}
	limit := play(t, 1<<40)
	// On disks smaller than smallFileBytes there is no reserve, and the size matters only up to
	// what the log needs without one.
	for size := int64(0); size < limit; size += 701 {
		if size > limit-smallFileBytes && size < smallFileBytes {
			size = smallFileBytes
		}
		if !t.Run(fmt.Sprint(size), func(t *testing.T) { play(t, size) }) {
			return
		}
	}
}
