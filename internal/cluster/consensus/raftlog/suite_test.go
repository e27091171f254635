package raftlog

import (
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/util/durable"
)

// store has the methods that raft calls.
type store interface {
	raft.LogStore
	raft.MonotonicLogStore
	raft.StableStore
}

// TestSuite tests the contract on which raft relies, for every store.
func TestSuite(t *testing.T) {
	t.Parallel()
	for _, s := range []struct {
		name string
		open func(t *testing.T) store
	}{
		{"disk", func(t *testing.T) store {
			d := mustOpen(t, t.TempDir())
			t.Cleanup(func() { closeDisk(t, d) })
			return d
		}},
		{"memory", func(*testing.T) store { return &Memory{} }},
	} {
		for _, c := range []struct {
			name string
			run  func(t *testing.T, s store)
		}{
			{"empty", suiteEmpty},
			{"append and read", suiteAppend},
			{"entries keep their own extensions", suiteExtensions},
			{"the caller's entries are not changed", suiteUntouched},
			{"a gap is refused", suiteGap},
			{"an empty log begins anywhere", suiteBeginsAnywhere},
			{"delete at the head", suiteDelete(1, 60, 61, 200)},
			{"delete at the end", suiteDelete(151, 200, 1, 150)},
			{"delete all", suiteDelete(1, 200, 0, 0)},
			{"delete beyond both ends", suiteDelete(0, 900, 0, 0)},
			{"delete beside the log", suiteDelete(300, 400, 1, 200)},
			{"entries at the end are replaced", suiteRewrite},
			{"concurrent readers and a writer", suiteConcurrent},
			{"stable values", suiteStable},
		} {
			t.Run(s.name+"/"+c.name, func(t *testing.T) {
				t.Parallel()
				c.run(t, s.open(t))
			})
		}
	}
}

func assertIndexRange(t *testing.T, s store, first, last uint64) {
	t.Helper()
	f, err1 := s.FirstIndex()
	l, err2 := s.LastIndex()
	if f != first || l != last || err1 != nil || err2 != nil {
		t.Fatalf("log %d..%d, %v, %v; want %d..%d", f, l, err1, err2, first, last)
	}
}

func assertEntry(t *testing.T, s store, index, term uint64, data string) {
	t.Helper()
	var l raft.Log
	if err := s.GetLog(index, &l); err != nil || l.Index != index || l.Term != term || string(l.Data) != data || l.Extensions != nil {
		t.Fatalf("entry %d = %+v, %v", index, l, err)
	}
}

func assertNoEntry(t *testing.T, s store, index uint64) {
	t.Helper()
	if err := s.GetLog(index, new(raft.Log)); err != raft.ErrLogNotFound {
		t.Fatalf("entry %d: %v, want ErrLogNotFound itself", index, err)
	}
}

func suiteEmpty(t *testing.T, s store) {
	assertIndexRange(t, s, 0, 0)
	assertNoEntry(t, s, 0)
	assertNoEntry(t, s, 1)
	if !s.IsMonotonic() {
		t.Error("not monotonic")
	}
	if err := s.DeleteRange(1, 10); err != nil {
		t.Error(err)
	}
	if err := s.StoreLogs(nil); err != nil {
		t.Error(err)
	}
}

func suiteAppend(t *testing.T, s store) {
	appendEntries(t, s, 1, 200, 3)
	assertIndexRange(t, s, 1, 200)
	for i := uint64(1); i <= 200; i++ {
		assertEntry(t, s, i, 3, entryData(i))
	}
	assertNoEntry(t, s, 0)
	assertNoEntry(t, s, 201)
}

func suiteExtensions(t *testing.T, s store) {
	l := newEntry(1, 1, "")
	l.Extensions, l.Type = []byte("abc"), raft.LogConfiguration
	if err := s.StoreLog(l); err != nil {
		t.Fatal(err)
	}
	appendEntries(t, s, 2, 2*recentEntries, 1) // so that the first entry is read from disk
	var got raft.Log
	if err := s.GetLog(1, &got); err != nil || string(got.Extensions) != "abc" || got.Type != raft.LogConfiguration {
		t.Errorf("entry = %+v, %v", got, err)
	}
}

func suiteUntouched(t *testing.T, s store) {
	l := newEntry(1, 1, "data")
	l.Extensions = append(make([]byte, 0, 64), "ext"...)
	before := *l
	if err := s.StoreLogs([]*raft.Log{l}); err != nil {
		t.Fatal(err)
	}
	if l.Index != before.Index || string(l.Extensions) != "ext" || !slices.Equal(l.Extensions[:cap(l.Extensions)][3:8], make([]byte, 5)) {
		t.Errorf("the caller's entry became %+v", l)
	}
}

func suiteGap(t *testing.T, s store) {
	appendEntries(t, s, 1, 10, 1)
	if err := s.StoreLog(newEntry(12, 1, "x")); err == nil {
		t.Error("a gap was stored")
	}
	assertIndexRange(t, s, 1, 10)
	appendEntries(t, s, 11, 12, 1)
}

func suiteBeginsAnywhere(t *testing.T, s store) {
	appendEntries(t, s, 500, 520, 4)
	assertIndexRange(t, s, 500, 520)
	if err := s.DeleteRange(500, 520); err != nil {
		t.Fatal(err)
	}
	appendEntries(t, s, 900, 910, 4)
	assertIndexRange(t, s, 900, 910)
	assertEntry(t, s, 905, 4, entryData(905))
}

