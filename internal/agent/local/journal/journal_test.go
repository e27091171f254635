package journal

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.etcd.io/bbolt"

	"github.com/ctl-sh/ctl/internal/util/durable"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func toStrings(values map[string][]byte) map[string]string {
	m := map[string]string{}
	for key, value := range values {
		m[key] = string(value)
	}
	return m
}

func putRecord(key, value string) Record { return Record{Key: key, Value: []byte(value)} }

func removeRecord(key string) Record { return Record{Key: key} }

// mustOpen opens a file that must be neither truncated nor corrupt.
func mustOpen(t testing.TB, path string) (*Journal, map[string]string) {
	t.Helper()
	j, found, err := Open(path)
	must(t, err)
	if found.TruncatedBytes != 0 || found.Corruption != nil {
		t.Fatalf("cut %d, damage %v", found.TruncatedBytes, found.Corruption)
	}
	return j, toStrings(found.Values)
}

func appendAndSync(t testing.TB, j *Journal, records ...Record) {
	t.Helper()
	m, err := j.Append(records...)
	must(t, err)
	must(t, j.Sync(m))
}

// step is one Append, with the content of the file after it.
type step struct {
	records []Record
	end     int64
	values  map[string]string
}

// writeHistory appends changes of all kinds: several at once, repeated keys, removals, empty values,
// keys and values that look like frames.
func writeHistory(t testing.TB, path string) []step {
	t.Helper()
	j, _ := mustOpen(t, path)
	steps := []step{{end: j.end, values: map[string]string{}}}
	for _, records := range [][]Record{
		{putRecord("a", "one")}, {putRecord("b", "two"), putRecord("c", ""), putRecord("", "no key")}, {putRecord("a", "three"), removeRecord("b")}, {removeRecord("never"), putRecord("f", "six"), removeRecord("not")},
		{putRecord("d", string(frameMarker)+strings.Repeat("x", 60)), putRecord(string(frameMarker), "k")}, {putRecord("d", "short"), removeRecord("c"), putRecord("c", "again")}, {putRecord("e", strings.Repeat("long", 40))},
	} {
		appendAndSync(t, j, records...)
		values := maps.Clone(steps[len(steps)-1].values)
		for _, r := range records {
			if delete(values, r.Key); r.Value != nil {
				values[r.Key] = string(r.Value)
			}
		}
		steps = append(steps, step{records, j.end, values})
	}
	before := j.end
	appendAndSync(t, j, removeRecord("never"), removeRecord("not"))
	if j.end != before {
		t.Error("removals of missing keys were written")
	}
	must(t, j.f.Close()) // as if the process were killed
	return steps
}

func TestValuesSurviveReopening(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "j")
	steps := writeHistory(t, path)
	want := steps[len(steps)-1].values
	for range 3 { // Close appends a frame each time
		j, got := mustOpen(t, path)
		if d := cmp.Diff(got, want); d != "" {
			t.Errorf("got - want +:\n%s", d)
		}
		must(t, j.Close())
		must(t, j.Close())
	}
	info, err := os.Stat(path)
	must(t, err)
	if info.Mode().Perm() != 0o600 {
		t.Errorf("permissions %o", info.Mode().Perm())
	}
}

// readFrom reads the content of a file.
func readFrom(b []byte) (*Journal, *OpenResult) {
	j := &Journal{path: "file", positions: map[string]recordPosition{}}
	return j, j.replayFrames(b)
}

func TestTruncateAtEveryByte(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := filepath.Join(dir, "j")
	steps := writeHistory(t, path)
	whole, err := os.ReadFile(path)
	must(t, err)
	for n := fileHeaderSize; n <= len(whole); n++ {
		last := steps[0]
		for _, s := range steps {
			if s.end <= int64(n) {
				last = s
			}
		}
		j, found := readFrom(whole[:n])
		if d := cmp.Diff(toStrings(found.Values), last.values); d != "" || found.Corruption != nil || found.TruncatedBytes != int64(n)-last.end || j.end != last.end {
			t.Fatalf("cut at %d: end %d, cut %d, damage %v, got - want +:\n%s", n, j.end, found.TruncatedBytes, found.Corruption, d)
		}
		if n%37 != 0 {
			continue
		}
		cut := filepath.Join(dir, strconv.Itoa(n))
		must(t, os.WriteFile(cut, whole[:n], 0o600))
		j, _, err = Open(cut)
		must(t, err)
		appendAndSync(t, j, putRecord("after", "x"))
		must(t, j.Close())
		_, got := mustOpen(t, cut)
		if got["after"] != "x" || len(got) != len(last.values)+1 {
			t.Fatalf("cut at %d: after it %v", n, got)
		}
	}
}

