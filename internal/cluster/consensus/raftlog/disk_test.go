package raftlog

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/util/durable"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// testSegment is so small that a short log has several segments.
const testSegment = 16 << 10

func mustOpen(t testing.TB, dir string) *Disk {
	t.Helper()
	d, err := tryOpen(dir)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func tryOpen(dir string) (*Disk, error) {
	return Open(Config{Dir: dir, SegmentBytes: testSegment, Logger: slog.New(slog.DiscardHandler)})
}

func newEntry(index, term uint64, data string) *raft.Log {
	return &raft.Log{Index: index, Term: term, Type: raft.LogCommand, Data: []byte(data), AppendedAt: time.Unix(1700000000, int64(index))}
}

// appendEntries stores entries from..to of the term in batches of seven.
func appendEntries(t testing.TB, s raft.LogStore, from, to, term uint64) {
	t.Helper()
	for from <= to {
		var batch []*raft.Log
		for ; from <= to && len(batch) < 7; from++ {
			batch = append(batch, newEntry(from, term, entryData(from)))
		}
		if err := s.StoreLogs(batch); err != nil {
			t.Fatal(err)
		}
	}
}

func entryData(i uint64) string {
	return fmt.Sprintf("entry %d %s", i, bytes.Repeat([]byte{'x'}, int(i*37%300)))
}

func setTerm(t testing.TB, d *Disk, term uint64) {
	t.Helper()
	if err := d.SetUint64([]byte(KeyCurrentTerm), term); err != nil {
		t.Fatal(err)
	}
}

func closeDisk(t testing.TB, d *Disk) {
	t.Helper()
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
}

func TestReopenedLogHasAllEntries(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	d := mustOpen(t, dir)
	setTerm(t, d, 3)
	if err := d.Set([]byte("LastVoteCand"), []byte("10.0.0.1:8300")); err != nil {
		t.Fatal(err)
	}
	appendEntries(t, d, 1, 400, 3)
	ext := newEntry(401, 3, "with extensions")
	ext.Extensions = []byte("chunk 1/2")
	exact := newEntry(402, 3, string(make([]byte, guessSize-24))) // frame of exactly guessSize around here
	big := newEntry(403, 3, string(make([]byte, 3*guessSize)))
	if err := d.StoreLogs([]*raft.Log{ext, exact, big}); err != nil {
		t.Fatal(err)
	}
	closeDisk(t, d)

	d = mustOpen(t, dir)
	defer closeDisk(t, d)
	r, err := d.Check(EntryID{})
	if err != nil || r.First != 1 || r.Last != 403 || r.MarkMissing {
		t.Fatalf("Check = %+v, %v", r, err)
	}
	for i := uint64(1); i <= 400; i++ {
		var l raft.Log
		if err := d.GetLog(i, &l); err != nil || string(l.Data) != entryData(i) || l.Extensions != nil {
			t.Fatalf("entry %d = %+v, %v", i, l, err)
		}
	}
	for _, want := range []*raft.Log{ext, exact, big} {
		var l raft.Log
		if err := d.GetLog(want.Index, &l); err != nil || !bytes.Equal(l.Data, want.Data) ||
			!bytes.Equal(l.Extensions, want.Extensions) || !l.AppendedAt.Equal(want.AppendedAt) {
			t.Errorf("entry %d came back different: %v", want.Index, err)
		}
	}
	if v, err := d.Get([]byte("LastVoteCand")); err != nil || string(v) != "10.0.0.1:8300" {
		t.Errorf("vote = %q, %v", v, err)
	}
	if m := d.Mark(); m.LogIndex != 403 || m.Term != 3 {
		t.Errorf("mark = %+v", m)
	}
}

// TestSizesAroundTheGuess reads entries of all sizes near the size that raft-wal reads first.
// Larger entries are read in two steps.
func TestSizesAroundTheGuess(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	d := mustOpen(t, dir)
	setTerm(t, d, 1)
	var i uint64
	for n := guessSize - 80; n < guessSize+16; n++ {
		i++
		if err := d.StoreLog(newEntry(i, 1, string(bytes.Repeat([]byte{byte(n)}, n)))); err != nil {
			t.Fatal(err)
		}
	}
	closeDisk(t, d)
	d = mustOpen(t, dir)
	defer closeDisk(t, d)
	if r, err := d.Check(EntryID{}); err != nil || r.Last != i {
		t.Errorf("Check = %+v, %v", r, err)
	}
}

func TestTruncations(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name        string
		from, to    uint64
		first, last uint64
		mark        uint64
	}{
		{"the beginning is deleted", 1, 150, 151, 400, 400},
		{"the end is deleted, and the mark lowered", 301, 400, 1, 300, 300},
		{"all goes", 1, 400, 0, 0, 0},
		{"everything is deleted, by a range that is too long", 1, 1000, 0, 0, 0},
		{"a range beside the log", 500, 600, 1, 400, 400},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			d := mustOpen(t, dir)
			setTerm(t, d, 2)
			appendEntries(t, d, 1, 400, 2)
			if err := d.DeleteRange(c.from, c.to); err != nil {
				t.Fatal(err)
			}
			for range 2 { // before and after a restart
				first, _ := d.FirstIndex()
				last, _ := d.LastIndex()
				if first != c.first || last != c.last || d.Mark().LogIndex != c.mark {
					t.Errorf("log %d..%d, mark %d; want %d..%d, %d", first, last, d.Mark().LogIndex, c.first, c.last, c.mark)
				}
				closeDisk(t, d)
				d = mustOpen(t, dir)
				if _, err := d.Check(EntryID{Index: c.first - min(c.first, 1), Term: 2}); err != nil {
					t.Errorf("Check: %v", err)
				}
			}
			var l raft.Log
			if err := d.GetLog(c.last+1, &l); err != raft.ErrLogNotFound {
				t.Errorf("GetLog behind the end = %v", err)
			}
			appendEntries(t, d, c.last+1, c.last+20, 2)
			closeDisk(t, d)
		})
	}
}

