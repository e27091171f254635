package raftlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/ctl-sh/ctl/internal/util/disk"
	"github.com/ctl-sh/ctl/internal/util/durable"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// walHandle is raft-wal's log with its open files.
type walHandle struct {
	*wal.WAL
	files  *segmentFS
	broken error // the reason why the log must be reopened before it accepts entries
}

// brokenReason returns the reason why the log accepts no entries, or nil.
func (l *walHandle) brokenReason() error {
	if l.broken != nil {
		return l.broken
	}
	l.files.mu.Lock()
	defer l.files.mu.Unlock()
	return l.files.full
}

// openAndRepairWAL opens the log, repairing a sealed newest segment. On a full disk the log may be read-only.
func (d *Disk) openAndRepairWAL() (*walHandle, error) {
	log, err := d.openWAL(false)
	if !errors.Is(err, errSealed) {
		return log, err
	}
	full := d.repairSealedTail()
	if full != nil && !disk.IsFull(full) {
		return nil, full
	}
	if log, err = d.openWAL(full != nil); err == nil {
		log.broken = full
	}
	return log, err
}

func (d *Disk) openWAL(allowSealedTail bool) (log *walHandle, err error) {
	files := newSegmentFS(d.space)
	defer func() {
		// raft-wal slices by lengths it read from disk.
		if r := recover(); r != nil {
			err = &durable.CorruptionError{Path: d.walDir(), Reason: fmt.Sprint("cannot open log: ", r)}
		}
		if err != nil {
			files.closeAll()
		}
	}()
	w, err := wal.Open(d.walDir(), wal.WithLogger(logging.NewHCLogger(d.Logger)), wal.WithSegmentSize(d.SegmentBytes),
		wal.WithMetaStore(d.meta), wal.WithSegmentFiler(segmentFiler{segment.NewFiler(d.walDir(), files), allowSealedTail}))
	if err == nil {
		return &walHandle{WAL: w, files: files}, nil
	}
	if isNonCorruptionOSError(err) || errors.Is(err, errSealed) {
		return nil, err
	}
	return nil, &durable.CorruptionError{Path: d.walDir(), Reason: "cannot open log", Err: err}
}

var errSealed = errors.New("the newest segment is full")

// segmentFiler creates and opens segments. Unlike raft-wal's own, it handles a full disk and a newest
// segment that is already sealed.
type segmentFiler struct {
	*segment.Filer
	sealed bool // accept a sealed segment as the newest, for a read-only log
}

// Create implements types.SegmentFiler. If the disk has no space for another file, it returns a
// segment that accepts no entries, so that the log can still be opened and read.
func (f segmentFiler) Create(info types.SegmentInfo) (types.SegmentWriter, error) {
	w, err := f.Filer.Create(info)
	if disk.IsFull(err) {
		return failedSegment{err}, nil
	}
	return w, err
}

// RecoverTail implements types.SegmentFiler. It rejects a sealed segment, which raft-wal would open as the tail and
// then accept no entries.
func (f segmentFiler) RecoverTail(info types.SegmentInfo) (types.SegmentWriter, error) {
	w, err := f.Filer.RecoverTail(info)
	if err != nil {
		return nil, err
	}
	if sealed, _, _ := w.Sealed(); sealed && !f.sealed { // never fails
		return nil, errors.Join(errSealed, w.Close())
	}
	return w, nil
}

// failedSegment replaces a segment that could not be created.
type failedSegment struct{ err error }

func (n failedSegment) Append([]types.LogEntry) error            { return n.err }
func (n failedSegment) ForceSeal() (uint64, error)               { return 0, n.err }
func (failedSegment) Sealed() (bool, uint64, error)              { return false, 0, nil }
func (failedSegment) LastIndex() uint64                          { return 0 }
func (failedSegment) GetLog(uint64) (*types.PooledBuffer, error) { return nil, types.ErrNotFound }
func (failedSegment) Close() error                               { return nil }

// repairSealedTail repairs the log if its newest segment is sealed. If the process crashed or the disk was full before
// the next segment was created, it adds that segment to the list. If the seal is part of an incomplete batch, it
// removes the seal.
func (d *Disk) repairSealedTail() error {
	state, _ := d.meta.Load("") // never fails
	state.Segments = slices.Clone(state.Segments)
	tail := &state.Segments[len(state.Segments)-1]
	f, err := d.space.OpenFile(filepath.Join(d.walDir(), segment.FileName(*tail)), os.O_RDWR)
	if err != nil {
		return err
	}
	defer f.Close() // changes are fsynced first
	whole, err := scanCompleteBatches(f)
	if err != nil {
		return err
	}
	if whole.index == 0 {
		if _, err := f.WriteAt(make([]byte, frameHeader), whole.end); err != nil {
			return err
		}
		return f.Sync()
	}
	tail.SealTime, tail.IndexStart = time.Now(), uint64(whole.index)
	tail.MaxIndex = tail.BaseIndex + whole.entries - 1
	next := *tail
	next.ID, next.BaseIndex, next.MinIndex, next.MaxIndex = state.NextSegmentID, tail.MaxIndex+1, tail.MaxIndex+1, 0
	next.IndexStart, next.CreateTime, next.SealTime = 0, tail.SealTime, time.Time{}
	next.SizeLimit = uint32(d.SegmentBytes)
	state.NextSegmentID++
	state.Segments = append(state.Segments, next)
	return d.meta.CommitState(state)
}