// TestEveryFlippedBit flips each bit of a closed file, which was fsynced completely: Open must report the position, and
// return all other values.
func TestEveryFlippedBit(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "j")
	steps := writeHistory(t, path)
	j, _ := mustOpen(t, path)
	synced := j.end
	must(t, j.Close())
	whole, err := os.ReadFile(path)
	must(t, err)
	for bit := range len(whole) * 8 {
		flipped := bytes.Clone(whole)
		flipped[bit/8] ^= 1 << (bit % 8)
		_, found := readFrom(flipped)
		at := int64(bit / 8)
		if at >= synced { // in the last frame
			if found.TruncatedBytes == 0 || found.Corruption != nil {
				t.Fatalf("bit %d at the end: %+v", bit, found)
			}
			continue
		}
		if len(found.Corruption) != 1 || !durable.IsCorruption(found.Corruption[0]) {
			t.Fatalf("bit %d: %v", bit, found.Corruption)
		}
		if d := cmp.Diff(toStrings(found.Values), valuesWithoutStep(steps, at)); d != "" {
			t.Fatalf("bit %d: got - want +:\n%s", bit, d)
		}
	}
}

func TestCorruptFileIsRenamed(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "j")
	steps := writeHistory(t, path)
	whole, err := os.ReadFile(path)
	must(t, err)
	at := steps[2].end + frameHeaderSize + 1
	whole[at]++
	must(t, os.WriteFile(path, whole, 0o600))
	j, found, err := Open(path)
	must(t, err)
	must(t, j.Close())
	want := fmt.Sprintf("corrupt %s: at offset %d: %d bytes failed verification", path, steps[2].end, steps[3].end-steps[2].end)
	if len(found.Corruption) != 1 || found.Corruption[0].Error() != want {
		t.Errorf("got %v, want %s", found.Corruption, want)
	}
	if aside, err := os.ReadFile(found.CorruptPath); err != nil || !bytes.Equal(aside, whole) {
		t.Errorf("the damaged file is not at %q: %v", found.CorruptPath, err)
	}
	_, got := mustOpen(t, path)
	if d := cmp.Diff(got, valuesWithoutStep(steps, at)); d != "" {
		t.Errorf("in the new file - want +:\n%s", d)
	}
}

// valuesWithoutStep returns the values after steps without the step at an offset.
func valuesWithoutStep(steps []step, at int64) map[string]string {
	values := map[string]string{}
	begin := int64(fileHeaderSize)
	for _, s := range steps[1:] {
		if at < begin || at >= s.end {
			for _, r := range s.records {
				if delete(values, r.Key); r.Value != nil {
					values[r.Key] = string(r.Value)
				}
			}
		}
		begin = s.end
	}
	return values
}

func TestCompaction(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "j")
	j, _ := mustOpen(t, path)
	want := map[string]string{}
	value := strings.Repeat("v", 1000)
	for i := range 12_000 {
		key := strconv.Itoa(i % 500)
		want[key] = value + strconv.Itoa(i)
		_, err := j.Append(putRecord(key, want[key]))
		must(t, err)
		if i%7 == 0 {
			_, err := j.Append(putRecord("gone", value), removeRecord("gone"))
			must(t, err)
		}
		if j.Compact(); i%1000 == 0 {
			appendAndSync(t, j, putRecord("flushed", strconv.Itoa(i)))
		}
	}
	want["flushed"] = "11000"
	size, live := j.Size()
	if maxSize := live + minGarbageBytes + 10_000; size > maxSize || live < 500*1000 {
		t.Errorf("file has %d bytes for %d current ones, want at most %d", size, live, maxSize)
	}
	must(t, j.Close())
	_, got := mustOpen(t, path)
	if d := cmp.Diff(got, want); d != "" {
		t.Errorf("got - want +:\n%s", d)
	}
}