func TestCheckAgainstSnapshot(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name    string
		snap    EntryID
		change  func(t *testing.T, d *Disk)
		corrupt bool
		first   uint64
		last    uint64
	}{
		{name: "log and snapshot overlap", snap: EntryID{200, 2}, first: 1, last: 400},
		{name: "log begins behind the snapshot", snap: EntryID{200, 2}, first: 201, last: 400,
			change: func(t *testing.T, d *Disk) { mustDelete(t, d, 1, 200) }},
		{name: "gap between snapshot and log", snap: EntryID{199, 2}, corrupt: true,
			change: func(t *testing.T, d *Disk) { mustDelete(t, d, 1, 200) }},
		{name: "no snapshot where one was needed", corrupt: true,
			change: func(t *testing.T, d *Disk) { mustDelete(t, d, 1, 200) }},
		{name: "log ends before the snapshot", snap: EntryID{900, 5}},
		{name: "log contradicts the snapshot", snap: EntryID{300, 9}},
		{name: "newest snapshot is missing, log is empty", corrupt: true,
			change: func(t *testing.T, d *Disk) { mustRecordSnapshot(t, d, 400, 2); mustDelete(t, d, 1, 400) }},
		{name: "newest snapshot is missing, an older one and the log reach as far", snap: EntryID{100, 2}, first: 101, last: 400,
			change: func(t *testing.T, d *Disk) { mustRecordSnapshot(t, d, 400, 2); mustDelete(t, d, 1, 100) }},
		{name: "newest snapshot is missing, the older one is too old", snap: EntryID{100, 2}, corrupt: true,
			change: func(t *testing.T, d *Disk) { mustRecordSnapshot(t, d, 400, 2); mustDelete(t, d, 1, 150) }},
		{name: "current term below a term of the log", corrupt: true,
			change: func(t *testing.T, d *Disk) { appendEntries(t, d, 401, 401, 7) }},
		{name: "terms that fall", corrupt: true, change: func(t *testing.T, d *Disk) { appendEntries(t, d, 401, 401, 1) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			d := mustOpen(t, t.TempDir())
			defer closeDisk(t, d)
			setTerm(t, d, 2)
			appendEntries(t, d, 1, 400, 2)
			if c.change != nil {
				c.change(t, d)
			}
			r, err := d.Check(c.snap)
			if durable.IsCorruption(err) != c.corrupt || err != nil && !c.corrupt {
				t.Fatalf("Check = %v, want damage %v", err, c.corrupt)
			}
			if err == nil && (r.First != c.first || r.Last != c.last) {
				t.Errorf("log %d..%d, want %d..%d", r.First, r.Last, c.first, c.last)
			}
		})
	}
}

func mustDelete(t *testing.T, d *Disk, from, to uint64) {
	t.Helper()
	if err := d.DeleteRange(from, to); err != nil {
		t.Fatal(err)
	}
}

func mustRecordSnapshot(t *testing.T, d *Disk, index, term uint64) {
	t.Helper()
	if err := d.RecordSnapshot(index, term); err != nil {
		t.Fatal(err)
	}
}

