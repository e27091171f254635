package raftlog

import (
	"bytes"
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/ctl-sh/ctl/internal/util/durable"
)

// assertAppendableAfterReopen opens the log, which must end at last and accept further entries.
func assertAppendableAfterReopen(t *testing.T, dir string, last uint64) {
	t.Helper()
	d := mustOpen(t, dir)
	if r, err := d.Check(EntryID{}); err != nil || r.Last != last {
		t.Fatalf("Check = %+v, %v, want the last entry to be %d", r, err, last)
	}
	appendEntries(t, d, last+1, last+200, 1)
	closeDisk(t, d)
	d = mustOpen(t, dir)
	defer closeDisk(t, d)
	if r, err := d.Check(EntryID{}); err != nil || r.Last != last+200 {
		t.Errorf("Check after 200 more = %+v, %v", r, err)
	}
}

// loadTailSegment returns the list of segments, and the path of the newest one with entries.
func loadTailSegment(t *testing.T, dir string) (*metaFile, types.PersistentState, string) {
	t.Helper()
	m, err := openMeta(newSpaceReserve(durable.OS{}, filepath.Join(dir, reserveName), testSegment), filepath.Join(dir, logDir, metaName))
	if err != nil {
		t.Fatal(err)
	}
	state, err := m.Load("")
	if err != nil {
		t.Fatal(err)
	}
	return m, state, filepath.Join(dir, logDir, segment.FileName(state.Segments[len(state.Segments)-1]))
}

// TestCrashBeforeTheNextSegment simulates a crash after an entry has filled a segment, before the next segment is
// created.
func TestCrashBeforeTheNextSegment(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	d := mustOpen(t, dir)
	setTerm(t, d, 1)
	last := uint64(300)
	appendEntries(t, d, 1, last, 1)
	for {
		mustDelete(t, d, last+1, last+1) // deletes nothing, but waits until the next segment exists
		if state, _ := d.meta.Load(""); state.Segments[len(state.Segments)-1].BaseIndex == last+1 {
			break
		}
		last++
		appendEntries(t, d, last, last, 1)
	}
	closeDisk(t, d)
	m, state, file := loadTailSegment(t, dir)
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	state.Segments = state.Segments[:len(state.Segments)-1]
	state.NextSegmentID--
	tail := &state.Segments[len(state.Segments)-1]
	tail.SealTime, tail.MaxIndex, tail.IndexStart = time.Time{}, 0, 0
	if err := m.CommitState(state); err != nil {
		t.Fatal(err)
	}
	assertAppendableAfterReopen(t, dir, last)
}

// TestTornSealIsNoSeal simulates a power failure during the write that fills a segment: the end of the batch is missing
// or corrupt.
func TestTornSealIsNoSeal(t *testing.T) {
	t.Parallel()
	for _, commit := range []uint8{0, frameCommit} {
		dir := t.TempDir()
		d := mustOpen(t, dir)
		setTerm(t, d, 1)
		appendEntries(t, d, 1, 10, 1)
		closeDisk(t, d)
		_, _, path := loadTailSegment(t, dir)
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		whole, err := scanCompleteBatches(f)
		if err != nil || whole.entries != 10 || whole.index != 0 {
			t.Fatalf("readBatches = %+v, %v", whole, err)
		}
		var b []byte
		for _, header := range []uint8{frameEntry, frameIndex, commit} {
			b = binary.LittleEndian.AppendUint32(append(b, header, 0, 0, 0), 16)
			if header != commit {
				b = append(b, make([]byte, 16)...)
			}
		}
		if _, err := f.WriteAt(b, whole.end); err != nil {
			t.Fatal(err)
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
		assertAppendableAfterReopen(t, dir, 10)
	}
}

// If raft-wal finds entries after a batch, it assumes that the batch is complete. So the rest of a
// longer, incomplete batch must not remain after it.
func TestEndOfABatchIsSeen(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "1.wal"), bytes.Repeat([]byte{frameEntry}, 100), 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := newSegmentFS(newSpaceReserve(durable.OS{}, filepath.Join(dir, reserveName), testSegment)).OpenWriter(dir, "1.wal")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte("batch 2."), 32); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	if got := string(mustReadFile(t, filepath.Join(dir, "1.wal"))[32:48]); got != "batch 2."+string(make([]byte, frameHeader)) {
		t.Errorf("file continues with %q", got)
	}
}

// TestCrashDuringFirstStart simulates a power failure during the first start, before the log exists.
func TestCrashDuringFirstStart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, markName), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	d := mustOpen(t, dir)
	setTerm(t, d, 1)
	closeDisk(t, d)
	assertAppendableAfterReopen(t, dir, 0)
}
