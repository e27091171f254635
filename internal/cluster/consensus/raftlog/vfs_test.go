package raftlog

import (
	"log/slog"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/util/durable"
)

// countedFiles counts the bytes that are read.
type countedFiles struct {
	durable.FS
	read *atomic.Int64
}

func (c countedFiles) OpenFile(name string, flag int) (durable.File, error) {
	f, err := c.FS.OpenFile(name, flag)
	if err != nil {
		return nil, err
	}
	return countedFile{f, c.read}, nil
}

type countedFile struct {
	durable.File
	read *atomic.Int64
}

func (c countedFile) ReadAt(p []byte, off int64) (int, error) {
	n, err := c.File.ReadAt(p, off)
	c.read.Add(int64(n))
	return n, err
}

func TestFullSegmentsAreReadOnce(t *testing.T) {
	t.Parallel()
	const entries, segment = 3000, 1 << 20
	var read atomic.Int64
	c := Config{Dir: t.TempDir(), SegmentBytes: segment, Logger: slog.New(slog.DiscardHandler), Files: countedFiles{durable.OS{}, &read}}
	d, err := Open(c)
	if err != nil {
		t.Fatal(err)
	}
	for first := uint64(1); first <= entries; first += 100 {
		var batch []*raft.Log
		for i := range uint64(100) {
			batch = append(batch, newEntry(first+i, 1, string(make([]byte, 1000))))
		}
		if err := d.StoreLogs(batch); err != nil {
			t.Fatal(err)
		}
	}
	closeDisk(t, d)
	if d, err = Open(c); err != nil {
		t.Fatal(err)
	}
	defer closeDisk(t, d)

	read.Store(0)
	for i := range uint64(entries) {
		if err := d.GetLog(i+1, new(raft.Log)); err != nil {
			t.Fatal(err)
		}
	}
	if got, limit := read.Load(), int64(4*segment); got > limit {
		t.Errorf("reading three segments of 1 MiB in order read %d bytes, want at most %d", got, limit)
	}
}