func suiteDelete(from, to, first, last uint64) func(*testing.T, store) {
	return func(t *testing.T, s store) {
		appendEntries(t, s, 1, 200, 1)
		if err := s.DeleteRange(from, to); err != nil {
			t.Fatal(err)
		}
		assertIndexRange(t, s, first, last)
		if last > 0 {
			assertEntry(t, s, first, 1, entryData(first))
			assertEntry(t, s, last, 1, entryData(last))
		}
		assertNoEntry(t, s, first-min(first, 1))
		assertNoEntry(t, s, last+1)
	}
}

func suiteRewrite(t *testing.T, s store) {
	appendEntries(t, s, 1, 100, 1)
	if err := s.DeleteRange(51, 100); err != nil {
		t.Fatal(err)
	}
	for i := uint64(51); i <= 70; i++ {
		if err := s.StoreLog(newEntry(i, 2, "new")); err != nil {
			t.Fatal(err)
		}
	}
	assertIndexRange(t, s, 1, 70)
	assertEntry(t, s, 50, 1, entryData(50))
	assertEntry(t, s, 51, 2, "new")
}

func suiteConcurrent(t *testing.T, s store) {
	var wg sync.WaitGroup
	done := make(chan struct{})
	for range 3 {
		wg.Go(func() {
			for {
				select {
				case <-done:
					return
				default:
				}
				last, _ := s.LastIndex()
				var l raft.Log
				if last > 0 {
					if err := s.GetLog(last, &l); err != nil || string(l.Data) != entryData(last) {
						t.Errorf("entry %d = %q, %v", last, l.Data, err)
						return
					}
				}
			}
		})
	}
	appendEntries(t, s, 1, 300, 1)
	close(done)
	wg.Wait()
}

func suiteStable(t *testing.T, s store) {
	key := []byte("k")
	if v, err := s.Get(key); v != nil || err != nil {
		t.Errorf("absent = %q, %v", v, err)
	}
	if v, err := s.GetUint64(key); v != 0 || err != nil {
		t.Errorf("absent = %d, %v", v, err)
	}
	value := []byte("v1")
	if err := s.Set(key, value); err != nil {
		t.Fatal(err)
	}
	value[1] = '9' // the store must have copied the value
	if v, err := s.Get(key); string(v) != "v1" || err != nil {
		t.Errorf("value = %q, %v", v, err)
	}
	if _, err := s.GetUint64(key); err == nil {
		t.Error("a value of two bytes was read as a number")
	}
	for _, n := range []uint64{7, 0, 1 << 63} {
		if err := s.SetUint64([]byte("n"), n); err != nil {
			t.Fatal(err)
		}
		if v, err := s.GetUint64([]byte("n")); v != n || err != nil {
			t.Errorf("number = %d, %v; want %d", v, err, n)
		}
	}
}

func TestEntryCacheIsBoundedByBytes(t *testing.T) {
	t.Parallel()
	var r entryCache
	for i := uint64(1); i <= 40; i++ {
		r.add([]*raft.Log{newEntry(i, 1, string(make([]byte, 1<<20)))})
	}
	held := 0
	for i := uint64(1); i <= 40; i++ {
		var l raft.Log
		if r.get(i, &l) {
			held++
		}
	}
	if held < 10 || held > recentBytes>>20 {
		t.Errorf("the ring has %d MiB", held)
	}
	var l raft.Log
	if !r.get(40, &l) {
		t.Error("the newest entry is missing")
	}
	r.add([]*raft.Log{newEntry(99, 1, "behind a gap")})
	if r.get(40, &l) || !r.get(99, &l) {
		t.Error("a gap did not remove the older entries")
	}
}

// If a power failure interrupts a write of the mark, the previous mark remains.
func TestMarkSurvivesATornWrite(t *testing.T) {
	t.Parallel()
	path := t.TempDir() + "/mark"
	m, found, err := openOrCreateMarkFile(durable.OS{}, path)
	if err != nil || found {
		t.Fatal(found, err)
	}
	for i := range uint64(5) {
		if err := m.update(func(x *Mark) { x.LogIndex, x.LogTerm = 10+i, 2 }); err != nil {
			t.Fatal(err)
		}
	}
	if err := m.close(); err != nil {
		t.Fatal(err)
	}
	for _, slot := range []int64{0, markSlotGap} {
		b := mustReadFile(t, path)
		copy(b[slot+20:], "torn")
		m := &markFile{path: path, f: tempFile(t, b)}
		if err := m.load(); err != nil || m.cur.LogIndex < 13 {
			t.Errorf("slot at %d torn: %+v, %v", slot, m.cur, err)
		}
	}
	// After the mark was lowered, no slot has the older one.
	m, _, err = openOrCreateMarkFile(durable.OS{}, path)
	if err != nil {
		t.Fatal(err)
	}
	if err := m.updateAndSync(func(x *Mark) { x.LogIndex = 3 }); err != nil {
		t.Fatal(err)
	}
	if err := m.close(); err != nil {
		t.Fatal(err)
	}
	for _, slot := range []int64{0, markSlotGap} {
		b := mustReadFile(t, path)
		copy(b[slot+20:], "torn")
		m := &markFile{path: path, f: tempFile(t, b)}
		if err := m.load(); err != nil || m.cur.LogIndex != 3 {
			t.Errorf("slot at %d torn: %+v, %v", slot, m.cur, err)
		}
	}
}

func TestCorruptStableStoreIsDetected(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	d := mustOpen(t, dir)
	setTerm(t, d, 5)
	closeDisk(t, d)
	path := fmt.Sprintf("%s/%s/%s", dir, logDir, metaName)
	whole := mustReadFile(t, path)
	for bit := 0; bit < len(whole)*8; bit += 7 {
		flipBit(t, path, bit)
		if d, err := tryOpen(dir); err == nil {
			closeDisk(t, d)
			t.Fatalf("the flip of bit %d was not detected", bit)
		}
		flipBit(t, path, bit)
	}
	closeDisk(t, mustOpen(t, dir))
}