func TestOpenRejectsInvalidFiles(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	newer := filepath.Join(dir, "newer")
	must(t, os.WriteFile(newer, append([]byte(magic), version+1, 0, 0), 0o600))
	if _, _, err := Open(newer); err == nil || !strings.Contains(err.Error(), "newer version of ctl") {
		t.Errorf("a file of a later version: %v", err)
	}
	if _, _, err := Open(dir); err == nil {
		t.Error("a directory was opened")
	}
	foreign := filepath.Join(dir, "foreign")
	must(t, os.WriteFile(foreign, []byte("something else, and longer than a head"), 0o600))
	_, found, err := Open(foreign)
	must(t, err)
	if len(found.Corruption) == 0 || found.CorruptPath == "" {
		t.Errorf("Open of a foreign file = %+v, want damage", found)
	}
}

func TestClosed(t *testing.T) {
	t.Parallel()
	j, _ := mustOpen(t, filepath.Join(t.TempDir(), "j"))
	m, err := j.Append(putRecord("a", "b"))
	must(t, err)
	must(t, j.Close())
	if _, err := j.Append(putRecord("a", "c")); !errors.Is(err, ErrClosed) {
		t.Errorf("append: %v", err)
	}
	if err := j.Sync(m); err != nil {
		t.Errorf("flush of a change before Close: %v", err)
	}
	if err := j.Sync(m + 1); !errors.Is(err, ErrClosed) {
		t.Errorf("flush: %v", err)
	}
}

// TestFsyncIsShared blocks an fsync until others have appended: these must share the next one.
func TestFsyncIsShared(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "j")
	j, _ := mustOpen(t, path)
	slow := &slowSyncFile{file: j.f, started: make(chan struct{}, 2), end: make(chan struct{})}
	j.f = slow
	const others = 20
	done := make(chan error, others+1)
	start := func(key string) {
		m, err := j.Append(putRecord(key, "x"))
		must(t, err)
		go func() { done <- j.Sync(m) }() // awaited below
	}
	start("first")
	<-slow.started
	for i := range others {
		start(strconv.Itoa(i))
	}
	close(slow.end)
	for range others + 1 {
		must(t, <-done)
	}
	if len(slow.started) != 1 {
		t.Errorf("%d flushes for %d changes during a flush, want 1", len(slow.started), others)
	}
	must(t, j.f.Close())
	if _, got := mustOpen(t, path); len(got) != others+1 {
		t.Errorf("file has %d values, want %d", len(got), others+1)
	}
}

// slowSyncFile is a file whose Sync signals its start and blocks until it is released.
type slowSyncFile struct {
	file
	started, end chan struct{}
}

func (s *slowSyncFile) Sync() error {
	s.started <- struct{}{}
	<-s.end
	return s.file.Sync()
}

// BenchmarkKeep stores values of 600 bytes and fsyncs each, with one client and with 16. It compares with bbolt, which
// uses a transaction per value, and with 16 clients its batches.
func BenchmarkKeep(b *testing.B) {
	value := bytes.Repeat([]byte("v"), 600)
	key := func() string { return strconv.Itoa(rand.IntN(1000)) }
	j, _ := mustOpen(b, filepath.Join(b.TempDir(), "j"))
	db, err := bbolt.Open(filepath.Join(b.TempDir(), "db"), 0o600, nil)
	must(b, err)
	defer db.Close()
	insert := func(tx *bbolt.Tx) error {
		bucket, err := tx.CreateBucketIfNotExists([]byte("b"))
		if err != nil {
			return err
		}
		return bucket.Put([]byte(key()), value)
	}
	for _, c := range []struct {
		name        string
		alone, many func() error
	}{
		{"journal", func() error { appendAndSync(b, j, Record{Key: key(), Value: value}); return nil }, func() error { appendAndSync(b, j, Record{Key: key(), Value: value}); return nil }},
		{"bbolt", func() error { return db.Update(insert) }, func() error { return db.Batch(insert) }},
	} {
		b.Run("clients=1/by="+c.name, func(b *testing.B) {
			for b.Loop() {
				must(b, c.alone())
			}
		})
		b.Run("clients=16/by="+c.name, func(b *testing.B) {
			b.SetParallelism((16 + runtime.GOMAXPROCS(0) - 1) / runtime.GOMAXPROCS(0))
			b.RunParallel(func(pb *testing.PB) {
				for pb.Next() {
					if err := c.many(); err != nil {
						b.Error(err)
					}
				}
			})
		})
	}
	b.Run("not flushed", func(b *testing.B) {
		for b.Loop() {
			if _, err := j.Append(Record{Key: key(), Value: value}); err != nil {
				b.Fatal(err)
			}
			j.Compact()
		}
	})
}