// batchSummary describes the complete batches of a segment.
type batchSummary struct {
	end     int64 // the end of the last complete batch
	entries uint64
	index   int64 // offset of the index frame that sealed the segment; 0 if it is not sealed
}

// fileHeader is the size of a segment's header, which is part of its first batch.
const fileHeader = 32

// scanCompleteBatches reads a segment up to its last complete batch. A batch has a frame for each entry, in
// the last batch a frame with the index, and a frame with the checksum of the others.
func scanCompleteBatches(f io.ReaderAt) (batchSummary, error) {
	found := batchSummary{end: fileHeader}
	now := found
	sum := crc32.New(durable.CRC32CTable())
	r := io.NewSectionReader(f, 0, 1<<62)
	if _, err := io.CopyN(sum, r, fileHeader); err != nil {
		return found, err
	}
	header := make([]byte, frameHeader)
	for {
		if _, err := io.ReadFull(r, header); err != nil {
			return found, ignoreEOF(err)
		}
		now.end += frameHeader
		switch header[0] {
		case frameCommit:
			if binary.LittleEndian.Uint32(header[4:]) != sum.Sum32() {
				return found, nil
			}
			found = now
			sum.Reset()
			continue
		case frameEntry:
			now.entries++
		case frameIndex:
			now.index = now.end
		default:
			return found, nil
		}
		size := (int64(binary.LittleEndian.Uint32(header[4:])) + frameHeader - 1) / frameHeader * frameHeader
		sum.Write(header) // a hash never fails
		if _, err := io.CopyN(sum, r, size); err != nil {
			return found, ignoreEOF(err)
		}
		now.end += size
	}
}

func ignoreEOF(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return nil
	}
	return err
}

// reopenIfBroken reopens the log if raft-wal cannot continue after a failure. Readers use the old one until the new one
// has been verified against it. mu must be held.
func (d *Disk) reopenIfBroken() error {
	if d.log.brokenReason() == nil {
		return nil
	}
	if d.rollbackState != nil {
		if err := d.meta.CommitState(*d.rollbackState); err != nil {
			return err
		}
		d.rollbackState = nil
	}
	next, err := d.openAndRepairWAL()
	if err != nil {
		return fmt.Errorf("reopen the log: %w", err)
	}
	if err = next.brokenReason(); err == nil {
		err = d.verifyReopenedLog(next)
	}
	if err != nil {
		return errors.Join(err, next.Close())
	}
	d.logMu.Lock()
	defer d.logMu.Unlock()
	old := d.log
	d.log = next
	return old.Close()
}

// verifyReopenedLog fails with a durable.CorruptionError if next lacks entries of the open log or ends before the
// mark. It deletes further entries at the end: they belong to a batch whose failure was reported.
func (d *Disk) verifyReopenedLog(next *walHandle) error {
	first, _ := d.log.FirstIndex() // fails only on a closed log, as the calls below
	last, _ := d.log.LastIndex()
	newFirst, _ := next.FirstIndex()
	newLast, _ := next.LastIndex()
	if newLast > last {
		if err := next.DeleteRange(max(last+1, newFirst), newLast); err != nil {
			return err
		}
		newFirst, _ = next.FirstIndex()
		newLast, _ = next.LastIndex()
	}
	if newFirst != first || newLast != last {
		return &durable.CorruptionError{Path: d.walDir(), Index: newLast + 1,
			Reason: fmt.Sprintf("reopened log has entries %d to %d, expected %d to %d", newFirst, newLast, first, last)}
	}
	if last == 0 {
		return nil
	}
	var was, is raft.Log
	want, err := d.readEntryFrom(d.log, last, &was)
	if err != nil {
		return err
	}
	got, err := d.readEntryFrom(next, last, &is)
	if err != nil {
		return err
	}
	if mark := d.mark.get(); got != want || mark.LogIndex == last && got != mark.LogSum {
		return &durable.CorruptionError{Path: d.segmentPathFor(last), Index: last, Reason: "entry changed after the log was reopened"}
	}
	return nil
}
