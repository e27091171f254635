package raftlog

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/util/durable"
	"github.com/ctl-sh/ctl/internal/util/failpoint"
)

// EntryID is the index and the term of an entry.
type EntryID struct{ Index, Term uint64 }

// CheckReport describes the log after Check.
type CheckReport struct {
	First, Last uint64 // the first and the last index; 0 if the log is empty
	Trimmed     uint64 // number of entries that were deleted because the snapshot covers them
	MarkMissing bool   // the mark was missing and was created again
}

// Check verifies every entry, and compares the log with the mark and with snap, the newest intact snapshot (zero if
// there is none). It fails with a durable.CorruptionError if the log and the snapshot together lack anything that was
// stored.
//
// If a crash interrupted a snapshot installation, the old log ends before the snapshot or contradicts it; Check deletes
// that log. It also deletes corrupt entries that the snapshot covers, along with all entries before them. Call Check
// before raft starts, because raft panics if it cannot read an entry.
func (d *Disk) Check(snap EntryID) (CheckReport, error) {
	r := CheckReport{MarkMissing: d.markMissing}
	mark := d.mark.get()
	if err := d.checkTermNotBelowMark(mark); err != nil {
		return r, err
	}
	v, err := d.verifyAllEntries(snap, mark)
	if err != nil {
		return r, err
	}
	if err := v.checkNothingLost(d, snap, mark); err != nil {
		return r, err
	}
	if v.drop > 0 {
		r.Trimmed = v.drop - v.first + 1
		if err := d.DeleteRange(min(v.first, v.last), v.drop); err != nil {
			return r, fmt.Errorf("drop log entries up to %d: %w", v.drop, err)
		}
	}
	if d.markMissing {
		err := d.mark.updateAndSync(func(m *Mark) {
			*m = Mark{v.last, v.lastTerm, v.lastSum, snap.Index, snap.Term, v.term, 0}
		})
		if err != nil {
			return r, err
		}
		d.markMissing = false
	}
	r.First, _ = d.log.FirstIndex() // fails only if the log is closed
	r.Last, _ = d.log.LastIndex()
	return r, nil
}

func (d *Disk) checkTermNotBelowMark(mark Mark) error {
	term, err := d.GetUint64([]byte(KeyCurrentTerm))
	if err != nil {
		return &durable.CorruptionError{Path: d.meta.path, Reason: "cannot decode the current term", Err: err}
	}
	if term < mark.Term {
		return &durable.CorruptionError{Path: d.meta.path,
			Reason: fmt.Sprintf("current term is %d, but term %d was previously stored", term, mark.Term)}
	}
	return nil
}

// scanResult describes the log that verifyAllEntries has read.
type scanResult struct {
	first, last uint64 // first > last: see verifyAllEntries
	lastTerm    uint64
	lastSum     uint32
	term        uint64 // stored current term
	drop        uint64 // entries up to this index are deleted; 0: none
	reachesMark bool   // the log has the entry in the mark, with the same checksum
}

func (d *Disk) verifyAllEntries(newestSnapshot EntryID, mark Mark) (v scanResult, err error) {
	if v.first, err = d.log.FirstIndex(); err != nil {
		return v, err
	}
	if v.last, err = d.log.LastIndex(); err != nil {
		return v, err
	}
	if v.term, err = d.GetUint64([]byte(KeyCurrentTerm)); err != nil {
		return v, err
	}
	if v.last == 0 {
		return v, nil
	}
	if v.first > v.last {
		// The only segment's deleted prefix is corrupt. raft-wal reads a segment up to the first corruption, so nothing
		// is left.
		v.drop = v.first
		return v, nil
	}
	for i := v.first; i <= v.last; i++ {
		var l raft.Log
		s, err := d.readEntry(i, &l)
		switch {
		case err == nil && l.Term >= v.lastTerm && l.Term <= v.term:
			v.lastTerm, v.lastSum = l.Term, s
		case err == nil:
			return v, &durable.CorruptionError{Path: d.segmentPathFor(i), Index: i,
				Reason: fmt.Sprintf("invalid entry term %d (previous entry's term is %d, current term is %d)", l.Term, v.lastTerm, v.term)}
		case i < newestSnapshot.Index && durable.IsCorruption(err):
			v.drop = i
			continue
		case durable.IsCorruption(err) || isNonCorruptionOSError(err):
			return v, err
		default:
			return v, &durable.CorruptionError{Path: d.segmentPathFor(i), Index: i, Reason: "entry is missing", Err: err}
		}
		if i == newestSnapshot.Index && l.Term != newestSnapshot.Term {
			v.drop = v.last // a snapshot from the leader replaced this log
			return v, nil
		}
		if i == mark.LogIndex && s == mark.LogSum {
			v.reachesMark = true
		}
	}
	if v.last < newestSnapshot.Index {
		v.drop = v.last
	}
	return v, nil
}

// checkNothingLost returns a durable.CorruptionError if log and snapshot together end before the mark.
func (v scanResult) checkNothingLost(d *Disk, snap EntryID, mark Mark) error {
	if failpoint.On(failpoint.LostEnd) {
		return nil
	}
	first, last := v.first, v.last
	if v.drop > 0 {
		first = v.drop + 1
	}
	if first > last {
		first, last = 0, 0
	}
	lost := func(index uint64, format string, args ...any) error {
		return &durable.CorruptionError{Path: d.segmentPathFor(index), Index: index, Reason: fmt.Sprintf(format, args...)}
	}
	switch {
	case v.first > v.last && v.first > snap.Index+1:
		return lost(v.last+1, "log started at index %d, but the latest valid snapshot ends at %d", v.first, snap.Index)
	case last > 0 && first > snap.Index+1:
		return lost(snap.Index+1, "log starts at index %d, but the latest valid snapshot ends at %d", first, snap.Index)
	case mark.LogIndex > snap.Index && v.last < mark.LogIndex:
		return lost(v.last+1, "log is truncated: it ends at index %d but previously reached %d", v.last, mark.LogIndex)
	case mark.LogIndex > snap.Index && !v.reachesMark && v.drop != v.last:
		return lost(mark.LogIndex, "entry differs from the one last stored at this index")
	case mark.SnapIndex > max(snap.Index, last):
		return lost(max(snap.Index, last)+1, "snapshot and log end at index %d, but a previous snapshot reached %d",
			max(snap.Index, last), mark.SnapIndex)
	}
	return nil
}