func TestMissingMarkIsCreated(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	d := mustOpen(t, dir)
	setTerm(t, d, 2)
	appendEntries(t, d, 1, 50, 2)
	closeDisk(t, d)
	if err := os.Remove(filepath.Join(dir, markName)); err != nil {
		t.Fatal(err)
	}
	d = mustOpen(t, dir)
	if r, err := d.Check(EntryID{}); err != nil || !r.MarkMissing {
		t.Fatalf("Check = %+v, %v", r, err)
	}
	if m := d.Mark(); m.LogIndex != 50 || m.LogTerm != 2 || m.Term != 2 {
		t.Errorf("mark = %+v", m)
	}
	closeDisk(t, d)
	d = mustOpen(t, dir)
	defer closeDisk(t, d)
	if r, err := d.Check(EntryID{}); err != nil || r.MarkMissing {
		t.Errorf("second Check = %+v, %v", r, err)
	}
}

// A corrupt entry that the snapshot covers is deleted.
func TestCorruptionBelowTheSnapshotIsTrimmed(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	d := mustOpen(t, dir)
	setTerm(t, d, 2)
	appendEntries(t, d, 1, 400, 2)
	closeDisk(t, d)
	segments, err := filepath.Glob(filepath.Join(dir, logDir, "*.wal"))
	if err != nil || len(segments) < 3 {
		t.Fatalf("segments %v, %v", segments, err)
	}
	flipBit(t, segments[0], bytes.Index(mustReadFile(t, segments[0]), []byte("entry 5 "))*8)
	d = mustOpen(t, dir)
	defer closeDisk(t, d)
	r, err := d.Check(EntryID{Index: 100, Term: 2})
	if err != nil || r.First != 6 || r.Last != 400 || r.Trimmed != 5 {
		t.Errorf("Check = %+v, %v; want the log to begin at 6", r, err)
	}
}

func mustReadFile(t testing.TB, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func flipBit(t testing.TB, path string, bit int) {
	t.Helper()
	b := mustReadFile(t, path)
	b[bit/8] ^= 1 << (bit % 8)
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestEnvironmentErrorIsNotCorruption(t *testing.T) {
	t.Parallel()
	if os.Geteuid() == 0 {
		// Root may open any file, but not a directory that has the file's name.
		dir := t.TempDir()
		if err := os.MkdirAll(filepath.Join(dir, logDir, metaName, "x"), 0o700); err != nil {
			t.Fatal(err)
		}
		if _, err := tryOpen(dir); err == nil || durable.IsCorruption(err) {
			t.Errorf("Open = %v, want an error that is no damage", err)
		}
		return
	}
	dir := filepath.Join(t.TempDir(), "sub")
	if err := os.Mkdir(dir, 0o500); err != nil {
		t.Fatal(err)
	}
	if _, err := tryOpen(dir); !errors.Is(err, os.ErrPermission) || durable.IsCorruption(err) {
		t.Errorf("Open = %v, want a permission error", err)
	}
}

func BenchmarkCheck(b *testing.B) {
	dir := b.TempDir()
	d, err := Open(Config{Dir: dir, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		b.Fatal(err)
	}
	setTerm(b, d, 1)
	for i := uint64(1); i <= 100_000; {
		var batch []*raft.Log
		for range 500 {
			batch = append(batch, newEntry(i, 1, string(make([]byte, 128))))
			i++
		}
		if err := d.StoreLogs(batch); err != nil {
			b.Fatal(err)
		}
	}
	closeDisk(b, d)
	for b.Loop() {
		d, err := Open(Config{Dir: dir, Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			b.Fatal(err)
		}
		if r, err := d.Check(EntryID{}); err != nil || r.Last != 100_000 {
			b.Fatal(r, err)
		}
		closeDisk(b, d)
	}
}

func BenchmarkStoreLogs(b *testing.B) {
	for _, n := range []int{1, 64} {
		b.Run(fmt.Sprint("batch=", n), func(b *testing.B) {
			d, err := Open(Config{Dir: b.TempDir(), Logger: slog.New(slog.DiscardHandler)})
			if err != nil {
				b.Fatal(err)
			}
			b.ReportAllocs()
			var i uint64
			for b.Loop() {
				var batch []*raft.Log
				for range n {
					i++
					batch = append(batch, newEntry(i, 1, string(make([]byte, 128))))
				}
				if err := d.StoreLogs(batch); err != nil {
					b.Fatal(err)
				}
			}
			closeDisk(b, d)
		})
	}
}

func tempFile(t testing.TB, content []byte) durable.File {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := durable.OS{}.OpenFile(path, os.O_RDWR)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	return f
}

// TestCorruptionInDeletedPrefix corrupts the only segment of a log whose prefix was deleted. raft-wal reads a segment
// up to the first corruption, so the log may end before it begins. The snapshot covers all entries: the log must open,
// have only readable entries, and accept new ones.
func TestCorruptionInDeletedPrefix(t *testing.T) {
	t.Parallel()
	const size = 1 << 20
	config := Config{Dir: t.TempDir(), SegmentBytes: size, Logger: slog.New(slog.DiscardHandler)}
	first, err := Open(config)
	if err != nil {
		t.Fatal(err)
	}
	setTerm(t, first, 2)
	appendEntries(t, first, 1, 400, 2)
	mustRecordSnapshot(t, first, 400, 2)
	mustDelete(t, first, 1, 350)
	closeDisk(t, first)
	segments, err := filepath.Glob(filepath.Join(config.Dir, logDir, "*.wal"))
	if err != nil || len(segments) != 1 {
		t.Fatalf("segments %v, %v", segments, err)
	}
	used := len(bytes.TrimRight(mustReadFile(t, segments[0]), "\x00"))
	emptied := 0
	for bit := 0; bit < used*8; bit += used / 8 {
		c := config
		c.Dir = t.TempDir()
		if err := os.CopyFS(c.Dir, os.DirFS(config.Dir)); err != nil {
			t.Fatal(err)
		}
		flipBit(t, filepath.Join(c.Dir, logDir, filepath.Base(segments[0])), bit)
		d, err := Open(c)
		if durable.IsCorruption(err) {
			continue // the beginning of the file is corrupt
		}
		if err != nil {
			t.Fatal(err)
		}
		if last, _ := d.LastIndex(); last < 351 {
			if _, err := d.Check(EntryID{Index: 349, Term: 2}); !durable.IsCorruption(err) {
				t.Errorf("bit %d: Check with a gap behind the snapshot = %v, want damage", bit, err)
			}
		}
		r, err := d.Check(EntryID{Index: 400, Term: 2})
		if err != nil {
			t.Fatalf("bit %d: %v", bit, err)
		}
		if r.Last == 0 {
			emptied++
		}
		for i := r.First; i <= r.Last && r.Last > 0; i++ {
			if err := d.GetLog(i, &raft.Log{}); err != nil {
				t.Fatalf("bit %d: log %d..%d: entry %d: %v", bit, r.First, r.Last, i, err)
			}
		}
		if r.First > r.Last {
			t.Fatalf("bit %d: the log is %d..%d", bit, r.First, r.Last)
		}
		appendEntries(t, d, 401, 410, 2)
		closeDisk(t, d)
	}
	if emptied == 0 {
		t.Error("no damage was before the entries that the log still had")
	}
}

// TestStoredEntriesCanBeReadBack appends entries around the size limit of raft-wal's reader, which its writer does not
// enforce. They are larger than a segment, and have the longest possible index and term.
func TestStoredEntriesCanBeReadBack(t *testing.T) {
	data := make([]byte, 64<<20)
	for _, c := range []struct {
		name             string
		data, extensions int
		stored           bool
	}{
		{"the largest entry", 64<<20 - 1<<10, 0, true},
		{"an entry whose header exceeds the limit", 64<<20 - 10, 0, false},
		{"an entry whose extensions exceed the limit", 63 << 20, 1 << 20, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			const first, term = math.MaxInt64, math.MaxUint64
			dir := t.TempDir()
			d := mustOpen(t, dir)
			appendEntries(t, d, first, first, term)
			large := newEntry(first+2, term, "")
			large.Data, large.Extensions = data[:c.data], data[:c.extensions]
			err := d.StoreLogs([]*raft.Log{newEntry(first+1, term, "small"), large})
			want := uint64(first)
			if c.stored {
				want = large.Index
			}
			if c.stored && err != nil || !c.stored && !failure.Is(err, failure.TooLarge) {
				t.Errorf("got the error %v, want stored = %v or else TooLarge", err, c.stored)
			}
			if err := d.Close(); err != nil {
				t.Fatal(err)
			}
			d = mustOpen(t, dir)
			defer d.Close()
			if last, err := d.LastIndex(); err != nil || last != want {
				t.Errorf("got the last index %d, %v, want %d", last, err, want)
			}
			if err := d.GetLog(want, new(raft.Log)); err != nil {
				t.Error(err)
			}
		})
	}
}
